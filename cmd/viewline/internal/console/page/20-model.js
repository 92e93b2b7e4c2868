// The state of a cluster after a sequence of events. Every collection is bounded, because a live stream has no end.

const TXNS_MAX = 4000;
const LOG_ENTRIES_MAX = 128; // of each group
const RECENT_MAX = 120;
const TICK = 100_000; // the resolution of the rates that are derived from events
const TICKS_MAX = 6000;

/**
 * @typedef {{event: TraceEvent, state: ReplicaState, normalView: number}} ReplicaModel
 * @typedef {object} GroupModel
 * @property {Map<number, ReplicaModel>} replicas
 * @property {Map<number, string>} stopped "crashed" or "paused", by replica
 * @property {Set<number>} disconnected the replicas on nodes that have stopped responding
 * @property {number} changedAt the time of its last fault, or change of view, status or members
 * @property {Map<number, number>} partitions the number of active ones, by replica
 * @property {Map<number, Entry[]>} proposed by op-number; different views may propose the same one
 * @property {Map<number, Entry>} applied
 * @property {Map<number, TraceEvent>} lastMessage by replica
 * @property {TraceEvent[]} recent messages, changes and faults, without heartbeats
 * @property {TraceEvent[]} heartbeats
 * @property {TraceEvent} [viewChange] the first report of the newest view that has a reason
 * @property {number} threshold
 * @typedef {{commits: number, aborts: number, viewChanges: number, micros: number[], longestWait?: ShardWait}} Tick
 */

/** Returns the value of a key, after adding it if necessary. Beyond the limit, the oldest key is removed.
 * @template K, V @param {Map<K, V>} map @param {K} key @param {() => NoInfer<V>} create @returns {V} */
function ensure(map, key, create, limit = Infinity) {
  let value = map.get(key);
  if (value === undefined) {
    map.set(key, (value = create()));
    // Removing in batches is much faster, because an iterator skips over the entries that were removed before.
    if (map.size > limit * 1.25) for (const old of [...map.keys()].slice(0, -limit)) map.delete(old);
  }
  return value;
}

/** @template T @param {T[]} list @param {T} item @param {number} limit */
function pushBounded(list, item, limit) {
  if (list.push(item) > limit) list.shift();
}

/** @param {TraceEvent} e */
function isHeartbeat(e) {
  return Boolean((e.peer && !e.message?.sent ? e.peer : e).message?.heartbeat || e.request?.heartbeat);
}

/** Returns the id of the transaction that an event is about. @param {TraceEvent} e */
function txnOf(e) {
  return (e.request ?? e.entry)?.attempt?.txn;
}

/** Reports whether an event is a fault, or a change of view, status or members. @param {TraceEvent} e */
function isChange(e) {
  return Boolean(e.fault || (e.state && e.state.changed !== "progress" && e.state.changed !== "current"));
}

/** Orders the states of a group's replicas. @param {ReplicaState} a @param {ReplicaState} b */
function compareViews(a, b) {
  return a.epoch - b.epoch || a.view - b.view;
}

class Model {
  /** @type {Map<number, GroupModel>} */
  groups = new Map();
  /** The group of each node, or of one of its replicas. @type {Map<string, number>} */
  nodeGroups = new Map();
  /** By txnKey. @type {Map<string, Txn>} */
  txns = new Map();
  /** The id of the latest transaction of each call. @type {Map<string, string>} */
  calls = new Map();
  /** Reads that wait for the commit request with the same claim. @type {Map<string, TraceEvent[]>} */
  claims = new Map();
  /** Faults, and the changes that an operator would want to know of. @type {TraceEvent[]} */
  notable = [];
  /** @type {Map<number, Tick>} */
  ticks = new Map();
  totals = { commits: 0, aborts: 0, viewChanges: 0 };
  newestTimestamp = 0;
  /** The latest event that shows sampling of transactions. @type {TraceEvent | undefined} */
  sampled;
  /** The latest one that shows sampling of messages. @type {TraceEvent | undefined} */
  skipped;

  /** @param {number} id */
  group(id) {
    return ensure(this.groups, id, () => ({
      replicas: new Map(), stopped: new Map(), partitions: new Map(), proposed: new Map(), applied: new Map(), lastMessage: new Map(),
      disconnected: new Set(), recent: [], heartbeats: [], threshold: 0, changedAt: 0,
    }));
  }

  /** @param {string} [id] */
  txn(id = "") {
    return this.txns.get(txnKey(id));
  }

  /** @param {number} time */
  tick(time) {
    return ensure(this.ticks, Math.floor(time / TICK), () => ({ commits: 0, aborts: 0, viewChanges: 0, micros: [] }), TICKS_MAX);
  }

  /** @param {keyof Model["totals"]} counter @param {number} time */
  count(counter, time) {
    this.totals[counter]++;
    this.tick(time)[counter]++;
  }

  /** @param {TraceEvent} e */
  apply(e) {
    if ((e.sample ?? 1) > 1) this.sampled = e;
    if (e.state) this.applyState(e, e.state);
    else if (e.message) this.applyMessage(e, e.message);
    else if (e.entry) this.applyEntry(e, e.entry);
    else if (e.request) applyRequest(this, e, e.request);
    else if (e.fault) this.applyFault(e, e.fault);
  }

  /** @param {TraceEvent} e @param {ReplicaState} state */
  applyState(e, state) {
    const group = this.group(e.group);
    const before = group.replicas.get(e.replica ?? 0);
    if (before && e.time < before.event.time && (e.seq ?? 0) < (before.event.seq ?? 0)) return; // a node has resent its history
    group.replicas.set(e.replica ?? 0, { event: e, state, normalView: state.status === "normal" ? state.view : (before?.normalView ?? 0) });
    this.nodeGroups.set(e.node ?? "", e.group);
    if (state.changed === "current") group.disconnected.delete(e.replica ?? 0); // every trace begins with it
    const first = group.viewChange?.state;
    if (state.view > 0 && (!first || compareViews(state, first) > 0)) {
      group.viewChange = e;
      if (first) this.count("viewChanges", e.time);
    } else if (first && !first.reason && state.reason && compareViews(state, first) === 0) {
      group.viewChange = e;
    }
    if (!isChange(e)) return;
    group.changedAt = Math.max(group.changedAt, e.time);
    pushBounded(group.recent, e, RECENT_MAX);
    const leads = state.status === "normal" && state.primary === e.replica;
    const troubled = state.status === "recovering" || state.status === "stopped";
    if (leads || troubled || (group.viewChange === e && first)) pushBounded(this.notable, e, RECENT_MAX);
  }

  /** @param {TraceEvent} e @param {Message} message */
  applyMessage(e, message) {
    const group = this.group(e.group);
    if (message.skipped) this.skipped = e;
    if (!isHeartbeat(e)) group.lastMessage.set(e.replica ?? 0, e);
    if (message.sent) pushBounded(message.heartbeat ? group.heartbeats : group.recent, e, RECENT_MAX);
  }

  /** @param {TraceEvent} e @param {Entry} entry */
  applyEntry(e, entry) {
    const group = this.group(e.group);
    if (entry.op && entry.applied) ensure(group.applied, entry.op, () => entry, LOG_ENTRIES_MAX);
    else if (entry.op) pushBounded(ensure(group.proposed, entry.op, () => [], LOG_ENTRIES_MAX), entry, 8);
    if (entry.threshold) group.threshold = Math.max(group.threshold, Number(entry.threshold));
    applyTxnEntry(this, e, entry);
  }

  /** @param {TraceEvent} e @param {Fault} fault */
  applyFault(e, fault) {
    pushBounded(this.notable, e, RECENT_MAX);
    if (fault.type === "disconnect" || fault.type === "reconnect") this.applyConnection(e, fault.type === "reconnect");
    if (!e.replica && (e.node || e.group === 0)) return; // it concerns a node, a clerk or the load
    const group = this.group(e.group);
    const replica = e.replica ?? 0;
    const partitions = group.partitions.get(replica) ?? 0;
    pushBounded(group.recent, e, RECENT_MAX);
    group.changedAt = Math.max(group.changedAt, e.time);
    if (fault.type === "crash") group.stopped.set(replica, "crashed");
    else if (fault.type === "pause" && !group.stopped.has(replica)) group.stopped.set(replica, "paused");
    else if (fault.type === "restart" || (fault.type === "resume" && group.stopped.get(replica) === "paused")) group.stopped.delete(replica);
    else if (fault.type === "partition") group.partitions.set(replica, partitions + 1);
    else if (fault.type === "heal") group.partitions.set(replica, Math.max(0, partitions - 1));
  }

  /** Marks all replicas of the event's node. @param {TraceEvent} e @param {boolean} responds */
  applyConnection(e, responds) {
    for (const group of this.groups.values()) {
      for (const [replica, { event }] of group.replicas) {
        if (event.node !== e.node) continue;
        group.changedAt = Math.max(group.changedAt, e.time);
        if (responds) group.disconnected.delete(replica);
        else group.disconnected.add(replica);
      }
    }
  }
}

/** Returns what is known of the entry that a replica has at an op-number. @param {GroupModel} group @param {Replica} replica @param {number} op */
function entryAt(group, replica, op) {
  const normalView = group.replicas.get(replica.replica)?.normalView ?? replica.view;
  const proposed = group.proposed.get(op)?.findLast((entry) => (entry.view ?? 0) <= normalView);
  const applied = group.applied.get(op);
  if (!applied || (op > replica.commit && (proposed || (applied.view ?? 0) > normalView))) return proposed;
  return { ...applied, view: proposed?.view ?? applied.view };
}
