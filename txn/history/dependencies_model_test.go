package history

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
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
	m := &chainModel{
		t: t, random: rand.New(rand.NewPCG(seed, 5)), clock: 2, faults: true, counts: counts,
		parts: map[txn.TxnID][]commit.Part{}, reported: map[txn.TxnID][]bool{},
	}
	for i, key := range []string{"x", "y"} {
		options := omit.In(omit.Of(omitted...), Options{Shard: txn.ShardID(i + 1), SlotOf: slotOf, attemptSpan: chainAttemptSpan})
		m.shards[i] = &chainShard{shard: newShardWith(t, options).inNextTerm(m.clock), key: key}
	}
	return m
}

func (m *chainModel) now() txn.Timestamp { m.clock++; return m.clock }

func (m *chainModel) fault(percent int) bool { return m.faults && m.random.IntN(100) < percent }

func (m *chainModel) later(event func()) { m.events = append(m.events, event) }

func (m *chainModel) expect(ok bool, format string, arguments ...any) {
	if !ok {
		m.problems = append(m.problems, fmt.Sprintf(format, arguments...))
	}
}

// send delivers a request, perhaps late or twice, and calls done once.
func (m *chainModel) send(shard txn.ShardID, p chainProposal, done func(txn.Verdict)) {
	s, ignored := m.shards[shard-1], p
	ignored.respond = func(txn.Verdict) {}
	p.respond = func(verdict txn.Verdict) { m.later(func() { done(verdict) }) }
	if m.fault(10) {
		m.later(func() { s.handle(ignored) })
		p.respond(txn.Verdict{})
		return
	}
	m.later(func() { s.handle(p) })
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
func (m *chainModel) replicate(s *chainShard, lose bool) {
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
			m.counts["dependents"]++
		}
	case CommitTxn:
		s.primary.RemovePendingCommit(p.attempt)
		if result.TookEffect {
			s.installed = append(s.installed, p.attempt)
		}
	case AbortDependent:
		m.counts["timeouts"] += boolToInt(result.TookEffect)
	}
	m.counts["cascading aborts"] += len(result.Cascaded)
	m.counts["forgotten"] += boolToInt(result.Verdict.Status == txn.StatusForgotten)
	if s.sendVotes(); lose {
		p.respond(txn.Verdict{})
	} else {
		s.respond(p, result.Verdict)
	}
}

// failOver replaces the primary with one that has restored a checkpoint.
func (m *chainModel) failOver(s *chainShard) {
	m.counts["inherited dependents"] += s.Counters().Dependents
	for _, p := range slices.Concat(s.proposals, s.awaiting) {
		p.respond(txn.Verdict{})
	}
	s.proposals, s.awaiting, s.State = nil, nil, restore(m.t, s.State)
	var err error
	s.primary, err = NewPrimary(s.State, omit.In(omit.From(&s.options), PrimaryOptions{}))
	require.NoError(m.t, err)
	s.inNextTerm(m.now())
}

// begin starts a transaction that reads, writes or does both on each shard.
func (m *chainModel) begin() {
	id, parts := idOf(len(m.parts)+1), make([]commit.Part, len(m.shards))
	for i, s := range m.shards {
		b := s.txn(0, 0)
		if m.random.IntN(3) > 0 {
			b.readAhead(s.key)
		} else if m.random.IntN(3) == 0 {
			b.scan(txn.Prefix(s.key))
		}
		switch m.random.IntN(5) {
		case 0, 1:
			b.atomicOp(txn.Append, s.key, "a")
		case 2:
			b.del(s.key)
		case 3:
			b.put(s.key, "p")
		}
		parts[i] = commit.Part{Shard: s.options.Shard, Reads: b.Reads, Ranges: b.Ranges, Writes: b.Writes}
	}
	machine, err := commit.New(commit.Options{CopiesMax: 2, AttemptSpan: chainAttemptSpan}, id, parts, 1)
	require.NoError(m.t, err)
	m.parts[id] = parts
	m.runClerk(machine, machine.Start())
}

func (m *chainModel) runClerk(machine *commit.Machine, actions []commit.Action) {
	step := func(event commit.Event) { m.runClerk(machine, machine.Step(event)) }
	if m.fault(1) && m.fault(50) { // the clerk dies, or at least loses these actions
		return
	}
	for _, action := range slices.Clone(actions) {
		switch a := action.(type) {
		case commit.Send:
			operation := map[commit.Kind]Operation{
				commit.PrepareTxn: PrepareTxn{Txn: a.Txn}, commit.CommitTxn: CommitTxn{a.Attempt}, commit.AbortTxn: AbortTxn{a.Attempt},
				commit.Fence: Fence{Attempt: a.Attempt}, commit.EndTxn: EndTxn{IDs: []txn.TxnID{a.Attempt.ID}},
			}[a.Kind]
			m.send(a.Shard, chainProposal{operation: operation, attempt: a.Attempt}, func(v txn.Verdict) { step(commit.Reply{Send: a, Verdict: v}) })
		case commit.WantTimestamp:
			step(commit.Timestamp{TS: m.now()})
		case commit.WantTimer:
			m.later(func() { step(commit.Timer{Token: a.Token}) })
		case commit.Answer:
			if id := a.Outcome.Attempt.ID; a.Outcome.Kind != commit.Unknown {
				m.reported[id] = append(m.reported[id], a.Outcome.Kind == commit.Committed)
			}
			m.counts["later attempts"] += boolToInt(a.Outcome.Kind == commit.Committed && a.Outcome.Attempt.Number > 1)
		case commit.Done:
			m.expect(!a.Contradiction, "the shards contradict the clerk: %v", machine)
		}
	}
}

// terminate starts a terminator for a prepared attempt, or a clerk's Outcome.
func (m *chainModel) terminate(s *chainShard, t *txn.Transaction, outcome bool) {
	machine, err := terminate.New(terminate.Options{TriesMax: 2}, s.options.Shard, t.Attempt, t.Participants)
	if outcome {
		machine, err = terminate.NewOutcome(terminate.Options{}, t.Attempt)
	}
	require.NoError(m.t, err)
	m.runTerminator(machine, outcome, machine.Start())
}

func (m *chainModel) runTerminator(machine *terminate.Machine, outcome bool, actions []terminate.Action) {
	step := func(event terminate.Event) { m.runTerminator(machine, outcome, machine.Step(event)) }
	for _, action := range slices.Clone(actions) {
		switch a := action.(type) {
		case terminate.Send:
			operation := map[terminate.Kind]Operation{
				terminate.CommitTxn: CommitTxn{a.Attempt}, terminate.AbortTxn: AbortTxn{a.Attempt},
				terminate.Fence: Fence{Attempt: a.Attempt, EveryLater: a.EveryLater}, terminate.EndTxn: EndTxn{IDs: []txn.TxnID{a.Attempt.ID}},
			}[a.Kind]
			m.send(a.Shard, chainProposal{operation: operation, attempt: a.Attempt}, func(v txn.Verdict) { step(terminate.Reply{Send: a, Verdict: v}) })
		case terminate.WantTimer:
			m.later(func() { step(terminate.Timer{Token: a.Token}) })
		case terminate.Answer:
			if id, kind := a.Outcome.Attempt.ID, a.Outcome.Kind; kind == terminate.Committed || outcome && kind == terminate.Aborted {
				m.reported[id] = append(m.reported[id], kind == terminate.Committed)
			}
		case terminate.Done:
			m.expect(!a.Contradiction, "the shards contradict a terminator: %v", machine)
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
func (m *chainModel) step() {
	s, n := m.shards[m.random.IntN(len(m.shards))], m.random.IntN(200)
	switch prepared := s.undecided(); {
	case n < 8 && m.faults:
		m.begin()
	case n < 9 && m.faults:
		m.failOver(s)
	case n < 11 && m.faults:
		old := m.clock - txn.Timestamp(m.random.IntN(3))
		s.advance(old, old, old)
	case n < 15 && len(prepared) > 0 && m.faults:
		m.terminate(s, prepared[m.random.IntN(len(prepared))], n == 11)
	case n < 20 && m.faults:
		for _, head := range s.primary.ChainHeads() {
			for _, o := range s.primary.AbortDependents(head) {
				s.handle(chainProposal{operation: o, respond: func(txn.Verdict) {}})
			}
		}
	case n < 22 && len(prepared) > 0 && !m.faults: // the oldest attempt alone must be enough for progress
		m.terminate(s, prepared[0], false)
	case n < 90 && len(s.proposals) > 0:
		m.replicate(s, m.fault(8))
	case len(m.events) > 0:
		i := m.random.IntN(len(m.events))
		event := m.events[i]
		m.events = slices.Delete(m.events, i, i+1)
		event()
	}
}

func (m *chainModel) idle() bool {
	return len(m.events) == 0 && !slices.ContainsFunc(m.shards[:], func(s *chainShard) bool {
		return len(s.proposals)+len(s.awaiting)+s.line.len() > 0
	})
}

// run returns the violations of atomicity, serializability and progress.
func (m *chainModel) run() []string {
	for range 600 {
		m.step()
	}
	m.faults = false
	for steps := 0; !m.idle() && steps < 50_000; steps++ {
		m.step()
	}
	m.expect(m.idle(), "some transactions never finish")
	for i, s := range m.shards {
		m.expect(s.Counters().InvariantBreaks == 0 && len(s.dependents)+len(s.primary.doomed) == 0, "shard %d is inconsistent", i+1)
		slices.SortFunc(s.installed, func(a, b txn.Attempt) int { return cmp.Compare(a.TS, b.TS) })
		var value keyState
		for _, attempt := range s.installed {
			part := m.parts[attempt.ID][i]
			m.expect(len(part.Reads) == 0 || part.Reads[0].Print == value.fingerprint, "%v read a value that %s never had", attempt, s.key)
			var scanned uint64
			if value.present {
				scanned = txn.KeyFingerprint(s.key, value.fingerprint)
			}
			m.expect(len(part.Ranges) == 0 || part.Ranges[0].Print == scanned, "%v has a stale scan", attempt)
			for _, write := range part.Writes {
				value = applyWrite(value, &Version{TS: attempt.TS, Kind: write.Kind, Value: write.Value})
			}
		}
	}
	m.expect(slices.Equal(m.shards[0].installed, m.shards[1].installed), "the shards have installed different attempts")
	installs := map[txn.TxnID]int{}
	for _, attempt := range m.shards[0].installed {
		installs[attempt.ID]++
	}
	for id := range m.parts {
		m.expect(installs[id] <= 1 && !slices.Contains(m.reported[id], installs[id] == 0),
			"%v is installed %d times; reported as committed: %v", id, installs[id], m.reported[id])
	}
	m.counts["commits"] += len(installs)
	return m.problems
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
		"history.RuleDependOnAllWriters", "history.RuleDuplicateDependencies", "history.RuleDependencyExists", "history.RuleVoteWaits", "history.RuleFenceWaits", "history.RuleCascade",
		"history.RuleIgnoreOnlyDoomed", "history.RuleVoteOrAbort",
	} {
		for seed := uint64(0); ; seed++ {
			require.Less(t, seed, uint64(2000), "rule %s", rule)
			if problems := newChainModel(t, seed, map[string]int{}, rule).run(); len(problems) > 0 {
				t.Logf("rule %s, seed %d: %s", rule, seed, problems[0])
				break
			}
		}
	}
}
