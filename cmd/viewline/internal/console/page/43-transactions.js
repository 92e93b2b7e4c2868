// The Transactions screen: why a transaction ended, each shard's history line, and two-phase commit as a sequence diagram.

const HISTORY = { left: 74, top: 26, column: 58, row: 66, shardsMax: 6 };
const TXNS_SHOWN = 7;
const SHARD_LANES_MAX = 4;
/** On a live stream, the screen explains the same transaction for this long, so that one can read it. */
const FEATURED_FOR = 6 * SECOND;

/** The tone of each outcome of a transaction, and of each status of an attempt. @type {Map<string, Tone>} */
const STATUS_TONES = new Map([
  ["committed", "good"], ["aborted", "bad"], ["rejected", "bad"], ["refused", "bad"], ["undecided", "wait"], ["prepared", "wait"], ["waiting", "wait"], ["proposed", "wait"],
]);

let featured = { id: "", since: 0 };

/** Returns the transaction that the user has selected, or else a recent one that is worth explaining. @param {Frame} frame @param {Txn[]} txns newest first */
function selectedTxn({ model, now }, txns) {
  const chosen = model.txn(ui.txn) ?? model.txn(ui.event?.request?.attempt?.txn);
  if (chosen) return chosen;
  const stays = isLive() && now >= featured.since && now - featured.since < FEATURED_FOR;
  const previous = stays ? model.txn(featured.id) : undefined;
  const recent = [previous ?? [], txns.slice(0, 200)].flat();
  const slow = recent.find((t) => (longestWaitOf(t)?.micros ?? 0) >= SLOW_WAIT);
  const waited = slow ?? recent.find(longestWaitOf);
  const failed = recent.filter((t) => hasFailed(t) && (!slow || now - t.time < FEATURED_FOR));
  if (!isLive() && waited && waited === txns[0]) return waited;
  const txn = failed.find((t) => causeOf(t)?.other) ?? failed.at(0) ?? waited ?? txns.at(0);
  if (txn !== previous) featured = { id: txn?.id ?? "", since: now };
  return txn;
}

/** @param {Frame} frame */
function transactionsScreen(frame) {
  const txns = [...frame.model.txns.values()].filter((txn) => txn.attempts.size > 0).reverse();
  const txn = selectedTxn(frame, txns);
  if (!txn) {
    return [emptyHeadline(frame, "transactions", "A transaction appears here when a shard receives its commit request."), undecidedPanel(frame)];
  }
  const { title, sentence, detail } = explainTxn(txn, frame.name);
  const hint = "Attempts in timestamp order, which is the serial order. An arrow leads from a rejection to its cause.";
  return [
    headline(STATUS_TONES.get(outcomeOf(txn)) ?? "info", title + describeRetries(txn, frame.name),
      h("p.lead.strong", sentence), detail && h("p.hint", detail)),
    panel("History lines", { hint }, sized("history", (width) => historyLines(frame, txns, txn, width))),
    h("div.columns.narrow-first",
      h("div.stack", txnListPanel(frame, txns, txn), undecidedPanel(frame)), commitPanel(frame, txn)),
  ];
}

/** Chooses the attempts to draw and their shards: the selected one, its cause, and then its neighbors or the newest.
 * @param {Model} model @param {Txn[]} txns @param {Txn} txn @param {number} count */
function historyColumns(model, txns, txn, count) {
  const all = txns.flatMap((t) => [...t.attempts.values()]).reverse().sort((a, b) => a.timestamp - b.timestamp);
  const cause = causeOf(txn);
  const focus = cause?.attempt ?? [...txn.attempts.values()].at(-1);
  const chosen = new Set();
  const shards = new Set(cause ? [cause.group] : []);
  const hidden = new Set();
  const consider = (/** @type {Attempt | undefined} */ attempt, required = false) => {
    if (!attempt || chosen.size === count) return;
    const own = [...attempt.statuses.keys(), ...attempt.txn.participants];
    for (const shard of own) (shards.size < HISTORY.shardsMax || shards.has(shard) ? shards : hidden).add(shard);
    if (required || own.some((shard) => shards.has(shard))) chosen.add(attempt);
  };
  consider(focus, true);
  consider(conflictOf(model, cause), true);
  const center = focus && (ui.txn || isLive()) && ui.mode !== "live" ? all.indexOf(focus) : all.length - 1;
  for (let distance = 0; chosen.size < count && distance < all.length; distance++) {
    consider(all[center - distance]);
    consider(all[center + distance]);
  }
  return { columns: all.filter((attempt) => chosen.has(attempt)), shards: [...shards].sort((a, b) => a - b), hidden: hidden.size };
}

/** @typedef {{columns: Attempt[], shards: number[], x: (column: number) => number, y: (shard: number) => number, step: number, width: number}} HistoryLayout */

/** @param {Frame} frame @param {Txn[]} txns @param {Txn} txn @param {number} width */
function historyLines(frame, txns, txn, width) {
  const { left, top, row } = HISTORY;
  const column = Math.max(HISTORY.column, 9 * frame.name(txns[0]?.id ?? txn.id).length + 16);
  const { columns, shards, hidden } = historyColumns(frame.model, txns, txn, Math.max(2, Math.floor((width - left) / column)));
  const step = Math.min(150, (width - left) / Math.max(1, columns.length));
  /** @type {HistoryLayout} */
  const layout = { columns, shards, step, width, x: (i) => left + (i + 0.5) * step, y: (shard) => top + (shards.indexOf(shard) + 0.7) * row };
  const height = top + shards.length * row + 4;
  return [
    h("svg.history", { viewBox: `0 0 ${width} ${height}`, ...listProps("History lines") },
      shards.map((shard) => shardLine(frame.model, layout, shard)),
      columns.map((attempt, i) => attemptColumn(frame, layout, attempt, i, txn)),
      columns.flatMap((attempt) => attempt.rejections.map((rejection) => causeArrow(frame.model, layout, rejection, attempt.txn === txn)))),
    hidden > 0 && h("p.hint", `Not shown: ${plural(hidden, "other shard")}. Select a transaction to see its own.`),
    h("ul.legend", h("li", badge("good", "committed")), h("li", badge("wait", "undecided")), h("li", badge("bad", "rejected or aborted")),
      h("li", h("i.pending"), "no verdict traced"),
      shards.some((shard) => columns[0]?.timestamp <= frame.model.group(shard).threshold) && h("li", h("i.shade"), "timestamps that the shard no longer accepts")),
    h("ul.legend.terms", h("li", "A shard rejects an attempt. The transaction then aborts on all its shards, unless a retry of the commit succeeds.")),
  ];
}

/** @param {Model} model @param {HistoryLayout} layout @param {number} shard */
function shardLine(model, { columns, y, step, width }, shard) {
  const closed = columns.filter((attempt) => attempt.timestamp <= model.group(shard).threshold).length;
  return h("g", { key: shard },
    closed > 0 && h("rect.closed", { x: HISTORY.left, y: y(shard) - 17, width: closed * step, height: 34, rx: 6 }),
    h("text.shard", { x: 0, y: y(shard) + 4 }, groupTitle(shard)),
    h("path.axis-line", { d: `M${HISTORY.left} ${y(shard)}H${width - 2}m-6 -4l6 4-6 4` }));
}

/** @param {Frame} frame @param {HistoryLayout} layout @param {Attempt} attempt @param {number} index @param {Txn} selected */
function attemptColumn({ model, name }, { shards, x, y, step }, attempt, index, selected) {
  const { txn, statuses } = attempt;
  const cause = causeOf(selected);
  const isCause = conflictOf(model, cause) === attempt;
  const own = shards.filter((shard) => statuses.has(shard) || txn.participants.includes(shard) || (isCause && shard === cause?.group));
  const label = `${name(txn.id)}, attempt ${attempt.number}: ${outcomeOf(txn)}`;
  const half = Math.min(step / 2 - 2, 34);
  const marker = (/** @type {number} */ shard) => {
    const tone = STATUS_TONES.get(statuses.get(shard) ?? "");
    return h("g.marker", { class: tone, transform: `translate(0 ${y(shard)})` },
      h("title", `${groupTitle(shard)}: ${formatStatus(statuses.get(shard)) ?? "no verdict was traced"}`),
      h("circle", { r: 11 }), tone && h("path", { d: ICONS[tone], transform: "translate(-8 -8)" }));
  };
  const props = { ...ITEM, key: `${txn.id} ${attempt.number}`, role: "button", "aria-label": label, "aria-current": txn === selected };
  return h("g.attempt", { ...props, class: isCause && "cause", transform: `translate(${x(index)} 0)`, onclick: () => selectTxn(txn.id) },
    h("rect", { x: -half, y: 1, width: 2 * half, height: HISTORY.top + shards.length * HISTORY.row, rx: 8 }),
    h("text", { y: 19 }, name(txn.id)),
    own.length > 0 && h("line", { y1: 27, y2: y(own[own.length - 1]) }),
    own.map(marker));
}

/** @param {Model} model @param {HistoryLayout} layout @param {Rejection} rejection @param {boolean} selected */
function causeArrow(model, { columns, shards, x, y }, rejection, selected) {
  const other = conflictOf(model, rejection);
  if (!other || other === rejection.attempt || !columns.includes(other) || !shards.includes(rejection.group)) return undefined;
  const [from, to] = [x(columns.indexOf(rejection.attempt)), x(columns.indexOf(other))];
  const side = Math.sign(to - from);
  const [start, end, base] = [from + 8 * side, to - 9 * side, y(rejection.group) - 11];
  const angle = (Math.atan2(30, 18 * side) * 180) / Math.PI;
  return h("g.cause-arrow", { class: selected && "selected" },
    h("path", { d: `M${start} ${base}C${start + 18 * side} ${base - 30} ${end - 18 * side} ${base - 30} ${end} ${base}` }),
    h("path.head", { d: "M2 0l-10 4.5v-9z", transform: `translate(${end} ${base}) rotate(${angle})` }));
}

/** @param {Frame} frame @param {Txn[]} txns @param {Txn} selected */
function txnListPanel({ name }, txns, selected) {
  const matches = (ui.onlyAborts ? txns.filter(hasFailed) : txns).slice(0, 100);
  const tools = segmented("Filter", ui.onlyAborts, [[false, "All"], [true, "Failed"]], (only) => void (ui.onlyAborts = only));
  const row = (/** @type {Txn} */ txn) => {
    const outcome = outcomeOf(txn);
    const keys = listKeys(txn, 2) + describeRetries(txn, name);
    return button([h("b", name(txn.id)), badge(STATUS_TONES.get(outcome) ?? "info", outcome), h("code.clipped", { title: keys }, keys)],
      () => selectTxn(txn.id), { ...ITEM, key: txn.id, class: "txn", "aria-current": txn === selected });
  };
  return panel("Latest", { tools }, matches.length === 0 ? empty("No traced transaction has aborted or was rejected.")
    : expandable("transaction", matches, TXNS_SHOWN, (shown) => h("div.list", listProps("Transactions"), shown.map(row))));
}

/** @param {Frame} frame @param {Txn} txn */
function commitPanel({ model, name }, txn) {
  const requests = txn.steps.flatMap((event) => (event.request && event.group !== 0 ? [{ event, request: event.request }] : []));
  // A shard that terminates the transaction is a caller too. In a real cluster, only its fence tells it from the clerk.
  const clerk = requests.find(({ request }) => request.participants)?.request.caller ?? "";
  const laneOf = (/** @type {TracedRequest} */ { caller = "", type }) => {
    const group = caller === clerk ? undefined : model.nodeGroups.get(caller);
    if (group) return groupTitle(group);
    if (type === "fence" && caller !== clerk) return "Terminator";
    return clerk.startsWith("clerk") ? capitalize(clerk) : "Clerk";
  };
  const cause = causeOf(txn);
  const shards = [...new Set([cause?.group ?? [], requests.map(({ event }) => event.group), txn.participants].flat())];
  const drawn = shards.slice(0, SHARD_LANES_MAX).sort((a, b) => a - b);
  const callers = requests.map(({ request }) => laneOf(request)).sort();
  const lanes = [...new Set([...callers.filter((lane) => !lane.startsWith("Shard")), ...drawn.map(groupTitle), ...callers])];
  const rows = requests.filter(({ event }) => drawn.includes(event.group)).flatMap(({ event, request }) => {
    const [caller, shard] = [lanes.indexOf(laneOf(request)), lanes.indexOf(groupTitle(event.group))];
    return requestRows(event, request, caller, shard, name);
  });
  const hint = `Transaction ${txn.id}${shards.length > drawn.length ? `; ${drawn.length} of its ${shards.length} shards` : ""}`;
  return panel(`Requests of ${name(txn.id)}`, { hint },
    rows.length === 0 ? empty("No request of this transaction was answered and traced up to this time.")
      : sequenceDiagram("Requests", lanes, rows.sort((a, b) => a.time - b.time)));
}

/** Returns the rows of a request and its response. @param {TraceEvent} event @param {TracedRequest} request @param {number} caller @param {number} shard @param {TxnNamer} name
 * @returns {SequenceRow[]} */
function requestRows(event, request, caller, shard, name) {
  const { reads, writes, verdict, error, wait } = request;
  const read = reads && formatList(reads, 2, request.read_count);
  const ranges = request.ranges?.map(formatRange);
  const scanned = ranges && formatList(ranges, 2, 0, ranges.length === TRACED_KEYS_MAX);
  const written = writes && formatList(writes, 2, request.write_count);
  const keys = [read && `reads ${read}`, scanned && `scans ${scanned}`, written && `writes ${written}`].filter(Boolean);
  const rejected = Boolean(request.participants) && isRejected(verdict?.status);
  const why = rejected ? `: ${verdict?.reason}${verdict?.other ? `, because of ${name(verdict.other.txn)}` : ""}` : "";
  const subject = request.participants ? keys.join(", ") : (read ?? scanned);
  const asked = formatType(request.type) + (subject ? `${request.participants ? ":" : ""} ${subject}` : "");
  const arrow = (/** @type {number} */ from, /** @type {number} */ to) => (from === to ? { from } : { from, to });
  const began = event.time - Math.max(request.micros, wait?.micros ?? 0);
  /** @type {SequenceRow[]} */
  const rows = [{ key: event.id, event, time: began, ...arrow(caller, shard), label: asked }];
  if (wait) {
    const time = began + wait.micros;
    rows.push({ key: `wait ${event.id}`, event, time, from: shard, label: describeWait(wait), style: "waited" });
  }
  if (!verdict && !error) return rows;
  const label = error ? `error: ${error}` : `${formatStatus(verdict?.status)}${why}`;
  return [...rows, { key: -event.id, event, time: event.time, ...arrow(shard, caller), label, style: `dashed ${rejected || error ? "failed" : ""}` }];
}

/** @param {Frame} frame */
function undecidedPanel({ model, summary, now, name }) {
  // The trace is more recent than the poll, but only a sample.
  const polled = summary?.undecided ?? [];
  const traced = undecidedTxns(model, now).filter(({ txn }) => !polled.some((other) => other.txn === txn));
  const txns = [...polled, ...traced].sort((a, b) => b.age_seconds - a.age_seconds);
  const error = summary?.errors?.undecided;
  if (txns.length === 0 && play.result) return undefined;
  const keysOf = (/** @type {UndecidedTxn} */ { txn, keys, writes }) => {
    const known = model.txn(txn);
    return keys ? formatList(keys, 3, writes) : known && listKeys(known);
  };
  const none = isLive() && !summary ? "None was traced." : "There are none.";
  const row = (/** @type {UndecidedTxn} */ txn) => [
    [h("b", { title: txn.id ?? txn.txn }, name(txn.txn)), " ", h("code", keysOf(txn))],
    txn.shard, txn.waits_for?.length ? formatList(txn.waits_for.map(groupName)) : "its clerk", formatDuration(txn.age_seconds * SECOND),
  ];
  return panel("Undecided transactions", { hint: "Admitted by a shard, without an outcome yet." }, panelError(error, "undecided transactions"),
    txns.length > 0 ? expandable("row", txns, 5, (shown) => table(["Transaction", "Shard", "Waits for", "#Age"], shown.map(row))) : !error && empty(none));
}
