// Sentences that explain events and the outcomes of transactions.

/** @typedef {(id: string) => string} TxnNamer */

const MESSAGE_PURPOSES = new Map([
  ["PREPARE", "asks a backup to append entries to its log"],
  ["PREPAREOK", "confirms that the backup has the entries"],
  ["COMMIT", "says how far the log is committed, and that the primary is alive"],
  ["COMMITOK", "answers a heartbeat"],
  ["STARTVIEWCHANGE", "proposes a new view"],
  ["DOVIEWCHANGE", "offers the sender's log to the next primary"],
  ["STARTVIEW", "announces the new view and its log"],
  ["GETSTATE", "asks for missing entries"],
  ["NEWSTATE", "carries missing entries"],
  ["PROBE", "asks whether the receiver has lost the primary too"],
  ["PROBEOK", "answers a probe"],
  ["RECOVERY", "asks for the state that the sender has lost"],
  ["RECOVERYRESPONSE", "tells a recovering replica the current view"],
  ["AppendEntries", "asks a follower to append entries to its log"],
  ["RequestVote", "asks for a vote in an election"],
]);

/** The label of a log entry, what the entry does, and its types. @type {[string, string, string[]][]} */
const ENTRY_KINDS = [
  ["prepare", "records a yes vote on a transaction", ["prepare_txn"]],
  ["commit", "installs a transaction's writes", ["commit_one_phase", "commit_txn", "commit_many"]],
  ["abort", "discards a transaction", ["abort_txn", "abort_dependent"]],
  ["fence", "keeps an attempt from preparing later", ["fence"]],
  ["end", "records that all participants have committed", ["end_txn"]],
  ["start", "lets a new primary admit transactions", ["begin_term"]],
  ["horizon", "closes old timestamps, so that old versions can be freed", ["advance"]],
  ["slots", "assigns keys to shards", ["assign_slots", "change_slots"]],
  ["import", "copies moved keys", ["import_page"]],
  ["drop", "deletes moved keys", ["drop_keys"]],
  ["map", "changes the shard map", ["bootstrap", "change_group", "remove_unused_shard"]],
  ["clock", "reserves timestamps to issue", ["raise_mark"]],
  ["move", "records a step of a move", ["begin_move", "decide_move", "end_move"]],
  ["config", "changes users, nodes or settings", ["change_user", "change_roster", "record_settings", "raise_format"]],
];

/** Returns a short label for an entry, and its meaning. @param {Entry | undefined} entry @returns {[string, string]} */
function entryLabel(entry) {
  if (!entry) return ["?", "was not traced"];
  const [label, meaning] = ENTRY_KINDS.find(([, , types]) => types.includes(entry.type)) ?? ["other", "is an internal operation"];
  return [label, meaning];
}

/** The protocol calls a rejection "refused". The page uses one word for it. @param {string | undefined} status */
function formatStatus(status) {
  return status === "refused" ? "rejected" : status;
}

/** Says why a shard rejected a transaction. @param {string} txn its name @param {{reason?: string, keys?: string[], other?: AttemptID}} why @param {TxnNamer} name */
function explainRejection(txn, { reason, keys, other }, name) {
  const key = keys?.length ? formatList(keys, 2, 0, keys.length === TRACED_KEYS_MAX) : "a range of keys";
  const it = (keys?.length ?? 0) > 1 ? "them" : "it";
  const rival = other ? name(other.txn) : "another transaction";
  if (reason === "conflict with prepared" && keys?.length && !other) return `${txn} needs ${key}, but another transaction has reserved ${it}.`;
  switch (reason) {
    case "stale read": return `${txn} read ${key}, but ${rival} changed ${it} before ${txn} could commit.`;
    case "conflict with prepared": return `${txn} needs ${key}, but ${rival} writes ${it} at an earlier timestamp and was still undecided.`;
    case "read by later": return `${txn} writes ${key}, but ${rival} had already read ${it} at a later timestamp.`;
    case "needs newer timestamp": return `${txn} needs a later timestamp${keys?.length ? `, because ${rival} has used ${key} since` : ""}.`;
    case "too old": return `${txn} arrived too late: the shard no longer accepts a timestamp that old.`;
    case "fenced": return `${txn} was aborted before every participant had prepared it.`;
    case "other lead": return `The primary had changed, or could not admit ${txn} at that moment.`;
    case "wrong shard": return `${txn} was sent to a shard that does not serve its keys.`;
    case "limit": return `The shard was at a limit, and could not admit ${txn}.`;
    case "superseded": return `A newer attempt of ${txn} has replaced this one.`;
    case "condition failed": return `A condition of ${txn}${keys?.length ? ` on ${key}` : ""} does not hold.`;
    case "change does not fit": return `An atomic operation of ${txn} does not fit the value${keys?.length ? ` of ${key}` : ""}.`;
    default: return `The shard's reason for ${txn} is "${reason ?? "unknown"}".`;
  }
}

/** @param {Wait} wait */
function describeWait({ micros, key, blocked }) {
  return `waited ${blocked ? "at least " : ""}${formatDuration(micros)} ${key ? `for ${key}` : "in a queue"}`;
}

/** Says what a transaction has read, scanned and written. @param {Txn} txn @param {string} self its name */
function describeKeys(txn, self) {
  const { reads, writes, mayLackRanges, untraced } = countsOf(txn);
  const uses = [
    txn.reads.size > 0 && `read ${formatList(txn.reads, 3, reads)}`,
    txn.ranges.size > 0 && `scanned ${formatList(txn.ranges, 3, 0, mayLackRanges)}`,
    txn.writes.size > 0 && `wrote ${formatList(txn.writes, 3, writes)}`,
  ].filter(Boolean);
  if (uses.length === 0) return "Its keys were not traced.";
  const gap = untraced.length > 0 ? ` Its keys on ${formatList(untraced.map(groupName))} were not traced.` : "";
  return `${self} ${uses.join(" and ")}.${gap}`;
}

/** Lists a transaction's keys and ranges. Untraced reads and writes may be of the same keys. @param {Txn} txn */
function listKeys(txn, most = 3) {
  const { reads, writes, mayLackRanges, untraced } = countsOf(txn);
  const keys = new Set([...txn.writes, ...txn.reads]);
  const mayOverlap = reads > 0 && writes > 0 && (reads > txn.reads.size || writes > txn.writes.size);
  const total = Math.max(keys.size, reads, writes) + txn.ranges.size;
  return formatList([...keys, ...txn.ranges], most, total, mayOverlap || mayLackRanges || untraced.length > 0);
}

/** @param {Txn} txn @param {TxnNamer} name */
function describeRetries({ retryOf, retriedAs }, name) {
  const links = [retryOf && `retry of ${name(retryOf)}`, retriedAs && `retried as ${name(retriedAs)}`].filter(Boolean);
  return links.length > 0 ? ` (${links.join(", ")})` : "";
}

/** Returns a headline, a sentence and a detail for a transaction. @param {Txn} txn @param {TxnNamer} name */
function explainTxn(txn, name) {
  const [self, outcome, cause] = [name(txn.id), outcomeOf(txn), causeOf(txn)];
  if (outcome === "committed") {
    const how = txn.isSplit ? "It wrote nothing, so each shard validated it alone" : "All its shards prepared it";
    const detail = txn.participants.length > 1 ? `${how}: ${formatList(txn.participants, 8)}.` : "";
    const retry = cause ? ` It was retried after a rejection: ${cause.reason}.` : "";
    const wait = longestWaitOf(txn);
    const used = describeKeys(txn, self);
    const sentence = wait ? `${used} It ${describeWait(wait)}.` : used;
    return { title: `${self} committed`, sentence, detail: detail + retry };
  }
  if (outcome === "unknown") return { title: `${self} has no known outcome`, sentence: "Its outcome was not traced up to this time.", detail: "" };
  if (outcome === "undecided") return { title: `${self} is undecided`, sentence: "It commits once every participant has replicated it and voted yes.", detail: "" };
  const prospect = txn.retriedAs ? "" : ", and may be retried";
  const title = outcome === "aborted" ? `${self} aborted` : `${self} was rejected${prospect}`;
  if (!cause) return { title, sentence: "The request that shows the reason was not traced, so there is no arrow.", detail: "" };
  let arrow = "It named no other transaction, so there is no arrow.";
  if (cause.other) arrow = `The arrow points to ${name(cause.other.txn)}.`;
  else if (cause.reason === "read by later") arrow = "It remembers when a key was last read, but not by whom, so there is no arrow.";
  const fenced = cause.reason === "fenced" && txn.steps.some((e) => e.request?.type === "fence");
  const sentence = fenced ? `The commit of ${self} stalled, and it was fenced before every participant had prepared it.` : explainRejection(self, cause, name);
  return { title, sentence, detail: `${groupTitle(cause.group)} rejected it with the reason "${cause.reason}". ${arrow}` };
}

/** @param {Message} m */
function messageLabel(m) {
  if (m.first_op) return `${m.type} op ${m.first_op}${m.op === m.first_op ? "" : `–${m.op}`}`;
  if (m.type === "COMMIT") return `${m.type} op ${m.commit ?? 0}`;
  return m.op && !m.type.includes("VIEW") ? `${m.type} op ${m.op}` : `${m.type} view ${m.view}`;
}

/** Continues a sentence whose subject is the replica. @param {TraceEvent} e @param {ReplicaState} s */
function describeState(e, s) {
  if (s.changed === "progress") return `has its log up to op ${s.op}, and committed up to op ${s.commit}`;
  if (s.changed === "members") return `learns that the group consists of ${formatList((s.members ?? []).map((id) => `R${id}`), 7)}`;
  if (s.status === "view-change") return `is changing to view ${s.view}`;
  if (s.status === "transferring") return "is fetching what it has missed";
  if (s.status !== "normal") return `is ${s.status}`;
  if (!s.primary) return "knows no primary yet";
  return s.primary === e.replica ? `is the primary of view ${s.view}` : `is a backup in view ${s.view}`;
}

/** Names a simulated machine as the rest of the page does. @param {TraceEvent} e */
function describeFault({ fault, node, group, replica }) {
  const text = fault?.text ?? "";
  return replica && node && text.startsWith(`${node} `) ? `${groupTitle(group)}, replica ${replica}${text.slice(node.length)}` : capitalize(text);
}

/** @param {Entry} entry @param {TxnNamer} name */
function describeEntry(entry, name) {
  const attempts = entry.attempt ? [entry.attempt] : (entry.attempts ?? []);
  return formatType(entry.type) + (attempts.length > 0 ? ` of ${formatList(attempts.map((a) => name(a.txn)))}` : "");
}

/** @param {TraceEvent} e @param {TracedRequest} r @param {TxnNamer} name */
function explainRequest(e, r, name) {
  const [shard, txn] = [groupTitle(e.group), r.attempt && name(r.attempt.txn)];
  if (txn && r.participants && r.verdict && isRejected(r.verdict.status)) return `${shard} rejects ${txn}. ${explainRejection(txn, r.verdict, name)}`;
  const subject = txn ? ` of ${txn}` : r.reads ? ` of ${formatList(r.reads, 3, r.read_count)}` : "";
  const result = r.error ? `the error ${r.error}` : formatStatus(r.verdict?.status);
  const waited = r.wait ? ` The transaction ${describeWait(r.wait)}.` : "";
  return `${shard} answers ${formatType(r.type)}${subject} from ${r.caller || "a client"} after ${formatDuration(r.micros)}${result ? `: ${result}` : ""}.${waited}`;
}

/** @param {TraceEvent} e @param {TxnNamer} name */
function explainEvent(e, name) {
  const who = `Replica ${e.replica} of ${groupName(e.group)}`;
  const { state, message, entry, request } = e;
  if (state) return `${who} ${describeState(e, state)}.${state.changed === "view" && state.reason ? ` ${state.reason}` : ""}`;
  if (request) return explainRequest(e, request, name);
  if (entry) {
    const result = entry.result ? `: ${formatStatus(entry.result)}` : "";
    const purpose = result ? "" : ` It ${entryLabel(entry)[1]}.`;
    return `${who} ${entry.applied ? "applies" : "proposes"} ${describeEntry(entry, name)}${entry.op ? ` as op ${entry.op}` : ""}${result}.${purpose}`;
  }
  if (!message) return describeFault(e);
  const purpose = MESSAGE_PURPOSES.get(message.type);
  const action = message.sent ? `sends ${messageLabel(message)} to replica ${message.to}` : `receives ${messageLabel(message)} from replica ${message.from}`;
  return `${who} ${action}.${purpose ? ` It ${purpose}.` : ""}`;
}
