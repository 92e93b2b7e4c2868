package shardserver

import (
	"slices"
	"time"

	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
	"github.com/viewline/viewline/txn/terminate"
)

const (
	// expeditedMax limits the attempts queued for early termination. Further ones wait until InDoubtAge.
	expeditedMax = 1024
	// scanIntervalMin is the minimum time between two scans, however many requests ask for early termination.
	scanIntervalMin = time.Millisecond
)

// A transaction may be prepared at one shard while the clerk is still sending its part to another. Terminating it then
// would abort it, and every retry would fail in the same way. So the timeouts grow with the transaction's size and its
// attempt number.
const (
	// agePerMiB is added to InDoubtAge for each MiB. It is the transfer time at 34 Mbit/s.
	agePerMiB = 250 * time.Millisecond
	// ageMax caps the in-doubt age of an attempt, unless InDoubtAge is longer.
	ageMax = time.Minute
	// earlyPerMiB is added to terminateEarlyAfter for each MiB. It is the transfer time at 500 Mbit/s.
	earlyPerMiB = 16 * time.Millisecond
	// earlyDoublingsMax caps the doubling of that timeout with each attempt.
	earlyDoublingsMax = 16
)

// terminator finishes transactions that their clerks have abandoned. It scans the prepared transactions, selects those
// that are in doubt or that block a request, and runs a terminate.Machine for each.
type terminator struct {
	server *Server
	// scanTimer calls scan every scanInterval while transactions are prepared, and sooner after expedite.
	scanTimer timer
	lastScan  time.Time
	// prepared describes the currently prepared transactions. Backups maintain it too, so that a new primary knows
	// their ages.
	prepared map[txn.Attempt]prepareInfo
	// hints holds what clerks reported about undecided attempts that may take long.
	hints   map[txn.Attempt]prepareInfo
	running map[txn.Attempt]*termination
	// perShard counts, for each other shard, the running terminations of in-doubt transactions that involve it.
	perShard   map[txn.ShardID]int
	earlyLimit rateLimiter
	expedited  map[txn.Attempt]time.Time // attempts that block requests, and since when; at most expeditedMax
	redriver   redriver
}

// prepareInfo holds the data that determine when an undecided transaction is in doubt.
type prepareInfo struct {
	firstSeen time.Time // when this process first saw it prepared
	ageStart  time.Time // firstSeen, or the start of its last termination
	// bytes is the size of the whole transaction, and timeout the clerk's timeout for the slowest participant. The
	// clerk sends both in PrepareTxn. Without them, bytes is the size of this shard's part.
	bytes   uint64
	timeout time.Duration
	// transit is how long the other parts may need over a slow link, if the clerk has measured that.
	transit time.Duration
}

func newTerminator(s *Server) *terminator {
	t := &terminator{
		server: s, prepared: map[txn.Attempt]prepareInfo{}, hints: map[txn.Attempt]prepareInfo{}, running: map[txn.Attempt]*termination{},
		perShard: map[txn.ShardID]int{}, expedited: map[txn.Attempt]time.Time{}, earlyLimit: rateLimiter{perSecond: s.options.earlyTerminationsPerSecond},
		redriver: redriver{age: s.options.RedriveAge, max: (s.options.TerminationsMax + 1) / 2, unreachable: map[txn.ShardID]time.Time{}},
	}
	t.scanTimer.fire, t.redriver.timer.fire = t.scan, t.redrive
	return t
}

// recordHints stores the clerk's hints for an attempt that is about to be proposed, if they extend its timeouts.
func (t *terminator) recordHints(attempt txn.Attempt, hints prepareInfo) {
	hints.bytes = min(hints.bytes, txn.TxnBytesMax)
	if perMiB(hints.bytes, earlyPerMiB) > 0 || hints.timeout > t.server.options.InDoubtAge || hints.transit > 0 {
		t.hints[attempt] = hints
		t.scheduleScan()
	}
}

// perMiB returns the extra time for a transaction of this size; zero if it is small.
func perMiB(bytes uint64, each time.Duration) time.Duration {
	return (time.Duration(bytes) * each >> 20).Truncate(time.Millisecond)
}

// anyOlderThan reports whether one of the attempts has been prepared for at least age, which suggests that it will not
// be decided soon.
func (t *terminator) anyOlderThan(attempts []txn.Attempt, age time.Duration) bool {
	return slices.ContainsFunc(attempts, func(attempt txn.Attempt) bool {
		info, ok := t.prepared[attempt]
		return ok && t.server.loop.Now().Sub(info.firstSeen) >= age
	})
}

// expedite queues prepared attempts for early termination, subject to the rate limit.
func (t *terminator) expedite(attempts []txn.Attempt) {
	now := t.server.loop.Now()
	for _, attempt := range attempts {
		if _, ok := t.expedited[attempt]; !ok && len(t.expedited) < expeditedMax {
			t.expedited[attempt] = now
		}
	}
	if t.earlyLimit.available(now) {
		t.scheduleScanAt(t.lastScan.Add(scanIntervalMin))
	}
}

// scheduleScan schedules a scan for scanInterval after the last one, unless one is scheduled.
func (t *terminator) scheduleScan() {
	if !t.scanTimer.isSet() {
		t.scheduleScanAt(t.lastScan.Add(t.server.options.scanInterval))
	}
}

// scheduleScanAt schedules a scan for the given time, or for now if that has passed.
func (t *terminator) scheduleScanAt(at time.Time) {
	if now := t.server.loop.Now(); at.Before(now) {
		at = now
	}
	t.server.setTimer(&t.scanTimer, at)
}

// scan checks the prepared transactions and, at the primary, starts terminating those in doubt.
func (t *terminator) scan() {
	s, now := t.server, t.server.loop.Now()
	t.lastScan = now
	prepared := t.refresh(now)
	if s.servingTerm() == nil {
		t.stopAll()
		return // a backup only tracks the ages
	}
	t.startDue(now, t.due(now, prepared))
	if len(t.prepared)+len(t.hints)+len(t.running) > 0 {
		t.scheduleScan()
	}
}

// refresh updates t.prepared and t.hints, and returns the prepared transactions in ascending timestamp order.
func (t *terminator) refresh(now time.Time) (prepared []*txn.Transaction) {
	s, infos := t.server, make(map[txn.Attempt]prepareInfo, len(t.prepared))
	s.state.Prepared(func(entry history.Prepared) bool {
		prepared = append(prepared, entry.Txn)
		info, ok := t.prepared[entry.Txn.Attempt]
		if !ok {
			info = t.hints[entry.Txn.Attempt]
			info.firstSeen, info.ageStart, info.bytes = now, now, max(info.bytes, writtenBytes(entry.Txn))
		}
		infos[entry.Txn.Attempt] = info
		return true
	})
	t.prepared = infos
	for attempt := range t.hints {
		if !s.primary.IsUndecided(attempt) {
			delete(t.hints, attempt)
		}
	}
	s.primary.SetUnreachable(t.redriver.unreachableShards(now))
	return prepared
}

func writtenBytes(t *txn.Transaction) uint64 {
	size := 0
	for i := range t.Writes {
		size += len(t.Writes[i].Value)
	}
	return uint64(size)
}

// inDoubt reports whether a transaction has been prepared for longer than its clerk should need to finish it.
func (t *terminator) inDoubt(now time.Time, attempt txn.Attempt) bool {
	info, minimum := t.prepared[attempt], t.server.options.InDoubtAge
	age := max(info.timeout, (minimum+perMiB(info.bytes, agePerMiB))*time.Duration(min(attempt.Number, 1<<10)))
	return now.Sub(info.ageStart) >= min(age, max(minimum, ageMax))
}

// mayTerminateEarly reports whether an attempt has blocked a request for long enough to be terminated early.
func (t *terminator) mayTerminateEarly(now time.Time, attempt txn.Attempt) bool {
	since, expedited := t.expedited[attempt]
	waited := t.server.options.terminateEarlyAfter // the request waited this long before it called expedite
	needs := (waited + perMiB(t.prepared[attempt].bytes, earlyPerMiB)) << min(attempt.Number-1, earlyDoublingsMax)
	info := t.prepared[attempt]
	hasArrived := now.Sub(info.firstSeen) >= info.transit
	return expedited && hasArrived && now.Sub(since)+waited >= needs
}

// due returns the transactions that are in doubt or expedited. Those whose termination has failed before come last.
func (t *terminator) due(now time.Time, prepared []*txn.Transaction) []*txn.Transaction {
	due := slices.DeleteFunc(prepared, func(entry *txn.Transaction) bool {
		_, expedited := t.expedited[entry.Attempt]
		return t.running[entry.Attempt] != nil || !expedited && !t.inDoubt(now, entry.Attempt)
	})
	slices.SortStableFunc(due, func(a, b *txn.Transaction) int {
		return t.prepared[a.Attempt].ageStart.Compare(t.prepared[b.Attempt].ageStart)
	})
	return due
}

// startDue starts as many terminations as the limits allow. Expedited attempts that cannot start stay queued, unless
// they need an unreachable shard; those wait until InDoubtAge.
func (t *terminator) startDue(now time.Time, due []*txn.Transaction) {
	expedited := make(map[txn.Attempt]time.Time, len(t.expedited))
	for _, entry := range due {
		since, waitedFor := t.expedited[entry.Attempt]
		inDoubt, others := t.inDoubt(now, entry.Attempt), t.otherShards(entry.Participants)
		if t.hasCapacityFor(others) && (inDoubt || t.mayTerminateEarly(now, entry.Attempt) && t.earlyLimit.allow(now)) {
			if inDoubt { // if this termination fails, retry after another in-doubt age
				info := t.prepared[entry.Attempt]
				info.ageStart = now
				t.prepared[entry.Attempt] = info
			}
			t.begin(&termination{attempt: entry.Attempt, otherShards: others}, entry.Participants)
		} else if waitedFor && !slices.ContainsFunc(others, t.redriver.isUnreachable) {
			expedited[entry.Attempt] = since
		}
	}
	t.expedited = expedited
}

// capacity returns how many more terminations may start.
func (t *terminator) capacity() int { return t.server.options.TerminationsMax - len(t.running) }

// hasCapacityFor reports whether a termination that involves these other shards may start. The terminations that
// involve one shard may use at most half of the capacity left to them, so that others can always start. An unreachable
// shard gets one at a time, as a probe.
func (t *terminator) hasCapacityFor(others []txn.ShardID) bool {
	free := t.capacity()
	return free > 0 && !slices.ContainsFunc(others, func(shard txn.ShardID) bool {
		running := t.perShard[shard]
		return running >= free || running > 0 && t.redriver.isUnreachable(shard)
	})
}

// otherShards returns the participants other than this shard.
func (t *terminator) otherShards(participants []txn.ShardID) []txn.ShardID {
	return slices.DeleteFunc(slices.Clone(participants), func(shard txn.ShardID) bool { return shard == t.server.options.Shard })
}

// stopAll stops all terminations. The next primary starts its own.
func (t *terminator) stopAll() {
	clear(t.running)
	clear(t.perShard)
	clear(t.expedited)
	t.redriver.reset()
}

// rateLimiter allows a fixed number of events per one-second window. A window starts with its first event.
type rateLimiter struct {
	perSecond int
	window    time.Time
	used      int
}

// available reports whether another event is allowed in this second.
func (r *rateLimiter) available(now time.Time) bool {
	if now.Sub(r.window) >= time.Second {
		r.window, r.used = now, 0
	}
	return r.used < r.perSecond
}

func (r *rateLimiter) allow(now time.Time) bool {
	allowed := r.available(now)
	if allowed {
		r.used++
	}
	return allowed
}

// termination is one running termination and its state machine.
type termination struct {
	attempt     txn.Attempt
	machine     *terminate.Machine
	isRedrive   bool          // counts against the redriver's limit
	otherShards []txn.ShardID // the other participants, for a transaction in doubt
}

// begin starts a termination.
func (t *terminator) begin(job *termination, participants []txn.ShardID) {
	s, attempt, create := t.server, job.attempt, terminate.New
	if job.isRedrive {
		create = terminate.NewRedrive
	}
	machine, err := create(terminate.Options{}, s.options.Shard, attempt, participants)
	if err != nil {
		s.options.Logger.Error("cannot terminate a transaction", "shard", s.options.Shard, "transaction", attempt.String(), "error", err)
		return
	}
	s.counters.terminations++
	s.options.Logger.Debug("terminating", "shard", s.options.Shard, "transaction", attempt.String())
	job.machine = machine
	t.running[attempt] = job
	if job.isRedrive {
		t.redriver.running++
	}
	for _, shard := range job.otherShards {
		t.perShard[shard]++
	}
	t.execute(job, machine.Start())
}

// step passes an event to a termination, unless it has ended.
func (t *terminator) step(job *termination, event terminate.Event) {
	if t.running[job.attempt] == job {
		t.execute(job, job.machine.Step(event))
	}
}

// execute performs the actions of a termination's state machine. Their results arrive in later steps.
func (t *terminator) execute(job *termination, actions []terminate.Action) {
	s := t.server
	for _, action := range actions {
		switch action := action.(type) {
		case terminate.Send:
			t.send(job, action)
		case terminate.WantTimer:
			s.after(time.Duration(action.Millis)*time.Millisecond, func() { t.step(job, terminate.Timer{Token: action.Token}) })
		case terminate.Answer:
			s.counters.ended[min(action.Outcome.Kind, terminate.Unknown)]++
		case terminate.Done:
			delete(t.running, job.attempt)
			if job.isRedrive {
				t.redriver.running--
			}
			for _, shard := range job.otherShards {
				t.perShard[shard]--
			}
			if action.Contradiction {
				s.counters.contradictions++
				s.options.Logger.Error("shards contradict each other about a transaction", "shard", s.options.Shard,
					"transaction", job.attempt.String())
			}
		}
	}
}

// send sends a request to a participant. A request to this shard goes through Handle and the log like any other.
func (t *terminator) send(job *termination, send terminate.Send) {
	s := t.server
	request, deadline := wire.TerminationRequest(send), s.loop.Now().Add(s.options.CallTimeout)
	onResponse := func(response *pb.Response, err error) {
		if send.Kind == terminate.EndTxn {
			return // the state machine expects no response
		}
		event := terminate.Event(terminate.Failed{Send: send})
		if verdict := response.GetVerdict(); err == nil && verdict != nil {
			if parsed, err := wire.ParseVerdict(verdict, send.Attempt.ID); err == nil {
				event = terminate.Reply{Send: send, Verdict: parsed}
			}
		}
		s.loop.Step(func() {
			if t.running[job.attempt] == job {
				_, replied := event.(terminate.Reply)
				t.redriver.recordResponse(send.Shard, replied, s.loop.Now())
			}
			t.step(job, event)
		})
	}
	s.loop.Then(func() {
		if send.Shard == s.options.Shard {
			s.Handle(request, deadline, func(response *pb.Response) { onResponse(response, nil) })
		} else {
			s.options.Router.Send(send.Shard, request, deadline, onResponse)
		}
	})
}
