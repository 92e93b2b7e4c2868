// Names, numbers and times as text.

const SECOND = 1e6;

/** @param {number} group */
function groupName(group) {
  return group === 0 ? "the coordinator" : `shard ${group}`;
}

/** @param {number} group */
function groupTitle(group) {
  return group === 0 ? "Coordinator" : `Shard ${group}`;
}

/** @param {string} text */
function capitalize(text) {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** @param {number} count @param {string} noun */
function plural(count, noun) {
  return `${formatNumber(count)} ${noun}${count === 1 ? "" : "s"}`;
}

/** Joins the first items, and counts the others. If the items are a sample, total is the number of all.
 * @param {Iterable<string | number>} items */
function formatList(items, most = 3, total = 0, isLowerBound = false) {
  const all = [...items];
  const shown = all.slice(0, most);
  const more = Math.max(all.length, total) - shown.length;
  return shown.join(", ") + (more > 0 ? ` and ${isLowerBound ? "at least " : ""}${formatNumber(more)} more` : "");
}

/** @param {{from?: string, to?: string}} range */
function formatRange({ from, to }) {
  return from || to ? `${from ?? "the first key"} to ${to ?? "the end"}` : "all keys";
}

const NUMBER_FORMAT = new Intl.NumberFormat("en-US", { maximumFractionDigits: 1 });

/** @param {number} value */
function formatNumber(value) {
  return NUMBER_FORMAT.format(value < 10 ? value : Math.round(value));
}

/** @param {number} micros */
function formatDuration(micros) {
  if (micros < 1000) return `${Math.round(micros)} µs`;
  if (micros < SECOND) return `${formatNumber(micros / 1000)} ms`;
  return micros < 120 * SECOND ? `${formatNumber(micros / SECOND)} s` : `${formatNumber(micros / 60 / SECOND)} min`;
}

/** @param {number} bytes */
function formatBytes(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${formatNumber(bytes / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** Reports whether a time is from a real clock. Simulations start at 0. @param {number} time */
function isWallClock(time) {
  return time > 1e14;
}

/** Formats a local time of day, or the seconds since the start of a simulation. @param {number} time */
function formatTime(time, millis = true) {
  if (!isWallClock(time)) return `${(time / SECOND).toFixed(millis ? 3 : 1)} s`;
  const date = new Date(time / 1000);
  return date.toTimeString().slice(0, 8) + (millis ? `.${String(date.getMilliseconds()).padStart(3, "0")}` : "");
}

/** Converts prepare_txn to PrepareTxn, as the documentation names requests and entries. @param {string} type */
function formatType(type) {
  return type.split("_").map(capitalize).join("");
}

/** @param {number} value @param {number} low @param {number} high */
function clamp(value, low, high) {
  return Math.max(low, Math.min(high, value));
}

/** @param {number} fraction */
function percent(fraction) {
  return `${(100 * fraction).toFixed(2)}%`;
}
