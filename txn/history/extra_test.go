package history

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/rows"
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

func putOf(bytes int) txn.WriteEntry {
	return txn.WriteEntry{Kind: txn.Put, Value: make([]byte, bytes)}
}

// A key of 1 MB is written in the seconds 10, 20, ... 200.
func TestLimitsOfExtraHistory(t *testing.T) {
	for name, c := range map[string]struct {
		memory, spare int64
		disk          rows.DiskState
		oldest, want  int
	}{
		"the cap in bytes": {spare: 1e12, want: 120},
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
		require.LessOrEqual(t, s.HistoryBytes(), int64(extraBytesMax))
		require.LessOrEqual(t, len(s.primary.extra.spans), 2*extraSpans)
		if second > 1000 {
			require.InEpsilon(t, extraBytesMax, s.HistoryBytes(), 0.05)
		}
	}
}

// Two sets of keys vanish in the seconds 100 and 200. Only one of them fits the caps.
func TestExtraHistoryCountsDeletedAndExpiredKeys(t *testing.T) {
	sizes := []struct{ keys, bytes int }{{5, 1e6}, {extraDeletedMax/2 + 1, 1}}
	for _, size := range sizes {
		for _, kind := range []string{"deleted", "expired", "deleted on disk", "expired on disk", "expired unfolded"} {
			s, write := newSpiller(t, 0, FormatSpill), putOf(size.bytes)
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
				s.writeMany(100, "a", size.keys, txn.WriteEntry{Kind: txn.Delete})
				s.writeMany(200, "b", size.keys, txn.WriteEntry{Kind: txn.Delete})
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
	s := newSpiller(t, 0, FormatSpill)
	s.fold(atSecond(1))
	s.writeMany(10, "k", 1, putOf(1e6))
	s.primary.SetMemoryMax(20e6)
	require.Equal(t, 1, s.extend(ampleLimits(20)))
	s.primary.SetMemoryMax(16e6)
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
