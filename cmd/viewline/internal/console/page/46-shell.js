// What surrounds the screens: the header, notices and the time bar.

/** @type {{id: string, title: string, draw: (frame: Frame) => unknown}[]} */
const SCREENS = [
  { id: "cluster", title: "Cluster", draw: clusterScreen },
  { id: "group", title: "Group", draw: groupScreen },
  { id: "transactions", title: "Transactions", draw: transactionsScreen },
  { id: "keys", title: "Keys", draw: keysScreen },
];

const SHORTCUTS = [
  ["1 to 4", "Show a screen"], ["Space", "Pause or play"], ["← →", "Previous or next event"], ["[ ]", "Previous or next fault or new primary"],
  ["L", "Go to the end, or back to live"], ["Tab, then arrows", "Move within a list or diagram"], ["Esc", "Clear the selection"], ["?", "Show or hide this help"],
];

/** A notice of sampling stays for this long after the last sampled event. */
const SAMPLING_SHOWN_FOR = 5 * SECOND;

function drawPage() {
  if (!ui.session) {
    const status = ui.connectionError ? headline("bad", "The console cannot be opened", h("p.lead", { role: "alert" }, ui.connectionError)) : empty("Loading…");
    return [h("header.top", brand()), h("div.body", h("main", status))];
  }
  const frame = currentFrame();
  const waiting = isLive() && frame.timeline.summaries.length === 0;
  const screen = SCREENS.find(({ id }) => id === ui.screen) ?? SCREENS[0];
  return [
    pageHeader(ui.session),
    h("div.body", { class: play.result && "playground", "aria-busy": ui.busy > 0 },
      playgroundPanels(frame),
      h("main", notices(frame), ui.help && helpPanel(), h("div.screen", { key: screen.id }, waiting ? empty("Waiting for the cluster…") : screen.draw(frame)))),
    timeBar(frame),
  ];
}

function brand() {
  return h("span.brand", h("span.logo", icon("logo")), "viewline");
}

/** @param {Session} session */
function pageHeader({ title, version }) {
  const { style } = document.documentElement;
  const isDark = () => (style.colorScheme ? style.colorScheme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches);
  return h("header.top", brand(),
    h("nav", { "aria-label": "Screens" }, SCREENS.map(({ id, title }) => button(title, () => showScreen(id), { "aria-current": id === ui.screen && "page" }))),
    h("span.source.clipped", { title: `${title}; viewline ${version}` }, title),
    button(icon("theme"), () => void (style.colorScheme = isDark() ? "light" : "dark"), { class: "square", "aria-label": "Switch the theme", title: "Switch the theme" }),
    button("?", () => void (ui.help = !ui.help), { class: "square", "aria-label": "Keyboard shortcuts", title: "Keyboard shortcuts", "aria-expanded": ui.help }));
}

function helpPanel() {
  return panel("Keyboard shortcuts", {}, h("dl.shortcuts", SHORTCUTS.map(([keys, effect]) => h("div", h("dt", h("kbd", keys)), h("dd", effect)))));
}

/** @param {Frame} frame */
function notices({ timeline, model, summary, now }) {
  const problems = [...(ui.session?.problems ?? []), ...(play.result?.problems ?? [])];
  const isRecent = (/** @type {TraceEvent | undefined} */ e) => e !== undefined && now - e.time < SAMPLING_SHOWN_FOR;
  const gaps = [
    isLive() && !summary && timeline.summaries.length > 0
      && "The state of the nodes at this time is not known. Replicas appear as they were last traced.",
    ui.screen !== "cluster" && isRecent(model.sampled) && `The nodes trace a sample: one transaction in ${model.sampled?.sample}, and more of the rejected ones.`,
    ui.screen === "group" && isRecent(model.skipped) && "Messages are traced in bursts, so some are missing.",
    ui.screen !== "cluster" && timeline.dropped > 0 && `Events that could not be delivered in time: ${formatNumber(timeline.dropped)}.`,
    ui.screen === "transactions" && !summary && (isRecent(model.sampled) || timeline.dropped > 0)
      && "A transaction whose outcome is missing appears as undecided.",
  ].filter(Boolean);
  return [
    problems.length > 0 && notice("bad", h("b", `This run failed, with ${plural(problems.length, "problem")}`),
      expandable("problem", problems, 3, (shown) => shown.map((problem) => h("pre", { tabindex: 0 }, linkProblem(problem))))),
    panelError(summary?.errors?.trace, "events"),
    gaps.length > 0 && notice("info", gaps.join(" ")),
  ];
}

/** Splits a problem after each attempt or @timestamp, and finds an event of what it names. @param {string} problem */
function parseProblem(problem) {
  return problem.split(/((?:[0-9a-f]{32}-\d+-\d+\.\d+)?@\d+)/).map((text, i) => (
    { text, event: i % 2 === 1 ? ui.timeline.findNamed(text.startsWith("@") ? text.slice(1) : text.split(".")[0]) : null }));
}

/** @param {string} problem */
function linkProblem(problem) {
  return parseProblem(problem).map(({ text, event }) => {
    if (!event) return text;
    const txn = txnOf(event);
    return [text, " ", button(txn ? `[${ui.timeline.txnName(txn)}]` : "[go to the read]", () => showSuspect(event), { class: "link" })];
  });
}

/** Goes to the last commit request of an event's transaction, or else to the event. @param {TraceEvent} event */
function showSuspect(event) {
  const txn = txnOf(event);
  jumpTo((txn && ui.timeline.events.findLast((e) => txnOf(e) === txn && e.request?.participants)) || event);
  ui.txn = txn ?? "";
  showScreen(txn ? "transactions" : "group", event.group);
}

function goToEnd() {
  if (isLive()) setMode("live");
  else scrubTo(ui.timeline.end);
}

/** Errors are shown here, because the time bar is always on the screen. @param {Frame} frame */
function timeBar({ timeline, now, name }) {
  const event = currentEvent();
  const paused = ui.mode === "paused";
  /** @param {keyof typeof ICONS} symbol @param {string} label @param {() => void} action */
  const transport = (symbol, label, action) => button(icon(symbol), action, { class: `square ${action === togglePlay ? "accent" : ""}`, "aria-label": label, title: label });
  /** @type {[number, string][]} */
  const speeds = SPEEDS.map((speed) => [speed, `${speed}×`]);
  const following = ui.mode === "live" && !ui.connectionError;
  return h("footer.timebar", { "data-mode": ui.mode },
    ui.connectionError && notice("bad", ui.connectionError),
    ui.actionError && notice("bad", ui.actionError, " ", button("Dismiss", () => void (ui.actionError = ""), { class: "link" })),
    h("p.sentence", { "aria-live": paused ? "polite" : "off" },
      event ? [h("time", formatTime(event.time)), " ", explainEvent(event, name)] : "There is no event to explain up to this time."),
    h("div.transport",
      transport("previous", "Previous event", () => stepTo(-1)), transport(paused ? "play" : "pause", paused ? "Play" : "Pause", togglePlay),
      transport("next", "Next event", () => stepTo(1)),
      dropdown("Speed", ui.speed, speeds, (speed) => void (ui.speed = speed)),
      h("div.scrubber", sized("scrubber", (width) => scrubber(timeline, width, name)), h("time.now", formatTime(now, ui.mode !== "live"))),
      button(isLive() ? [h("i.dot"), following ? "Live" : "Go live"] : "End", goToEnd, { class: `end ${following ? "following" : ""}` }),
      h("label.check", h("input", { type: "checkbox", checked: ui.heartbeats, onchange: (/** @type {Event} */ e) => showHeartbeats(inputOf(e).checked) }), "Heartbeats")));
}

/** @param {Timeline} timeline @param {number} width @param {TxnNamer} name */
function scrubber({ start, end, now, marks }, width, name) {
  const position = (/** @type {number} */ time) => (time - start) / (end - start || 1);
  // One mark of each kind fits in a few pixels.
  const distinct = new Map(marks.filter((e) => e.time >= start).map((e) => [`${markOf(e)} ${Math.round((position(e.time) * width) / 12)}`, e]));
  const oninput = (/** @type {Event} */ event) => scrubTo(start + Math.round((Number(inputOf(event).value) / 1000) * (end - start)));
  return [
    h("div.marks", { "aria-hidden": true }, [...distinct.values()].map((e) =>
      h("i.mark", { key: e.id, class: markOf(e), css: { left: percent(position(e.time)) }, title: explainEvent(e, name), onclick: () => jumpTo(e) }))),
    h("input", { type: "range", min: 0, max: 1000, value: Math.round(1000 * clamp(position(now), 0, 1)), oninput, "aria-label": "Time", "aria-valuetext": formatTime(now) }),
  ];
}
