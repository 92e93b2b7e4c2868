// Startup, the URL, the keyboard and the drawing loop.

const root = /** @type {HTMLElement} */ (document.getElementById("app"));
let redrawScheduled = false;
/** Whether the URL belongs to the next page. */
let isLeaving = false;
/** When the previous frame of a playback was drawn, in milliseconds, or 0. */
let playedAt = 0;
/** Marks the entries of the browser's history that belong to this page. It survives a reload. */
const visit = history.state?.visit ?? Math.random();

function redraw() {
  if (redrawScheduled) return;
  redrawScheduled = true;
  requestAnimationFrame((millis) => {
    redrawScheduled = false;
    if (ui.mode === "playing" && playedAt > 0) advancePlayback(Math.min(millis - playedAt, 250) * 1000);
    playedAt = ui.mode === "playing" ? millis : 0;
    drawNow();
    if (ui.mode === "playing") redraw();
  });
}

function drawNow() {
  if (ui.mode === "live") ui.timeline.catchUp();
  syncPresent();
  patch(root, drawPage());
  if (measureWidths()) patch(root, drawPage());
  if (ui.session && !isLeaving) saveFragment();
}

/** Reports whether the width of an element from `sized` has changed. */
function measureWidths() {
  let changed = false;
  for (const element of root.querySelectorAll("[data-sized]")) {
    const id = element.getAttribute("data-sized") ?? "";
    changed ||= ui.widths.get(id) !== element.clientWidth;
    ui.widths.set(id, element.clientWidth);
  }
  return changed;
}

/** Each screen gets an entry in the browser's history. */
function saveFragment() {
  const fragment = `#${new URLSearchParams({ screen: ui.screen, group: String(ui.group), ...playFragment() })}`;
  const [before, state] = [history.state, { visit, screen: ui.screen, group: ui.group }];
  const hasMoved = before && (before.screen !== state.screen || before.group !== state.group);
  if (hasMoved) history.pushState(state, "", fragment);
  else if (!before || fragment !== location.hash) history.replaceState(state, "", fragment);
}

/** @param {PopStateEvent} event */
function followHistory({ state }) {
  if (state?.visit === visit) {
    showScreen(state.screen, state.group);
    redraw();
  } else {
    isLeaving = true;
    location.reload(); // the user has pasted another link
  }
}

/** The position is not in the URL, because browsers limit how often that may change. */
function savePosition() {
  const isPaused = ui.session && ui.mode === "paused" && (following || !isLive());
  sessionStorage.setItem("position", JSON.stringify({ visit, time: isPaused ? ui.timeline.now : ui.resumeAt }));
}

/** Moves the focus within a list of listProps. It pauses, because the items of a running list do not stay. @param {Element} list @param {string} key */
function moveInList(list, key) {
  const items = /** @type {HTMLElement[]} */ ([...list.querySelectorAll("[data-item]")]);
  const at = items.findIndex((item) => item === document.activeElement);
  const row = list.matches(".tiles") && at >= 0 ? items.filter((item) => item.offsetTop === items[0].offsetTop).length : 1;
  const target = new Map([["ArrowDown", at + row], ["ArrowRight", at + 1], ["ArrowUp", at - row], ["ArrowLeft", at - 1], ["Home", 0], ["End", Infinity]]).get(key);
  if (target !== undefined) {
    if (ui.mode !== "paused") setMode("paused");
    items[clamp(target, 0, items.length - 1)]?.focus();
  } else if (at >= 0 && (key === "Enter" || key === " ")) {
    items[at].dispatchEvent(new MouseEvent("click", { bubbles: true })); // SVG has no buttons
  } else {
    return false;
  }
  return true;
}

/** @param {1 | -1} direction */
function stepToMark(direction) {
  const marks = new Set(ui.timeline.marks);
  stepTo(direction, (e) => marks.has(e));
}

/** @type {Map<string, () => void>} */
const KEY_ACTIONS = new Map([
  [" ", togglePlay], ["ArrowLeft", () => stepTo(-1)], ["ArrowRight", () => stepTo(1)], ["[", () => stepToMark(-1)], ["]", () => stepToMark(1)],
  ["l", goToEnd], ["L", goToEnd], ["?", () => void (ui.help = !ui.help)], ["Escape", () => void Object.assign(ui, { txn: "", event: undefined, help: false })],
]);
SCREENS.forEach(({ id }, i) => KEY_ACTIONS.set(String(i + 1), () => showScreen(id)));

/** @param {KeyboardEvent} event */
function handleKey(event) {
  const target = /** @type {Element} */ (event.target);
  if (event.ctrlKey || event.metaKey || event.altKey || target.matches("select, input:not([type])")) return;
  const list = target.closest("[data-list]");
  const isNative = (event.key === " " && target.matches("button, [type=checkbox]")) || (event.key.startsWith("Arrow") && target.matches("[type=range]"));
  if (!list || !moveInList(list, event.key)) {
    const action = KEY_ACTIONS.get(event.key);
    if (!action || isNative) return;
    action();
  }
  event.preventDefault();
  drawNow();
  if (ui.mode === "playing") redraw();
}

/** Loads the session's data. */
async function openSession() {
  /** @type {{session: Session, events: TraceEvent[]} | null} */
  const exported = JSON.parse(document.getElementById("recording")?.textContent ?? "null");
  if (!exported) takeSecret();
  const fragment = new URLSearchParams(location.hash.slice(1));
  /** @type {Session} */
  const session = exported?.session ?? (await fetchJSON("session"));
  if (session.source === "replay") ui.timeline = Timeline.of(exported?.events ?? (await loadReplay()));
  if (session.source === "playground") await openPlayground(fragment, session.version);
  const firstShard = describeGroups(ui.timeline.model).find((g) => g.group > 0)?.group ?? 1;
  ui.screen = SCREENS.find(({ id }) => id === fragment.get("screen"))?.id ?? (play.result ? "group" : "cluster");
  ui.group = /^\d{1,9}$/.test(fragment.get("group") ?? "") ? Number(fragment.get("group")) : firstShard;
  const suspect = session.problems?.flatMap(parseProblem).find(({ event }) => event)?.event;
  if (suspect && !fragment.has("screen")) showSuspect(suspect);
  ui.speed = play.result ? 0.1 : 1;
  ui.session = session;
  const position = history.state && JSON.parse(sessionStorage.getItem("position") ?? "null");
  if (position?.visit === visit) ui.resumeAt = position.time;
  document.title = `${session.title} · viewline console`;
  if (isLive()) {
    followCluster();
    setInterval(() => ui.mode === "live" && redraw(), LIVE_REDRAW_MILLIS);
  } else {
    resumePosition();
  }
}

for (const type of ["click", "input", "change", "submit"]) {
  root.addEventListener(type, (event) => {
    // A checkbox or a select has a new value at its click or input, but its handler runs only at the change.
    if (type === "change" || !(/** @type {Element} */ (event.target).matches("select, option, [type=checkbox]"))) redraw();
  });
}
addEventListener("keydown", handleKey);
addEventListener("resize", redraw);
addEventListener("popstate", followHistory);
addEventListener("pagehide", savePosition);
drawNow();
openSession().catch((error) => (ui.connectionError = describeError(error))).finally(redraw);
