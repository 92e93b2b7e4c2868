package history

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// releasedStates is the hash of all outputs of State for 8 random logs. It comes from release 80e8a3a and must never
// change, because a stored log of that release must replay to the same state.
const releasedStates = "04343352c43522cea4af674878b8bb6c9c396998c14bb80d0c19e7e66ff4020f"

// TestSameStatesAsTheRelease applies random logs and compares every verdict, read, state hash and checkpoint with those
// of the release.
func TestSameStatesAsTheRelease(t *testing.T) {
	testutil.SkipUnlessFull(t)
	states := sha256.New()
	for seed := range uint64(8) {
		runRandomLog(t, formatFirst, seed, []int{0, 2, 5, 40}[seed%4], states, sha256.New())
	}
	require.Equal(t, releasedStates, hex.EncodeToString(states.Sum(nil)))
}

// logGenerator generates a random log that is plausible for the state to which it is applied, and hashes all outputs.
type logGenerator struct {
	t         *testing.T
	random    *rand.Rand
	state     *State
	primary   *Primary
	states    hash.Hash
	primaries hash.Hash
	objects   int
	clock     txn.Timestamp
	stride    int // the mean distance of two timestamps
	lag       int // how far the horizons stay behind, in strides
	next      int // the number of the next transaction
	open      []*txn.Transaction
	past      []Operation
	ended     []txn.TxnID
	kept      map[*Snapshot][32]byte // with their hashes when they were taken
}

func runRandomLog(t *testing.T, format uint32, seed uint64, runRows int, states, primaries hash.Hash) {
	random := rand.New(rand.NewPCG(seed, 11))
	g := &logGenerator{
		t: t, random: random, states: states, primaries: primaries, clock: 1 << 40, objects: 1 + random.IntN(1+random.IntN(200)),
		stride: 1 << random.IntN(28), lag: 1 + random.IntN(300), kept: map[*Snapshot][32]byte{},
	}
	if seed%4 == 0 { // keys with hundreds of versions
		g.objects, g.lag = 1+random.IntN(2), 300+random.IntN(1000)
	}
	options := Options{
		Shard: 1, SlotOf: slotOf, ReadStampsMax: 1 + random.IntN(100), DecisionsMax: 20 + random.IntN(400),
		PreparedMax: 1 + random.IntN(30), attemptSpan: txn.Timestamp(g.stride * random.IntN(20)), DecisionRunMax: runRows,
	}
	state, err := New(options)
	require.NoError(t, err)
	g.serve(state)
	g.apply(AssignSlots{MapVersion: 1, Shard: 1, Slots: allSlots()})
	g.apply(firstTerm(format, 1))
	for range 100 + random.IntN(900) {
		g.step()
	}
	for snapshot, hash := range g.kept {
		require.Equal(t, hash, snapshot.Hash(), "a snapshot stays as it was")
	}
}

// serve continues with this state.
func (g *logGenerator) serve(state *State) {
	primary, err := NewPrimary(state, PrimaryOptions{snapStampsMax: 1 + g.random.IntN(20), HeldBackBytesMax: 1 << 14})
	require.NoError(g.t, err)
	g.state, g.primary = state, primary
	primary.StartServing(state.Term())
}

func (g *logGenerator) apply(o Operation) Result {
	g.past = append(g.past, o)
	result := g.state.Apply(g.state.Applied()+1, o)
	c := g.state.Counters()
	writeVerdict(g.states, result.Verdict, result.TookEffect)
	fmt.Fprintf(g.states, "%x %d %d %d %d\n", g.state.Hash(), c.Versions, c.Decisions, c.Unended, c.ReadStamps)
	fmt.Fprintln(g.primaries, g.state.HeldBack(), g.state.NewestUnended())
	if g.primary.Term() != g.state.Term() {
		g.primary.StartServing(g.state.Term())
	}
	return result
}

// writeVerdict writes numbers, which stay the same when names change.
func writeVerdict(to hash.Hash, v txn.Verdict, effect bool) {
	fmt.Fprintf(to, "%t %d %d %d %q", effect, v.Status, v.Reason, v.Attempt, v.OIDs)
	fmt.Fprintf(to, " %d %d %d %d %d\n", v.Other, v.Participants, v.Shard, v.View, v.Op)
}

// oid prefers some keys.
func (g *logGenerator) oid() string {
	return fmt.Sprintf("object %d", g.random.IntN(1+g.random.IntN(g.objects)))
}

// near returns a timestamp some strides before the clock.
func (g *logGenerator) near(strides int) txn.Timestamp {
	return g.clock - txn.Timestamp(g.random.IntN(g.stride*strides+1))
}

func (g *logGenerator) step() {
	g.clock += txn.Timestamp(1 + g.random.IntN(2*g.stride))
	switch n := g.random.IntN(100); {
	case n < 60:
		g.begin(g.transaction())
	case n < 78 && len(g.open) > 0:
		g.decide()
	case n < 84:
		g.view()
	case n < 90:
		lag := txn.Timestamp(g.stride * g.lag)
		g.apply(Advance{
			Lead: g.state.Term(), Threshold: g.near(10) - lag/2, VersionHorizon: g.near(10) - lag, RecordHorizon: g.near(10) - lag,
		})
	case n < 93 && len(g.ended) > 0:
		g.apply(EndTxn{IDs: g.ended})
		g.ended = nil
	case n < 94:
		g.apply(g.past[g.random.IntN(len(g.past))])
	case n < 95:
		g.unknownAttempt()
	case n < 96:
		number := g.state.Term() + 1
		g.apply(BeginTerm{Number: number, View: number, Floor: g.near(5)})
	case n < 97:
		if g.state.Applied()%2 == 0 {
			g.serve(restore(g.t, g.state))
		} else {
			g.serve(restoreWithRuns(g.t, g.state))
		}
		checkSealed(g.t, &g.state.records)
	case n < 98:
		g.kept[g.state.Snapshot()] = g.state.Hash()
	default:
		fmt.Fprintf(g.primaries, "%d\n", g.state.Unended(txn.Attempt{TS: g.near(g.lag)}, 5))
	}
}

// transaction reads and writes a few keys. Its timestamp may be late, and its reads may be stale.
func (g *logGenerator) transaction() *txn.Transaction {
	g.next++
	t := &txn.Transaction{
		Attempt:      txn.Attempt{ID: idOf(g.next), Number: uint32(1 + g.random.IntN(2)), TS: g.near(g.random.IntN(4))},
		Participants: [][]txn.ShardID{{1}, {1}, {1, 2}, {1, 2, 3}}[g.random.IntN(4)],
	}
	for range g.random.IntN(4) {
		read := txn.ReadEntry{OID: g.oid(), At: g.state.Applied(), Shard: 1}
		if read.Version = g.state.Read(read.OID).Version; g.random.IntN(10) == 0 {
			old, _ := g.state.ReadAt(read.OID, g.near(g.lag))
			read.Version, read.At = old.Version, read.At-txn.OpNumber(g.random.IntN(2))
		}
		t.Reads = append(t.Reads, read)
	}
	for range g.random.IntN(4) {
		w := txn.WriteEntry{OID: g.oid(), Kind: txn.Delete}
		if g.random.IntN(5) > 0 {
			w.Kind, w.Value = txn.Put, make([]byte, g.random.IntN(100))
		}
		t.Writes = append(t.Writes, w)
	}
	slices.SortStableFunc(t.Reads, func(x, y txn.ReadEntry) int { return cmp.Compare(x.OID, y.OID) })
	t.Reads = slices.CompactFunc(t.Reads, func(x, y txn.ReadEntry) bool { return x.OID == y.OID })
	slices.SortStableFunc(t.Writes, func(x, y txn.WriteEntry) int { return cmp.Compare(x.OID, y.OID) })
	t.Writes = slices.CompactFunc(t.Writes, func(x, y txn.WriteEntry) bool { return x.OID == y.OID })
	return t
}

// begin logs the transaction. After format 1 the primary validates it first, and a rejected one is fenced.
func (g *logGenerator) begin(t *txn.Transaction) {
	onePhase, term, admitted := t.OnePhase(), g.state.Term(), false
	if g.state.primaryValidates() {
		var verdict txn.Verdict
		verdict, admitted = g.primary.Admit(t, onePhase)
		writeVerdict(g.primaries, verdict, admitted)
	}
	var operation Operation = PrepareTxn{Lead: term, Txn: t}
	switch {
	case admitted:
		operation = g.primary.Operation()
	case g.state.primaryValidates():
		operation = Fence{Attempt: t.Attempt}
	case onePhase:
		operation = CommitOnePhase{Lead: term, Txn: t}
	}
	if g.random.IntN(3) == 0 {
		g.begin(g.transaction()) // validated while this one is in flight
	}
	if g.apply(operation).Verdict.Status == txn.StatusPrepared && !onePhase {
		g.open = append(g.open, t)
	}
	if admitted {
		g.primary.RemoveInFlight(term, t.Attempt)
	}
}

// decide ends an open transaction, or restarts it with a new timestamp.
func (g *logGenerator) decide() {
	i := g.random.IntN(len(g.open))
	t := g.open[i]
	g.open = slices.Delete(g.open, i, i+1)
	switch g.random.IntN(8) {
	case 0:
		g.apply(AbortTxn{t.Attempt})
	case 1:
		g.apply(Fence{Attempt: t.Attempt, EveryLater: g.random.IntN(2) == 0})
		g.apply(AbortTxn{t.Attempt})
	case 2:
		again := *t
		again.Number, again.TS = t.Number+uint32(g.random.IntN(3)), g.near(3)
		g.begin(&again)
	default:
		g.apply(CommitTxn{t.Attempt})
		if g.random.IntN(4) > 0 {
			g.ended = append(g.ended, t.ID)
		}
	}
}

// unknownAttempt queries an attempt that may be unknown, or decides it although that is not allowed.
func (g *logGenerator) unknownAttempt() {
	attempt := txn.Attempt{ID: idOf(1 + g.random.IntN(g.next+5)), Number: uint32(1 + g.random.IntN(3)), TS: g.near(2 * g.lag)}
	g.apply([]Operation{
		CommitTxn{attempt},
		AbortTxn{attempt},
		Fence{Attempt: attempt},
		Fence{Attempt: attempt, EveryLater: true},
		EndTxn{IDs: []txn.TxnID{attempt.ID}},
		nil,
	}[g.random.IntN(6)])
}

// view reads a few keys as of a timestamp.
func (g *logGenerator) view() {
	oids, at := []string{g.oid(), g.oid()}, g.near(2*g.lag)
	if g.random.IntN(2) == 0 {
		g.primary.RecordSnapshotRead(oids, g.near(2))
	}
	fmt.Fprintf(g.primaries, "%d %d\n", g.primary.BlockersAt(oids, at), g.primary.Blockers(oids))
	for _, oid := range oids {
		value, err := g.state.ReadAt(oid, at)
		newest := g.state.Read(oid)
		fmt.Fprintf(g.states, "%t %x %d ", newest.Present, newest.Value, newest.Version)
		fmt.Fprintf(g.states, "%t %x %d %t\n", value.Present, value.Value, value.Version, err == nil)
	}
}
