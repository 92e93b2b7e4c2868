// What the screens show beyond the model: health, rates and key traffic. A replay has no summaries, so all of it can come from events.

const HEALTH_ORDER = ["down", "waiting", "reduced", "whole"];
const WAIT_WINDOW = 5 * SECOND;
const HEAT_ROWS_MIN = 6;
const HEAT_ROWS_MAX = 24;
const CUT_KEY_BYTES_MIN = 124; // see trace.Key

/** @typedef {{health?: string, sentence?: string}} ClusterVerdict */

/** Describes a group from its events. polled adds which replicas respond. @param {number} id @param {GroupModel} model @param {Group} [polled] @returns {Group} */
function describeGroup(id, model, polled) {
  const newest = [...model.replicas.values()].map((r) => r.state).sort((a, b) => compareViews(b, a) || b.commit - a.commit).at(0);
  const members = polled?.replicas.map((r) => r.replica) ?? newest?.members ?? [...model.replicas.keys()];
  const replicas = members.map((replica) => {
    const known = model.replicas.get(replica);
    const base = polled?.replicas.find((r) => r.replica === replica);
    const fault = model.stopped.get(replica) ?? (model.partitions.get(replica) ? "cut off" : undefined);
    const described = { replica, address: known?.event.node ?? "", reachable: true, view: 0, op: 0, commit: 0, checkpoint: 0, lag: 0, ...base, fault };
    described.reachable &&= !model.disconnected.has(replica);
    if (!known) return described;
    const { status, view, op, commit, checkpoint, primary } = known.state;
    const role = base?.role === "witness" ? "witness" : primary === replica ? "primary" : "backup";
    return { ...described, status, view, op, commit, checkpoint, role, lag: Math.max(0, (newest?.commit ?? 0) - commit) };
  });
  const working = replicas.filter((r) => r.reachable && !r.fault && (r.status === "normal" || r.status === "view-change"));
  const primary = working.find((r) => r.role === "primary" && r.status === "normal" && working.every((other) => other.view <= r.view))?.replica ?? 0;
  const spare = working.length - Math.floor(replicas.length / 2) - 1;
  const health = spare < 0 ? "down" : !primary ? "waiting" : working.length < Math.max(replicas.length, polled?.wanted ?? 0) ? "reduced" : "whole";
  return { ...polled, group: id, health, spare: Math.max(0, spare), primary, replicas };
}

/** Describes all groups. A poll knows more than the events, so its verdict on a group holds until that changes.
 * @param {Model} model @param {Summary} [summary] */
function describeGroups(model, summary) {
  if (!summary) return [...model.groups].filter(([, g]) => g.replicas.size > 0).sort(([a], [b]) => a - b).map(([id, g]) => describeGroup(id, g));
  return (summary.groups ?? []).map((polled) => {
    const traced = model.groups.get(polled.group);
    if (!traced?.replicas.size || summary.errors?.trace) return polled;
    const described = describeGroup(polled.group, traced, polled);
    return traced.changedAt > summary.time ? described : { ...polled, replicas: described.replicas };
  });
}

/** Returns the groups and the verdict on them, which must not contradict each other.
 * @param {Model} model @param {Point} [point] the poll of a live cluster @param {Summary} [summary] its details
 * @returns {{groups: Group[], verdict?: ClusterVerdict}} */
function assessCluster(model, point, summary) {
  const groups = describeGroups(model, summary);
  if (summary) {
    const agrees = groups.every((group, i) => group.health === summary.groups?.[i].health);
    return { groups, verdict: agrees ? summary : assessGroups(groups) };
  }
  const hasChanged = point && [...model.groups.values()].some((group) => group.changedAt > point.time);
  if (!isLive() || hasChanged) return { groups, verdict: assessGroups(groups) };
  return { groups: groups.map((group) => ({ ...group, health: "unknown" })), verdict: point };
}

/** Returns the view of a group's primary, or else the highest one. @param {Group} group */
function viewOf({ replicas, primary }) {
  return replicas.find((r) => r.replica === primary)?.view ?? Math.max(0, ...replicas.map((r) => r.view));
}

/** Returns the health of the cluster, as a summary would. @param {Group[]} groups */
function assessGroups(groups) {
  const health = HEALTH_ORDER.find((value) => groups.some((g) => g.health === value)) ?? "waiting";
  const names = capitalize(formatList(groups.filter((g) => g.health === health).map((g) => groupName(g.group))));
  const spare = Math.min(...groups.map((g) => g.spare));
  if (groups.length === 0) return { health, sentence: "No replica has reported its state up to this time." };
  if (health === "down") return { health, sentence: `${names}: fewer than a majority of the replicas work, so nothing commits there.` };
  if (health === "waiting") return { health, sentence: `${names}: there is no primary yet.` };
  if (health === "reduced") return { health, sentence: `${names}: a replica does not work, but a majority does.` };
  return { health, sentence: spare > 0 ? `Every group can lose ${plural(spare, "replica")} and go on.` : "Every replica works, and every group has a primary." };
}

/** Returns one word for what a replica is doing. @param {Group} group @param {Replica} replica */
function roleOf(group, replica) {
  if (replica.fault) return replica.fault;
  if (!replica.reachable) return "no response";
  if (replica.status !== "normal") return replica.status ?? "unknown";
  if (replica.role === "primary") return group.primary === replica.replica ? "primary" : "not serving";
  return replica.role ?? "backup";
}

/** @param {number[]} micros */
function latencyOf(micros) {
  const sorted = micros.toSorted((a, b) => a - b);
  return sorted.length > 0 ? { p50_micros: sorted[sorted.length >> 1], p99_micros: sorted[Math.floor(sorted.length * 0.99)] } : undefined;
}

/** Returns the rates of the traced transactions up to a time, in at most 60 points. @param {Timeline} timeline @returns {Point[]} */
function deriveSeries({ model, start, end, now }) {
  const ticksPerPoint = Math.max(1, Math.ceil((end - start) / TICK / 60));
  const width = ticksPerPoint * TICK;
  const first = Math.floor(start / TICK);
  const buckets = Array.from({ length: Math.max(0, Math.floor((now - first * TICK) / width) + 1) }, () => /** @type {Tick[]} */ ([]));
  for (const [index, tick] of model.ticks) buckets[Math.floor((index - first) / ticksPerPoint)]?.push(tick);
  return buckets.map((ticks, i) => ({
    time: first * TICK + i * width,
    commits: (ticks.reduce((sum, t) => sum + t.commits, 0) * SECOND) / width,
    aborts: (ticks.reduce((sum, t) => sum + t.aborts, 0) * SECOND) / width,
    viewChanges: ticks.reduce((sum, t) => sum + t.viewChanges, 0),
    latency: latencyOf(ticks.flatMap((t) => t.micros)),
    longest_wait: longestWait(ticks.map((t) => t.longestWait)),
  }));
}

/** Returns the series up to the position. @param {Frame} frame */
function seriesOf({ timeline, now }) {
  return isLive() ? timeline.series.filter((point) => point.time <= now) : deriveSeries(timeline);
}

/** Returns the longest wait of a point. If it was not traced, the mean is a lower bound. @param {Point} point */
function waitMicros(point) {
  return Math.max(point.longest_wait?.micros ?? 0, point.mean_wait_micros ?? 0);
}

/** @param {Frame} frame */
function recentPoints(frame) {
  const series = seriesOf(frame);
  return series.filter((point) => point.time > series[series.length - 1].time - WAIT_WINDOW);
}

/** Returns the highest recent rate of refused calls. @param {Frame} frame */
function recentRefusals(frame) {
  return Math.max(0, ...recentPoints(frame).map((point) => point.refused ?? 0));
}

/** Returns the duration of the longest recent wait, and the longest one that was traced. @param {Frame} frame */
function recentWait(frame) {
  const recent = recentPoints(frame);
  return { micros: Math.max(0, ...recent.map(waitMicros)), traced: longestWait(recent.map((p) => p.longest_wait)) };
}

/**
 * @typedef {"reads" | "writes" | "conflicts"} KeyMetric
 * @typedef {Record<KeyMetric, number> & {key: string, shard: number, columns: Map<number, number>}} KeyTraffic
 */

/** Reports whether a text may stand for several keys. Up to 1.4.0, nodes cut a long key without adding a hash.
 * @param {string} key */
function isAmbiguous(key) {
  return key.endsWith("…") && new TextEncoder().encode(key).length > CUT_KEY_BYTES_MIN;
}

/** Counts the requests for each key up to the position, and those of one metric by column of time. unnamed counts the
 * uses of keys that the events do not identify.
 * @param {Timeline} timeline @param {KeyMetric} metric @param {number} columns */
function countKeys({ events, count, trafficStart: start, end }, metric, columns) {
  /** @type {Map<string, KeyTraffic>} */
  const keys = new Map();
  let unnamed = 0;
  /** @param {TraceEvent} e @param {KeyMetric} counter @param {string[]} [names] */
  const add = (e, counter, names = [], total = names.length) => {
    const named = names.filter((key) => !isAmbiguous(key));
    if (counter !== "conflicts") unnamed += total - named.length;
    for (const key of named) {
      const traffic = ensure(keys, key, () => ({ key, shard: e.group, reads: 0, writes: 0, conflicts: 0, columns: new Map() }));
      const column = clamp(Math.floor(((e.time - start) / (end - start || 1)) * columns), 0, columns - 1);
      traffic[counter]++;
      if (counter === metric) traffic.columns.set(column, (traffic.columns.get(column) ?? 0) + 1);
    }
  };
  for (let i = 0; i < count; i++) {
    const { request } = events[i];
    if (!request || request.error || request.wait?.blocked) continue;
    // A commit request repeats the reads.
    if (!request.participants) add(events[i], "reads", request.reads, request.read_count);
    add(events[i], "writes", request.writes, request.write_count);
    if (isRejected(request.verdict?.status)) add(events[i], "conflicts", request.verdict?.keys);
  }
  return { keys: [...keys.values()].sort((a, b) => (a.key < b.key ? -1 : 1)), unnamed };
}

/** Groups sorted keys by the longest prefix whose rows fit. If those are too few, it keeps the busiest rows of a longer one.
 * @param {KeyTraffic[]} keys @param {KeyMetric} metric @param {number} columns */
function heatRows(keys, metric, columns) {
  const shared = keys.slice(1).map(({ key }, i) => {
    let length = 0;
    while (length < key.length && key[length] === keys[i].key[length]) length++;
    return length;
  }).sort((a, b) => a - b);
  // A prefix length starts a new row at each pair of neighbors that shares less.
  const length = keys.length <= HEAT_ROWS_MAX ? Infinity : Math.max(shared[HEAT_ROWS_MAX - 1], shared[HEAT_ROWS_MIN - 2] + 1);
  /** @type {Map<string, {label: string, total: number, cells: number[]}>} */
  const rows = new Map();
  for (const traffic of keys) {
    const prefix = traffic.key.slice(0, length);
    const row = ensure(rows, prefix, () => ({ label: traffic.key, total: 0, cells: Array(columns).fill(0) }));
    if (row.label !== traffic.key) row.label = `${prefix.toWellFormed()}*`;
    row.total += traffic[metric];
    for (const [column, count] of traffic.columns) row.cells[column] += count;
  }
  const busiest = new Set([...rows.values()].sort((a, b) => b.total - a.total).slice(0, HEAT_ROWS_MAX));
  return { rows: [...rows.values()].filter((row) => busiest.has(row)), omitted: rows.size - busiest.size };
}
