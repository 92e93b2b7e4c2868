// Loading a replay, following a live cluster, and the demo's actions.

const RECONNECT_MILLIS = 2000;
/** A summary arrives every second, so a stream that is silent for this long has stalled. */
const STALL_MILLIS = 10_000;
/** A live screen is redrawn at this interval, however fast events arrive. */
const LIVE_REDRAW_MILLIS = 500;

let liveConnection = new AbortController();
/** Whether ui.timeline comes from a stream with the current filter. */
let following = false;

async function loadReplay() {
  const batches = [];
  for await (const lines of readEvents(true)) batches.push(lines);
  return /** @type {TraceEvent[]} */ (batches.flat());
}

/** Follows the stream of a cluster, and reconnects until the secret is refused. It replaces the previous connection. */
async function followCluster() {
  liveConnection.abort();
  following = false;
  const { signal } = (liveConnection = new AbortController());
  for (;;) {
    const error = await readCluster(signal).catch((/** @type {unknown} */ error) => error);
    if (signal.aborted) return;
    const final = error instanceof APIError && error.status === 401;
    ui.connectionError = `${describeError(error)} The page shows the last data that it received${final ? "" : ", and keeps retrying"}.`;
    redraw();
    if (final) return;
    await new Promise((resolve) => setTimeout(resolve, RECONNECT_MILLIS));
  }
}

/**
 * Reads one stream until it ends or stalls. Each stream starts with the server's history, so it gets a new timeline. A paused page
 * keeps the earlier one, whose events the server may have discarded.
 * @param {AbortSignal} signal
 */
async function readCluster(signal) {
  const [timeline, stalled] = [new Timeline(), new AbortController()];
  const watch = () => setTimeout(() => stalled.abort(), STALL_MILLIS);
  let timer = watch();
  for await (const lines of readEvents(ui.heartbeats, AbortSignal.any([signal, stalled.signal]))) {
    clearTimeout(timer);
    timer = watch();
    const failure = lines.find((line) => line.kind === "error");
    if (failure) throw new APIError(0, `the stream of events has ended: ${failure.error}`);
    timeline.receive(lines);
    if (ui.session?.demo && lines.some((line) => line.kind === "fault")) refreshDemo(); // another tab may have caused it
    if (ui.connectionError) redraw();
    ui.connectionError = "";
    if (ui.timeline === timeline || (following && ui.mode !== "live")) continue;
    if (ui.resumeAt !== undefined && timeline.incoming.summaries.length < 2) continue; // the history ends at the second
    [ui.timeline, following] = [timeline, true];
    setMode("live");
    resumePosition();
    redraw();
  }
}

/** @param {boolean} shown */
function showHeartbeats(shown) {
  ui.heartbeats = shown;
  if (isLive()) followCluster(); // the nodes send heartbeats only on request
}

function refreshDemo() {
  // The stream reports a lost connection.
  if (ui.busy === 0) fetchJSON("session").then((session) => ui.busy === 0 && (ui.session = session), () => {});
}

/** @param {{do: string, group?: number, replica?: number, contention?: number}} action */
function controlDemo(action) {
  perform(async () => {
    const demo = await fetchJSON("demo", action);
    if (ui.session) ui.session.demo = demo;
    setMode("live");
  });
}
