// The Cluster screen: health, rates, repairs and moves, groups, nodes and recent events.

const GROUPS_SHOWN = 8;
const NODES_SHOWN = 9;
const PLAN_ROWS_SHOWN = 5;
/** A cluster is called slow if a transaction has recently waited this long for a key. */
const SLOW_WAIT = 0.5 * SECOND;

/** The rows of the screen, each with its panels. A panel returns nothing if the source has no data for it.
 * @type {((frame: Frame) => unknown)[][]} */
const CLUSTER_LAYOUT = [
  [healthHeadline], [statCards], [stepsPanel, movesPanel], [groupsPanel], [nodesPanel], [eventsPanel],
];

/** @param {Frame} frame */
function clusterScreen(frame) {
  return CLUSTER_LAYOUT.map((row) => h("div.columns", row.map((draw) => draw(frame))));
}

/** @param {Frame} frame */
function healthHeadline(frame) {
  const { summary, verdict } = frame;
  const { health = "unknown", sentence = "The page has no poll of the cluster at this time." } = verdict ?? {};
  const [tone, title] = healthLabel(health);
  const details = [h("p.lead", sentence), summary?.warnings?.map((warning) => h("p.hint", warning))];
  const { micros, traced } = recentWait(frame);
  if (!["whole", "reduced"].includes(health)) return headline(tone, title, details);
  const refused = recentRefusals(frame);
  const overload = refused > 0 && h("p.lead.strong", "Up to ", h("b", formatNumber(refused)),
    " calls per second are refused, because they cannot finish before their deadlines.");
  if (micros < SLOW_WAIT && !overload) return headline(tone, title, details);
  const named = traced?.key && traced.micros >= SLOW_WAIT;
  const cause = named ? [h("code.key", keyText(traced.key ?? "")), ` on ${groupName(traced.shard)}`] : "a hot key";
  const slow = micros >= SLOW_WAIT && h("p.lead.strong", "Transactions wait up to ", h("b", formatDuration(micros)), " for ", cause, ".");
  const load = overload ? "Overloaded" : "Slow";
  return headline("wait", health === "whole" ? load : `${title} and ${load.toLowerCase()}`, [overload, slow], details);
}

/** Returns a round number for the top of an axis, whose half is round too. @param {number} most */
function axisLimit(most, base = 1000) {
  if (most <= 2) return 2;
  const unit = base ** Math.floor(Math.log(most) / Math.log(base));
  const decade = unit * 10 ** Math.floor(Math.log10(most / unit));
  return Math.min(unit * base, decade * ([1, 2, 4, 6, 8].find((step) => step * decade >= most) ?? 10));
}

/** @typedef {{values: (point: Point) => number | undefined, style: string}} Curve */

/** @param {Point[]} series @param {Curve[]} curves @param {(value: number) => string} format @param {number} end the time of the right edge */
function chart(series, curves, format, end) {
  const start = series.at(0)?.time ?? end;
  const most = Math.max(0, ...curves.flatMap((curve) => series.map((point) => curve.values(point) ?? 0)));
  const limit = axisLimit(most, format === formatBytes ? 1024 : 1000);
  const paths = curves.map(({ values, style }) => {
    const points = series.filter((point) => values(point) !== undefined)
      .map((point) => [(100 * (point.time - start)) / (end - start || 1), 40 - (40 * (values(point) ?? 0)) / limit].map((n) => n.toFixed(2)));
    if (points.length < 2) return undefined;
    const line = `M${points.join("L")}`;
    return h("g", { class: style }, h("path.area", { d: `${line}V40H${points[0][0]}z` }), h("path.curve", { d: line }));
  });
  return h("div.plot",
    h("div.axis.values", [limit, limit / 2].map((value) => h("span", most > 0 && format(value))), h("span", "0")),
    h("svg.chart", { viewBox: "0 0 100 40", preserveAspectRatio: "none", "aria-hidden": true },
      h("path.grid", { d: "M0 0H100M0 20H100" }), paths),
    h("div.axis.times", end > start ? [start, end].map((t) => h("span", formatTime(t, false))) : "no history yet"));
}

/** @param {string} title @param {string} value @param {string} detail @param {unknown} [graphic] */
function statCard(title, value, detail, graphic) {
  return h("section.panel.stat", { "aria-label": title }, h("h2", title), h("strong", value), h("p.hint", detail), graphic);
}

/** A live cluster has rates from its counters. A replay has only the totals of its events. @param {Frame} frame */
function statCards(frame) {
  const { timeline, model, point, summary } = frame;
  if (isLive() && !point) return undefined;
  const series = seriesOf(frame);
  const wait = recentWait(frame).micros;
  const waiting = point?.waiting ? `${formatNumber(point.waiting)} waiting now` : "for a key";
  const end = point?.time ?? timeline.end;
  const rate = (/** @type {number} */ value) => `${formatNumber(value)}/s`;
  const latency = point ? point.latency : latencyOf([...model.ticks.values()].flatMap((tick) => tick.micros));
  const reason = Object.entries(point?.aborts_by_reason ?? {}).sort((a, b) => b[1] - a[1]).at(0)?.[0];
  const limit = summary?.nodes?.reduce((sum, node) => sum + node.memory_max_bytes, 0);
  const noLimit = summary ? "no limit is set" : "of all replicas";
  const counted = point ? "counted at each shard" : "traced, at each shard";
  /** @type {Curve[]} */
  const percentiles = [{ values: (p) => p.latency?.p99_micros, style: "info dashed" }, { values: (p) => p.latency?.p50_micros, style: "info" }];
  return h("div.stats",
    statCard("Commits", point ? rate(point.commits) : formatNumber(model.totals.commits), counted,
      chart(series, [{ values: (p) => p.commits, style: "good" }], rate, end)),
    statCard("Aborts", point ? rate(point.aborts) : formatNumber(model.totals.aborts),
      reason ? `mostly: ${reason}` : counted,
      chart(series, [{ values: (p) => p.aborts, style: "bad" }], rate, end)),
    statCard(summary?.errors?.trace?.denied ? "Mean wait" : "Longest wait", wait > 0 ? formatDuration(wait) : "–",
      `last ${formatDuration(WAIT_WINDOW)} · ${waiting}${point?.refused ? ` · ${rate(point.refused)} refused` : ""}`,
      chart(series, [{ values: waitMicros, style: "wait" }], formatDuration, end)),
    statCard("Commit latency", latency ? formatDuration(latency.p50_micros) : "–", latency ? `median · p99 (dashed) ${formatDuration(latency.p99_micros)}` : "no commit was traced",
      chart(series, percentiles, formatDuration, end)),
    point
      ? statCard("Data in memory", formatBytes(point.memory_bytes ?? 0),
        limit ? `limit ${formatBytes(limit)}` : noLimit,
        chart(series, [{ values: (p) => p.memory_bytes, style: "primary" }], formatBytes, end))
      : statCard("View changes", formatNumber(model.totals.viewChanges), "in all groups",
        chart(series, [{ values: (p) => p.viewChanges, style: "primary" }], formatNumber, end)),
    point && diskCards(point, series));
}

/** These cards appear once a shard has spilled. @param {Point} point @param {Point[]} series */
function diskCards({ disk, time }, series) {
  if (!disk) return undefined;
  const rate = (/** @type {number} */ value) => `${formatNumber(value)}/s`;
  const reads = disk.cache_hits + disk.cache_misses;
  return [
    statCard("Data on disk", formatBytes(disk.bytes), "of all spilled replicas",
      chart(series, [{ values: (p) => p.disk?.bytes, style: "primary" }], formatBytes, time)),
    statCard("Cache hits", rate(disk.cache_hits),
      reads ? `${Math.round((100 * disk.cache_hits) / reads)}% of reads of spilled keys` : "no spilled key was read",
      chart(series, [{ values: (p) => p.disk?.cache_hits, style: "good" }], rate, time)),
    statCard("Cache misses", rate(disk.cache_misses), "read from data files",
      chart(series, [{ values: (p) => p.disk?.cache_misses, style: "info" }], rate, time)),
    statCard("Slowed writes", rate(disk.writes_slowed), "waited for memory",
      chart(series, [{ values: (p) => p.disk?.writes_slowed, style: "bad" }], rate, time)),
  ];
}

/** @param {Frame} frame */
function stepsPanel({ summary }) {
  const steps = summary?.plan?.steps;
  /** @type {Record<string, Tone>} */
  const tones = { running: "info", queued: "wait", blocked: "bad" };
  return steps && panel("Plan", { hint: "What the coordinator is doing with replicas, as in viewline plan" },
    expandable("step", steps, PLAN_ROWS_SHOWN, (shown) => table(["Group", "Step", "State"],
      shown.map(({ group, goal, state, detail }) => [groupTitle(group), [goal, h("div.hint", detail)], badge(tones[state] ?? "info", state)]))));
}

/** @param {Frame} frame */
function movesPanel({ summary }) {
  const { moves = [], stage, copied_bytes: copied, failure } = summary?.plan ?? {};
  if (moves.length === 0 && !failure) return undefined;
  const progress = [stage, copied && `${formatBytes(copied)} copied`].filter(Boolean).join(" · ");
  return panel("Moves", { hint: "Slots move between one pair of shards at a time" },
    failure && notice("warn", `The last move was cancelled: ${failure}.`),
    moves.length > 0 && expandable("move", moves, PLAN_ROWS_SHOWN, (shown) => table(["Shards", "#Slots", "State"],
      shown.map(({ source, target, slots, begun }, i) => [
        `${source} → ${target}`, formatNumber(slots), [begun ? badge("info", "running") : badge("wait", "queued"), i === 0 && h("div.hint", progress)],
      ]))));
}

/** @param {Frame} frame */
function groupsPanel({ groups }) {
  const many = groups.length > GROUPS_SHOWN;
  const ordered = many ? groups.toSorted((a, b) => HEALTH_ORDER.indexOf(a.health) - HEALTH_ORDER.indexOf(b.health)) : groups;
  const healthy = groups.filter((g) => g.health === "whole").length;
  const count = `${healthy} of ${groups.length} healthy${many ? "; unhealthy groups come first" : ""}`;
  const hint = groups[0]?.health === "unknown" ? "As last traced" : count;
  return panel("Groups", { hint, tools: contentionSlider() },
    groups.length === 0 && empty("No group has reported its state."),
    many && h("div.tiles", listProps("All groups"), groups.map(groupTile)),
    expandable("group", ordered, GROUPS_SHOWN, (shown) => shown.map(groupRow)));
}

/** @param {Group} group */
function groupTile(group) {
  const [healthTone, text] = healthLabel(group.health);
  const tone = healthTone === "good" && group.note ? "info" : healthTone;
  const label = `${groupTitle(group.group)}: ${[text, ...groupNotes(group)].join(", ")}`;
  return button([tone !== "good" && icon(tone), group.group || "C"], () => showScreen("group", group.group), { ...ITEM, class: tone, title: label, "aria-label": label });
}

/** @param {Group} group */
function groupRow(group) {
  return h("div.group", { key: group.group, role: "group", "aria-label": groupTitle(group.group) },
    h("div.about",
      button(groupTitle(group.group), () => showScreen("group", group.group), { class: "link" }),
      badge(...healthLabel(group.health)), groupBadges(group),
      h("span.hint", `view ${viewOf(group)}${group.backend ? ` · ${group.backend === "vr" ? "VR" : capitalize(group.backend)}` : ""}`,
        group.bytes ? ` · ${formatBytes(group.bytes)}` : "")),
    h("div.replicas", group.replicas.map((replica) => {
      const role = roleOf(group, replica);
      return h("div.replica", { class: roleTone(role), "data-role": role, "data-replica": replica.replica },
        h("div.title", h("b", `Replica ${replica.replica}`), roleBadge(role)),
        h("p.hint", [!play.result && replica.address, `op ${formatNumber(replica.op)}`, `lag ${formatNumber(replica.lag)}`, replica.reason].filter(Boolean).join(" · ")),
        ui.session?.demo && replicaControls(group, replica));
    })));
}

/** The states in which the coordinator has a node. @param {JoinedNode} node */
function joinedBadges({ health, draining, removed, held_until: held }) {
  return [
    health === "suspect" && badge("warn", health), health === "dead" && badge("bad", health),
    draining && badge("wait", "draining"), removed && badge("info", "removed"), held && badge("info", "held"),
  ].filter(Boolean);
}

/** A node of an older release lacks some sizes. @param {number} [bytes] @param {number} [total] */
function bytesCell(bytes = 0, total = 0) {
  return [bytes + total > 0 ? formatBytes(bytes) : "–", total > 0 && h("span.hint", ` of ${formatBytes(total)}`)];
}

/** Lists the nodes that have replicas, and those that have joined and have none. @param {Frame} frame */
function nodesPanel({ summary, groups }) {
  if (!summary) return undefined;
  const surveyed = new Map(summary.nodes?.map((node) => [node.address, node]));
  const joined = new Map(summary.plan?.nodes?.filter((node) => !node.displaced).map((node) => [node.address, node]));
  const responds = (/** @type {string} */ address) => surveyed.get(address)?.reachable ?? joined.get(address)?.health === "up";
  const addresses = [...new Set([...surveyed.keys(), ...joined.keys()])].sort((a, b) => Number(responds(a)) - Number(responds(b)));
  /** @param {string} address */
  const row = (address) => {
    const [node, member] = [surveyed.get(address), joined.get(address)];
    const hosted = groups.filter((g) => g.replicas.some((r) => r.address === address));
    const led = hosted.filter((g) => g.replicas.some((r) => r.address === address && r.replica === g.primary)).length;
    const age = typeof node?.age_seconds === "number" ? `data is ${formatDuration(node.age_seconds * SECOND)} old` : "never responded";
    return [
      [h("code.address", { title: node?.error }, address), member && joinedBadges(member).map((b) => [" ", b]),
        member && h("span.hint", " ", [member.zone !== address && `zone ${member.zone}`, member.problem].filter(Boolean).join(" · ")),
        node?.reachable === false && h("div", badge("bad", "no response"), " ", h("span.hint", age))],
      hosted.length === 1 ? `${groupTitle(hosted[0].group)}${led ? ", primary" : ""}` : `${plural(hosted.length, "group")}, primary of ${led}`,
      node?.version ?? "–", node?.cpu_cores === undefined ? "–" : `${Math.round(100 * node.cpu_cores)}%`,
      bytesCell(node?.resident_bytes), bytesCell(node?.bytes), bytesCell(node?.memory_bytes, node?.memory_max_bytes),
      ...(summary.disk ? [bytesCell(node?.disk_bytes)] : []), bytesCell(node?.disk_free_bytes, node?.disk_total_bytes),
    ];
  };
  const spilled = summary.disk ? ["#Data on disk"] : [];
  const columns = ["Address", "Groups", "Version", "#CPU", "#RSS", "#Keys and values", "#Data in memory", ...spilled, "#Disk free"];
  return panel("Nodes", { hint: `${addresses.filter(responds).length} of ${addresses.length} respond` },
    panelError(summary.errors?.plan, "details of nodes and moves"),
    expandable("node", addresses, NODES_SHOWN, (shown) => h("div.records", table(columns, shown.map(row)))));
}

/** @param {Frame} frame */
function eventsPanel({ model, name, summary }) {
  const events = model.notable.toSorted(byTime).slice(-8).reverse();
  /** @param {TraceEvent} e */
  const open = (e) => {
    jumpTo(e);
    if (e.replica) showScreen("group", e.group);
  };
  return panel("Recent events", { hint: "Faults and view changes. Select one to go to that moment." },
    events.length === 0 ? empty(summary?.errors?.trace ? "They need the trace of events." : "There are no faults or view changes to show.") : h("div.list", listProps("Recent events"),
      events.map((e) => button([h("time", formatTime(e.time)), h("i.mark", { class: markOf(e) }), h("span", explainEvent(e, name))],
        () => open(e), { ...ITEM, key: e.id, class: "event" }))));
}
