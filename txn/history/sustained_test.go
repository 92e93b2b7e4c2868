package history

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/packed"
)

// steadyLoad commits at a fixed rate in virtual time, and advances the horizons as a primary does by default.
type steadyLoad struct {
	*shard
	rate, clerks int
	keys         int // each transaction puts 128 bytes to one of them; 0 for no writes
	random       *rand.Rand
	seconds      int
}

func newSteadyLoad(t *testing.T, format uint32, rate, clerks, keys int) *steadyLoad {
	s := newShardInWith(t, format, Options{Shard: 1, SlotOf: slotOf, attemptSpan: txn.AttemptSpan})
	return &steadyLoad{shard: s, rate: rate, clerks: clerks, keys: keys, random: rand.New(rand.NewPCG(1, 2))}
}

// attempt returns the i-th transaction's attempt.
func (l *steadyLoad) attempt(i int) txn.Attempt {
	return txn.Attempt{ID: loadID(i, l.clerks), Number: 1, TS: loadTimestamp(i, l.rate)}
}

// runUntil returns the first verdict other than Committed, or the zero verdict at the given second.
func (l *steadyLoad) runUntil(seconds int) txn.Verdict {
	participants := []txn.ShardID{1}
	for ; l.seconds < seconds; l.seconds++ {
		now := loadTimestamp(l.seconds*l.rate, l.rate)
		l.Apply(l.Applied()+1, Advance{Lead: 1, Threshold: now.Before(60_000), VersionHorizon: now.Before(120_000), RecordHorizon: now.Before(600_000)})
		for i := l.seconds * l.rate; i < (l.seconds+1)*l.rate; i++ {
			t := &txn.Transaction{Attempt: l.attempt(i), Participants: participants}
			if l.keys > 0 {
				t.Writes = []txn.WriteEntry{{OID: fmt.Sprintf("object-%08d", l.random.IntN(l.keys)), Kind: txn.Put, Value: make([]byte, 128)}}
			}
			if why := l.primary.checkCapacity(t, nil, true); why != "" {
				return l.reject(txn.Limit, t.Attempt)
			}
			if v := l.Apply(l.Applied()+1, CommitOnePhase{Lead: 1, Txn: t, Decided: true, After: l.commits}).Verdict; v.Status != txn.StatusCommitted {
				return v
			}
		}
	}
	return txn.Verdict{}
}

// outcome asks, as Clerk.Outcome does, for a transaction of the given age in seconds.
func (l *steadyLoad) outcome(age, offset int) string {
	return describe(l.Apply(l.Applied()+1, Fence{Attempt: l.attempt((l.seconds-age)*l.rate + offset), EveryLater: true}).Verdict)
}

func (l *steadyLoad) requireTenMinutesOfOutcomes(t *testing.T) {
	t.Helper()
	for seconds := 600; seconds <= 620; seconds += 10 {
		require.Zero(t, l.runUntil(seconds))
		for age := 1; age <= 600; age++ {
			require.Equal(t, "committed", l.outcome(age, l.random.IntN(l.rate)), "after %d s", age)
		}
	}
	require.Equal(t, "forgotten: forgotten", l.outcome(602, 0))
}

// TestOutcomesLastTenMinutes scales the rates and both limits on records by 1/1,000.
func TestOutcomesLastTenMinutes(t *testing.T) {
	scaled := func(format uint32, rate int) *steadyLoad {
		l := newSteadyLoad(t, format, rate/1000, 64, 0)
		l.recordLimits.before /= 1000
		l.recordLimits.from /= 1000
		l.setFormat(format)
		l.records.runRowsMax /= 1000
		return l
	}
	scaled(formatManyDecisions, 100_000).requireTenMinutesOfOutcomes(t)

	early := scaled(formatManyDecisions-1, 20_000)
	require.Zero(t, early.runUntil(220))
	require.Equal(t, "committed", early.outcome(200, 0))
	require.Equal(t, "forgotten: forgotten", early.outcome(215, 0))

	refusing := scaled(formatManyDecisions-1, 70_000)
	require.Equal(t, "refused: limit", describe(refusing.runUntil(70)))
}

func TestLongOutcomesAt100000CommitsPerSecond(t *testing.T) {
	testutil.SkipUnlessLong(t, "sustained-state")
	before := heapBytes()
	l := newSteadyLoad(t, formatManyDecisions, 100_000, 4096, 0)
	l.requireTenMinutesOfOutcomes(t)
	heap := heapBytes() - before
	t.Logf("%d decisions in %d runs: %d MiB, reported as %d MiB", l.records.len(), len(l.records.sealed.runs), heap>>20, l.DecisionBytes()>>20)
	require.Less(t, heap, 20*int64(l.records.len()))
}

// TestLongBytesAt10000PutsPerSecond measures a replica's live heap until versions and decisions have stopped growing.
func TestLongBytesAt10000PutsPerSecond(t *testing.T) {
	testutil.SkipUnlessLong(t, "sustained-state")
	before := heapBytes()
	l := newSteadyLoad(t, formatManyDecisions, 10_000, 4096, 100_000)
	for _, row := range []struct{ seconds, heapMiB int }{{10, 40}, {140, 340}, {450, 380}, {660, 400}} {
		require.Zero(t, l.runUntil(row.seconds))
		heap := heapBytes() - before
		t.Logf("after %d s: %d MiB, reported as %d MiB of data and %d MiB for %d decisions",
			row.seconds, heap>>20, l.Bytes()>>20, l.DecisionBytes()>>20, l.records.len())
		require.Less(t, heap, int64(row.heapMiB)<<20)
		// The estimate ignores what the archive saves by packing. The memory limit needs it to be no lower than the heap.
		estimate := l.Bytes() + l.DecisionBytes()
		require.GreaterOrEqual(t, estimate, heap)
		require.Less(t, estimate, heap*5/4)
	}
	with, decisions := heapBytes(), int64(l.records.len())
	l.records = recordTable{}
	bytes := with - heapBytes()
	t.Logf("%.1f bytes per decision", float64(bytes)/float64(decisions))
	require.Less(t, bytes, 20*decisions)
	runtime.KeepAlive(l)
}

// TestBytesOfADecision measures runs of full size, with their index.
func TestBytesOfADecision(t *testing.T) {
	testutil.SkipUnlessFull(t)
	const millions = runsPerTable * packed.RowsMax
	table := newRecordTable(packed.RowsMax)
	table.sealed.live = millions // smaller tables make smaller runs
	fillTable(&table, 0, 5*packed.RowsMax/2, 4096)
	require.Len(t, table.sealed.runs, 2)
	require.Zero(t, table.sealer)
	with, reported, sealed := heapBytes(), table.sealed.bytes(), int64(table.sealed.live-millions)
	table.sealed = sealedRecords{}
	bytes := with - heapBytes()
	t.Logf("%.1f bytes per decision", float64(bytes)/float64(sealed))
	require.Less(t, bytes, 17*sealed)
	require.InEpsilon(t, bytes, reported, 0.2)
	runtime.KeepAlive(table)
}
