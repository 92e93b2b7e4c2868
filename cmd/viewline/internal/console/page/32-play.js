// The playground's script. The server keeps no state: every action runs the whole script again.

/** By this time a new cluster has elected its primaries, and is idle. */
const PLAY_START = 1_050_000;

const play = {
  /** @type {Script} */
  script: { shards: 2, replicas: 3, actions: [], until: PLAY_START },
  /** The result of the script. @type {Playback | undefined} */
  result: undefined,
  /** The result up to the paused position, which has the messages and faults of that time. @type {Playback | undefined} */
  present: undefined,
  /** The position for which `present` was last requested. */
  requested: -1,
  /** @type {Lesson[]} */
  lessons: [],
  /** @type {Lesson | undefined} */
  lesson: undefined,
  step: 0,
  /** The virtual time that passes after each action. */
  runFor: SECOND,
  /** The choices of the network form. */
  form: { type: "PREPARE", link: "", clerk: "A" },
  /** Runs one script at a time, in the order of the user's actions. */
  queue: Promise.resolve(),
};

/** @param {() => Promise<void>} task */
function enqueue(task) {
  perform(() => {
    const done = play.queue.then(task);
    play.queue = done.catch(() => {}); // perform shows the error
    return done;
  });
}

/** Marks each commit request with its command, because a retry of a commit has a new id. A clerk runs one command at
 * a time, and does not give up an id before a shard has answered it. @param {Playback} playback */
function markCalls({ events, clerks }) {
  for (const e of events.filter(({ request }) => request?.participants)) {
    const clerk = clerks.find(({ name }) => e.request?.caller === `clerk ${name}`);
    const index = clerk?.transcript.findIndex(({ ended = Infinity }) => ended >= e.time) ?? -1;
    const command = clerk?.transcript[index]?.command;
    if (command && !/^increment/i.test(command)) e.call = `${clerk?.name} ${index}`; // increment makes several calls
  }
}

/** Runs a script, and plays it from a time. A script that the server refuses changes nothing. @param {Script} script */
async function runScript(script, from = script.until) {
  /** @type {Playback} */
  const result = await fetchJSON("play", script);
  Object.assign(play, { script, result, present: result, requested: result.until });
  markCalls(result);
  ui.timeline = Timeline.of(result.events, result.until);
  ui.txn = "";
  const animated = from < result.until && !matchMedia("(prefers-reduced-motion: reduce)").matches;
  if (animated) ui.timeline.seek(from);
  setMode(animated ? "playing" : "paused");
}

/** Returns the script up to a time. @param {number} until @returns {Script} */
function scriptUntil(until) {
  return { ...play.script, actions: play.script.actions.filter((action) => (action.at ?? 0) <= until), until };
}

/** Performs actions and lets time pass. At a paused position, this discards what followed it.
 * @param {Action[]} actions */
function act(actions, duration = play.runFor, onRefused = () => {}) {
  enqueue(async () => {
    const at = ui.mode === "paused" ? ui.timeline.now : play.script.until;
    const script = scriptUntil(at);
    const all = [...script.actions, ...actions.map((action) => ({ ...action, at }))];
    try {
      await runScript({ ...script, actions: all, until: at + duration }, at);
    } catch (error) {
      onRefused();
      throw error;
    }
  });
}

/** @param {{shards?: number, replicas?: number}} shape */
function resetPlayground(shape = {}) {
  enqueue(async () => {
    await runScript({ ...play.script, ...shape, actions: [], until: PLAY_START });
    play.lesson = undefined;
  });
}

/** @param {Lesson} lesson @param {number} index */
function showLessonStep(lesson, index) {
  const step = lesson.steps[index];
  const actions = lesson.steps.slice(0, index + 1).flatMap((s) => s.actions);
  enqueue(async () => {
    await runScript({ shards: lesson.shards, replicas: lesson.replicas, actions, until: step.until }, step.from);
    Object.assign(play, { lesson, step: index });
    showScreen(step.screen, step.group);
  });
}

/** Fetches the playground's state at the paused position, unless it is known. */
function syncPresent() {
  const { now } = ui.timeline;
  if (!play.result || ui.mode !== "paused" || ui.busy > 0 || play.requested === now) return;
  play.requested = now;
  if (now === play.result.until) play.present = play.result;
  else enqueue(async () => void (play.present = await fetchJSON("play", scriptUntil(now))));
}

/** Returns the state that the controls act on: that of the paused position, or of the end while playing. */
function playState() {
  return ui.mode === "paused" ? play.present : play.result;
}

/** Starts with the script in the URL, if there is one. @param {URLSearchParams} fragment @param {string} version */
async function openPlayground(fragment, version) {
  play.lessons = await fetchJSON("lessons");
  const saved = fragment.get("script");
  try {
    if (saved) await runScript({ ...play.script, ...JSON.parse(saved) });
    play.script.actions ??= [];
    play.lesson = play.lessons.find((lesson) => lesson.id === fragment.get("lesson"));
    play.step = clamp(Math.floor(Number(fragment.get("step"))) || 0, 0, (play.lesson?.steps.length ?? 1) - 1);
    if (saved && fragment.get("version") !== version) ui.actionError = "This link is from another version of viewline, so its run may differ.";
  } catch (error) {
    ui.actionError = `The script in this link cannot run. ${error instanceof SyntaxError ? "It is incomplete or damaged." : describeError(error)}`;
  }
  if (!play.result) await runScript(play.script);
}

/** Returns the playground's part of the URL. It includes the secret, which guards no data here, so that the URL opens
 * in another tab. @returns {Record<string, string>} */
function playFragment() {
  if (!play.result) return {};
  const lesson = play.lesson && { lesson: play.lesson.id, step: String(play.step) };
  return { secret: storedSecret(), ...lesson, version: ui.session?.version ?? "", script: JSON.stringify(play.script) };
}
