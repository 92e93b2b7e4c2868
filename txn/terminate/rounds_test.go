package terminate_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
	"github.com/viewline/viewline/txn/history"
	"github.com/viewline/viewline/txn/terminate"
)

func TestMain(m *testing.M) { testutil.Main(m) }

// objectOf returns the key that a shard serves; its slot is the shard's index.
func objectOf(shard int) string { return string(rune('a' + shard)) }

func slotOf(oid string) uint16 { return uint16(oid[0] - 'a') }

// choices enumerates all paths through a scenario that calls choose at every branch.
type choices struct{ taken, of []int }

func (c *choices) next() bool {
	for len(c.taken) > 0 {
		last := len(c.taken) - 1
		if c.taken[last]++; c.taken[last] < c.of[last] {
			return true
		}
		c.taken, c.of = c.taken[:last], c.of[:last]
	}
	return false
}

// fork is one path; at is the current position on it.
type fork struct {
	*choices
	at int
}

func (f *fork) choose(n int) int {
	if f.at == len(f.taken) {
		f.taken, f.of = append(f.taken, 0), append(f.of, n)
	}
	f.at++
	return f.taken[f.at-1]
}

// The possible fates of a clerk's request. Rounds are the replicated rounds of the terminators: round 1 begins at the
// in-doubt age.
const (
	answered   = iota // it arrives at once, and the clerk learns the response
	unanswered        // it arrives at once; the response is lost
	slow              // it arrives at once, and the clerk learns the response after round 1
	late              // it arrives after round 1, and the clerk learns the response
	lost
	failedButArrives // it arrives at once, but the clerk sees an immediate failure
	failedAndLate    // it arrives after round 1, and the clerk sees an immediate failure
	fates
)

// scenario bounds what is enumerated.
type scenario struct {
	shards   int
	refusing int // a mask of shards that refuse the first attempt, because another transaction has read the key later
	attempts int
	faults   int // requests whose responses are delayed
	failures int // how many of those the clerk sees as failed although they arrive
}

// dyingClerk simulates one commit whose clerk may crash. The shards are history.State values with their terminators,
// and each request has one of the fates above.
type dyingClerk struct {
	*fork
	t         testing.TB
	states    []*history.State
	primaries []*history.Primary
	machine   *commit.Machine
	scenario  // the remaining budget
	ts        txn.Timestamp
	alive     bool
	outcome   commit.OutcomeKind
	later     []commit.Send // requests that arrive after round 1
	replies   []commit.Reply

	terminators []*terminator
	rounds      int // the most that a terminator needed to unblock its shard
	counts      *roundCounts
}

type terminator struct {
	machine *terminate.Machine
	shard   int
	attempt txn.Attempt
	open    []terminate.Send
	rounds  int
}

type roundCounts struct {
	ways, committed, aborted, answered, late uint64
	rounds                                   [5]uint64
}

func (d *dyingClerk) apply(shard txn.ShardID, o history.Operation) txn.Verdict {
	state := d.states[shard-1]
	return state.Apply(state.Applied()+1, o).Verdict
}

// submit sends a transaction to a shard.
func (d *dyingClerk) submit(shard txn.ShardID, t *txn.Transaction, onePhase bool) txn.Verdict {
	primary := d.primaries[shard-1]
	if verdict, admitted := primary.Admit(t, onePhase); !admitted {
		return verdict
	}
	defer primary.RemoveInFlight(1, t.Attempt)
	return d.apply(shard, primary.Operation())
}

// begin makes the shards and starts the clerk.
func (d *dyingClerk) begin(without omit.Set) {
	parts := make([]commit.Part, len(d.states))
	for i := range d.states {
		number, oid := txn.ShardID(i+1), objectOf(i)
		state, err := history.New(history.Options{Shard: number, SlotOf: slotOf})
		require.NoError(d.t, err)
		d.states[i] = state
		d.apply(number, history.AssignSlots{MapVersion: 1, Shard: number, Slots: []uint16{uint16(i)}})
		d.apply(number, history.BeginTerm{Number: 1, View: 1, Format: history.FormatNewest})
		primary, err := history.NewPrimary(state, history.PrimaryOptions{})
		require.NoError(d.t, err)
		primary.StartServing(1)
		d.primaries = append(d.primaries, primary)
		if d.refusing>>i&1 != 0 {
			reader := txn.Transaction{
				Attempt: txn.Attempt{ID: txn.TxnID{Sequence: 1, Home: number}, Number: 1, TS: 15}, Participants: []txn.ShardID{number},
				Reads: []txn.ReadEntry{{OID: oid, At: state.Applied(), Shard: number, Printed: true}},
			}
			require.Equal(d.t, txn.StatusCommitted, d.submit(number, &reader, true).Status)
		}
		parts[i] = commit.Part{Shard: number, Writes: []txn.WriteEntry{{OID: oid, Kind: txn.Put}}}
	}
	var err error
	d.machine, err = commit.New(omit.In(without, commit.Options{}), txn.TxnID{Sequence: 2, Home: 1}, parts, 1)
	require.NoError(d.t, err)
	d.alive = true
	d.perform(d.machine.Start())
}

// perform carries out the clerk's actions; it may die before each of them.
func (d *dyingClerk) perform(actions []commit.Action) {
	var events []commit.Event
	wanted := false
	for _, action := range actions {
		if d.alive = d.alive && d.choose(2) == 0; !d.alive {
			return
		}
		switch action := action.(type) {
		case commit.Send:
			if event, now := d.send(action); now {
				events = append(events, event)
			}
		case commit.Answer:
			d.outcome = action.Outcome.Kind
		case commit.WantTimestamp:
			wanted = d.attempts > 0
		case commit.WantTimer:
			events = append(events, commit.Timer{Token: action.Token})
		}
	}
	if wanted {
		d.attempts--
		d.ts += 10
		d.perform(append([]commit.Action(nil), d.machine.Step(commit.Timestamp{TS: d.ts})...))
	}
	for _, event := range events {
		d.deliver(event)
	}
}

func (d *dyingClerk) deliver(event commit.Event) {
	if d.alive {
		d.perform(append([]commit.Action(nil), d.machine.Step(event)...))
	}
}

// send draws the fate of a request.
func (d *dyingClerk) send(send commit.Send) (event commit.Event, now bool) {
	fate := 0
	switch {
	case send.Kind == commit.EndTxn:
		fate = answered + d.choose(2)*lost
	case d.faults == 0:
	case d.failures == 0 || send.Txn == nil:
		fate = d.choose(failedButArrives)
	default:
		fate = d.choose(fates)
	}
	if fate != answered {
		d.faults--
	}
	switch fate {
	case failedButArrives:
		d.failures--
		d.arrive(send)
		return commit.Failed{Send: send}, true
	case failedAndLate:
		d.failures--
		d.later = append(d.later, send)
		return commit.Failed{Send: send}, true
	case late:
		d.later = append(d.later, send)
		d.counts.late++
	case lost:
	default:
		reply := commit.Reply{Send: send, Verdict: d.arrive(send)}
		if fate == slow {
			d.replies = append(d.replies, reply)
		}
		return reply, fate == answered
	}
	return nil, false
}

func (d *dyingClerk) arrive(send commit.Send) txn.Verdict {
	switch send.Kind {
	case commit.PrepareTxn, commit.CommitOnePhase:
		return d.submit(send.Shard, send.Txn, send.Kind == commit.CommitOnePhase)
	case commit.CommitTxn:
		return d.apply(send.Shard, history.CommitTxn{Attempt: send.Attempt})
	case commit.AbortTxn:
		return d.apply(send.Shard, history.AbortTxn{Attempt: send.Attempt})
	case commit.Fence:
		return d.apply(send.Shard, history.Fence{Attempt: send.Attempt})
	default:
		return d.apply(send.Shard, history.EndTxn{IDs: []txn.TxnID{send.Attempt.ID}})
	}
}

// inDoubt starts a terminator for each attempt that has reached the in-doubt age and has none yet.
func (d *dyingClerk) inDoubt(without omit.Set) {
	for i, state := range d.states {
		state.Prepared(func(p history.Prepared) bool {
			for _, other := range d.terminators {
				if other.shard == i && other.attempt == p.Txn.Attempt {
					return true
				}
			}
			machine, err := terminate.New(omit.In(without, terminate.Options{}), txn.ShardID(i+1), p.Txn.Attempt, p.Txn.Participants)
			require.NoError(d.t, err)
			started := &terminator{machine: machine, shard: i, attempt: p.Txn.Attempt}
			started.take(machine.Start())
			d.terminators = append(d.terminators, started)
			return true
		})
	}
}

func (t *terminator) take(actions []terminate.Action) {
	for _, action := range actions {
		if send, ok := action.(terminate.Send); ok {
			t.open = append(t.open, send)
		}
	}
}

// round logs and applies all requests of the terminators, and delivers the responses.
func (d *dyingClerk) round() (busy bool) {
	type answer struct {
		terminator *terminator
		reply      terminate.Reply
	}
	var answers []answer
	for _, t := range d.terminators {
		for _, send := range t.open {
			answers = append(answers, answer{t, terminate.Reply{Send: send, Verdict: d.carryOut(send)}})
		}
		t.open = nil
	}
	for _, t := range d.terminators {
		if d.states[t.shard].IsPrepared(t.attempt) {
			t.rounds++
		}
		d.rounds = max(d.rounds, t.rounds+1)
	}
	for _, a := range answers {
		a.terminator.take(a.terminator.machine.Step(a.reply))
	}
	return len(answers) > 0
}

func (d *dyingClerk) carryOut(send terminate.Send) txn.Verdict {
	switch send.Kind {
	case terminate.Fence:
		return d.apply(send.Shard, history.Fence{Attempt: send.Attempt, EveryLater: send.EveryLater})
	case terminate.CommitTxn:
		return d.apply(send.Shard, history.CommitTxn{Attempt: send.Attempt})
	case terminate.AbortTxn:
		return d.apply(send.Shard, history.AbortTxn{Attempt: send.Attempt})
	default:
		return d.apply(send.Shard, history.EndTxn{IDs: []txn.TxnID{send.Attempt.ID}})
	}
}

// finish runs the terminators, while late requests arrive and a surviving clerk continues.
func (d *dyingClerk) finish(without omit.Set) {
	for again := true; again; {
		d.inDoubt(without)
		again = d.round()
		later, replies := d.later, d.replies
		d.later, d.replies = nil, nil
		for _, send := range later {
			replies = append(replies, commit.Reply{Send: send, Verdict: d.arrive(send)})
		}
		for _, reply := range replies {
			d.deliver(reply)
		}
		again = again || len(replies) > 0
		for _, state := range d.states {
			again = again || state.Counters().Prepared > 0
		}
		if d.rounds >= 10 {
			d.t.Fatal("no end")
		}
	}
}

// problem describes the violation at the end of a run, if any.
func (d *dyingClerk) problem() string {
	installed := 0
	for i, state := range d.states {
		if state.Read(objectOf(i)).Present {
			installed++
		}
		if breaks := state.Counters().InvariantBreaks; breaks > 0 {
			return fmt.Sprintf("shard %d counts %d broken invariants", i+1, breaks)
		}
	}
	switch {
	case installed != 0 && installed != len(d.states):
		return fmt.Sprintf("installed at %d of %d shards", installed, len(d.states))
	case d.outcome == commit.Committed && installed == 0:
		return "told committed, but is not"
	case d.outcome == commit.Aborted && installed != 0:
		return "told aborted, but is committed"
	case d.rounds > 2:
		return fmt.Sprintf("prepared for %d rounds", d.rounds)
	}
	d.counts.ways++
	d.counts.rounds[d.rounds]++
	if installed > 0 {
		d.counts.committed++
	} else {
		d.counts.aborted++
	}
	if d.outcome != 0 {
		d.counts.answered++
	}
	return ""
}

// exploreSchedules runs every path until one has a violation.
func exploreSchedules(t testing.TB, g scenario, clerk, shard omit.Set) (roundCounts, string) {
	counts, all := roundCounts{}, choices{}
	for more := true; more; more = all.next() {
		d := dyingClerk{fork: &fork{choices: &all}, t: t, states: make([]*history.State, g.shards), scenario: g, counts: &counts}
		d.begin(clerk)
		d.finish(shard)
		if problem := d.problem(); problem != "" {
			return counts, fmt.Sprintf("%v: %s", all.taken, problem)
		}
	}
	return counts, ""
}

// TestTwoRoundsAfterTheInDoubtAge enumerates the points of a commit where a clerk dies, or the shards with which it
// loses contact, and the fates of each of its messages. Two replicated rounds after the in-doubt age nothing is
// prepared any more, all shards agree, and the caller saw the correct outcome.
func TestTwoRoundsAfterTheInDoubtAge(t *testing.T) {
	for _, g := range []scenario{
		{shards: 1, attempts: 2, faults: 4, failures: 1},
		{shards: 1, attempts: 2, faults: 4, refusing: 1},
		{shards: 2, attempts: 1, faults: 4, failures: 1},
		{shards: 2, attempts: 2, faults: 3, failures: 1},
		{shards: 2, attempts: 2, faults: 3, refusing: 1},
		{shards: 2, attempts: 2, faults: 3, refusing: 2},
		{shards: 3, attempts: 1, faults: 4},
	} {
		g.faults = min(g.faults, testutil.Size(2, 4))
		counts, problem := exploreSchedules(t, g, "", "")
		require.Empty(t, problem, "%+v", g)
		t.Logf("%+v: %+v", g, counts)
		require.NotZero(t, counts.committed)
		require.NotZero(t, counts.aborted)
		require.NotZero(t, counts.answered)
		if g.shards > 1 {
			require.NotZero(t, counts.rounds[2])
			require.NotZero(t, counts.late)
		}
	}
}

func TestAFailedClerkExposesEachMutant(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	for name, without := range map[string]struct{ clerk, shard omit.Set }{
		"every prepared, clerk":           {clerk: omit.Of("commit.RuleEveryPrepared")},
		"aborted before the next attempt": {clerk: omit.Of("commit.RuleAbortedBeforeNext")},
		"lost copy fenced":                {clerk: omit.Of("commit.RuleLostCopyFenced")},
		"whole list":                      {clerk: omit.Of("commit.RuleAllParticipants")},
		"every prepared, terminator":      {shard: omit.Of("terminate.RuleEveryPrepared")},
		"committed everywhere":            {shard: omit.Of("terminate.RuleCommittedEverywhere")},
	} {
		g := scenario{shards: 2, attempts: 2, faults: 3, failures: 1}
		_, problem := exploreSchedules(t, g, without.clerk, without.shard)
		t.Logf("without %q: %s", name, problem)
		require.NotEmpty(t, problem, "without %q", name)
	}
}
