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
	// hurriedMax limits the attempts that wait for an early termination. Any others wait until InDoubtAge.
	hurriedMax = 1024
	// hurryPause is the shortest time between two scans, however many requests are in a hurry.
	hurryPause = time.Millisecond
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
	// scanning calls scan while transactions are prepared, every ScanInterval, or at once if a request is in a hurry.
	scanning alarm
	scanned  time.Time // the last scan
	// seen holds the currently prepared transactions. Every replica keeps it, so that after a change of primary the
	// age of an attempt is still known.
	seen map[txn.Attempt]held
	// told is what clerks said about undecided attempts that may take long.
	told    map[txn.Attempt]held
	running map[txn.Attempt]*termination
	// asked counts, for each other shard, the transactions in doubt under termination that need its answer.
	asked    map[txn.ShardID]int
	early    rateLimit
	hurried  map[txn.Attempt]time.Time // attempts that requests wait for, with the time since which; at most hurriedMax
	redriver redriver
}

// held is what the terminator knows about an undecided transaction.
type held struct {
	since time.Time // when this process first saw it prepared
	from  time.Time // the start of its age: since, or the last time that its termination began
	// bytes is the size of all parts, and patience the time allowed for the slowest one. Only the clerk knows them, and
	// tells the primary in the PrepareTxn. Otherwise bytes is the size of this shard's part.
	bytes    uint64
	patience time.Duration
}

func newTerminator(s *Server) *terminator {
	t := &terminator{
		server: s, seen: map[txn.Attempt]held{}, told: map[txn.Attempt]held{}, running: map[txn.Attempt]*termination{},
		asked: map[txn.ShardID]int{}, hurried: map[txn.Attempt]time.Time{}, early: rateLimit{perSecond: s.options.EarlyTerminationsPerSecond},
		redriver: redriver{age: s.options.RedriveAge, max: (s.options.TerminationsMax + 1) / 2, silent: map[txn.ShardID]time.Time{}},
	}
	t.scanning.ring, t.redriver.alarm.ring = t.scan, t.redrive
	return t
}

// note stores what the clerk said about an attempt that is about to be proposed, if it makes a difference.
func (t *terminator) note(attempt txn.Attempt, told held) {
	told.bytes = min(told.bytes, txn.TxnBytesMax)
	if perMiB(told.bytes, earlyPerMiB) > 0 || told.patience > t.server.options.InDoubtAge {
		t.told[attempt] = told
		t.scanSoon()
	}
}

// perMiB returns the extra time for a transaction of this size; zero if it is small.
func perMiB(bytes uint64, each time.Duration) time.Duration {
	return (time.Duration(bytes) * each >> 20).Truncate(time.Millisecond)
}

// linger reports whether any of the attempts has been prepared for at least age, so that its decision may take long
// too.
func (t *terminator) linger(attempts []txn.Attempt, age time.Duration) bool {
	return slices.ContainsFunc(attempts, func(attempt txn.Attempt) bool {
		known, seen := t.seen[attempt]
		return seen && t.server.turns.Now().Sub(known.since) >= age
	})
}

// hurry asks for early termination of attempts that are prepared, as soon as the rate limit allows it.
func (t *terminator) hurry(attempts []txn.Attempt) {
	now := t.server.turns.Now()
	for _, attempt := range attempts {
		if _, known := t.hurried[attempt]; !known && len(t.hurried) < hurriedMax {
			t.hurried[attempt] = now
		}
	}
	if t.early.left(now) {
		t.scanBy(t.scanned.Add(hurryPause))
	}
}

// scanSoon makes the next scan come ScanInterval after the last one.
func (t *terminator) scanSoon() {
	if !t.scanning.isSet() {
		t.scanBy(t.scanned.Add(t.server.options.ScanInterval))
	}
}

// scanBy makes the next scan come at the given time, or now if that is over.
func (t *terminator) scanBy(at time.Time) {
	if now := t.server.turns.Now(); at.Before(now) {
		at = now
	}
	t.server.ringAt(&t.scanning, at)
}

// scan checks the prepared transactions and, at the primary, starts terminating those in doubt.
func (t *terminator) scan() {
	s, now := t.server, t.server.turns.Now()
	t.scanned = now
	prepared := t.look(now)
	if s.serving() == nil {
		t.dropAll()
		return // other replicas only note when they first saw a transaction
	}
	t.end(now, t.due(now, prepared))
	if len(t.seen)+len(t.told)+len(t.running) > 0 {
		t.scanSoon()
	}
}

// look updates seen and told, and returns the prepared transactions in ascending timestamp order.
func (t *terminator) look(now time.Time) (prepared []*txn.Transaction) {
	s, seen := t.server, make(map[txn.Attempt]held, len(t.seen))
	s.state.Prepared(func(entry history.Prepared) bool {
		prepared = append(prepared, entry.Txn)
		known, ok := t.seen[entry.Txn.Attempt]
		if !ok {
			known = t.told[entry.Txn.Attempt]
			known.since, known.from, known.bytes = now, now, max(known.bytes, writtenBytes(entry.Txn))
		}
		seen[entry.Txn.Attempt] = known
		return true
	})
	t.seen = seen
	for attempt := range t.told {
		if !s.front.IsUndecided(attempt) {
			delete(t.told, attempt)
		}
	}
	s.front.SetUnreachable(t.redriver.silentShards(now))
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
	seen, least := t.seen[attempt], t.server.options.InDoubtAge
	age := max(seen.patience, (least+perMiB(seen.bytes, agePerMiB))*time.Duration(min(attempt.Number, 1<<10)))
	return now.Sub(seen.from) >= min(age, max(least, ageMax))
}

// mayHurry reports whether a request has waited long enough for a transaction to have it terminated early.
func (t *terminator) mayHurry(now time.Time, attempt txn.Attempt) bool {
	since, hurried := t.hurried[attempt]
	waited := t.server.options.TerminateEarlyAfter // already waited by the request that asked for it
	needs := (waited + perMiB(t.seen[attempt].bytes, earlyPerMiB)) << min(attempt.Number-1, earlyDoublingsMax)
	return hurried && now.Sub(since)+waited >= needs
}

// due returns the transactions that are in doubt or that a request waits for. Transactions whose termination failed
// before come last.
func (t *terminator) due(now time.Time, prepared []*txn.Transaction) []*txn.Transaction {
	due := slices.DeleteFunc(prepared, func(entry *txn.Transaction) bool {
		_, hurried := t.hurried[entry.Attempt]
		return t.running[entry.Attempt] != nil || !hurried && !t.inDoubt(now, entry.Attempt)
	})
	slices.SortStableFunc(due, func(a, b *txn.Transaction) int {
		return t.seen[a.Attempt].from.Compare(t.seen[b.Attempt].from)
	})
	return due
}

// end starts as many terminations as allowed. Hurried attempts that cannot start yet continue to wait, except those
// that need a shard which does not answer: these wait until InDoubtAge.
func (t *terminator) end(now time.Time, due []*txn.Transaction) {
	hurried := make(map[txn.Attempt]time.Time, len(t.hurried))
	for _, entry := range due {
		since, waitedFor := t.hurried[entry.Attempt]
		inDoubt, others := t.inDoubt(now, entry.Attempt), t.others(entry.Participants)
		if t.roomFor(others) && (inDoubt || t.mayHurry(now, entry.Attempt) && t.early.allow(now)) {
			if inDoubt { // if this termination fails, the next one starts after another such age
				seen := t.seen[entry.Attempt]
				seen.from = now
				t.seen[entry.Attempt] = seen
			}
			t.begin(&termination{attempt: entry.Attempt, asks: others}, entry.Participants)
		} else if waitedFor && !slices.ContainsFunc(others, t.redriver.isSilent) {
			hurried[entry.Attempt] = since
		}
	}
	t.hurried = hurried
}

// free returns how many more terminations may start.
func (t *terminator) free() int { return t.server.options.TerminationsMax - len(t.running) }

// roomFor reports whether the termination of a transaction in doubt may start that needs these other shards. The
// terminations that need one shard may take at most half of the free places, so that there is always room for others.
// For a shard that is known not to answer, one at a time is allowed, to find out whether the shard is back.
func (t *terminator) roomFor(others []txn.ShardID) bool {
	free := t.free()
	return free > 0 && !slices.ContainsFunc(others, func(shard txn.ShardID) bool {
		asked := t.asked[shard]
		return asked >= free || asked > 0 && t.redriver.isSilent(shard)
	})
}

// others returns the participants without this shard.
func (t *terminator) others(participants []txn.ShardID) []txn.ShardID {
	return slices.DeleteFunc(slices.Clone(participants), func(shard txn.ShardID) bool { return shard == t.server.options.Shard })
}

// dropAll stops all terminations. The next primary starts its own.
func (t *terminator) dropAll() {
	clear(t.running)
	clear(t.asked)
	clear(t.hurried)
	t.redriver.forget()
}

// rateLimit allows a number of events in each second, counted from the first event.
type rateLimit struct {
	perSecond int
	window    time.Time
	used      int
}

// left reports whether another event is allowed in this second.
func (r *rateLimit) left(now time.Time) bool {
	if now.Sub(r.window) >= time.Second {
		r.window, r.used = now, 0
	}
	return r.used < r.perSecond
}

func (r *rateLimit) allow(now time.Time) bool {
	allowed := r.left(now)
	if allowed {
		r.used++
	}
	return allowed
}

// termination is one running termination and its state machine.
type termination struct {
	attempt  txn.Attempt
	machine  *terminate.Machine
	redrives bool          // counts towards the redriver's limit
	asks     []txn.ShardID // the other participants, for a transaction in doubt
}

// begin starts a termination.
func (t *terminator) begin(work *termination, participants []txn.ShardID) {
	s, attempt, create := t.server, work.attempt, terminate.New
	if work.redrives {
		create = terminate.NewRedrive
	}
	machine, err := create(terminate.Options{Omit: s.options.OmitTerminator}, s.options.Shard, attempt, participants)
	if err != nil {
		s.options.Logger.Error("a transaction cannot be terminated", "shard", s.options.Shard, "transaction", attempt.String(), "error", err)
		return
	}
	s.counts.terminations++
	s.options.Logger.Debug("terminating", "shard", s.options.Shard, "transaction", attempt.String())
	work.machine = machine
	t.running[attempt] = work
	if work.redrives {
		t.redriver.running++
	}
	for _, shard := range work.asks {
		t.asked[shard]++
	}
	t.act(work, machine.Start())
}

// step passes an event to a termination, unless that has ended.
func (t *terminator) step(work *termination, event terminate.Event) {
	if t.running[work.attempt] == work {
		t.act(work, work.machine.Step(event))
	}
}

// act carries out the actions of a machine. What comes of them is another turn.
func (t *terminator) act(work *termination, actions []terminate.Action) {
	s := t.server
	for _, action := range actions {
		switch action := action.(type) {
		case terminate.Send:
			t.send(work, action)
		case terminate.WantTimer:
			s.after(time.Duration(action.Millis)*time.Millisecond, func() { t.step(work, terminate.Timer{Token: action.Token}) })
		case terminate.Answer:
			s.counts.ended[min(action.Outcome.Kind, terminate.Unknown)]++
		case terminate.Done:
			delete(t.running, work.attempt)
			if work.redrives {
				t.redriver.running--
			}
			for _, shard := range work.asks {
				t.asked[shard]--
			}
			if action.Contradiction {
				s.counts.contradictions++
				s.options.Logger.Error("shards contradict each other about a transaction", "shard", s.options.Shard,
					"transaction", work.attempt.String())
			}
		}
	}
}

// send sends a request to a shard. A request to the server's own shard takes the same path as any other, and so
// goes through its log.
func (t *terminator) send(work *termination, send terminate.Send) {
	s := t.server
	request, deadline := terminationRequest(send), s.turns.Now().Add(s.options.CallTimeout)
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
		s.turns.Step(func() {
			if t.running[work.attempt] == work {
				_, replied := event.(terminate.Reply)
				t.redriver.heard(send.Shard, replied, s.turns.Now())
			}
			t.step(work, event)
		})
	}
	s.turns.Then(func() {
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
