package history

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/txn"
)

// ampleLimits has a regular horizon at a second, and no other limit.
func ampleLimits(second int) rows.HistoryLimits {
	return rows.HistoryLimits{Regular: atSecond(second), SpareDiskBytes: math.MaxInt64}
}

// extend applies the horizon that the primary chooses, and returns its second.
func (s *shard) extend(limits rows.HistoryLimits) int {
	s.advance(limits.Regular, 0, 0)
	horizon, _ := s.primary.HorizonForExtraHistory(limits)
	s.advance(limits.Regular, horizon, 0)
	return int(horizon.Millis() / 1000)
}

// writeMany commits a write to each of some keys at a second.
func (s *shard) writeMany(second int, prefix string, keys int, w txn.WriteEntry) {
	b := s.txn(second, atSecond(second))
	for i := range keys {
		w.OID = fmt.Sprintf("%s%05d", prefix, i)
		b.Writes = append(b.Writes, w)
	}
	require.Equal(s.t, "committed", s.admitAndApply(b))
}

// deleteEach deletes the keys of writeMany in a transaction each, just before a second.
func (s *shard) deleteEach(second int, prefix string, keys int) {
	for i := range keys {
		s.commit(s.txn(second*keys+i, atSecond(second)-txn.Timestamp(keys-i)).del(fmt.Sprintf("%s%05d", prefix, i)))
	}
}

func putOf(bytes int) txn.WriteEntry {
	return txn.WriteEntry{Kind: txn.Put, Value: make([]byte, bytes)}
}

// A key of 1 MB is written in the seconds 10, 20, ... 200.
func TestLimitsOfExtraHistory(t *testing.T) {
	for name, c := range map[string]struct {
		memory, spare, most int64
		disk                rows.DiskState
		oldest, want        int
	}{
		"the cap in bytes": {spare: 1e12, want: 120},
		"much memory":      {spare: 1e12, memory: 145e6, most: 1e12, want: 50},
		"a cap beside it":  {spare: 1e12, memory: 145e6, want: 120},
		"unknown memory":   {spare: 1e12, most: 1e12, want: 120},
		"age":              {spare: 1e12, oldest: 155, want: 155},
		"little memory":    {spare: 1e12, memory: 40e6, want: 180},
		"no memory":        {spare: 1e12, memory: 20e6, want: 300},
		"little disk":      {spare: 100e6, want: 170},
		"a full disk":      {spare: 1e12, disk: rows.DiskFull, want: 300},
	} {
		s := newShard(t)
		require.Equal(t, 1, s.extend(ampleLimits(1)), "a new cluster has no past")
		for second := 10; second <= 200; second += 10 {
			s.writeMany(second, "k", 1, putOf(1e6))
		}
		s.primary.SetMemoryMax(c.memory)
		s.primary.SetDiskRoom(rows.WriteLimits{Current: c.disk})
		limits := rows.HistoryLimits{Regular: atSecond(300), Oldest: atSecond(c.oldest), SpareDiskBytes: c.spare}
		limits.BytesMax = c.most
		require.Equal(t, c.want, s.extend(limits), name)
	}
}

func TestExtraHistoryStaysAtItsCap(t *testing.T) {
	s, write := newShard(t), putOf(10_000)
	s.extend(ampleLimits(1))
	for second := 2; second < 2000; second++ {
		s.writeMany(second, "k", 1, write)
		if second == 1500 {
			s.primary.extra = extraLedger{} // as in a new primary
		}
		s.extend(ampleLimits(second))
		require.LessOrEqual(t, s.HistoryBytes(), int64(rows.ExtraBytesSmall))
		require.LessOrEqual(t, len(s.primary.extra.spans), 2*extraSpans)
		if second > 1000 {
			require.InEpsilon(t, rows.ExtraBytesSmall, s.HistoryBytes(), 0.05)
		}
	}
}

// Two sets of keys vanish in the seconds 100 and 200. Only one of them fits the caps.
func TestExtraHistoryCountsDeletedAndExpiredKeys(t *testing.T) {
	sizes := []struct{ keys, bytes int }{{5, 1e6}, {rows.ExtraGapsMax/2 + 1, 1}}
	for _, size := range sizes {
		for _, kind := range []string{"deleted", "expired", "deleted on disk", "expired on disk", "expired unfolded"} {
			s, write := newSpiller(t, "", FormatSpill), putOf(size.bytes)
			if strings.HasSuffix(kind, "unfolded") {
				s.fold(atSecond(1))
			}
			for i, prefix := range []string{"a", "b"} {
				if strings.HasPrefix(kind, "expired") {
					write.Lasts = uint64(1000 * (100*(i+1) - (i + 2)))
				}
				s.writeMany(i+2, prefix, size.keys, write)
			}
			s.advance(atSecond(10), atSecond(10), 0)
			if strings.HasSuffix(kind, "on disk") {
				s.fold(atSecond(10))
			}
			if strings.HasPrefix(kind, "deleted") {
				s.deleteEach(100, "a", size.keys)
				s.deleteEach(200, "b", size.keys)
			}
			limits := ampleLimits(150)
			if s.store != nil {
				limits.RowBytes = int64(size.bytes)
			}
			require.Equal(t, 10, s.extend(limits), "%s %v", kind, size)
			limits.Regular = atSecond(250)
			require.Equal(t, 100, s.extend(limits), "%s %v", kind, size)
		}
	}
}

func TestExtraHistoryLeavesHalfOfTheMemoryToRows(t *testing.T) {
	s := newSpiller(t, "", FormatSpill)
	s.fold(atSecond(1))
	s.writeMany(10, "k", 1, putOf(1e6))
	s.primary.SetMemoryMax(10.5e6)
	require.Equal(t, 1, s.extend(ampleLimits(20)))
	s.primary.SetMemoryMax(9.5e6)
	require.Equal(t, 10, s.extend(ampleLimits(30)))
	require.Zero(t, s.DataBytes())
}

func TestExtraHistoryCountsALateCommit(t *testing.T) {
	s := newShard(t)
	s.extend(ampleLimits(1))
	late := s.prepared(s.txn(1, atSecond(10), 1, 2).put("late", strings.Repeat("v", 1e6)))
	s.writeMany(20, "k", 8, putOf(1e6))
	require.Equal(t, 1, s.extend(ampleLimits(100)))
	s.commitTxn(late)
	require.Equal(t, 10, s.extend(ampleLimits(102)))
}

func TestExtraHistoryMovesWithItsKeys(t *testing.T) {
	m := movingAll(newShard(t))
	m.source.extend(ampleLimits(5))
	for second := 10; second <= 100; second += 10 {
		m.source.writeMany(second, fmt.Sprintf("k%03d", second), 1, putOf(1e6))
	}
	m.source.advance(atSecond(300), 0, 0)
	require.Zero(t, m.target.extend(ampleLimits(200)), "an empty shard waits for its keys")
	require.NoError(t, m.copyPage())
	require.Equal(t, 5, m.target.extend(ampleLimits(200)), "the source's horizon")
	for !m.target.move.Position.AllKeys {
		require.NoError(t, m.copyPage())
	}
	require.Equal(t, 20, m.target.extend(ampleLimits(200)), "the imported versions count")
}

func TestABulkDeleteLeavesFewGaps(t *testing.T) {
	s := newShard(t)
	s.writeMany(5, "a", 250, putOf(1))
	s.writeMany(6, "b", 5, putOf(1))
	s.writeMany(10, "a", 250, txn.WriteEntry{Kind: txn.Delete})
	s.deleteEach(20, "b", 5)
	require.EqualValues(t, 3+5, s.versions.costBetween(0, atSecond(20), 0, math.MaxInt64).gaps)
}

// largeBatch is the number of changes per second in newLargeHistory.
const largeBatch = extraChangesMax / 8

// newLargeHistory returns a shard with two and a half steps of writes, in the seconds 2 to 21, and ample limits.
func newLargeHistory(t *testing.T, write txn.WriteEntry) (*shard, rows.HistoryLimits) {
	s := newShard(t)
	s.extend(ampleLimits(1))
	for second := 2; second <= 21; second++ {
		s.writeMany(second, "k", largeBatch, write)
	}
	s.primary.SetMemoryMax(1 << 30)
	limits := ampleLimits(200)
	limits.BytesMax = math.MaxInt64
	return s, limits
}

// steps calls extend until it has finished, and returns its results.
func (s *shard) steps(limits rows.HistoryLimits) (seconds []int) {
	for len(seconds) == 0 || s.primary.ExtraHistoryStatus(limits).Unfinished {
		seconds = append(seconds, s.extend(limits))
		require.Less(s.t, len(seconds), 10)
	}
	return seconds
}

func TestALargeHistoryIsCountedAndDroppedInSteps(t *testing.T) {
	s, limits := newLargeHistory(t, txn.WriteEntry{Kind: txn.Put, Lasts: 100_000})
	require.Equal(t, []int{1, 1, 1, 1, 1}, s.steps(limits))
	require.EqualValues(t, 21*largeBatch, s.primary.extra.kept.changes, "only the last writes expire")
	require.True(t, s.primary.ExtraHistoryStatus(limits).Large)
	s.primary.SetMemoryMax(1)
	require.Equal(t, []int{9, 17, 200}, s.steps(limits))
	require.False(t, s.primary.ExtraHistoryStatus(limits).Large)
}

func TestStepsKeepUpWithTheRegularHorizon(t *testing.T) {
	s, limits := newLargeHistory(t, putOf(1))
	s.primary.SetMemoryMax(1)
	limits.Previous = atSecond(11)
	require.Equal(t, 9+10, s.extend(limits))
}

func TestABlockedHorizonTakesNoFurtherSteps(t *testing.T) {
	s, limits := newLargeHistory(t, putOf(1))
	s.prepared(s.txn(100, atSecond(3)+1, 1, 2).put("late", "v"))
	for _, want := range []int{3, 1, 3, 1, 1, 3} {
		require.Len(t, s.steps(limits), want, "it counts again, but not every time")
	}
	s.primary.SetMemoryMax(1)
	require.Len(t, s.steps(limits), 1)
}
