package shardserver

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// TestHotKeyCounterMatchesModel compares the bounded table with one that counts everything.
func TestHotKeyCounterMatchesModel(t *testing.T) {
	began := time.Unix(1_000_000, 0)
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 1))
		objects := 1 + random.IntN(40*hotMax)
		skewed := rand.NewZipf(random, 1.01+random.Float64(), 1, uint64(objects-1))
		all, total := map[string][2]uint64{}, uint64(0)
		var hot hotKeyCounter
		for i := range 5000 {
			oid, now := fmt.Sprint("object-", skewed.Uint64()), began.Add(time.Duration(i)*time.Millisecond)
			counted := all[oid]
			if random.IntN(3) == 0 {
				hot.rejected(now, []string{oid})
				counted[0]++
			} else {
				hot.waits(now, []string{oid})
				counted[1]++
			}
			all[oid], total = counted, total+1
		}
		found, since := hot.hottest(began.Add(5 * time.Second))
		require.Equal(t, began, since)
		require.LessOrEqual(t, len(found), hotMax)
		there := map[string]bool{}
		for _, k := range found {
			there[k.oid] = true
			exact := all[k.oid]
			require.LessOrEqual(t, k.rejections, exact[0], "seed %d: counts never exceed the true total", seed)
			require.LessOrEqual(t, k.waits, exact[1], "seed %d", seed)
			require.GreaterOrEqual(t, k.weight(), exact[0]+exact[1], "seed %d: %s", seed, k.oid)
			if len(all) <= hotMax {
				require.Equal(t, exact, [2]uint64{k.rejections, k.waits}, "seed %d", seed)
			}
		}
		for oid, exact := range all {
			require.True(t, there[oid] || exact[0]+exact[1] <= total/hotMax, "seed %d: %s has %v of %d", seed, oid, exact, total)
		}
	}
}

// Conflicts are forgotten after one to two periods.
func TestHotKeyCountsExpire(t *testing.T) {
	var hot hotKeyCounter
	began := time.Unix(1_000_000, 0)
	at := func(seconds int) time.Time { return began.Add(time.Duration(seconds) * time.Second) }
	seen := func(now int) string {
		text := ""
		objects, since := hot.hottest(at(now))
		for _, k := range objects {
			text += fmt.Sprintf("%s %d %d, ", k.oid, k.rejections, k.waits)
		}
		return text + fmt.Sprint("since ", since.Sub(began).Seconds())
	}
	hot.rejected(at(0), []string{"a", "b"})
	hot.waits(at(29), []string{"a"})
	require.Equal(t, "a 1 1, b 1 0, since 0", seen(29))
	hot.waits(at(31), []string{"b", "c"})
	hot.waits(at(32), []string{"b"})
	require.Equal(t, "b 1 2, a 1 1, c 0 1, since 0", seen(59))
	require.Equal(t, "b 0 2, c 0 1, since 30", seen(60))
	require.Equal(t, "since 150", seen(150))
}

// Refusals and waits are counted only for the contended key.
func TestOnlyContendedKeysAreHot(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		server := c.shards[1].primary()
		runs := contenders(t, c, 3)
		runs[0].commit("a").await(t)
		runs[0].s.put(t, c, 1, c.key(1, 1), "alone")
		require.Empty(t, server.HotObjects().GetObjects())
		rejected := runs[1].commit("b").await(t)
		requireStatus(t, txn.StatusRefused, txn.StaleRead, rejected)
		waits := runs[2].commit("c") // blocked by the reservation of the rejected transaction
		pass(time.Second)
		waits.await(t)
		hot := server.HotObjects()
		require.Len(t, hot.GetObjects(), 1)
		require.Equal(t, c.key(1, 0), string(hot.GetObjects()[0].GetOid()))
		require.Equal(t, []uint64{2, 0}, []uint64{hot.GetObjects()[0].GetRefusals(), hot.GetObjects()[0].GetWaits()})
		require.Greater(t, hot.GetMillis(), uint64(999))
		require.Nil(t, c.shards[1].servers[1].HotObjects(), "a backup")
	})
}

// A read of two keys waits for a prepared transaction that writes one of them. Only that key counts.
func TestReadsThatWaitAreHot(t *testing.T) {
	inTwoShards(t, func(t *testing.T, c *cluster, s *sequence) {
		prepared(t, c, s, 1)
		read := begin(c.shards[1].primary(), readRequest(pb.ReadMode_READ_MODE_LATEST, c.key(1, 0), c.key(1, 1)), time.Time{})
		require.False(t, read.done())
		hot := c.shards[1].primary().HotObjects().GetObjects()
		require.Len(t, hot, 1)
		require.Equal(t, c.key(1, 1), string(hot[0].GetOid()))
		require.Equal(t, []uint64{0, 1}, []uint64{hot[0].GetRefusals(), hot[0].GetWaits()})
		require.EqualValues(t, 1, countersOf(c.shards[1].primary()).waits)
		pass(defaultInDoubtAge + time.Second)
		read.await(t)
	})
}
