package history

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/txn"
)

func atSecond(second int) txn.Timestamp { return txn.TimestampAt(uint64(1000 * second)) }

func TestHistoryBytesExcludeLiveData(t *testing.T) {
	const size = 10_000
	value := strings.Repeat("v", size)
	s := newShard(t)
	s.commit(s.txn(1, 10).put("x", value).put("y", value))
	require.Zero(t, s.HistoryBytes())
	s.commit(s.txn(2, 20).put("x", value))
	require.InEpsilon(t, size, s.HistoryBytes(), 0.05)
	s.commit(s.txn(3, 30).del("y"))
	require.InEpsilon(t, 2*size, s.HistoryBytes(), 0.05)
	s.advance(30, 30, 0)
	require.Zero(t, s.HistoryBytes())
}

// TestHorizonForMemory: ten keys of 10 kB are written once a second, one after another, starting in second 1.
func TestHorizonForMemory(t *testing.T) {
	const size = 10_000
	value := strings.Repeat("v", size)
	overwrite := func(b *txnBuilder, oid string) *txnBuilder { return b.put(oid, value) }
	for name, c := range map[string]struct {
		later func(b *txnBuilder, oid string) *txnBuilder // what happens to each key in seconds 11 to 20
		limit int64
		upTo  int
		want  int // the horizon's second
	}{
		"no limit":                   {overwrite, 0, 30, 0},
		"everything fits":            {overwrite, 21 * size, 30, 0},
		"three versions too many":    {overwrite, 18 * size, 30, 13},
		"recent history stays":       {overwrite, 12 * size, 15, 15},
		"a full shard has a reserve": {overwrite, 10 * size, 30, 20},
		"deletes":                    {func(b *txnBuilder, oid string) *txnBuilder { return b.del(oid) }, 8 * size, 30, 13},
		"inserts leave no history":   {func(b *txnBuilder, oid string) *txnBuilder { return b.put("new"+oid, value) }, size, 30, 0},
		"small changes fit the reserve": {
			func(b *txnBuilder, _ string) *txnBuilder { return b.put("small", "1") }, 10 * size, 30, 0,
		},
	} {
		s := newShard(t)
		for i := range 10 {
			s.commit(s.txn(i, atSecond(1+i)).put(fmt.Sprint(i), value))
		}
		for i := range 10 {
			s.commit(c.later(s.txn(10+i, atSecond(11+i)), fmt.Sprint(i)))
		}
		s.limitPrimary(PrimaryOptions{MemoryMax: c.limit})
		horizon := s.primary.HorizonForMemory(atSecond(c.upTo))
		require.EqualValues(t, c.want, horizon.Millis()/1000, name)
		s.advance(horizon, horizon, 0)
		require.Zero(t, s.primary.HorizonForMemory(atSecond(c.upTo)), name)
	}
}

// The primary may not shorten the latest history, so fast overwrites of a few keys would exceed any limit.
func TestWritersWaitWhileHistoryExceedsTheLimit(t *testing.T) {
	value := strings.Repeat("v", 1<<20)
	for limitMiB, admittedMiB := range map[int64]int{4: 12, 80: 90} {
		s := newSpiller(t, "", FormatSpill)
		s.primary.SetMemoryMax(limitMiB << 20)
		s.primary.SetDisk(rows.DiskAvailable)
		for i := 1; i <= admittedMiB; i++ {
			require.False(t, s.primary.SpillStatus().Saturated, "%d MiB of %d", i, limitMiB)
			s.logged(s.txn(i, atSecond(i)).put("x", value))
		}
		next := s.txn(100, atSecond(100)).put("x", value)
		require.True(t, s.primary.SpillStatus().Saturated)
		require.Equal(t, "slowed", s.admission(next))

		horizon := s.primary.HorizonForMemory(atSecond(99))
		s.advance(horizon, horizon, 0)
		require.Equal(t, "admitted", s.admission(next))
	}
}

func TestHorizonForMemoryStaysBelowPrepared(t *testing.T) {
	s := newShard(t)
	for i := 1; i <= 9; i++ {
		s.commit(s.txn(i, atSecond(i)).put("x", "1"))
	}
	s.prepared(s.txn(10, atSecond(4)+1, 1, 2).put("y", "1"))
	s.limitPrimary(PrimaryOptions{MemoryMax: 1})
	require.Equal(t, atSecond(4), s.primary.HorizonForMemory(atSecond(20)))
}

// TestLiveDataIsWhatCompactionLeaves: DataBytes ignores history, deleted keys and expired keys, and shortening the
// history brings Bytes down to the limit.
func TestLiveDataIsWhatCompactionLeaves(t *testing.T) {
	for seed := range uint64(10) {
		random := rand.New(rand.NewPCG(seed, 5))
		s := newShard(t)
		for i := 1; i <= 100; i++ {
			w := txn.WriteEntry{OID: fmt.Sprint(random.IntN(20)), Kind: txn.Put, Value: make([]byte, random.IntN(1000))}
			switch random.IntN(4) {
			case 0:
				w.Kind, w.Value = txn.Delete, nil
			case 1:
				w.Kind = txn.Append
			case 2:
				w.Lasts = uint64(1 + random.IntN(30_000))
			}
			require.Equal(t, "committed", s.admitAndApply(s.txn(i, atSecond(i)).write(w)))
			s.advance(atSecond(i), atSecond(max(0, i-60)), 0)
		}
		check(t, s.State)
		live, limit := s.DataBytes(), 2*s.DataBytes()
		s.limitPrimary(PrimaryOptions{MemoryMax: limit})
		horizon := s.primary.HorizonForMemory(atSecond(100))
		s.advance(horizon, horizon, 0)
		require.LessOrEqual(t, s.Bytes(), limit)
		require.Greater(t, s.Bytes(), limit-5000, "more history was dropped than necessary")
		s.advance(atSecond(100), atSecond(100), 0)
		check(t, s.State)
		require.Equal(t, s.Bytes(), s.DataBytes())
		require.InEpsilon(t, live, s.DataBytes(), 0.05)
	}
}

// TestOnlyLiveDataCountAgainstTheLimit: neither decisions, nor history, nor reads, nor overwrites in flight make a
// nearly empty shard refuse a new key.
func TestOnlyLiveDataCountAgainstTheLimit(t *testing.T) {
	s := newShard(t)
	s.limitPrimary(PrimaryOptions{MemoryMax: 5000})
	value := strings.Repeat("v", 1000)
	for i := 10; i < 200; i++ {
		require.Equal(t, "committed", s.admitAndApply(s.txn(i, txn.Timestamp(i)).read(fmt.Sprint(i)).put("x", value)))
	}
	for i := 200; i < 220; i++ {
		s.mustAdmit(s.txn(i, txn.Timestamp(i)).put("x", value))
	}
	require.Greater(t, s.DecisionBytes(), int64(5000))
	s.mustAdmit(s.txn(300, 300).put("new", value))
}

// TestOverwriteOfACommitInFlightIsNoGrowth: the clerk has reported the commit, so its key exists.
func TestOverwriteOfACommitInFlightIsNoGrowth(t *testing.T) {
	s := newShard(t)
	s.limitPrimary(PrimaryOptions{MemoryMax: keyBytes("x", []byte("1"))})
	first := s.txn(1, 10, 1, 2).put("x", "1")
	require.Equal(t, "prepared", s.admitAndApply(first))
	s.primary.AddPendingCommit(first.Attempt)
	s.mustAdmit(s.txn(2, 11).put("x", "2"))
	verdict, _ := s.admit(s.txn(3, 12).put("x", "22"))
	require.ErrorIs(t, verdict.Exceeded, txn.ErrMemory)
}

// TestMovesUseTheReserve: a full shard accepts slight growth from transactions that delete a key, here or elsewhere.
func TestMovesUseTheReserve(t *testing.T) {
	value := strings.Repeat("v", 16_000)
	for name, c := range map[string]struct {
		change    func(*txnBuilder) *txnBuilder
		elsewhere bool
		admitted  bool
	}{
		"an insert":              {change: func(b *txnBuilder) *txnBuilder { return b.put("new", "") }},
		"a rename":               {change: func(b *txnBuilder) *txnBuilder { return b.del("old").put("new", value) }, admitted: true},
		"a slightly larger move": {change: func(b *txnBuilder) *txnBuilder { return b.del("old").put("new", value).put("index", "") }, admitted: true},
		"a much larger move":     {change: func(b *txnBuilder) *txnBuilder { return b.del("old").put("new", value).put("copy", value) }},
		"a delete elsewhere":     {change: func(b *txnBuilder) *txnBuilder { return b.put("new", "") }, elsewhere: true, admitted: true},
	} {
		s := newShard(t)
		s.commit(s.txn(1, 10).put("old", value))
		s.limitPrimary(PrimaryOptions{MemoryMax: s.DataBytes()})
		b := c.change(s.txn(2, 20, 1, 2))
		if c.elsewhere {
			s.primary.SetDeletes(b.ID)
		}
		verdict, admitted := s.admit(b)
		require.Equal(t, c.admitted, admitted, name)
		require.Equal(t, c.admitted, verdict.Exceeded == nil, name)
	}
}
