package history

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func heapBytes() int64 {
	runtime.GC()
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	return int64(memory.HeapAlloc)
}

// TestBytesAreThoseOfTheHeap compares the estimate with the memory that a state really needs.
func TestBytesAreThoseOfTheHeap(t *testing.T) {
	const objects = 50_000
	for _, versions := range []int{1, 4} {
		before := heapBytes()
		f := newShardWith(t, Options{Shard: 1, SlotOf: slotOf})
		for i := range objects * versions {
			w := txn.WriteEntry{OID: fmt.Sprintf("object-%08d", i%objects), Kind: txn.Put, Value: make([]byte, 128)}
			f.Apply(f.Applied()+1, CommitOnePhase{Lead: 1, Txn: f.txn(i+1, txn.Timestamp(i+1)).write(w).Transaction})
		}
		ratio := float64(f.Bytes()) / float64(heapBytes()-before)
		t.Logf("%d versions of each object: %.2f of the heap", versions, ratio)
		require.InDelta(t, 1, ratio, 0.25)
		runtime.KeepAlive(f)
	}
}

// TestMemoryIsFlatWhileObjectsAreOverwritten: a week of transactions that write the same objects again and again needs no
// more memory than its first day, because old versions and decisions are dropped. Without that, it would.
func TestMemoryIsFlatWhileObjectsAreOverwritten(t *testing.T) {
	firstDay, rest, heap := overwriteForAWeek(t, 2*60_000)
	t.Logf("first day %d bytes, then %d, heap grew by %d", firstDay, rest, heap)
	require.Less(t, rest, firstDay*11/10)
	require.Less(t, heap, int64(1<<20))

	firstDay, rest, heap = overwriteForAWeek(t, 8*24*60*60_000) // nothing is folded
	require.Greater(t, rest, 5*firstDay)
	require.Greater(t, heap, int64(1<<20))
}

// overwriteForAWeek returns the most memory that a shard needs in the first day and in the others, and by how much the
// process has grown since that day. Versions are kept for some milliseconds.
func overwriteForAWeek(t *testing.T, keep uint64) (firstDay, rest, heap int64) {
	const step, day, begin = 20_000, 24 * 60 * 60_000, 1 << 40 // milliseconds
	random := rand.New(rand.NewPCG(7, 7))
	f := newShardWith(t, Options{Shard: 1, SlotOf: slotOf, AttemptSpan: txn.AttemptSpan})
	apply := func(o Operation) txn.Verdict { return f.Apply(f.Applied()+1, o).Verdict }
	for at, number := uint64(0), 1; at < 7*day; at, number = at+step, number+1 {
		now := txn.TimestampAt(begin + at)
		b := f.txn(0, now)
		b.ID.Sequence = uint64(number)
		for range 1 + random.IntN(4) {
			b.put(fmt.Sprint(random.IntN(200)), string(make([]byte, random.IntN(200))))
		}
		if random.IntN(10) == 0 {
			b.del(fmt.Sprint(random.IntN(200)))
		}
		require.Equal(t, txn.StatusCommitted, apply(CommitOnePhase{Lead: 1, Txn: b.Transaction}).Status)
		apply(Advance{Lead: 1, Threshold: now.Before(60_000), VersionHorizon: now.Before(keep), RecordHorizon: now.Before(10 * 60_000)})
		if at < day {
			firstDay = max(firstDay, f.Bytes())
		} else {
			rest = max(rest, f.Bytes())
		}
		if at == day {
			heap = heapBytes()
		}
	}
	heap = heapBytes() - heap
	runtime.KeepAlive(f)
	return firstDay, rest, heap
}

// TestAFullShard: above its limit a shard admits what makes no object larger, and finishes what is prepared. Those that need
// memory are refused with the numbers, until there is room.
func TestAFullShard(t *testing.T) {
	f := newShardWith(t, Options{Shard: 1, SlotOf: slotOf})
	f.commit(f.txn(1, 10).put("large", string(make([]byte, 10_000))).put("small", "12"))
	prepared := f.prepared(f.txn(2, 11, 1, 2).put("more", string(make([]byte, 1000))))
	primary, err := NewPrimary(f.State, PrimaryOptions{MemoryMax: f.Bytes()})
	require.NoError(t, err)
	require.True(t, primary.StartServing(1))
	admit := func(b *txnBuilder) *txn.LimitError {
		verdict, admitted := primary.Admit(b.Transaction, true)
		require.Equal(t, admitted, verdict.Exceeded == nil, "%+v", verdict)
		if admitted {
			f.apply(primary.Operation())
			primary.RemoveInFlight(1, b.Attempt)
		}
		return verdict.Exceeded
	}
	full := func(b *txnBuilder) {
		t.Helper()
		exceeded := admit(b)
		require.ErrorIs(t, exceeded, txn.ErrMemory)
		require.ErrorIs(t, exceeded, txn.ErrLimit)
		require.Equal(t, uint64(primary.options.MemoryMax), exceeded.Limit)
		require.Greater(t, exceeded.Actual, exceeded.Limit)
	}
	full(f.txn(3, 20).put("new", ""))
	full(f.txn(4, 21).put("small", "123").del("large"))
	require.Nil(t, admit(f.txn(5, 22).put("small", "ab")))
	require.Nil(t, admit(f.txn(6, 23).read("small")))
	require.Equal(t, txn.StatusCommitted, f.commitTxn(prepared).Status)
	require.Nil(t, admit(f.txn(7, 24).del("large").del("absent")))
	full(f.txn(8, 25).put("new", ""))
	f.advance(24, 24, 24)
	require.Nil(t, admit(f.txn(9, 26).put("new", string(make([]byte, 5000)))))
	check(t, f.State)
}

// TestACopyNeedsNoMemory: what is in flight counts, and a copy of it is not refused for that.
func TestACopyNeedsNoMemory(t *testing.T) {
	f := newShardWith(t, Options{Shard: 1, SlotOf: slotOf})
	first := f.txn(1, 10).put("x", string(make([]byte, 1000)))
	primary, err := NewPrimary(f.State, PrimaryOptions{MemoryMax: f.Bytes() + int64(usageOf(first.Transaction).bytes)})
	require.NoError(t, err)
	require.True(t, primary.StartServing(1))
	for range 2 {
		_, admitted := primary.Admit(first.Transaction, true)
		require.True(t, admitted)
	}
	verdict, admitted := primary.Admit(f.txn(2, 11).put("y", "").Transaction, true)
	require.False(t, admitted)
	require.ErrorIs(t, verdict.Exceeded, txn.ErrMemory)
}
