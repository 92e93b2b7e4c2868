package history

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// source makes choices from a fuzzer's bytes; after the last byte it returns zeros.
type source struct{ data []byte }

func (s *source) done() bool { return len(s.data) == 0 }

// below returns a number below n, which is at most 256.
func (s *source) below(n int) int {
	if len(s.data) == 0 {
		return 0
	}
	b := s.data[0]
	s.data = s.data[1:]
	return int(b) % n
}

// Timestamps are small, so that conflicts are frequent; a few are invalid.
func (s *source) ts() txn.Timestamp {
	switch n := s.below(64); n {
	case 63:
		return txn.Timestamp(^uint64(0))
	case 62:
		return 1 << 63
	default:
		return txn.Timestamp(n)
	}
}

func (s *source) oid() string { return []string{"a", "b", "c", "d", "e"}[s.below(5)] }

func (s *source) attempt() txn.Attempt {
	kind := s.below(256)
	a := txn.Attempt{
		ID:     txn.TxnID{Clerk: txn.ClerkID{byte(kind % 4)}, Sequence: uint64(kind / 4 % 4), Home: txn.ShardID(1 + kind/16%2)},
		Number: uint32(1 + kind/32%3), TS: s.ts(),
	}
	if kind >= 250 {
		a.ID.Home, a.Number, a.TS = txn.ShardID(kind%2), uint32(kind/2%2), txn.Timestamp(kind/4%2)
	}
	return a
}

func (s *source) participants() []txn.ShardID {
	kind := s.below(64)
	if kind < 60 {
		return [][]txn.ShardID{{1}, {1, 2}, {1, 2, 3}}[kind%3]
	}
	return [][]txn.ShardID{{2}, {2, 1}, {0, 1}, nil}[kind%4]
}

func (s *source) transaction() *txn.Transaction {
	invalid := s.below(32)
	if invalid == 31 {
		return nil
	}
	t := &txn.Transaction{Attempt: s.attempt(), Participants: s.participants(), MapVersion: uint64(s.below(2))}
	if len(t.Participants) == 1 {
		t.ID.Home = 1
	}
	for range s.below(4) {
		t.Reads = append(t.Reads, txn.ReadEntry{
			OID: s.oid(), Version: s.ts(), At: txn.OpNumber(s.below(80)), Shard: txn.ShardID(1 + s.below(8)/7),
		})
	}
	for range s.below(4) {
		w := txn.WriteEntry{OID: s.oid(), Kind: txn.WriteKind(1 + s.below(32)/16)}
		if w.Kind == txn.Put {
			w.Value = []byte{byte(s.below(256))}
		}
		if kind := s.below(32); kind < 5 { // an atomic operation
			w.Kind, w.Value = txn.Add+txn.WriteKind(kind), []byte{'0' + byte(s.below(10))}
		}
		if w.Kind == txn.Put || w.Kind == txn.SetIfAbsent {
			w.Lasts = uint64(s.below(16) / 15)
		}
		t.Writes = append(t.Writes, w)
	}
	switch invalid {
	case 30:
		t.Writes = append(t.Writes, txn.WriteEntry{OID: "", Kind: txn.Put})
	case 29:
		t.Writes = append(t.Writes, txn.WriteEntry{OID: "z", Kind: 9})
	case 28: // neither sorted nor unique
	default:
		slices.SortFunc(t.Reads, func(x, y txn.ReadEntry) int { return cmp.Compare(x.OID, y.OID) })
		t.Reads = slices.CompactFunc(t.Reads, func(x, y txn.ReadEntry) bool { return x.OID == y.OID })
		slices.SortFunc(t.Writes, func(x, y txn.WriteEntry) int { return cmp.Compare(x.OID, y.OID) })
		t.Writes = slices.CompactFunc(t.Writes, func(x, y txn.WriteEntry) bool { return x.OID == y.OID })
	}
	return t
}

func (s *source) slots() []uint16 {
	switch s.below(4) {
	case 0:
		return []uint16{5, 3}
	case 1:
		return []uint16{txn.SlotCount}
	default:
		return allSlots()
	}
}

// operation returns any operation, including invalid ones.
func (s *source) operation(term uint64) Operation {
	if s.below(16) == 15 {
		term += uint64(s.below(3)) - 1
	}
	switch s.below(20) {
	case 0:
		o := BeginTerm{Number: term + uint64(s.below(3)), View: uint64(s.below(9)), Floor: txn.Timestamp(s.below(64) / 4)}
		if o.Format = uint32(o.View / 4); o.View == 8 { // mostly none, and now and then the newest
			o.Format = FormatNewest
		}
		return o
	case 1:
		return AssignSlots{MapVersion: uint64(1 + s.below(2)), Shard: txn.ShardID(1 + s.below(8)/7), Slots: s.slots()}
	case 2, 3:
		return Advance{Lead: term, Threshold: txn.Timestamp(s.below(160) / 4), VersionHorizon: s.ts(), RecordHorizon: s.ts()}
	case 4:
		return EndTxn{IDs: []txn.TxnID{s.attempt().ID, s.attempt().ID}}
	case 5:
		return Fence{Attempt: s.attempt(), EveryLater: s.below(2) == 1}
	case 6:
		return AbortTxn{s.attempt()}
	case 7, 8:
		return CommitTxn{s.attempt()}
	case 9:
		return CommitMany{[]txn.Attempt{s.attempt(), s.attempt()}}
	case 10, 11, 12:
		return CommitOnePhase{Lead: term, Txn: s.transaction()}
	case 19:
		return nil
	default:
		return PrepareTxn{Lead: term, Txn: s.transaction()}
	}
}

// plausibleOperation makes operations that fit the state more likely: decisions for prepared transactions, requests
// about known ones, and reads of existing versions.
func (s *source) plausibleOperation(state *State) Operation {
	var known []Prepared
	state.Prepared(func(p Prepared) bool {
		known = append(known, p)
		return true
	})
	if len(known) > 0 && s.below(3) == 0 {
		p := known[s.below(len(known))]
		return []Operation{
			CommitTxn{p.Txn.Attempt},
			AbortTxn{p.Txn.Attempt},
			Fence{Attempt: p.Txn.Attempt, EveryLater: s.below(2) == 1},
			EndTxn{IDs: []txn.TxnID{p.Txn.ID}},
			PrepareTxn{Lead: state.Term(), Txn: p.Txn},
		}[s.below(5)]
	}
	o := s.operation(state.Term())
	var t *txn.Transaction
	switch p := o.(type) {
	case PrepareTxn:
		t = p.Txn
		if s.decides(state, t) {
			p.Decided, p.After = true, state.commits
			return p
		}
	case CommitOnePhase:
		t = p.Txn
		if s.decides(state, t) {
			p.Decided, p.After = true, state.commits-min(state.commits, uint64(s.below(8)/7))
			return p
		}
	default:
	}
	if t != nil && s.below(4) > 0 {
		for i := range t.Reads {
			t.Reads[i].Version, t.Reads[i].At, t.Reads[i].Shard = state.Read(t.Reads[i].OID).Version, state.Applied(), 1
		}
	}
	return o
}

// decides sets Decided for most transactions, if the log format has it.
func (s *source) decides(state *State, t *txn.Transaction) bool {
	if !state.primaryValidates() || t == nil || s.below(8) == 7 {
		return false
	}
	if s.below(16) < 15 {
		t.Reads = nil
	}
	return true
}

// tinyOptions returns options with limits that are reached constantly.
func tinyOptions() Options {
	return Options{Shard: 1, SlotOf: slotOf, ReadStampsMax: 2, DecisionsMax: 8, DecisionRunMax: 2, PreparedMax: 4, attemptSpan: 3}
}

// runFuzzInput applies the operations encoded in the bytes to two states, restores a third from a checkpoint in the
// middle, and compares them and checks all invariants.
func runFuzzInput(t testing.TB, data []byte) (Counters, map[string]int) {
	t = withoutHelper{t}
	answers := map[string]int{}
	first, err := New(tinyOptions())
	require.NoError(t, err)
	second, err := New(tinyOptions())
	require.NoError(t, err)
	var third *State
	random := &source{data: data}
	states := []*State{first, second}
	bare := random.below(8) == 7 // without the operations with which every log begins
	for op := txn.OpNumber(1); !random.done(); op++ {
		o := random.plausibleOperation(first)
		switch {
		case op == 1 && !bare:
			o = AssignSlots{MapVersion: 1, Shard: 1, Slots: allSlots()}
		case op == 2 && !bare:
			o = BeginTerm{Number: 1, View: 1} // format 1, whose Apply checks the most; later terms upgrade it
		}
		before := first.Hash()
		results := make([]Result, len(states))
		for i, s := range states {
			results[i] = s.Apply(op, o)
			require.Equal(t, results[0], results[i], "%T %+v", o, o)
		}
		check(t, first)
		answers[describe(results[0].Verdict)]++
		checkResult(t, results[0], op, fmt.Sprintf("%T %+v", o, o))
		require.NotEqual(t, before, first.Hash(), "the hash covers the op-number")
		if third == nil && random.below(16) == 15 {
			third = restore(t, first)
			states = append(states, third)
		}
	}
	for _, s := range states {
		require.Equal(t, first.Hash(), s.Hash())
		require.Equal(t, first.Counters(), s.Counters())
		check(t, s)
	}
	return first.Counters(), answers
}

func checkResult(t testing.TB, r Result, op txn.OpNumber, operation string) {
	t = withoutHelper{t}
	v := r.Verdict
	require.Equal(t, txn.ShardID(1), v.Shard, operation)
	require.LessOrEqual(t, v.Op, op, operation)
	switch v.Status {
	case txn.StatusRefused:
		require.Zero(t, v.Op, operation)
		require.Contains(t, []txn.Reason{txn.OtherLead, txn.Limit, txn.Invariant}, v.Reason, operation)
	case txn.StatusPrepared, txn.StatusCommitted:
		require.NotZero(t, v.Op, operation)
		require.Equal(t, txn.ReasonNone, v.Reason, operation)
	case txn.StatusAborted, txn.StatusForgotten:
		require.NotZero(t, v.Op, operation)
		require.NotEqual(t, txn.ReasonNone, v.Reason, operation)
	case txn.StatusUnknown:
		require.Equal(t, op, v.Op, operation)
	}
}

// FuzzApply: Apply accepts every operation, is deterministic, and keeps the state's invariants.
func FuzzApply(f *testing.F) {
	for seed := range uint64(8) {
		f.Add(randomBytes(seed, 400))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if len(data) <= 4096 {
			runFuzzInput(t, data)
		}
	})
}

func randomBytes(seed uint64, n int) []byte {
	random := rand.New(rand.NewPCG(seed, 7))
	data := make([]byte, n)
	for i := range data {
		data[i] = byte(random.Uint32())
	}
	return data
}

// TestApplyIsTotalAndDeterministic is FuzzApply with random bytes, and checks that these reach all parts of the
// code.
func TestApplyIsTotalAndDeterministic(t *testing.T) {
	var sum Counters
	answered := map[string]int{}
	seeds := testutil.Size(40, 150)
	for seed := range uint64(seeds) {
		c, answers := runFuzzInput(t, randomBytes(seed, 1500))
		for answer, n := range answers {
			answered[answer] += n
		}
		sum.Versions += c.Versions
		sum.Prepared += c.Prepared
		sum.Decisions += c.Decisions
		sum.Unended += c.Unended
		sum.ReadStamps += c.ReadStamps
		sum.InvariantBreaks += c.InvariantBreaks
	}
	t.Logf("%+v %v", sum, answered)
	for _, answer := range []string{
		"prepared", "committed", "aborted: too old", "aborted: needs newer timestamp", "aborted: stale read",
		"aborted: conflict with prepared", "aborted: read by later", "aborted: fenced", "aborted: superseded",
		"refused: other lead", "refused: limit", "refused: invariant", "aborted: wrong shard", "forgotten: forgotten",
	} {
		require.NotZero(t, answered[answer], "%q never got a verdict: %v", answer, answered)
	}
	require.NotZero(t, sum.Versions)
	require.NotZero(t, sum.Prepared)
	require.NotZero(t, sum.Decisions)
	require.NotZero(t, sum.Unended)
	require.NotZero(t, sum.ReadStamps)
	require.NotZero(t, sum.InvariantBreaks)
}
