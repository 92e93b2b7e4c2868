package history

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/internal/testutil"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
	"github.com/viewline/viewline/txn/terminate"
)

// chainModel runs transactions that read undecided writes on two shards with one key each, under the real commit and
// termination protocols. Messages are reordered, duplicated and lost, log entries are lost, primaries restart from
// checkpoints, clerks die, and records are forgotten. There is no time: any pending event may happen next.
type chainModel struct {
	t        testing.TB
	random   *rand.Rand
	clock    txn.Timestamp
	faults   bool
	shards   [2]*chainShard
	events   []func()
	parts    map[txn.TxnID][]commit.Part
	reported map[txn.TxnID][]bool // the outcomes that clerks were told: committed or not
	problems []string
	counts   map[string]int
}

// chainShard is a minimal shard server.
type chainShard struct {
	*shard
	key       string
	proposals []chainProposal
	awaiting  []chainProposal // the requests that wait for their votes
	installed []txn.Attempt
}

// chainProposal is a request in progress. respond gets the zero Verdict if the outcome is unknown.
type chainProposal struct {
	operation Operation
	attempt   txn.Attempt
	respond   func(txn.Verdict)
}

const chainAttemptSpan = 12

func newChainModel(t testing.TB, seed uint64, counts map[string]int, omitted ...omit.Rule) *chainModel {
	w := &chainModel{
		t: t, random: rand.New(rand.NewPCG(seed, 5)), clock: 2, faults: true, counts: counts,
		parts: map[txn.TxnID][]commit.Part{}, reported: map[txn.TxnID][]bool{},
	}
	for i, key := range []string{"x", "y"} {
		options := Options{Shard: txn.ShardID(i + 1), SlotOf: slotOf, AttemptSpan: chainAttemptSpan, Omit: omit.Of(omitted...)}
		w.shards[i] = &chainShard{shard: newShardWith(t, options).upgraded(w.clock), key: key}
	}
	return w
}

func (w *chainModel) now() txn.Timestamp { w.clock++; return w.clock }

func (w *chainModel) fault(percent int) bool { return w.faults && w.random.IntN(100) < percent }

func (w *chainModel) later(event func()) { w.events = append(w.events, event) }

func (w *chainModel) expect(ok bool, format string, arguments ...any) {
	if !ok {
		w.problems = append(w.problems, fmt.Sprintf(format, arguments...))
	}
}

// send delivers a request, perhaps late or twice, and calls done once.
func (w *chainModel) send(shard txn.ShardID, p chainProposal, done func(txn.Verdict)) {
	s, ignored := w.shards[shard-1], p
	ignored.respond = func(txn.Verdict) {}
	p.respond = func(verdict txn.Verdict) { w.later(func() { done(verdict) }) }
	if w.fault(10) {
		w.later(func() { s.handle(ignored) })
		p.respond(txn.Verdict{})
		return
	}
	w.later(func() { s.handle(p) })
}

func (s *chainShard) handle(p chainProposal) {
	switch o := p.operation.(type) {
	case PrepareTxn:
		verdict, admitted := s.primary.Admit(o.Txn, false)
		if !admitted {
			s.respond(p, verdict)
			return
		}
		p.operation = s.primary.Operation()
	case CommitTxn:
		s.primary.AddPendingCommit(o.Attempt)
	case AbortTxn:
		s.primary.AddPendingAbort(o.Attempt)
	}
	s.proposals = append(s.proposals, p)
	s.sendVotes()
}

func (s *chainShard) respond(p chainProposal, verdict txn.Verdict) {
	if _, prepare := p.operation.(PrepareTxn); prepare && verdict.Status == txn.StatusUnknown {
		if verdict = s.primary.AwaitVote(p.attempt); verdict.Status == txn.StatusUnknown {
			s.awaiting = append(s.awaiting, p)
			return
		}
	}
	p.respond(verdict)
}

func (s *chainShard) sendVotes() {
	for _, vote := range s.primary.TakeVotes() {
		s.awaiting = slices.DeleteFunc(s.awaiting, func(p chainProposal) bool {
			if p.attempt == vote.Attempt {
				p.respond(vote)
			}
			return p.attempt == vote.Attempt
		})
	}
}

// replicate applies or loses the oldest proposal.
func (w *chainModel) replicate(s *chainShard, lose bool) {
	p := s.proposals[0]
	s.proposals = s.proposals[1:]
	var result Result
	if !lose {
		result = s.apply(p.operation)
	}
	switch o := p.operation.(type) {
	case PrepareTxn:
		s.primary.RemoveInFlight(o.Lead, p.attempt)
		if result.TookEffect && result.Verdict.Status == txn.StatusUnknown {
			w.counts["dependents"]++
		}
	case CommitTxn:
		s.primary.RemovePendingCommit(p.attempt)
		if result.TookEffect {
			s.installed = append(s.installed, p.attempt)
		}
	case AbortDependent:
		w.counts["timeouts"] += boolToInt(result.TookEffect)
	}
	w.counts["cascading aborts"] += len(result.Cascaded)
	w.counts["forgotten"] += boolToInt(result.Verdict.Status == txn.StatusForgotten)
	if s.sendVotes(); lose {
		p.respond(txn.Verdict{})
	} else {
		s.respond(p, result.Verdict)
	}
}

// failOver replaces the primary with one that has restored a checkpoint.
func (w *chainModel) failOver(s *chainShard) {
	w.counts["inherited dependents"] += s.Counters().Dependents
	for _, p := range slices.Concat(s.proposals, s.awaiting) {
		p.respond(txn.Verdict{})
	}
	s.proposals, s.awaiting, s.State = nil, nil, restore(w.t, s.State)
	var err error
	s.primary, err = NewPrimary(s.State, PrimaryOptions{Omit: s.options.Omit})
	require.NoError(w.t, err)
	s.upgraded(w.now())
}

// begin starts a transaction that reads, writes or does both on each shard.
func (w *chainModel) begin() {
	id, parts := idOf(len(w.parts)+1), make([]commit.Part, len(w.shards))
	for i, s := range w.shards {
		b := s.txn(0, 0)
		if w.random.IntN(3) > 0 {
			b.readAhead(s.key)
		}
		switch w.random.IntN(5) {
		case 0, 1:
			b.atomicOp(txn.Append, s.key, "a")
		case 2:
			b.del(s.key)
		case 3:
			b.put(s.key, "p")
		}
		parts[i] = commit.Part{Shard: s.options.Shard, Reads: b.Reads, Writes: b.Writes}
	}
	machine, err := commit.New(commit.Options{CopiesMax: 2, AttemptSpan: chainAttemptSpan}, id, parts, 1)
	require.NoError(w.t, err)
	w.parts[id] = parts
	w.runClerk(machine, machine.Start())
}

func (w *chainModel) runClerk(m *commit.Machine, actions []commit.Action) {
	step := func(event commit.Event) { w.runClerk(m, m.Step(event)) }
	if w.fault(1) && w.fault(50) { // the clerk dies, or at least loses these actions
		return
	}
	for _, action := range slices.Clone(actions) {
		switch a := action.(type) {
		case commit.Send:
			operation := map[commit.Kind]Operation{
				commit.PrepareTxn: PrepareTxn{Txn: a.Txn}, commit.CommitTxn: CommitTxn{a.Attempt}, commit.AbortTxn: AbortTxn{a.Attempt},
				commit.Fence: Fence{Attempt: a.Attempt}, commit.EndTxn: EndTxn{IDs: []txn.TxnID{a.Attempt.ID}},
			}[a.Kind]
			w.send(a.Shard, chainProposal{operation: operation, attempt: a.Attempt}, func(v txn.Verdict) { step(commit.Reply{Send: a, Verdict: v}) })
		case commit.WantTimestamp:
			step(commit.Timestamp{TS: w.now()})
		case commit.WantTimer:
			w.later(func() { step(commit.Timer{Token: a.Token}) })
		case commit.Answer:
			if id := a.Outcome.Attempt.ID; a.Outcome.Kind != commit.Unknown {
				w.reported[id] = append(w.reported[id], a.Outcome.Kind == commit.Committed)
			}
			w.counts["later attempts"] += boolToInt(a.Outcome.Kind == commit.Committed && a.Outcome.Attempt.Number > 1)
		case commit.Done:
			w.expect(!a.Contradiction, "the shards contradict the clerk: %v", m)
		}
	}
}

// terminate starts a terminator for a prepared attempt, or a clerk's Outcome.
func (w *chainModel) terminate(s *chainShard, t *txn.Transaction, outcome bool) {
	m, err := terminate.New(terminate.Options{TriesMax: 2}, s.options.Shard, t.Attempt, t.Participants)
	if outcome {
		m, err = terminate.NewOutcome(terminate.Options{}, t.Attempt)
	}
	require.NoError(w.t, err)
	w.runTerminator(m, outcome, m.Start())
}

func (w *chainModel) runTerminator(m *terminate.Machine, outcome bool, actions []terminate.Action) {
	step := func(event terminate.Event) { w.runTerminator(m, outcome, m.Step(event)) }
	for _, action := range slices.Clone(actions) {
		switch a := action.(type) {
		case terminate.Send:
			operation := map[terminate.Kind]Operation{
				terminate.CommitTxn: CommitTxn{a.Attempt}, terminate.AbortTxn: AbortTxn{a.Attempt},
				terminate.Fence: Fence{Attempt: a.Attempt, EveryLater: a.EveryLater}, terminate.EndTxn: EndTxn{IDs: []txn.TxnID{a.Attempt.ID}},
			}[a.Kind]
			w.send(a.Shard, chainProposal{operation: operation, attempt: a.Attempt}, func(v txn.Verdict) { step(terminate.Reply{Send: a, Verdict: v}) })
		case terminate.WantTimer:
			w.later(func() { step(terminate.Timer{Token: a.Token}) })
		case terminate.Answer:
			if id, kind := a.Outcome.Attempt.ID, a.Outcome.Kind; kind == terminate.Committed || outcome && kind == terminate.Aborted {
				w.reported[id] = append(w.reported[id], kind == terminate.Committed)
			}
		case terminate.Done:
			w.expect(!a.Contradiction, "the shards contradict a terminator: %v", m)
		}
	}
}

func (s *chainShard) undecided() (prepared []*txn.Transaction) {
	s.Prepared(func(p Prepared) bool {
		prepared = append(prepared, p.Txn)
		return true
	})
	return prepared
}

// step performs one random event.
func (w *chainModel) step() {
	s, n := w.shards[w.random.IntN(len(w.shards))], w.random.IntN(200)
	switch prepared := s.undecided(); {
	case n < 8 && w.faults:
		w.begin()
	case n < 9 && w.faults:
		w.failOver(s)
	case n < 11 && w.faults:
		old := w.clock - txn.Timestamp(w.random.IntN(3))
		s.advance(old, old, old)
	case n < 15 && len(prepared) > 0 && w.faults:
		w.terminate(s, prepared[w.random.IntN(len(prepared))], n == 11)
	case n < 20 && w.faults:
		for _, head := range s.primary.ChainHeads() {
			for _, o := range s.primary.AbortDependents(head) {
				s.handle(chainProposal{operation: o, respond: func(txn.Verdict) {}})
			}
		}
	case n < 22 && len(prepared) > 0 && !w.faults: // the oldest attempt alone must be enough for progress
		w.terminate(s, prepared[0], false)
	case n < 90 && len(s.proposals) > 0:
		w.replicate(s, w.fault(8))
	case len(w.events) > 0:
		i := w.random.IntN(len(w.events))
		event := w.events[i]
		w.events = slices.Delete(w.events, i, i+1)
		event()
	}
}

func (w *chainModel) idle() bool {
	return len(w.events) == 0 && !slices.ContainsFunc(w.shards[:], func(s *chainShard) bool {
		return len(s.proposals)+len(s.awaiting)+s.line.len() > 0
	})
}

// run returns the violations of atomicity, serializability and progress.
func (w *chainModel) run() []string {
	for range 600 {
		w.step()
	}
	w.faults = false
	for steps := 0; !w.idle() && steps < 50_000; steps++ {
		w.step()
	}
	w.expect(w.idle(), "some transactions never finish")
	for i, s := range w.shards {
		w.expect(s.Counters().InvariantBreaks == 0 && len(s.dependents)+len(s.primary.doomed) == 0, "shard %d is inconsistent", i+1)
		slices.SortFunc(s.installed, func(a, b txn.Attempt) int { return cmp.Compare(a.TS, b.TS) })
		var value keyState
		for _, attempt := range s.installed {
			part := w.parts[attempt.ID][i]
			w.expect(len(part.Reads) == 0 || part.Reads[0].Print == value.fingerprint, "%v read a value that %s never had", attempt, s.key)
			for _, write := range part.Writes {
				value = applyWrite(value, &Version{TS: attempt.TS, Kind: write.Kind, Value: write.Value})
			}
		}
	}
	w.expect(slices.Equal(w.shards[0].installed, w.shards[1].installed), "the shards have installed different attempts")
	installs := map[txn.TxnID]int{}
	for _, attempt := range w.shards[0].installed {
		installs[attempt.ID]++
	}
	for id := range w.parts {
		w.expect(installs[id] <= 1 && !slices.Contains(w.reported[id], installs[id] == 0),
			"%v is installed %d times; reported as committed: %v", id, installs[id], w.reported[id])
	}
	w.counts["commits"] += len(installs)
	return w.problems
}

func TestRandomChains(t *testing.T) {
	counts := map[string]int{}
	for seed := range uint64(testutil.Size(100, 1000)) {
		require.Empty(t, newChainModel(t, seed, counts).run(), "seed %d", seed)
	}
	t.Log(counts)
	for _, event := range []string{"commits", "dependents", "cascading aborts", "timeouts", "inherited dependents", "later attempts", "forgotten"} {
		require.NotZero(t, counts[event], event)
	}
}

func TestRandomChainsCatchMutants(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	// RuleAbortOnlyWaiting takes some ten thousand seeds.
	for _, rule := range []omit.Rule{
		RuleDependOnAllWriters, RuleDuplicateDependencies, RuleDependencyExists, RuleVoteWaits, RuleFenceWaits, RuleCascade,
		RuleIgnoreOnlyDoomed, RuleVoteOrAbort,
	} {
		for seed := uint64(0); ; seed++ {
			require.Less(t, seed, uint64(2000), "rule %d", rule)
			if problems := newChainModel(t, seed, map[string]int{}, rule).run(); len(problems) > 0 {
				t.Logf("rule %d, seed %d: %s", rule, seed, problems[0])
				break
			}
		}
	}
}
