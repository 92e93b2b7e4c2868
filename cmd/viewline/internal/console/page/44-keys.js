// The Keys screen: a heat map of the traced requests, and the hottest keys.

const HOT_KEYS_SHOWN = 8;
/** A label of the heat map shows this many letters that it shares with the next one. */
const SHARED_RUN_MAX = 12;
/** @type {[KeyMetric, string][]} */
const KEY_METRICS = [["reads", "Reads"], ["writes", "Writes"], ["conflicts", "Conflicts"]];

/** @param {Frame} frame */
function keysScreen(frame) {
  const columns = clamp(Math.floor((ui.widths.get("heat") ?? 300) / 24), 12, 48);
  const { keys, unnamed } = countKeys(frame.timeline, ui.keyMetric, columns);
  const gap = unnamed > 0 && notice("info", `Reads and writes that are not counted: ${formatNumber(unnamed)}. `,
    `A trace names only the first ${TRACED_KEYS_MAX} keys of a request. Older nodes do not identify long keys.`);
  const hottest = keys.toSorted((a, b) => b.conflicts - a.conflicts || b.reads + b.writes - a.reads - a.writes).slice(0, HOT_KEYS_SHOWN);
  const top = hottest.at(0);
  if (!top) {
    const when = "A key appears here when a shard answers a request for it.";
    return [gap || emptyHeadline(frame, "keys", when), contendedPanel(frame)];
  }
  const counts = `${plural(top.conflicts, "conflict")}, ${plural(top.reads, "read")} and ${plural(top.writes, "write")} were traced for it on ${groupName(top.shard)}.`;
  const tools = segmented("Metric", ui.keyMetric, KEY_METRICS, (metric) => void (ui.keyMetric = metric));
  const rows = hottest.map((k) => [h("code", keyText(k.key)), k.shard, ...[k.reads, k.writes, k.conflicts].map(formatNumber)]);
  return [
    headline(top.conflicts > 0 ? "warn" : "info", [top.conflicts > 0 ? "Most conflicts: " : "Most requests: ", keyText(top.key)], h("p.lead", counts), contentionSlider()),
    gap,
    panel("Heat map", { hint: `Traced ${ui.keyMetric} of ${plural(keys.length, "key")} over time. A row that ends with * is a prefix.`, tools },
      sized("heat", () => heatMap(frame, keys, columns))),
    h("div.columns", panel("Hottest keys", { hint: "By conflicts, then by traffic, among the traced requests." },
      table(["Key", "#Shard", "#Reads", "#Writes", "#Conflicts"], rows)), contendedPanel(frame)),
  ];
}

/** Returns the segments with which all labels start, if they are long enough to hide the rest. @param {string[]} labels sorted */
function sharedPrefix(labels) {
  const [first = "", last = ""] = [labels.at(0), labels.at(-1)];
  let length = 0;
  while (length < first.length - 1 && first[length] === last[length]) length++;
  return /^.{8,}[/:_.,-]/.exec(first.slice(0, length))?.[0] ?? "";
}

/** Leaves out the long runs that a label shares with others, so that the places where they differ stay visible.
 * @param {string[]} labels */
function shortenLabels(labels) {
  const all = labels.map((label) => [...label]);
  return all.map((letters) => {
    const branches = all.map((other) => letters.findIndex((letter, i) => letter !== other[i]));
    const stops = [...new Set([0, ...branches.filter((i) => i > 0)])].sort((a, b) => a - b);
    const runs = stops.map((from, i) => letters.slice(from, stops[i + 1]));
    return runs.map((run, i) => {
      const isShared = i < runs.length - 1;
      return isShared && run.length > SHARED_RUN_MAX ? [...run.slice(0, 4), "…", ...run.slice(-3)] : run;
    }).flat().join("");
  });
}

/** @param {Frame} frame @param {KeyTraffic[]} keys @param {number} columns */
function heatMap({ timeline }, keys, columns) {
  const { rows, omitted } = heatRows(keys, ui.keyMetric, columns);
  const prefix = sharedPrefix(rows.map((row) => row.label));
  const labels = shortenLabels(rows.map((row) => row.label.slice(prefix.length)));
  const most = Math.max(1, ...rows.flatMap((row) => row.cells));
  const cell = (/** @type {number} */ count) => h("i", { class: `heat-${Math.ceil(5 * Math.sqrt(count / most))}`, title: `${ui.keyMetric}: ${count}` });
  return h("div", { class: `heat-of-${ui.keyMetric}` },
    prefix && h("p.hint", "All rows start with ", h("code", prefix)),
    h("div.heat",
      rows.map((row, i) => [h("code.clipped", { title: row.label }, prefix && "…", keyText(labels[i], isCut(row.label))), h("div.strip", row.cells.map(cell)), h("span.number", formatNumber(row.total))]),
      h("span"), h("div.axis", h("span", formatTime(timeline.trafficStart, false)), h("span", formatTime(timeline.end, false))), h("span.hint.number", "total")),
    h("ul.legend", h("li", "0", [0, 1, 2, 3, 4, 5].map((level) => h("i", { class: `heat-${level}` })), `${formatNumber(most)} in a cell`),
      omitted > 0 && h("li", `${plural(omitted, "quieter row")} not shown`)));
}

/** @param {Frame} frame */
function contendedPanel({ summary }) {
  if (!summary) return undefined;
  const error = summary.errors?.hot_keys;
  const rows = (summary.hot_keys ?? []).map((k) => [
    h("code", keyText(k.key)), k.shard, formatNumber(k.rejections), formatNumber(k.waits),
    k.mean_wait_micros ? formatDuration(k.mean_wait_micros) : "–",
  ]);
  return panel("Contended now", { hint: "Per second, as the shards count it, without sampling." }, panelError(error, "hot keys"),
    rows.length > 0 ? expandable("key", rows, HOT_KEYS_SHOWN, (shown) => table(["Key", "#Shard", "#Rejections", "#Waits", "#Mean wait"], shown))
      : !error && empty("No shard reports a contended key."));
}
