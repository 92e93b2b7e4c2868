package history

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// These are hashes of all outputs of State and Primary for 8 random logs. releasedStates comes from release 80e8a3a and
// must never change: replicas of two releases apply the same log, and a divergence would go unnoticed until a failover.
// primaryAnswers changes only if the primary's verdicts change on purpose.
const (
	releasedStates = "04343352c43522cea4af674878b8bb6c9c396998c14bb80d0c19e7e66ff4020f"
	primaryAnswers = "35a5c84689c841e9f47e4fab1a615f421a74a66cb6e22dd7019401c99e9945fe"
)

// TestSameStatesAsTheRelease applies random logs and compares every verdict, read, state hash and checkpoint with those
// of the release. With HISTORY_LOGS set, it runs that many logs and prints the hashes of each, for comparing two trees.
func TestSameStatesAsTheRelease(t *testing.T) {
	if logs, _ := strconv.Atoi(os.Getenv("HISTORY_LOGS")); logs > 0 {
		for seed := range uint64(logs) {
			states, primaries := sha256.New(), sha256.New()
			runRandomLog(t, seed, 0, states, primaries)
			fmt.Printf("log %d %x %x\n", seed, states.Sum(nil)[:8], primaries.Sum(nil)[:8])
		}
		return
	}
	states, primaries := sha256.New(), sha256.New()
	for seed := range uint64(8) {
		runRandomLog(t, seed, []int{0, 2, 5, 40}[seed%4], states, primaries)
	}
	require.Equal(t, releasedStates, hex.EncodeToString(states.Sum(nil)))
	require.Equal(t, primaryAnswers, hex.EncodeToString(primaries.Sum(nil)))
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

func runRandomLog(t *testing.T, seed uint64, runRows int, states, primaries hash.Hash) {
	random := rand.New(rand.NewPCG(seed, 11))
	p := &logGenerator{
		t: t, random: random, states: states, primaries: primaries, clock: 1 << 40, objects: 1 + random.IntN(1+random.IntN(200)),
		stride: 1 << random.IntN(28), lag: 1 + random.IntN(300), kept: map[*Snapshot][32]byte{},
	}
	if seed%4 == 0 { // keys with hundreds of versions
		p.objects, p.lag = 1+random.IntN(2), 300+random.IntN(1000)
	}
	options := Options{
		Shard: 1, SlotOf: slotOf, ReadStampsMax: 1 + random.IntN(100), DecisionsMax: 20 + random.IntN(400),
		PreparedMax: 1 + random.IntN(30), AttemptSpan: txn.Timestamp(p.stride * random.IntN(20)), DecisionRunMax: runRows,
	}
	state, err := New(options)
	require.NoError(t, err)
	p.serve(state)
	p.apply(AssignSlots{MapVersion: 1, Shard: 1, Slots: allSlots()})
	p.apply(BeginTerm{Number: 1, View: 1})
	for range 100 + random.IntN(900) {
		p.step()
	}
	for snapshot, hash := range p.kept {
		require.Equal(t, hash, snapshot.Hash(), "a snapshot stays as it was")
	}
}

// serve continues with this state.
func (p *logGenerator) serve(state *State) {
	primary, err := NewPrimary(state, PrimaryOptions{SnapStampsMax: 1 + p.random.IntN(20), HeldBackBytesMax: 1 << 14})
	require.NoError(p.t, err)
	p.state, p.primary = state, primary
	primary.StartServing(state.Term())
}

func (p *logGenerator) apply(o Operation) Result {
	p.past = append(p.past, o)
	result := p.state.Apply(p.state.Applied()+1, o)
	c := p.state.Counters()
	writeVerdict(p.states, result.Verdict, result.TookEffect)
	fmt.Fprintf(p.states, "%x %d %d %d %d\n", p.state.Hash(), c.Versions, c.Decisions, c.Unended, c.ReadStamps)
	fmt.Fprintln(p.primaries, p.state.HeldBack(), p.state.NewestUnended())
	if p.primary.Term() != p.state.Term() {
		p.primary.StartServing(p.state.Term())
	}
	return result
}

// writeVerdict writes numbers, which stay the same when names change.
func writeVerdict(to hash.Hash, v txn.Verdict, effect bool) {
	fmt.Fprintf(to, "%t %d %d %d %q", effect, v.Status, v.Reason, v.Attempt, v.OIDs)
	fmt.Fprintf(to, " %d %d %d %d %d\n", v.Other, v.Participants, v.Shard, v.View, v.Op)
}

// oid prefers some keys.
func (p *logGenerator) oid() string {
	return fmt.Sprintf("object %d", p.random.IntN(1+p.random.IntN(p.objects)))
}

// near returns a timestamp some strides before the clock.
func (p *logGenerator) near(strides int) txn.Timestamp {
	return p.clock - txn.Timestamp(p.random.IntN(p.stride*strides+1))
}

func (p *logGenerator) step() {
	p.clock += txn.Timestamp(1 + p.random.IntN(2*p.stride))
	switch n := p.random.IntN(100); {
	case n < 60:
		p.begin(p.transaction())
	case n < 78 && len(p.open) > 0:
		p.decide()
	case n < 84:
		p.view()
	case n < 90:
		lag := txn.Timestamp(p.stride * p.lag)
		p.apply(Advance{
			Lead: p.state.Term(), Threshold: p.near(10) - lag/2, VersionHorizon: p.near(10) - lag, RecordHorizon: p.near(10) - lag,
		})
	case n < 93 && len(p.ended) > 0:
		p.apply(EndTxn{IDs: p.ended})
		p.ended = nil
	case n < 94:
		p.apply(p.past[p.random.IntN(len(p.past))])
	case n < 95:
		p.unknownAttempt()
	case n < 96:
		number := p.state.Term() + 1
		p.apply(BeginTerm{Number: number, View: number, Floor: p.near(5)})
	case n < 97:
		if p.state.Applied()%2 == 0 {
			p.serve(restore(p.t, p.state))
		} else {
			p.serve(restoreWithRuns(p.t, p.state))
		}
		checkSealed(p.t, &p.state.records)
	case n < 98:
		p.kept[p.state.Snapshot()] = p.state.Hash()
	default:
		fmt.Fprintf(p.primaries, "%d\n", p.state.Unended(txn.Attempt{TS: p.near(p.lag)}, 5))
	}
}

// transaction reads and writes a few keys. Its timestamp may be late, and its reads may be stale.
func (p *logGenerator) transaction() *txn.Transaction {
	p.next++
	t := &txn.Transaction{
		Attempt:      txn.Attempt{ID: idOf(p.next), Number: uint32(1 + p.random.IntN(2)), TS: p.near(p.random.IntN(4))},
		Participants: [][]txn.ShardID{{1}, {1}, {1, 2}, {1, 2, 3}}[p.random.IntN(4)],
	}
	for range p.random.IntN(4) {
		read := txn.ReadEntry{OID: p.oid(), At: p.state.Applied(), Shard: 1}
		if read.Version = p.state.Read(read.OID).Version; p.random.IntN(10) == 0 {
			old, _ := p.state.ReadAt(read.OID, p.near(p.lag))
			read.Version, read.At = old.Version, read.At-txn.OpNumber(p.random.IntN(2))
		}
		t.Reads = append(t.Reads, read)
	}
	for range p.random.IntN(4) {
		w := txn.WriteEntry{OID: p.oid(), Kind: txn.Delete}
		if p.random.IntN(5) > 0 {
			w.Kind, w.Value = txn.Put, make([]byte, p.random.IntN(100))
		}
		t.Writes = append(t.Writes, w)
	}
	slices.SortStableFunc(t.Reads, func(x, y txn.ReadEntry) int { return cmp.Compare(x.OID, y.OID) })
	t.Reads = slices.CompactFunc(t.Reads, func(x, y txn.ReadEntry) bool { return x.OID == y.OID })
	slices.SortStableFunc(t.Writes, func(x, y txn.WriteEntry) int { return cmp.Compare(x.OID, y.OID) })
	t.Writes = slices.CompactFunc(t.Writes, func(x, y txn.WriteEntry) bool { return x.OID == y.OID })
	return t
}

// begin validates the transaction on the primary, and logs it even if it is rejected.
func (p *logGenerator) begin(t *txn.Transaction) {
	onePhase, lead := t.OnePhase(), p.state.Term()
	verdict, admitted := p.primary.Admit(t, onePhase)
	writeVerdict(p.primaries, verdict, admitted)
	if p.random.IntN(3) == 0 {
		p.begin(p.transaction()) // validated while this one is in flight
	}
	if onePhase {
		p.apply(CommitOnePhase{Lead: lead, Txn: t})
	} else if p.apply(PrepareTxn{Lead: lead, Txn: t}).Verdict.Status == txn.StatusPrepared {
		p.open = append(p.open, t)
	}
	if admitted {
		p.primary.RemoveInFlight(lead, t.Attempt)
	}
}

// decide ends an open transaction, or restarts it with a new timestamp.
func (p *logGenerator) decide() {
	i := p.random.IntN(len(p.open))
	t := p.open[i]
	p.open = slices.Delete(p.open, i, i+1)
	switch p.random.IntN(8) {
	case 0:
		p.apply(AbortTxn{t.Attempt})
	case 1:
		p.apply(Fence{Attempt: t.Attempt, EveryLater: p.random.IntN(2) == 0})
		p.apply(AbortTxn{t.Attempt})
	case 2:
		again := *t
		again.Number, again.TS = t.Number+uint32(p.random.IntN(3)), p.near(3)
		p.begin(&again)
	default:
		p.apply(CommitTxn{t.Attempt})
		if p.random.IntN(4) > 0 {
			p.ended = append(p.ended, t.ID)
		}
	}
}

// unknownAttempt queries an attempt that may be unknown, or decides it although that is not allowed.
func (p *logGenerator) unknownAttempt() {
	attempt := txn.Attempt{ID: idOf(1 + p.random.IntN(p.next+5)), Number: uint32(1 + p.random.IntN(3)), TS: p.near(2 * p.lag)}
	p.apply([]Operation{
		CommitTxn{attempt},
		AbortTxn{attempt},
		Fence{Attempt: attempt},
		Fence{Attempt: attempt, EveryLater: true},
		EndTxn{IDs: []txn.TxnID{attempt.ID}},
		nil,
	}[p.random.IntN(6)])
}

// view reads a few keys as of a timestamp.
func (p *logGenerator) view() {
	oids, at := []string{p.oid(), p.oid()}, p.near(2*p.lag)
	if p.random.IntN(2) == 0 {
		p.primary.RecordSnapshotRead(oids, p.near(2))
	}
	fmt.Fprintf(p.primaries, "%d %d\n", p.primary.BlockersAt(oids, at), p.primary.Blockers(oids))
	for _, oid := range oids {
		value, err := p.state.ReadAt(oid, at)
		newest := p.state.Read(oid)
		fmt.Fprintf(p.states, "%t %x %d ", newest.Present, newest.Value, newest.Version)
		fmt.Fprintf(p.states, "%t %x %d %t\n", value.Present, value.Value, value.Version, err == nil)
	}
}
