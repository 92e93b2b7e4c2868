// The Group screen: the primary, messages in flight, the logs, and a sequence diagram.

const LOG_CELL_WIDTH = 70;
const SEQUENCE_ROWS = 14;
const FLIGHTS_SHOWN = 3;
/** A message without a known arrival counts as in flight for this long. */
const FLIGHT_MAX = 50_000;

/** @param {Frame} frame */
function groupScreen(frame) {
  const group = frame.groups.find((g) => g.group === ui.group);
  /** @type {[number, string][]} */
  const options = frame.groups.map((g) => [g.group, groupTitle(g.group) + (g.health === "whole" ? "" : ` (${healthLabel(g.health)[1].toLowerCase()})`)]);
  if (!group) options.push([ui.group, groupTitle(ui.group)]);
  const picker = dropdown("Group", ui.group, options, (id) => showScreen("group", id));
  if (!group) return headline("info", `${groupTitle(ui.group)} has not reported its state up to this time`, picker);
  const model = frame.model.group(group.group);
  const flights = flightsOf(frame, group, model);
  const idle = frame.summary?.errors?.trace?.denied ? "" : "No message is in flight.";
  const hint = flights.length > 0 ? `${plural(flights.length, "message")} in flight` : idle;
  const tools = groupNotes(group).length > 0 && h("div.title", groupBadges(group));
  return [
    groupHeadline(group, model, picker),
    h("div.columns",
      h("div.stack", panel("Replicas", { hint, tools }, ring(group, flights)),
        logsPanel(frame, group, model)),
      h("div.stack", messagesPanel(frame, group, model), flightsPanel(flights))),
  ];
}

/** @param {Group} group @param {GroupModel} model @param {VNode} picker */
function groupHeadline(group, model, picker) {
  const view = viewOf(group);
  const change = model.viewChange;
  const why = change?.state?.reason && change.state.view === view && `Why view ${view} began, according to replica ${change.replica}: ${change.state.reason}`;
  const reason = h("p.lead", view === 1 ? "This is the group's first view." : why || "The reason for the last view change was not traced.");
  if (group.health === "down") {
    return headline("bad", `${groupTitle(group.group)} has no quorum`, h("p.lead", "Fewer than a majority of its replicas work, so nothing commits."), picker);
  }
  if (!group.primary) {
    const changing = group.replicas.some((r) => roleOf(group, r) === "view-change");
    return headline("wait", `${groupTitle(group.group)} has no primary`, changing ? reason : h("p.lead", "The replicas have not agreed on a new view yet."), picker);
  }
  return headline("primary", `Replica ${group.primary} is the primary of ${groupName(group.group)} in view ${view}`, reason, picker);
}

/** @typedef {{message: Message, progress: number, held?: boolean, id?: number}} Flight */

/** Returns the messages between their sender and their receiver. @param {Frame} frame @param {Group} group @param {GroupModel} model @returns {Flight[]} */
function flightsOf({ now, timeline }, group, model) {
  const shown = (/** @type {Message} */ message) => ui.heartbeats || !message.heartbeat;
  if (play.present?.until === now && ui.mode === "paused") {
    return play.present.messages.filter((m) => m.group === group.group && ["in_flight", "held"].includes(m.state) && shown(m.message))
      .map(({ id, message, state, sent, arrives }) => ({ id, message, held: state === "held", progress: state === "held" ? 0.75 : (now - sent) / (arrives - sent) }));
  }
  const last = timeline.events[timeline.count - 1];
  return [...model.recent, ...model.heartbeats].flatMap(({ message, time, peer }) => {
    if (!message || !shown(message) || (peer ? byTime(peer, last) <= 0 || peer.time < now : now - time > FLIGHT_MAX)) return [];
    return [{ message, progress: (now - time) / ((peer ? peer.time - time : FLIGHT_MAX) || 1) }];
  });
}

/** The list changes too fast to read unless time is paused. @param {Flight[]} flights */
function flightsPanel(flights) {
  if (ui.mode !== "paused" || flights.length === 0) return undefined;
  const row = (/** @type {Flight} */ { message, held, id }) => h("li", { key: id },
    h("b", `R${message.from} → R${message.to}`), h("code", messageLabel(message)), held && badge("wait", "held"),
    id !== undefined && messageControls(id, Boolean(held)));
  return panel("In flight", {}, expandable("message", flights, FLIGHTS_SHOWN, (shown) => h("ul.flights", shown.map(row))));
}

/** @param {Group} group @param {Flight[]} flights */
function ring(group, flights) {
  const count = group.replicas.length;
  const [size, radius] = [39, count === 1 ? 0 : Math.max(100, 15.5 * count)];
  const places = new Map(group.replicas.map(({ replica }, i) => {
    const angle = (2 * Math.PI * i) / count;
    return [replica, { x: radius * Math.sin(angle), y: -radius * Math.cos(angle) }];
  }));
  const all = [...places.values()];
  const bottom = Math.max(...all.map((place) => place.y));
  const links = all.flatMap((a, i) => all.slice(i + 1).map((b) => h("line.link", { x1: a.x, y1: a.y, x2: b.x, y2: b.y })));
  const packets = flights.slice(-60).map(({ message, progress, held }) => {
    const [from, to] = [places.get(message.from), places.get(message.to)];
    if (!from || !to) return undefined;
    const along = size + 9 + clamp(progress, 0, 1) * (Math.hypot(to.x - from.x, to.y - from.y) - 2 * size - 18);
    const transform = `translate(${from.x} ${from.y}) rotate(${(Math.atan2(to.y - from.y, to.x - from.x) * 180) / Math.PI}) translate(${along} 7)`;
    return h("path.packet", { class: held && "held", transform, d: "M8 0L-6 6l3-6-3-6z" }, h("title", messageLabel(message)));
  });
  const nodes = group.replicas.map((replica, i) => {
    const role = roleOf(group, replica);
    return h("g.member", { class: roleTone(role), transform: `translate(${all[i].x} ${all[i].y})` },
      h("circle", { r: size }), h("text.name", { y: -3 }, `R${replica.replica}`), h("text", { y: 15 }, role));
  });
  const [margin, half] = [size + 4, Math.max(radius, 100) + size + 4];
  const label = group.replicas.map((r) => `replica ${r.replica}: ${roleOf(group, r)}`).join(", ");
  return h("svg.ring", { viewBox: `${-half} ${-radius - margin} ${2 * half} ${radius + bottom + 2 * margin}`, role: "img", "aria-label": label }, links, nodes, packets);
}

/** @param {Frame} frame @param {Group} group @param {GroupModel} model */
function logsPanel(frame, group, model) {
  const draw = (/** @type {number} */ width) => {
    const count = Math.max(1, Math.floor(width / LOG_CELL_WIDTH));
    const first = Math.max(1, ...group.replicas.map((r) => r.op - count + 1));
    const ops = Array.from({ length: count }, (_, i) => first + i);
    return [
      h("div.cells.ops", ops.map((op) => h("span", op < 1e5 ? `op ${op}` : `…${String(op).slice(-5)}`))),
      group.replicas.map((replica) => logRow(frame, group, model, replica, ops)),
      logLegend(group.replicas.flatMap((replica) => ops.filter((op) => op <= replica.op).map((op) => entryAt(model, replica, op)))),
    ];
  };
  return panel("Logs", { hint: "The latest entries, colored by the view that created them (v1, v2 …)." }, sized("logs", draw));
}

/** Returns the class that colors an entry. @param {Entry | undefined} entry */
function entryColor(entry) {
  if (!entry) return "untraced";
  return entry.view ? `view-${entry.view % 5}` : "";
}

/** Explains the colors and the labels of the entries that are shown. @param {(Entry | undefined)[]} entries */
function logLegend(entries) {
  const colors = [...new Set(entries.map(entryColor))];
  const meanings = new Map(entries.map(entryLabel));
  return [
    h("ul.legend", h("li", (colors.length > 0 ? colors : [""]).map((color) => h("i.solid", { class: color })), "committed"),
      h("li", h("i.hollow", { class: entryColor(entries.at(-1)) }), "not yet committed"), h("li", h("i.bar"), "commit-number"), h("li", h("i.diamond"), "checkpoint")),
    h("ul.legend.terms", [...meanings].sort().map(([label, meaning]) => h("li", h("span", h("b", label), " ", meaning)))),
  ];
}

/** @param {Frame} frame @param {Group} group @param {GroupModel} model @param {Replica} replica @param {number[]} ops */
function logRow({ name }, group, model, replica, ops) {
  const role = roleOf(group, replica);
  const last = model.lastMessage.get(replica.replica)?.message;
  const cell = (/** @type {number} */ op) => {
    if (op > replica.op) return h("span.cell.absent");
    const entry = entryAt(model, replica, op);
    const txn = entry?.attempt ?? entry?.attempts?.at(0);
    const state = op <= replica.commit ? "committed" : "uncommitted";
    const classes = [state, entryColor(entry), op === replica.commit && "commit-mark", op === replica.checkpoint && "checkpoint-mark"];
    const title = `op ${op}: ${entry ? describeEntry(entry, name) : "not traced"}, ${state}`;
    return h("span.cell", { class: classes.filter(Boolean).join(" "), title },
      h("b", entryLabel(entry)[0]),
      h("small", [txn && name(txn.txn), entry?.view && `v${entry.view}`].filter(Boolean).join(" ")));
  };
  return h("div.log", { key: replica.replica, role: "group", "aria-label": `Replica ${replica.replica}`, "data-role": role },
    h("div.title", h("b", `Replica ${replica.replica}`), roleBadge(role), replicaControls(group, replica)),
    replica.op > 0 && replica.op < ops[0] ? h("p.behind", `Its log ends at op ${replica.op}, before the entries that are shown.`) : h("div.cells", ops.map(cell)),
    h("p.hint", `view ${replica.view} · op ${replica.op} · commit ${replica.commit} · checkpoint ${replica.checkpoint}`,
      last && h("span.last", ` · ${last.sent ? "sent" : "received"} ${last.type}`)));
}

/** @param {Frame} frame @param {Group} group @param {GroupModel} model */
function messagesPanel({ now, summary }, group, model) {
  const events = [...model.recent, ...(ui.heartbeats ? model.heartbeats : [])].sort(byTime);
  const involved = events.slice(-SEQUENCE_ROWS).flatMap((e) => (e.message ? [e.message.from, e.message.to] : []));
  const lanes = [...new Set([...group.replicas.map((r) => r.replica), ...involved])].sort((a, b) => a - b);
  const expanded = ui.expanded.has("history");
  /** @param {TraceEvent} e @returns {SequenceRow} */
  const row = (e) => {
    const base = { key: e.id, event: e, time: e.time, from: lanes.indexOf(e.replica ?? 0) };
    if (e.state) return { ...base, label: describeState(e, e.state), style: "change" };
    if (!e.message) return { ...base, label: describeFault(e), style: markOf(e) };
    return { ...base, to: lanes.indexOf(e.message.to), label: messageLabel(e.message), style: !(e.peer && e.peer.time <= now) && "dashed" };
  };
  const tools = segmented("Rows", expanded, [[false, "Latest"], [true, "Longer"]], (all) => void (all ? ui.expanded.add("history") : ui.expanded.delete("history")));
  return panel("Messages", { hint: "Oldest first. Dashed: in flight, held, lost or not sampled.", tools },
    events.length === 0
      ? empty(summary?.errors?.trace ? "Messages need the trace of events." : "No messages were traced up to this time. An idle group sends only heartbeats.")
      : sequenceDiagram("Messages", lanes.map((id) => `R${id}`), events.slice(expanded ? -RECENT_MAX : -SEQUENCE_ROWS).map(row)));
}
