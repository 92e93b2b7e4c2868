package history

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// The numbers in this file are those of docs/guide/TRANSACTIONS.md and docs/internals/FORMATS.md, as literals. Limits
// that would need gigabytes are tested with a smaller option, and their defaults here.
func TestDocumentedDefaults(t *testing.T) {
	state, primary := Options{}.withDefaults(), PrimaryOptions{}.withDefaults()
	require.Equal(t, recordLimits{before: 4_194_304, from: 67_108_864}, recordLimitsOf(state))
	require.Equal(t, 65_536, state.PreparedMax)
	require.Equal(t, 512<<20, primary.PreparedBytesMax)
	require.EqualValues(t, int64(4<<30), primary.HeldBackBytesMax)
	require.Equal(t, 256, CommitManyMax)
}

// limitPrimary replaces the shard's primary with one that has these options.
func (s *shard) limitPrimary(options PrimaryOptions) {
	s.t.Helper()
	var err error
	s.primary, err = NewPrimary(s.State, options)
	require.NoError(s.t, err)
	require.True(s.t, s.primary.StartServing(s.Term()))
}

// Transactions that involve one other shard may take about half of the capacity; the last one admitted may exceed that.
func TestLimitsOfPreparedTransactions(t *testing.T) {
	const size = 128 + len("x") + len("1")
	same, distinct := func(int) txn.ShardID { return 2 }, func(i int) txn.ShardID { return txn.ShardID(2 + i) }
	for _, c := range []struct {
		name        string
		count, size int
		other       func(i int) txn.ShardID
		want        int
	}{
		{"count", 100, 0, distinct, 100},
		{"count for one other shard", 100, 0, same, 51},
		{"bytes", 0, 100 * size, distinct, 100},
		{"bytes, one less", 0, 100*size - 1, distinct, 99},
		{"bytes for one other shard", 0, 99 * size, same, 50},
		{"bytes for one other shard, one less", 0, 99*size - 1, same, 49},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newShardWith(t, Options{Shard: 1, SlotOf: slotOf, PreparedMax: c.count})
			s.limitPrimary(PrimaryOptions{PreparedBytesMax: c.size})
			for i := range c.want + 1 {
				verdict, admitted := s.admit(s.txn(i+1, txn.Timestamp(i+1), 1, c.other(i)).put("x", "1"))
				require.Equal(t, i < c.want, admitted, "transaction %d: %+v", i+1, verdict)
				require.True(t, admitted || verdict.Reason == txn.Limit, "%+v", verdict)
			}
		})
	}
}

func TestLimitOfHeldBackVersions(t *testing.T) {
	s := newShard(t)
	s.prepared(s.txn(1, 10, 1, 2).put("x", "1"))
	s.commit(s.txn(2, 20).put("y", "1"))
	s.commit(s.txn(3, 30).put("y", "2"))
	s.advance(25, 25, 0)
	require.Greater(t, s.HeldBack(), int64(1))
	s.limitPrimary(PrimaryOptions{HeldBackBytesMax: s.HeldBack()})
	verdict, admitted := s.admit(s.txn(4, 40).put("z", "1"))
	require.True(t, admitted, "%+v", verdict)
	s.limitPrimary(PrimaryOptions{HeldBackBytesMax: s.HeldBack() - 1})
	verdict, _ = s.admit(s.txn(4, 40).put("z", "1"))
	require.Equal(t, "refused: limit", describe(verdict))
}

func TestLimitOfMemory(t *testing.T) {
	s := newShard(t)
	s.commit(s.txn(1, 10).put("x", "1"))
	next := s.txn(2, 20).put("y", "1")
	needed := 2 * s.DataBytes()
	s.limitPrimary(PrimaryOptions{MemoryMax: needed})
	verdict, admitted := s.admit(next)
	require.True(t, admitted, "%+v", verdict)
	s.limitPrimary(PrimaryOptions{MemoryMax: needed - 1})
	verdict, _ = s.admit(next)
	require.Equal(t, &txn.LimitError{Name: txn.ShardMemory, Limit: uint64(needed - 1), Actual: uint64(needed)}, verdict.Exceeded)
}

func TestWritesAtTheLimitOfMemory(t *testing.T) {
	s := newShard(t)
	require.Equal(t, "committed", s.admitAndApply(s.txn(1, 10).put("text", "1").put("number", "9")))
	s.limitPrimary(PrimaryOptions{MemoryMax: 1})
	for i, c := range []struct {
		kind       txn.WriteKind
		oid, value string
		admitted   bool
	}{
		{txn.Put, "text", "2", true},
		{txn.Put, "text", "22", false},
		{txn.Append, "text", "", true},
		{txn.Append, "text", "2", false},
		{txn.Append, "absent", "", false},
		{txn.Add, "number", "1", true},
		{txn.Add, "absent", "1", false},
	} {
		verdict, admitted := s.admit(s.txn(2+i, txn.Timestamp(20+i)).atomicOp(c.kind, c.oid, c.value))
		require.Equal(t, c.admitted, admitted, "%+v: %+v", c, verdict)
		require.Equal(t, c.admitted, verdict.Exceeded == nil, "%+v: %+v", c, verdict)
	}
}

func TestLimitOfKeysInAPage(t *testing.T) {
	s := newShard(t)
	all := s.txn(1, 10)
	for i := range 4096 {
		all.Writes = append(all.Writes, txn.WriteEntry{OID: fmt.Sprintf("%04d", i), Kind: txn.Put})
	}
	s.commit(all)
	requirePage := func(at txn.Timestamp, more bool) {
		t.Helper()
		page, _, err := s.primary.Scan(Scan{At: at, Bytes: 1 << 20})
		require.NoError(t, err)
		require.Equal(t, 4096, len(page.Found))
		require.Equal(t, more, page.More)
	}
	requirePage(10, false)
	s.commit(s.txn(2, 20).put("4096", ""))
	requirePage(20, true)
}

func TestReadsAtTheVersionHorizon(t *testing.T) {
	s := newShard(t)
	s.commit(s.txn(1, 10).put("x", "old"))
	s.commit(s.txn(2, 41).put("x", "new"))
	s.advance(50, 40, 30)
	require.Equal(t, "old", s.valueAt("x", 40))
	_, err := s.ReadAt("x", 39)
	require.ErrorIs(t, err, ErrSnapshotTooOld)

	changes, err := s.Changes(Watch{After: 40, Ranges: []txn.Range{{}}, Bytes: 1 << 20})
	require.NoError(t, err)
	require.Len(t, changes.Found, 1)
	_, err = s.Changes(Watch{After: 39, Ranges: []txn.Range{{}}, Bytes: 1 << 20})
	require.ErrorIs(t, err, ErrSnapshotTooOld)
}

func TestLimitOfBytesInAnObjectRecord(t *testing.T) {
	for bytes, want := range map[int][]int{1 << 20: {2}, 1<<20 + 1: {1, 1}} {
		s := newShard(t)
		s.commit(s.txn(1, 10).put("x", strings.Repeat("v", 1000)))
		s.commit(s.txn(2, 20).put("x", strings.Repeat("v", bytes-1000)))
		var versions []int
		for _, record := range records(t, s.Snapshot()) {
			if object, ok := record.(Object); ok {
				versions = append(versions, len(object.Versions))
			}
		}
		require.Equal(t, want, versions, "%d bytes", bytes)
	}
}

// Only a few transactions may prepare if they involve an unreachable shard, because they block their keys until it
// returns. Other transactions continue, and so do those of that shard when it is back.
func TestUnreachableShardLimitsPrepares(t *testing.T) {
	s := newShardWith(t, Options{Shard: 1, SlotOf: slotOf})
	admitted := func(from, count int, participants ...txn.ShardID) (passed int, last txn.Verdict) {
		for i := range count {
			verdict, ok := s.admit(s.txn(from+i, txn.Timestamp(from+i), participants...).put("x", "1"))
			if ok {
				passed++
			} else {
				last = verdict
			}
		}
		return passed, last
	}
	s.primary.SetUnreachable(map[txn.ShardID]bool{3: true})
	passed, last := admitted(10, 2000, 1, 3)
	require.Equal(t, unreachableTxnsMax, passed)
	require.Equal(t, "refused: limit", describe(last))
	require.Equal(t, "1024 transactions wait for shard 3, which is unreachable", last.Detail)
	passed, _ = admitted(3000, 100, 1, 2)
	require.Equal(t, 100, passed)
	s.primary.SetUnreachable(nil)
	passed, _ = admitted(4000, 100, 1, 3)
	require.Equal(t, 100, passed)
}

// At the limit of records, space remains for fences and aborts of unknown attempts. Without them, other shards could
// not terminate their prepared transactions.
func TestRecordsAreReservedForFences(t *testing.T) {
	s := newShardWith(t, Options{Shard: 1, SlotOf: slotOf, DecisionsMax: 2 * fenceReserveRatio})
	next := 1
	for ; ; next++ {
		transaction := s.txn(next, txn.Timestamp(next)).put("x", "1")
		if _, passed := s.admit(transaction); !passed {
			break
		}
		require.Equal(t, "committed", describe(s.applyProposal(transaction)))
		s.primary.RemoveInFlight(s.primary.Term(), transaction.Attempt)
	}
	require.Equal(t, 2*fenceReserveRatio-1, next)
	require.Equal(t, "aborted: fenced", describe(s.fence(s.txn(next, txn.Timestamp(next)))))
}

// Old versions that a transaction has held back no longer count from the moment of its decision, even before they
// are dropped.
func TestDecidedTransactionHoldsNothingBack(t *testing.T) {
	s := newShardWith(t, Options{Shard: 1, SlotOf: slotOf})
	primary, err := NewPrimary(s.State, PrimaryOptions{HeldBackBytesMax: 1})
	require.NoError(t, err)
	require.True(t, primary.StartServing(s.Term()))
	stuck := s.prepared(s.txn(1, 10, 1, 2).put("x", "1"))
	s.commit(s.txn(2, 20).put("y", "1"))
	s.commit(s.txn(3, 30).put("y", "2"))
	s.advance(25, 25, 0)
	require.Positive(t, s.HeldBack())
	verdict, passed := primary.Admit(s.txn(4, 40).put("z", "1").Transaction, true)
	require.False(t, passed)
	require.Contains(t, verdict.Detail, stuck.String())
	s.commitTxn(stuck)
	require.Zero(t, s.HeldBack())
	_, passed = primary.Admit(s.txn(4, 40).put("z", "1").Transaction, true)
	require.True(t, passed)
	later := s.prepared(s.txn(5, 50, 1, 2).put("x", "1"))
	require.Zero(t, s.HeldBack(), "%v holds nothing back yet", later.Attempt)
}

func heapBytes() int64 {
	runtime.GC()
	runtime.GC() // the contents of a sync.Pool survive one collection
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	return int64(memory.HeapAlloc)
}

// TestBytesMatchesTheHeap compares the estimate with the memory that a state really needs.
func TestBytesMatchesTheHeap(t *testing.T) {
	objects := testutil.Size(5_000, 50_000)
	for _, versions := range []int{1, 4} {
		before := heapBytes()
		s := newShardWith(t, Options{Shard: 1, SlotOf: slotOf})
		for i := range objects * versions {
			w := txn.WriteEntry{OID: fmt.Sprintf("object-%08d", i%objects), Kind: txn.Put, Value: make([]byte, 128)}
			s.Apply(s.Applied()+1, CommitOnePhase(s.entry(s.txn(i+1, txn.Timestamp(i+1)).write(w).Transaction)))
		}
		ratio := float64(s.Bytes()+s.DecisionBytes()) / float64(heapBytes()-before)
		t.Logf("%d versions of each key: %.2f of the heap", versions, ratio)
		require.InDelta(t, 1, ratio, 0.25)
		runtime.KeepAlive(s)
	}
}

// TestMemoryIsFlatWhileKeysAreOverwritten: a week of transactions that overwrite the same keys needs no more memory
// than its first day, because old versions and decisions are dropped. Without that, it would.
func TestMemoryIsFlatWhileKeysAreOverwritten(t *testing.T) {
	testutil.SkipUnlessFull(t)
	firstDay, rest, heap := overwriteForAWeek(t, 2*60_000)
	t.Logf("first day %d bytes, then %d, heap grew by %d", firstDay, rest, heap)
	require.Less(t, rest, firstDay*11/10)
	require.Less(t, heap, int64(1<<20))

	firstDay, rest, heap = overwriteForAWeek(t, 8*24*60*60_000) // nothing is compacted
	require.Greater(t, rest, 5*firstDay)
	require.Greater(t, heap, int64(1<<20))
}

// overwriteForAWeek returns the most memory that a shard needs in the first day and in the others, and by how much the
// process has grown since that day. Versions are kept for some milliseconds.
func overwriteForAWeek(t *testing.T, keep uint64) (firstDay, rest, heap int64) {
	const step, day, begin = 20_000, 24 * 60 * 60_000, 1 << 40 // milliseconds
	random := rand.New(rand.NewPCG(7, 7))
	s := newShardWith(t, Options{Shard: 1, SlotOf: slotOf, attemptSpan: txn.AttemptSpan})
	apply := func(o Operation) txn.Verdict { return s.Apply(s.Applied()+1, o).Verdict }
	for at, number := uint64(0), 1; at < 7*day; at, number = at+step, number+1 {
		now := txn.TimestampAt(begin + at)
		b := s.txn(0, now)
		b.ID.Sequence = uint64(number)
		for range 1 + random.IntN(4) {
			b.put(fmt.Sprint(random.IntN(200)), string(make([]byte, random.IntN(200))))
		}
		if random.IntN(10) == 0 {
			b.del(fmt.Sprint(random.IntN(200)))
		}
		require.Equal(t, txn.StatusCommitted, apply(CommitOnePhase(s.entry(b.Transaction))).Status)
		apply(Advance{Lead: 1, Threshold: now.Before(60_000), VersionHorizon: now.Before(keep), RecordHorizon: now.Before(10 * 60_000)})
		if at < day {
			firstDay = max(firstDay, s.Bytes()+s.DecisionBytes())
		} else {
			rest = max(rest, s.Bytes()+s.DecisionBytes())
		}
		if at == day {
			heap = heapBytes()
		}
	}
	heap = heapBytes() - heap
	runtime.KeepAlive(s)
	return firstDay, rest, heap
}

// TestFullShardRefusesOnlyGrowth: above its memory limit a shard admits writes that add no data, and finishes prepared
// transactions. It refuses other writes, reporting the limit and the usage, until memory is freed.
func TestFullShardRefusesOnlyGrowth(t *testing.T) {
	s := newShardWith(t, Options{Shard: 1, SlotOf: slotOf})
	s.commit(s.txn(1, 10).put("large", string(make([]byte, 10_000))).put("small", "12"))
	prepared := s.prepared(s.txn(2, 11, 1, 2).put("more", string(make([]byte, 1000))))
	primary, err := NewPrimary(s.State, PrimaryOptions{MemoryMax: s.DataBytes() + keyBytes("more", make([]byte, 1000))})
	require.NoError(t, err)
	require.True(t, primary.StartServing(1))
	admit := func(b *txnBuilder) *txn.LimitError {
		verdict, admitted := primary.Admit(b.Transaction, true)
		require.Equal(t, admitted, verdict.Exceeded == nil, "%+v", verdict)
		if admitted {
			s.apply(primary.Operation())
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
	full(s.txn(3, 20).put("new", ""))
	full(s.txn(4, 21).put("small", "123"))
	require.Nil(t, admit(s.txn(5, 22).put("small", "ab")))
	require.Nil(t, admit(s.txn(6, 23).read("small")))
	require.Equal(t, txn.StatusCommitted, s.commitTxn(prepared).Status)
	require.Nil(t, admit(s.txn(7, 24).del("large").del("absent")))
	require.Nil(t, admit(s.txn(9, 26).put("new", string(make([]byte, 5000)))))
	check(t, s.State)
}

// TestDuplicateNeedsNoMemory: transactions in flight count toward the limit, but their duplicates are not refused for
// it.
func TestDuplicateNeedsNoMemory(t *testing.T) {
	s := newShardWith(t, Options{Shard: 1, SlotOf: slotOf})
	first := s.txn(1, 10).put("x", string(make([]byte, 1000)))
	primary, err := NewPrimary(s.State, PrimaryOptions{MemoryMax: keyBytes("x", first.Writes[0].Value)})
	require.NoError(t, err)
	require.True(t, primary.StartServing(1))
	for range 2 {
		_, admitted := primary.Admit(first.Transaction, true)
		require.True(t, admitted)
	}
	verdict, admitted := primary.Admit(s.txn(2, 11).put("y", "").Transaction, true)
	require.False(t, admitted)
	require.ErrorIs(t, verdict.Exceeded, txn.ErrMemory)
}

func TestOptionsAreValidated(t *testing.T) {
	for name, options := range map[string]Options{
		"no shard":                 {SlotOf: slotOf},
		"no slots":                 {Shard: 1},
		"negative read timestamps": {Shard: 1, SlotOf: slotOf, ReadStampsMax: -1},
		"too large runs":           {Shard: 1, SlotOf: slotOf, DecisionRunMax: 1<<16 + 1},
		"negative decisions":       {Shard: 1, SlotOf: slotOf, DecisionsMax: -1},
		"negative history line":    {Shard: 1, SlotOf: slotOf, PreparedMax: -1},
	} {
		_, err := New(options)
		require.ErrorIs(t, err, errOptions, name)
	}
	s, err := New(Options{Shard: 1, SlotOf: slotOf})
	require.NoError(t, err)
	for _, options := range []PrimaryOptions{{InFlightMax: -1}, {snapStampsMax: -1}, {WaitsMax: -1}} {
		_, err := NewPrimary(s, options)
		require.ErrorIs(t, err, errOptions)
	}
}

// TestDecisionsAreBounded: the oldest decisions are forgotten early, but never above the threshold; after that, new
// transactions must wait.
func TestDecisionsAreBounded(t *testing.T) {
	s := newShardWith(t, Options{Shard: 1, SlotOf: slotOf, DecisionsMax: 4})
	for i := range 4 {
		s.commit(s.txn(i+1, txn.Timestamp(10+i)).put("x", "1"))
	}
	fresh := s.txn(5, 20).put("x", "1")
	require.Equal(t, "refused: limit", describe(s.onePhase(fresh)))
	require.Equal(t, "refused: limit", describe(s.prepare(fresh)))
	require.Equal(t, "refused: limit", describe(s.fence(fresh)), "a fence that cannot be recorded must fail")
	v, passed := s.admit(fresh)
	require.False(t, passed)
	require.Equal(t, "refused: limit", describe(v))
	require.Equal(t, "committed", describe(s.onePhase(s.txn(1, 10).put("x", "1"))), "a known transaction gets its recorded verdict")

	s.advance(11, 0, 0)
	_, passed = s.admit(fresh)
	require.True(t, passed)
	require.Equal(t, "committed", describe(s.applyAdmitted(fresh.proposal)))
	require.Equal(t, txn.Timestamp(10), s.RecordHorizon(), "only as much as necessary")
	require.Equal(t, "forgotten: forgotten", describe(s.fence(s.txn(1, 10))))
	require.Equal(t, "committed", describe(s.fence(s.txn(2, 11))))
	require.Equal(t, "committed", describe(s.onePhase(s.txn(6, 21).put("x", "1"))))
	require.Equal(t, "refused: limit", describe(s.onePhase(s.txn(7, 22).put("x", "1"))), "12 is above the threshold")
	require.Equal(t, 4, s.Counters().Decisions)
	check(t, s.State)
}

// TestFullTableKeepsUnendedCommits: commits that await EndTxn are kept even if the table is full.
func TestFullTableKeepsUnendedCommits(t *testing.T) {
	forEachReleasedFormat(t, func(t *testing.T, format uint32) {
		s := newShardInWith(t, format, Options{Shard: 1, SlotOf: slotOf, DecisionsMax: 3})
		for i := range 3 {
			b := s.prepared(s.txn(i+1, txn.Timestamp(10+i), 1, 2).put("x", "1"))
			s.commitTxn(b)
		}
		s.advance(50, 0, 0)
		require.Equal(t, "refused: limit", describe(s.onePhase(s.txn(5, 60).put("x", "1"))))
		after := func(ts txn.Timestamp, id, limit int) (found []txn.Timestamp) {
			for _, commit := range s.Unended(txn.Attempt{ID: idOf(id), TS: ts}, limit) {
				found = append(found, commit.Attempt.TS)
			}
			return found
		}
		require.Equal(t, []txn.Timestamp{10, 11, 12}, after(0, 0, 9))
		require.Equal(t, []txn.Timestamp{10, 11}, after(0, 0, 2))
		require.Equal(t, []txn.Timestamp{11, 12}, after(10, 1, 9), "the starting transaction is excluded")
		require.Equal(t, []txn.Timestamp{12}, after(11, 7, 9), "the starting transaction need not exist")
		require.Empty(t, after(12, 3, 9))
		require.Empty(t, after(0, 0, 0))
		require.Equal(t, txn.Timestamp(12), s.NewestUnended())
		s.apply(EndTxn{IDs: []txn.TxnID{idOf(2)}})
		require.Equal(t, "committed", describe(s.onePhase(s.txn(5, 60).put("x", "1"))))
		require.Equal(t, []txn.Timestamp{10, 12}, after(0, 0, 9))
		check(t, s.State)
	})
}

func TestTheHistoryLineIsBounded(t *testing.T) {
	s := newShardWith(t, Options{Shard: 1, SlotOf: slotOf, PreparedMax: 2})
	first := s.prepared(s.txn(1, 10, 1, 2).put("a", "1"))
	second, onePhase := s.txn(2, 11, 1, 2).put("b", "1"), s.txn(4, 13).put("d", "1")
	_, passed := s.admit(second)
	require.True(t, passed)
	v, passed := s.admit(s.txn(3, 12, 1, 2).put("c", "1"))
	require.False(t, passed, "a transaction in flight may become prepared")
	require.Equal(t, "refused: limit", describe(v))
	_, passed = s.admit(onePhase)
	require.True(t, passed, "a one-phase commit does not use the history line")
	require.Equal(t, "prepared", describe(s.applyAdmitted(second.proposal)))
	require.Equal(t, "committed", describe(s.applyAdmitted(onePhase.proposal)))
	require.Equal(t, "refused: limit", describe(s.prepare(s.txn(3, 12, 1, 2).put("c", "1"))))
	require.Equal(t, "prepared", describe(s.prepare(first.nextAttempt(20))), "it replaces attempt 1")
	require.Equal(t, "committed", describe(s.onePhase(s.txn(5, 14).put("e", "1"))))
	s.abortTxn(first.nextAttempt(20))
	require.Equal(t, "prepared", describe(s.prepare(s.txn(3, 12, 1, 2).put("c", "1"))), "a rejection at a limit is not recorded")
}
