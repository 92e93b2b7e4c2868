// The controls of the demo and the playground. Other sources are read-only.

const HOLDABLE_TYPES = ["PREPARE", "PREPAREOK", "COMMIT", "STARTVIEWCHANGE", "DOVIEWCHANGE", "STARTVIEW", "RECOVERYRESPONSE"];

function contentionSlider() {
  const demo = ui.session?.demo;
  if (!demo) return undefined;
  const oninput = (/** @type {Event} */ event) => void (demo.contention = Number(inputOf(event).value));
  const onchange = (/** @type {Event} */ event) => controlDemo({ do: "contention", contention: Number(inputOf(event).value) });
  return h("label.slider", { title: "The share of transfers that use the same two accounts" }, "Contention",
    h("input", { type: "range", min: 0, max: 100, step: 5, value: demo.contention, oninput, onchange }), h("span.number", `${demo.contention}%`));
}

/** The buttons that inject and end the faults of a replica. @param {Group} group @param {Replica} replica */
function replicaControls({ group, replicas }, { replica }) {
  const target = { group, replica };
  const process = ui.session?.demo?.nodes.find((node) => node.group === group && node.replica === replica)?.state;
  const faults = playState()?.faults.filter(({ undo }) => (undo.group ?? 0) === group && undo.replica === replica).map(({ undo }) => undo.do);
  /** @param {string} label @param {Partial<Action>} [more] */
  const control = (label, more) => {
    const action = { do: label.toLowerCase(), ...target, ...more };
    return button(label, () => (process ? controlDemo(action) : act([action])), { "aria-label": `${label}: replica ${replica} of ${groupName(group)}` });
  };
  if (process) return h("div.controls", control(process === "killed" ? "Restart" : "Kill"), process !== "killed" && control(process === "paused" ? "Resume" : "Pause"));
  if (!faults) return undefined;
  const crashed = faults.includes("restart");
  return h("div.controls", control(crashed ? "Restart" : "Crash"),
    crashed ? replicas.length > 1 && control("Restart without log", { do: "restart", lose_log: true }) : control(faults.includes("resume") ? "Resume" : "Pause"),
    control(faults.includes("heal") ? "Heal" : "Isolate"));
}

/** @param {number} message its id @param {boolean} held */
function messageControls(message, held) {
  const labels = [!held && "Hold", "Deliver", "Drop", "Duplicate"].filter((label) => label !== false);
  return h("div.controls", labels.map((label) => button(label, () => act([{ do: label.toLowerCase(), message }], 0))));
}

/** The playground's panels, which accompany every screen. @param {Frame} frame */
function playgroundPanels(frame) {
  const state = playState();
  return state && [h("aside.lesson", lessonPanel()), h("aside.dock", clerksPanel(frame, state), networkPanel(state), simulationPanel())];
}

function lessonPanel() {
  const { lesson, lessons, step } = play;
  /** @type {[string, string][]} */
  const options = lessons.map(({ id, title }, i) => [id, `${i + 1}. ${title}`]);
  const tools = dropdown("Lesson", lesson?.id ?? "", [["", "Free play"], ...options], (id) => {
    const chosen = lessons.find((l) => l.id === id);
    if (chosen) showLessonStep(chosen, 0);
    else play.lesson = undefined;
  });
  if (!lesson) {
    return panel("Lesson", { tools }, h("p", "This is the real code on a simulated network. Run commands, crash replicas and hold messages, or follow a lesson."),
      h("div.steps", button("Start the first lesson", () => showLessonStep(lessons[0], 0), { class: "accent", key: "next" })));
  }
  const following = lessons.at(lessons.indexOf(lesson) + 1);
  /** @type {[string, () => void]} */
  let [label, next] = ["Next step", () => showLessonStep(lesson, step + 1)];
  if (step + 1 === lesson.steps.length) [label, next] = following ? ["Next lesson", () => showLessonStep(following, 0)] : ["Free play", () => (play.lesson = undefined)];
  return panel("Lesson", { tools }, h("p", { "aria-live": "polite" }, lesson.steps[step].text),
    h("div.steps", h("span.hint", `Step ${step + 1} of ${lesson.steps.length}`),
      button("Back", () => showLessonStep(lesson, step - 1), { disabled: step === 0 }), button(label, next, { class: "accent", key: "next" })));
}

/** @param {Frame} frame @param {Playback} state */
function clerksPanel(frame, { clerks, check }) {
  const placement = ["x on shard 1", "y on 2", "z on 3"].slice(0, play.script.shards).join(", ");
  const commands = "begin, get KEY, put KEY VALUE, delete KEY, commit, abort, increment KEY WRITERS [occ]";
  return panel("Clerks", { hint: `${commands}. Keys: ${placement}.` },
    clerks.map((clerk) => clerkTerminal(frame, clerk)),
    notice(check.ok ? "good" : "bad", `${check.text} Committed transactions: ${check.transactions}.`));
}

/** @param {Frame} frame @param {PlayClerk} clerk */
function clerkTerminal({ now, name, model }, clerk) {
  const dead = clerk.state === "dead";
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const input = /** @type {HTMLInputElement} */ (inputOf(event).querySelector("input"));
    const command = input.value.trim();
    const restore = () => void (input.value ||= command); // unless the user is typing the next one
    if (command) act([{ do: "command", clerk: clerk.name, command }], play.runFor, restore);
    input.value = "";
  };
  const line = (/** @type {PlayCommand} */ { command, state, ended, output, attempt }) => {
    const done = ended !== undefined && ended <= now;
    const result = done ? (output ?? state) : state === "queued" ? "queued" : "waiting…";
    const txn = done && attempt && model.txn(attempt.txn) && button(name(attempt.txn), () => selectTxn(attempt.txn), { class: "link" });
    return h("div", h("span.command", command), " ", h("span.result", { class: done && (state === "done" ? "good" : "bad") }, result), " ", txn);
  };
  return h("form.clerk", { key: clerk.name, "aria-label": `Clerk ${clerk.name}`, onsubmit },
    h("div.title", h("b", `Clerk ${clerk.name}`), dead ? badge("bad", "killed") : clerk.in_transaction && badge("wait", "in a transaction"),
      h("div.controls", button(dead ? "Restart" : "Kill", () => act([{ do: dead ? "restart" : "kill", clerk: clerk.name }])))),
    h("div.terminal", h("div.transcript", h("div", clerk.transcript.filter((command) => command.at <= now).map(line))),
      h("input", { "aria-label": `Command for clerk ${clerk.name}`, placeholder: "Type a command, such as put x 1", disabled: dead, autocomplete: "off", autocapitalize: "off", spellcheck: "false" })));
}

/** @param {Playback} state */
function networkPanel({ faults }) {
  const { form } = play;
  const { group } = ui;
  const ids = Array.from({ length: group === 0 ? 1 : play.script.replicas }, (_, i) => i + 1);
  /** @type {[string, string][]} */
  const links = ids.flatMap((a) => ids.filter((b) => b !== a).map((b) => /** @type {[string, string]} */ ([`${a} ${b}`, `R${a} → R${b}`])));
  const link = links.some(([value]) => value === form.link) ? form.link : "";
  const [from, to] = link.split(" ").map(Number);
  /** @type {[string, string][]} */
  const types = HOLDABLE_TYPES.map((type) => [type, type]);
  return panel("Network", { hint: `Applies to ${groupName(group)}. To act on one message, step until it is in flight.` },
    h("div.form",
      dropdown("Link", link, [["", "All links"], ...links], (value) => void (form.link = value)),
      button("Cut link", () => act([{ do: "cut", group, from, to }]), { disabled: !link }),
      dropdown("Message type", form.type, [["", "All messages"], ...types], (value) => void (form.type = value)),
      button("Hold messages", () => act([{ do: "hold", group, from, to, type: form.type }], 0)),
      dropdown("Clerk", form.clerk, [["A", "Clerk A"], ["B", "Clerk B"]], (value) => void (form.clerk = value)),
      button("Hold requests", () => act([{ do: "hold", group, clerk: form.clerk }], 0))),
    faults.length > 0 && h("ul.faults",
      faults.map(({ text, undo }) => h("li", { key: text }, h("span", text), h("div.controls", button(capitalize(undo.do), () => act([undo]))))),
      h("li", h("span"), h("div.controls", button("Heal everything", () => act([{ do: "heal_all" }]))))));
}

function simulationPanel() {
  const { shards, replicas } = play.script;
  /** @param {number[]} values @param {(value: number) => string} text @returns {[number, string][]} */
  const options = (values, text) => values.map((value) => [value, text(value)]);
  return panel("Simulation", { hint: "An action at an earlier position replaces what followed. The URL holds the whole run." },
    h("div.form",
      dropdown("Shards", shards, options([1, 2, 3], (n) => plural(n, "shard")), (n) => resetPlayground({ shards: n })),
      dropdown("Replicas", replicas, options([1, 3, 5], (n) => plural(n, "replica")), (n) => resetPlayground({ replicas: n })),
      button("Run 10 ms", () => act([], 10_000)), button("Run 1 s", () => act([], SECOND)),
      dropdown("Time after each action", play.runFor, options([0, 10_000, 100_000, SECOND], (t) => (t ? `${formatDuration(t)} per action` : "Stay paused")), (t) => void (play.runFor = t)),
      button("Reset", () => resetPlayground())));
}
