package shardserver

import (
	"slices"
	"time"

	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
	"github.com/viewline/viewline/txn/terminate"
)

const (
	// expeditedMax limits the attempts that wait for an early termination. Any others wait until InDoubtAge.
	expeditedMax = 1024
	// scanIntervalMin is the shortest time between two scans, however many requests are in a hurry.
	scanIntervalMin = time.Millisecond
)

// A transaction may be prepared at one shard while its part for another shard is still being sent. Terminating it
// at that point would abort it, and its next attempt would fail in the same way. So a transaction has more time if
// it is large or needed several attempts.
const (
	// agePerMiB is added to InDoubtAge for each MiB: the time that a 34 Mbit/s connection needs for it.
	agePerMiB = 250 * time.Millisecond
	// ageMax is the longest time for an attempt, unless InDoubtAge is longer.
	ageMax = time.Minute
	// earlyPerMiB is added to TerminateEarlyAfter for each MiB: the time that half of a gigabit connection needs for
	// it.
	earlyPerMiB = 16 * time.Millisecond
	// earlyDoublingsMax limits how often that time is doubled.
	earlyDoublingsMax = 16
)

// terminator finishes transactions that clerks have abandoned: it decides which, and when (this file), and runs a
// state machine of package terminate for each of them (termination.go).
type terminator struct {
	server *Server
	// scanTimer calls scan while transactions are prepared, every ScanInterval, or at once if a request is in a hurry.
	scanTimer timer
	lastScan  time.Time // the last scan
	// prepared holds the currently prepared transactions. Every replica keeps it, so that after a change of primary the
	// age of an attempt is still known.
	prepared map[txn.Attempt]prepareInfo
	// hints is what clerks said about undecided attempts that may take long.
	hints   map[txn.Attempt]prepareInfo
	running map[txn.Attempt]*termination
	// perShard counts, for each other shard, the transactions in doubt under termination that need its answer.
	perShard   map[txn.ShardID]int
	earlyLimit rateLimiter
	expedited  map[txn.Attempt]time.Time // attempts that requests wait for, with the time since which; at most hurriedMax
	redriver   redriver
}

// prepareInfo is what the terminator knows about an undecided transaction.
type prepareInfo struct {
	firstSeen time.Time // when this process first saw it prepared
	ageStart  time.Time // the start of its age: since, or the last time that its termination began
	// bytes is the size of all parts, and patience the time allowed for the slowest one. Only the clerk knows them, and
	// tells the primary in the PrepareTxn. Otherwise bytes is the size of this shard's part.
	bytes   uint64
	timeout time.Duration
}

func newTerminator(s *Server) *terminator {
	t := &terminator{
		server: s, prepared: map[txn.Attempt]prepareInfo{}, hints: map[txn.Attempt]prepareInfo{}, running: map[txn.Attempt]*termination{},
		perShard: map[txn.ShardID]int{}, expedited: map[txn.Attempt]time.Time{}, earlyLimit: rateLimiter{perSecond: s.options.EarlyTerminationsPerSecond},
		redriver: redriver{age: s.options.RedriveAge, max: (s.options.TerminationsMax + 1) / 2, unreachable: map[txn.ShardID]time.Time{}},
	}
	t.scanTimer.fire, t.redriver.timer.fire = t.scan, t.redrive
	return t
}

// recordHints stores what the clerk said about an attempt that is about to be proposed, if it makes a difference.
func (t *terminator) recordHints(attempt txn.Attempt, hints prepareInfo) {
	hints.bytes = min(hints.bytes, txn.TxnBytesMax)
	if perMiB(hints.bytes, earlyPerMiB) > 0 || hints.timeout > t.server.options.InDoubtAge {
		t.hints[attempt] = hints
		t.scheduleScan()
	}
}

// perMiB returns the extra time for a transaction of this size; zero if it is small.
func perMiB(bytes uint64, each time.Duration) time.Duration {
	return (time.Duration(bytes) * each >> 20).Truncate(time.Millisecond)
}

// anyOlderThan reports whether any of the attempts has been prepared for at least age, so that its decision may take long
// too.
func (t *terminator) anyOlderThan(attempts []txn.Attempt, age time.Duration) bool {
	return slices.ContainsFunc(attempts, func(attempt txn.Attempt) bool {
		info, ok := t.prepared[attempt]
		return ok && t.server.loop.Now().Sub(info.firstSeen) >= age
	})
}

// expedite asks for early termination of attempts that are prepared, as soon as the rate limit allows it.
func (t *terminator) expedite(attempts []txn.Attempt) {
	now := t.server.loop.Now()
	for _, attempt := range attempts {
		if _, info := t.expedited[attempt]; !info && len(t.expedited) < expeditedMax {
			t.expedited[attempt] = now
		}
	}
	if t.earlyLimit.available(now) {
		t.scheduleScanAt(t.lastScan.Add(scanIntervalMin))
	}
}

// scheduleScan makes the next scan come ScanInterval after the last one.
func (t *terminator) scheduleScan() {
	if !t.scanTimer.isSet() {
		t.scheduleScanAt(t.lastScan.Add(t.server.options.ScanInterval))
	}
}

// scheduleScanAt makes the next scan come at the given time, or now if that is over.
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
		return // other replicas only note when they first saw a transaction
	}
	t.startDue(now, t.due(now, prepared))
	if len(t.prepared)+len(t.hints)+len(t.running) > 0 {
		t.scheduleScan()
	}
}

// refresh updates seen and told, and returns the prepared transactions in ascending timestamp order.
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

// mayTerminateEarly reports whether a request has waited long enough for a transaction to have it terminated early.
func (t *terminator) mayTerminateEarly(now time.Time, attempt txn.Attempt) bool {
	since, expedited := t.expedited[attempt]
	waited := t.server.options.TerminateEarlyAfter // already waited by the request that asked for it
	needs := (waited + perMiB(t.prepared[attempt].bytes, earlyPerMiB)) << min(attempt.Number-1, earlyDoublingsMax)
	return expedited && now.Sub(since)+waited >= needs
}

// due returns the transactions that are in doubt or that a request waits for. Transactions whose termination failed
// before come last.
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

// startDue starts as many terminations as allowed. Hurried attempts that cannot start yet continue to wait, except those
// that need a shard which does not answer: these wait until InDoubtAge.
func (t *terminator) startDue(now time.Time, due []*txn.Transaction) {
	expedited := make(map[txn.Attempt]time.Time, len(t.expedited))
	for _, entry := range due {
		since, waitedFor := t.expedited[entry.Attempt]
		inDoubt, others := t.inDoubt(now, entry.Attempt), t.otherShards(entry.Participants)
		if t.hasCapacityFor(others) && (inDoubt || t.mayTerminateEarly(now, entry.Attempt) && t.earlyLimit.allow(now)) {
			if inDoubt { // if this termination fails, the next one starts after another such age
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

// hasCapacityFor reports whether the termination of a transaction in doubt may start that needs these other shards. The
// terminations that need one shard may take at most half of the free places, so that there is always room for others.
// For a shard that is known not to answer, one at a time is allowed, to find out whether the shard is back.
func (t *terminator) hasCapacityFor(others []txn.ShardID) bool {
	free := t.capacity()
	return free > 0 && !slices.ContainsFunc(others, func(shard txn.ShardID) bool {
		asked := t.perShard[shard]
		return asked >= free || asked > 0 && t.redriver.isUnreachable(shard)
	})
}

// otherShards returns the participants without this shard.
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

// rateLimiter allows a number of events in each second, counted from the first event.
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
	isRedrive   bool          // counts towards the redriver's limit
	otherShards []txn.ShardID // the other participants, for a transaction in doubt
}

// begin starts a termination.
func (t *terminator) begin(job *termination, participants []txn.ShardID) {
	s, attempt, create := t.server, job.attempt, terminate.New
	if job.isRedrive {
		create = terminate.NewRedrive
	}
	machine, err := create(terminate.Options{Omit: s.options.OmitTerminator}, s.options.Shard, attempt, participants)
	if err != nil {
		s.options.Logger.Error("a transaction cannot be terminated", "shard", s.options.Shard, "transaction", attempt.String(), "error", err)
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

// step passes an event to a termination, unless that has ended.
func (t *terminator) step(job *termination, event terminate.Event) {
	if t.running[job.attempt] == job {
		t.execute(job, job.machine.Step(event))
	}
}

// execute carries out the actions of a machine. What comes of them is another turn.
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

// send sends a request to a shard. A request to the server's own shard takes the same path as any other, and so
// goes through its log.
func (t *terminator) send(job *termination, send terminate.Send) {
	s := t.server
	request, deadline := terminationRequest(send), s.loop.Now().Add(s.options.CallTimeout)
	answered := func(response *pb.Response, err error) {
		if send.Kind == terminate.EndTxn {
			return // the machine does not wait for it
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
			s.Handle(request, deadline, func(response *pb.Response) { answered(response, nil) })
		} else {
			s.options.Router.Send(send.Shard, request, deadline, answered)
		}
	})
}

func terminationRequest(send terminate.Send) *pb.Request {
	request := &pb.Request{Group: uint32(send.Shard)}
	switch send.Kind {
	case terminate.Fence:
		request.Body = &pb.Request_Fence{Fence: &pb.FenceRequest{Attempt: wire.Attempt(send.Attempt), EveryLater: send.EveryLater}}
	case terminate.CommitTxn:
		request.Body = &pb.Request_CommitTxn{CommitTxn: &pb.CommitTxnRequest{Attempt: wire.Attempt(send.Attempt)}}
	case terminate.AbortTxn:
		request.Body = &pb.Request_AbortTxn{AbortTxn: &pb.AbortTxnRequest{Attempt: wire.Attempt(send.Attempt)}}
	case terminate.EndTxn:
		request.Body = &pb.Request_EndTxn{EndTxn: &pb.EndTxnRequest{Ids: []*pb.TxnID{wire.ID(send.Attempt.ID)}}}
	}
	return request
}
