// The events that the page holds, a position among them, and the model at that position.

const LIVE_EVENTS_MAX = 100_000;
const CHANGES_MAX = 2000; // that outlive the other events
const POLLS_MAX = 600; // ten minutes
/** A poll says nothing about a time that is this much later. */
const POLL_VALID_FOR = 3 * SECOND;
const NAMES_MAX = 200_000;
const UNPAIRED_MAX = 4000;

/** Reports whether an event can begin or end a condition of a replica or a node. @param {TraceEvent} e */
function isLasting(e) {
  return Boolean(e.fault || (e.state && e.state.changed !== "progress"));
}

/** Bounds a live stream. The model must have the same replicas without the events that it removes. So it keeps the
 * latest lasting events, and the last state or fault of each type for each replica and node.
 * @param {TraceEvent[]} events */
function trimEvents(events) {
  if (events.length <= LIVE_EVENTS_MAX) return events;
  const old = events.slice(0, -LIVE_EVENTS_MAX * 0.8);
  const subject = (/** @type {TraceEvent} */ e) => [e.node, e.group, e.replica, e.state?.changed, e.fault?.type].join();
  const last = new Map(old.filter((e) => e.state || e.fault).map((e) => [subject(e), e]));
  const kept = new Set([...old.filter(isLasting).slice(-CHANGES_MAX), ...last.values()]);
  return old.filter((e) => kept.has(e)).concat(events.slice(old.length));
}

/** @param {TraceEvent} a @param {TraceEvent} b */
function byTime(a, b) {
  return a.time - b.time || a.id - b.id;
}

/** Returns the poll that covers a time. The newest one holds until the next arrives.
 * @template {Point} T @param {T[]} polls @param {number} time @returns {T | undefined} */
function pollAt(polls, time) {
  const poll = polls.findLast((p) => p.time <= time);
  return poll && (poll === polls.at(-1) || time - poll.time <= POLL_VALID_FOR) ? poll : undefined;
}

class Timeline {
  /** In order of time, except while the position follows a live stream. @type {TraceEvent[]} */
  events = [];
  /** The model has applied the first `count` events, which end at or before `now`. */
  model = new Model();
  count = 0;
  now = 0;
  start = 0;
  /** The page has messages and requests from this time on. The polls of a live cluster can begin earlier. */
  trafficStart = 0;
  end = 0;
  /** The events that get a mark on the time bar. @type {TraceEvent[]} */
  marks = [];
  /** @type {Summary[]} */
  summaries = [];
  /** @type {Point[]} */
  series = [];
  /** The number of events that the nodes or the server could not deliver. */
  dropped = 0;

  /** What has arrived since the last call of catchUp, so that a paused screen stays as it is.
   * @type {{events: TraceEvent[], summaries: Summary[], series: Point[]}} */
  incoming = { events: [], summaries: [], series: [] };
  #sorted = true;
  #lastID = 0;
  #lastName = 0;
  /** @type {Map<string, string>} */
  #names = new Map();
  /** @type {Map<string, TraceEvent[]>} */
  #unpaired = new Map();
  /** @type {Map<string, TraceEvent>} */
  #changes = new Map();
  /** @type {Map<string, TraceEvent | null>} */
  #named = new Map();

  /** Returns a timeline of a finite recording, at its end. @param {TraceEvent[]} events */
  static of(events, end = 0) {
    const timeline = new Timeline();
    timeline.events = events.toSorted((a, b) => a.time - b.time).filter((e) => timeline.#admit(e));
    timeline.#measure();
    timeline.end = Math.max(timeline.end, end);
    timeline.seek(timeline.end);
    return timeline;
  }

  /** Returns the short name of a transaction. Names count transactions in order of appearance. @param {string} id */
  txnName(id) {
    return ensure(this.#names, txnKey(id), () => `T${++this.#lastName}`, NAMES_MAX);
  }

  /** Returns an event of the transaction or snapshot with an id or a timestamp, which has no @. @param {string} name */
  findNamed(name) {
    const ofAttempt = (/** @type {TraceEvent} */ e) => {
      const attempt = (e.request ?? e.entry)?.attempt;
      return attempt?.txn === name || attempt?.timestamp === name;
    };
    return ensure(this.#named, name, () => this.events.find(ofAttempt) ?? this.events.find((e) => e.request?.timestamp === name) ?? null);
  }

  /** Takes lines of a live stream. @param {StreamLine[]} lines */
  receive(lines) {
    for (const line of lines) {
      if (line.kind === "summary") {
        this.dropped += line.dropped ?? 0;
        if (line.summary) pushBounded(this.incoming.summaries, line.summary, POLLS_MAX);
        for (const point of line.series ?? []) pushBounded(this.incoming.series, point, POLLS_MAX);
      } else if (this.#admit(/** @type {TraceEvent} */ (line))) {
        this.incoming.events.push(/** @type {TraceEvent} */ (line));
      }
    }
    this.incoming.events = trimEvents(this.incoming.events);
  }

  /** Adds what has arrived, and moves to the end. */
  catchUp() {
    const { events, summaries, series } = this.incoming;
    this.incoming = { events: [], summaries: [], series: [] };
    for (const e of [...this.events.slice(this.count), ...events.sort(byTime)]) this.model.apply(e);
    this.events = trimEvents(this.events.concat(events));
    this.summaries = this.summaries.concat(summaries).slice(-POLLS_MAX);
    this.series = this.series.concat(series).slice(-POLLS_MAX);
    this.#sorted &&= events.length === 0;
    this.#measure();
    this.count = this.events.length;
    this.now = this.end;
  }

  /** Moves to a time, after all its events. @param {number} time */
  seek(time) {
    this.#sort();
    this.#moveTo(this.events.findLastIndex((e) => e.time <= time) + 1, time);
  }

  /** Moves to just after an event. @param {TraceEvent} event */
  seekEvent(event) {
    this.#sort();
    this.#moveTo(this.events.findLastIndex((e) => byTime(e, event) <= 0) + 1, event.time);
  }

  /** Returns the first match after the position, or the last one up to it. @param {1 | -1} direction @param {(e: TraceEvent) => boolean} matches */
  find(direction, matches) {
    for (let i = direction > 0 ? this.count : this.count - 1; i >= 0 && i < this.events.length; i += direction) {
      if (matches(this.events[i])) return this.events[i];
    }
    return undefined;
  }

  /** @param {number} count @param {number} time */
  #moveTo(count, time) {
    if (count < this.count) this.#rewind();
    while (this.count < count) this.model.apply(this.events[this.count++]);
    this.now = time;
  }

  #rewind() {
    this.model = new Model();
    this.count = 0;
  }

  #sort() {
    if (this.#sorted) return;
    this.events.sort(byTime);
    this.#sorted = true;
    this.#rewind();
  }

  /** Finds the bounds and marks. A real cluster also reports changes from long before the trace, which do not count. */
  #measure() {
    const firsts = [this.events.find((e) => !e.state && !e.fault) ?? [], this.summaries.slice(0, 1)].flat();
    const first = firsts.sort((a, b) => a.time - b.time).at(0) ?? this.events.at(0);
    this.trafficStart = first && isWallClock(first.time) ? first.time : 0;
    this.start = Math.min(this.trafficStart, this.series.at(0)?.time ?? Infinity);
    this.end = this.events.reduce((end, e) => Math.max(end, e.time), this.summaries.at(-1)?.time ?? 0);
    this.marks = this.events.filter((e) => e.fault || (isChange(e) && e.state?.status === "normal" && e.state.primary === e.replica));
  }

  /** Numbers an event and its transactions. It returns false for a change that a node has sent before. @param {TraceEvent} e */
  #admit(e) {
    if (e.state && isChange(e) && ensure(this.#changes, `${e.node} ${e.group} ${e.seq} ${e.time} ${e.state.changed}`, () => e, CHANGES_MAX) !== e) return false;
    e.id = ++this.#lastID;
    this.dropped += e.dropped ?? 0;
    for (const attempt of [e.request?.verdict?.other, (e.request ?? e.entry)?.attempt]) if (attempt) this.txnName(attempt.txn);
    if (e.message) this.#pair(e, e.message);
    return true;
  }

  /** Links the two ends of a message. Messages have no id, so equal ones are interchangeable. @param {TraceEvent} e @param {Message} m */
  #pair(e, m) {
    const key = [e.group, m.type, m.from, m.to, m.view, m.first_op, m.op, m.commit].join();
    const waiting = ensure(this.#unpaired, key, () => [], UNPAIRED_MAX);
    const last = waiting.at(-1);
    // With real clocks and separate streams, an arrival can be reported before its send.
    if (last && last.message?.sent !== m.sent && (!m.sent || (isWallClock(e.time) && Math.abs(e.time - last.time) < SECOND))) {
      [e.peer, last.peer] = [last, e];
      waiting.pop();
      if (waiting.length === 0) this.#unpaired.delete(key);
    } else {
      if (last && last.message?.sent !== m.sent) waiting.length = 0;
      pushBounded(waiting, e, 64);
    }
  }
}
