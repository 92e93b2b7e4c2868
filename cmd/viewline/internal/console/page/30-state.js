// The state of the page, and the actions on time and selection. Every input event is followed by a redraw.

const SPEEDS = [0.001, 0.01, 0.1, 0.5, 1, 4];
/** Playback skips the part of an idle period that would take longer than this. */
const IDLE_MAX = 0.4 * SECOND;

const ui = {
  /** @type {Session | undefined} */
  session: undefined,
  timeline: new Timeline(),
  /** "live" follows the end of a live stream. @type {"live" | "playing" | "paused"} */
  mode: "paused",
  speed: 1,
  /** The position before a reload, until the page has the events to return to it. @type {number | undefined} */
  resumeAt: undefined,
  heartbeats: false,
  screen: "cluster",
  group: 1,
  /** The id of the transaction that the user has selected. */
  txn: "",
  /** The event that the user has selected. @type {TraceEvent | undefined} */
  event: undefined,
  onlyAborts: false,
  /** @type {KeyMetric} */
  keyMetric: "writes",
  /** The lists that show all their rows. @type {Set<string>} */
  expanded: new Set(),
  /** The measured widths of the elements that `sized` draws. @type {Map<string, number>} */
  widths: new Map(),
  help: false,
  /** Why there is no connection, and why the user's last action failed. */
  connectionError: "",
  actionError: "",
  /** The number of the user's actions that wait for the server. */
  busy: 0,
};

/**
 * What one redraw shows. The server keeps the points of earlier polls, but only the page keeps their summaries.
 * @typedef {{timeline: Timeline, model: Model, now: number, point?: Point, summary?: Summary, groups: Group[],
 *   verdict?: ClusterVerdict, name: TxnNamer}} Frame
 * @returns {Frame}
 */
function currentFrame() {
  const { timeline } = ui;
  const { model, now } = timeline;
  const [point, received] = [pollAt(timeline.series, now), pollAt(timeline.summaries, now)];
  const summary = received && received.time >= (point?.time ?? 0) ? received : undefined;
  if (summary) markMissingOutcomes(model, summary);
  const { groups, verdict } = assessCluster(model, point, summary);
  return { timeline, model, now, point: summary ?? point, summary, groups, verdict, name: (id) => timeline.txnName(id) };
}

function isLive() {
  return ui.session?.source === "live" || ui.session?.source === "demo";
}

/** Reports whether stepping stops at an event on the current screen. @param {TraceEvent} e */
function isRelevant(e) {
  if (e.fault) return true;
  if (isHeartbeat(e) && !ui.heartbeats) return false;
  if (ui.screen === "group") return e.group === ui.group;
  if (ui.screen === "cluster") return isChange(e);
  return e.group !== 0 && Boolean(e.request?.reads || e.request?.attempt);
}

/** Returns the event that the time bar explains. A live stream is too fast to read, so there it is the last notable one. */
function currentEvent() {
  return ui.event ?? (ui.mode === "live" ? ui.timeline.model.notable.at(-1) : ui.timeline.find(-1, isRelevant));
}

/** @param {typeof ui.mode} mode */
function setMode(mode) {
  if (ui.mode === "live" && mode !== "live") ui.timeline.seek(ui.timeline.now);
  if (mode === "live") ui.txn = "";
  ui.mode = mode;
  ui.event = undefined;
}

function togglePlay() {
  const { timeline } = ui;
  if (ui.mode === "paused" && !isLive() && timeline.now >= timeline.end) timeline.seek(timeline.start);
  setMode(ui.mode === "paused" ? "playing" : "paused");
}

/** @param {number} time */
function scrubTo(time) {
  setMode("paused");
  ui.timeline.seek(time);
}

/** Returns to the position at which the page was paused before a reload. */
function resumePosition() {
  if (ui.resumeAt === undefined) return;
  if (isLive()) ui.timeline.catchUp();
  scrubTo(ui.resumeAt);
  ui.resumeAt = undefined;
}

/** @param {TraceEvent} event */
function jumpTo(event) {
  setMode("paused");
  ui.timeline.seekEvent(event);
  ui.event = event;
}

/** Moves to the next or previous match. @param {1 | -1} direction @param {(e: TraceEvent) => boolean} matches */
function stepTo(direction, matches = isRelevant) {
  const { timeline } = ui;
  setMode("paused");
  const current = timeline.events[timeline.count - 1];
  const target = timeline.find(direction, (e) => (e !== current || e.time < timeline.now) && matches(e));
  if (target) jumpTo(target);
  else timeline.seek(direction > 0 ? timeline.end : Math.min(timeline.now, timeline.start));
}

/** Advances the playback. @param {number} elapsed real time */
function advancePlayback(elapsed) {
  const { timeline } = ui;
  const next = timeline.find(1, (e) => !isHeartbeat(e) || ui.heartbeats)?.time ?? timeline.end;
  timeline.seek(Math.min(timeline.end, Math.max(timeline.now + Math.ceil(elapsed * ui.speed), Math.floor(next - IDLE_MAX * ui.speed))));
  if (timeline.now >= timeline.end) setMode(isLive() ? "live" : "paused");
}

/** Explains an event without moving to it. @param {TraceEvent} event */
function selectEvent(event) {
  setMode("paused");
  ui.event = event;
}

/** @param {string} id */
function selectTxn(id) {
  setMode("paused");
  ui.txn = id;
  const commits = ui.timeline.model.txn(id)?.steps.filter((e) => e.request?.participants) ?? [];
  ui.event = commits.findLast((e) => isRejected(e.request?.verdict?.status)) ?? commits.at(-1);
  showScreen("transactions");
}

/** @param {string} screen */
function showScreen(screen, group = ui.group) {
  if (screen !== ui.screen) scrollTo(0, 0);
  ui.screen = screen;
  ui.group = group;
}

/** Runs an action that needs the server, and shows its error. @param {() => Promise<void>} action */
async function perform(action) {
  ui.busy++;
  ui.actionError = "";
  try {
    await action();
  } catch (error) {
    ui.actionError = describeError(error);
  }
  ui.busy--;
  redraw();
}
