package history

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// The numbers in this file are those of docs/TRANSACTIONS.md and docs/FORMATS.md, as literals. Limits that would need gigabytes are
// tested with a smaller option, and their defaults here.
func TestDocumentedDefaults(t *testing.T) {
	state, primary := Options{}.withDefaults(), PrimaryOptions{}.withDefaults()
	require.Equal(t, 4_194_304, state.DecisionsMax)
	require.Equal(t, 65_536, state.PreparedMax)
	require.Equal(t, 512<<20, primary.PreparedBytesMax)
	require.EqualValues(t, int64(4<<30), primary.HeldBackBytesMax)
	require.Equal(t, 256, CommitManyMax)
}

// limitPrimary replaces the shard's front with one that has these options.
func (f *shard) limitPrimary(options PrimaryOptions) {
	f.t.Helper()
	var err error
	f.primary, err = NewPrimary(f.State, options)
	require.NoError(f.t, err)
	require.True(f.t, f.primary.StartServing(f.Term()))
}

// Those that need one other shard may take about half: the last one that is admitted may exceed it.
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
			f := newShardWith(t, Options{Shard: 1, SlotOf: slotOf, PreparedMax: c.count})
			f.limitPrimary(PrimaryOptions{PreparedBytesMax: c.size})
			for i := range c.want + 1 {
				verdict, admitted := f.admit(f.txn(i+1, txn.Timestamp(i+1), 1, c.other(i)).put("x", "1"))
				require.Equal(t, i < c.want, admitted, "transaction %d: %+v", i+1, verdict)
				require.True(t, admitted || verdict.Reason == txn.Limit, "%+v", verdict)
			}
		})
	}
}

func TestLimitOfHeldBackVersions(t *testing.T) {
	f := newShard(t)
	f.prepared(f.txn(1, 10, 1, 2).put("x", "1"))
	f.commit(f.txn(2, 20).put("y", "1"))
	f.commit(f.txn(3, 30).put("y", "2"))
	f.advance(25, 25, 0)
	require.Greater(t, f.HeldBack(), int64(1))
	f.limitPrimary(PrimaryOptions{HeldBackBytesMax: f.HeldBack()})
	verdict, admitted := f.admit(f.txn(4, 40).put("z", "1"))
	require.True(t, admitted, "%+v", verdict)
	f.limitPrimary(PrimaryOptions{HeldBackBytesMax: f.HeldBack() - 1})
	verdict, _ = f.admit(f.txn(4, 40).put("z", "1"))
	require.Equal(t, "refused: limit", describe(verdict))
}

func TestLimitOfMemory(t *testing.T) {
	f := newShard(t)
	f.commit(f.txn(1, 10).put("x", "1"))
	next := f.txn(2, 20).put("y", "1")
	needed := f.Bytes() + int64(usageOf(next.Transaction).bytes)
	f.limitPrimary(PrimaryOptions{MemoryMax: needed})
	verdict, admitted := f.admit(next)
	require.True(t, admitted, "%+v", verdict)
	f.limitPrimary(PrimaryOptions{MemoryMax: needed - 1})
	verdict, _ = f.admit(next)
	require.Equal(t, &txn.LimitError{Name: txn.ShardMemory, Limit: uint64(needed - 1), Actual: uint64(needed)}, verdict.Exceeded)
}

func TestWritesAtTheLimitOfMemory(t *testing.T) {
	f := newShard(t).upgraded(2)
	require.Equal(t, "committed", f.admitAndApply(f.txn(1, 10).put("text", "1").put("number", "9")))
	f.limitPrimary(PrimaryOptions{MemoryMax: 1})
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
		verdict, admitted := f.admit(f.txn(2+i, txn.Timestamp(20+i)).atomicOp(c.kind, c.oid, c.value))
		require.Equal(t, c.admitted, admitted, "%+v: %+v", c, verdict)
		require.Equal(t, c.admitted, verdict.Exceeded == nil, "%+v: %+v", c, verdict)
	}
}

func TestLimitOfObjectsInAPage(t *testing.T) {
	f := newShard(t)
	all := f.txn(1, 10)
	for i := range 4096 {
		all.Writes = append(all.Writes, txn.WriteEntry{OID: fmt.Sprintf("%04d", i), Kind: txn.Put})
	}
	f.commit(all)
	requirePage := func(at txn.Timestamp, more bool) {
		t.Helper()
		page, _, err := f.primary.Scan(Scan{At: at, Bytes: 1 << 20})
		require.NoError(t, err)
		require.Equal(t, 4096, len(page.Found))
		require.Equal(t, more, page.More)
	}
	requirePage(10, false)
	f.commit(f.txn(2, 20).put("4096", ""))
	requirePage(20, true)
}

func TestReadsAtTheVersionHorizon(t *testing.T) {
	f := newShard(t)
	f.commit(f.txn(1, 10).put("x", "old"))
	f.commit(f.txn(2, 41).put("x", "new"))
	f.advance(50, 40, 30)
	require.Equal(t, "old", f.valueAt("x", 40))
	_, err := f.ReadAt("x", 39)
	require.ErrorIs(t, err, ErrSnapshotTooOld)

	changes, err := f.Changes(Watch{After: 40, Ranges: []txn.Range{{}}, Bytes: 1 << 20})
	require.NoError(t, err)
	require.Len(t, changes.Found, 1)
	_, err = f.Changes(Watch{After: 39, Ranges: []txn.Range{{}}, Bytes: 1 << 20})
	require.ErrorIs(t, err, ErrSnapshotTooOld)
}

func TestLimitOfBytesInAnObjectRecord(t *testing.T) {
	for bytes, want := range map[int][]int{1 << 20: {2}, 1<<20 + 1: {1, 1}} {
		f := newShard(t)
		f.commit(f.txn(1, 10).put("x", strings.Repeat("v", 1000)))
		f.commit(f.txn(2, 20).put("x", strings.Repeat("v", bytes-1000)))
		var versions []int
		for _, record := range records(t, f.Snapshot()) {
			if object, ok := record.(Object); ok {
				versions = append(versions, len(object.Versions))
			}
		}
		require.Equal(t, want, versions, "%d bytes", bytes)
	}
}
