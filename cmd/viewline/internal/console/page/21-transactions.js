// The part of the model that follows transactions across shards.

const STEPS_MAX = 40; // of one transaction
const LATENCIES_MAX = 32; // of one tick
/** A poll knows of every prepared transaction that began this long before it. */
const POLL_MARGIN = 2 * SECOND;
const POLLED_UNDECIDED_MAX = 100; // live.undecidedMax
const TRACED_KEYS_MAX = 8; // trace.keysMax

/** The reasons after which a clerk may retry with a new timestamp; see txn.Reason.Retimeable. */
const RETIMEABLE = new Set(["too old", "needs newer timestamp", "read by later", "other lead", "limit"]);

/** How final a status is. Events of different nodes arrive in any order, so a status only ever moves up. */
const STATUS_RANKS = new Map([["proposed", 1], ["waiting", 2], ["prepared", 3], ["refused", 4], ["aborted", 5], ["committed", 6]]);

/**
 * @typedef {{group: number, reason: string, keys: string[], other?: AttemptID, attempt: Attempt}} Rejection
 * @typedef {object} Attempt
 * @property {Txn} txn
 * @property {number} number
 * @property {number} timestamp rounded to 53 bits, which is enough to order attempts on the screen
 * @property {Map<number, string>} statuses by shard
 * @property {Rejection[]} rejections
 * @typedef {object} Txn
 * @property {string} id
 * @property {number} time of its first event
 * @property {number[]} participants
 * @property {Set<string>} reads
 * @property {Set<string>} writes
 * @property {Set<string>} ranges
 * @property {Map<number, TracedRequest>} parts its commit request to each shard, which counts all keys
 * @property {boolean} [isSplit] it only reads, and each shard validates its part alone
 * @property {string} [retryOf]
 * @property {string} [retriedAs]
 * @property {Map<number, Attempt>} attempts
 * @property {TraceEvent[]} steps its requests
 * @property {boolean} [outcomeMissing] see markMissingOutcomes
 */

/** Removes the home shard from an id. The parts of a read-only transaction differ only in that. @param {string} id */
function txnKey(id) {
  return id.replace(/-\d+$/, "");
}

/** @param {Model} model @param {AttemptID} id @param {number} time */
function ensureTxn(model, id, time) {
  const create = () => ({
    id: id.txn, time, participants: [], reads: new Set(), writes: new Set(), ranges: new Set(), parts: new Map(),
    attempts: new Map(), steps: [],
  });
  const txn = ensure(model.txns, txnKey(id.txn), create, TXNS_MAX);
  txn.isSplit ||= txn.id !== id.txn;
  return txn;
}

/** Records a commit request. A clerk retries a commit or a function as a new transaction of the same call.
 * @param {Model} model @param {Txn} txn @param {TraceEvent} e @param {TracedRequest} request */
function addPart(model, txn, e, request) {
  const call = e.call ?? request.claim;
  if (call && txn.parts.size === 0) {
    const previous = model.txn(model.calls.get(call));
    if (previous && hasFailed(previous)) [previous.retriedAs, txn.retryOf] = [txn.id, previous.id];
    model.calls.delete(call);
    ensure(model.calls, call, () => txn.id, TXNS_MAX);
  }
  txn.parts.set(e.group, request);
  for (const range of request.ranges ?? []) txn.ranges.add(formatRange(range));
  txn.participants = txn.isSplit ? [...txn.parts.keys()].sort((a, b) => a - b) : (request.participants ?? []);
}

/** Returns the numbers of keys at the shards whose commit requests were traced. Ranges are not counted in events.
 * @param {Txn} txn */
function countsOf(txn) {
  const parts = [...txn.parts.values()];
  return {
    reads: parts.reduce((sum, part) => sum + (part.read_count ?? 0), 0),
    writes: parts.reduce((sum, part) => sum + (part.write_count ?? 0), 0),
    mayLackRanges: parts.some((part) => part.ranges?.length === TRACED_KEYS_MAX),
    untraced: txn.participants.filter((shard) => !txn.parts.has(shard)),
  };
}

/** An attempt without a timestamp is ordered after those seen so far. @param {Model} model @param {AttemptID} id @param {number} time */
function ensureAttempt(model, id, time) {
  const txn = ensureTxn(model, id, time);
  const create = () => ({ txn, number: id.number, timestamp: model.newestTimestamp, statuses: new Map(), rejections: [] });
  const attempt = ensure(txn.attempts, id.number, create, STEPS_MAX);
  attempt.timestamp = Number(id.timestamp) || attempt.timestamp;
  model.newestTimestamp = Math.max(model.newestTimestamp, attempt.timestamp);
  return attempt;
}

/** @param {string | undefined} status */
function isRejected(status) {
  return status === "refused" || status === "aborted";
}

/** Records a shard's verdict on an attempt. @param {Model} model @param {TraceEvent} e @param {AttemptID} id @param {Verdict} verdict */
function applyVerdict(model, e, id, verdict) {
  const rank = STATUS_RANKS.get(verdict.status);
  if (!rank || id.number === 0) return;
  const attempt = ensureAttempt(model, id, e.time);
  const before = attempt.statuses.get(e.group);
  if (isRejected(verdict.status) && verdict.reason && !attempt.rejections.some((r) => r.group === e.group && r.reason === verdict.reason)) {
    attempt.rejections.push({ group: e.group, reason: verdict.reason, keys: verdict.keys ?? [], other: verdict.other, attempt });
    if (verdict.other) ensureAttempt(model, verdict.other, e.time);
  }
  // A refusal is not logged, so another copy of the request may still prepare the attempt.
  const retried = before === "refused" && verdict.status === "prepared" && e.request;
  if (rank <= (STATUS_RANKS.get(before ?? "") ?? 0) && !retried) return;
  attempt.statuses.set(e.group, verdict.status);
  if (verdict.status === "committed") model.count("commits", e.time);
  else if (isRejected(verdict.status) && !isRejected(before)) model.count("aborts", e.time);
}

/** @param {Model} model @param {TraceEvent} e @param {Entry} entry */
function applyTxnEntry(model, e, entry) {
  const admits = entry.type === "prepare_txn" || entry.type === "commit_one_phase";
  const status = entry.applied ? entry.result : admits && "proposed";
  if (!status) return;
  for (const id of entry.attempt ? [entry.attempt] : (entry.attempts ?? [])) applyVerdict(model, e, id, { status, reason: entry.reason });
}

/** Keeps the first requests of a transaction, with extra room for rejections. @param {Txn | undefined} txn @param {TraceEvent} e */
function addStep(txn, e) {
  if (txn && txn.steps.length < STEPS_MAX * (isRejected(e.request?.verdict?.status) ? 2 : 1)) txn.steps.push(e);
}

/** Adds a request that precedes a commit. While one shard blocks a read, the clerk repeats it at all its shards, so
 * repetitions are merged. @param {TraceEvent[]} reads @param {TraceEvent} e */
function addRead(reads, e) {
  /** @param {TraceEvent} read */
  const subject = ({ group, replica, request }) =>
    JSON.stringify([group, replica, request?.reads, request?.ranges, request?.error]);
  const index = reads.findLastIndex((read) => subject(read) === subject(e));
  const [earlier, wait] = [reads[index]?.request?.wait, e.request?.wait];
  if (index < 0 || (wait && earlier && !earlier.blocked)) pushBounded(reads, e, 8);
  else if (wait) reads[index] = e;
}

/** @template {Wait} T @param {(T | undefined)[]} waits */
function longestWait(waits) {
  return waits.reduce((a, b) => ((b?.micros ?? 0) > (a?.micros ?? 0) ? b : a), undefined);
}

/** @param {Txn} txn */
function longestWaitOf(txn) {
  return longestWait(txn.steps.map((e) => e.request?.wait));
}

/** @param {Model} model @param {TraceEvent} e @param {TracedRequest} request */
function applyRequest(model, e, request) {
  const { attempt, claim, verdict, participants, wait } = request;
  if (wait) {
    const tick = model.tick(e.time);
    tick.longestWait = longestWait([tick.longestWait, { ...wait, shard: e.group }]);
  }
  for (const ended of request.attempts ?? []) addStep(model.txn(ended.txn), e);
  if (!attempt || (claim && attempt.number === 0)) {
    const isRead = request.reads || request.ranges || wait;
    if (claim && isRead) addRead(ensure(model.claims, claim, () => [], TXNS_MAX), e);
    return;
  }
  const txn = ensureTxn(model, attempt, e.time);
  // A retry has the same claim, and may read before a slow shard has answered this request.
  const reads = model.claims.get(claim ?? "") ?? [];
  const later = reads.filter((read) => read.time > e.time - request.micros);
  for (const step of [...reads.filter((read) => !later.includes(read)), e]) addStep(txn, step);
  if (later.length > 0) model.claims.set(claim ?? "", later);
  else model.claims.delete(claim ?? "");
  for (const key of request.reads ?? []) txn.reads.add(key);
  for (const key of request.writes ?? []) txn.writes.add(key);
  if (participants) addPart(model, txn, e, request);
  if (!verdict) return;
  applyVerdict(model, e, attempt, verdict);
  if (participants && !isRejected(verdict.status)) pushBounded(model.tick(e.time).micros, request.micros, LATENCIES_MAX);
}

/** Returns committed, aborted, rejected (the clerk may retry), undecided, or unknown (no outcome was traced). @param {Txn} txn */
function outcomeOf(txn) {
  // One shard's "committed" decides a transaction, unless that is split.
  const attempts = [...txn.attempts.values()].filter((a) => !txn.isSplit || ![...a.statuses.values()].some(isRejected));
  /** @param {Attempt} a */
  const preparedByAll = (a) => txn.participants.length > 0 && txn.participants.every((shard) => a.statuses.get(shard) === "prepared");
  if (attempts.some((a) => preparedByAll(a) || [...a.statuses.values()].includes("committed"))) return "committed";
  const last = [...txn.attempts.values()].at(-1);
  const statuses = [...(last?.statuses.values() ?? [])];
  if (statuses.includes("aborted") || last?.rejections.some((r) => !RETIMEABLE.has(r.reason))) return "aborted";
  if (statuses.includes("refused")) return "rejected";
  return statuses.length > 0 && !txn.outcomeMissing ? "undecided" : "unknown";
}

/** Returns the most informative reason for a transaction's latest rejection. A fence is usually only a consequence. @param {Txn} txn */
function causeOf(txn) {
  const rejections = [...txn.attempts.values()].findLast((a) => a.rejections.length > 0)?.rejections ?? [];
  return rejections.find((r) => r.other) ?? rejections.find((r) => r.reason !== "fenced") ?? rejections.at(0);
}

/** @param {Txn} txn */
function hasFailed(txn) {
  return ["aborted", "rejected"].includes(outcomeOf(txn));
}

/** Returns the attempt that caused a rejection, if the shard has named it. @param {Model} model @param {Rejection | undefined} rejection */
function conflictOf(model, rejection) {
  return rejection?.other && model.txn(rejection.other.txn)?.attempts.get(rejection.other.number);
}

/** Sampling can omit an outcome. Such a transaction is not undecided if a later, complete poll does not list it.
 * @param {Model} model @param {Summary} summary */
function markMissingOutcomes(model, { time, undecided = [], errors }) {
  const listed = new Set(undecided.map(({ txn }) => txn));
  const complete = !errors?.undecided && undecided.length < POLLED_UNDECIDED_MAX;
  for (const txn of model.txns.values()) {
    txn.outcomeMissing = complete && txn.time < time - POLL_MARGIN && !listed.has(txn.id);
  }
}

/** Lists the transactions whose outcome is "undecided", as a Summary does. @param {Model} model @param {number} now @returns {UndecidedTxn[]} */
function undecidedTxns(model, now) {
  return [...model.txns.values()].filter((txn) => outcomeOf(txn) === "undecided").flatMap((txn) => {
    const statuses = [...txn.attempts.values()].at(-1)?.statuses ?? new Map();
    const missing = txn.participants.filter((shard) => statuses.get(shard) !== "prepared");
    return [...statuses.keys()]
      .map((shard) => ({ txn: txn.id, shard, age_seconds: (now - txn.time) / SECOND, waits_for: missing }));
  });
}
