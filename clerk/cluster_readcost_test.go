package clerk_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

// Writers take turns on a key for a fixed time, first alone and then beside a few snapshot reads.
func TestAReadCostsAHotKeyAboutOneTurn(t *testing.T) {
	const writers, reads, pause = 6, 10, 23 * time.Millisecond
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, writer, reader := within(t), clustertest.Clerk(t, c), clustertest.Clerk(t, c)
		var turns atomic.Int64
		var stop atomic.Bool
		var running sync.WaitGroup
		defer running.Wait()
		defer stop.Store(true)
		rewrite := func(tx *clerk.Txn) error {
			_, err := tx.GetMulti(ctx, "hot")
			return errors.Join(err, tx.Put("hot", nil))
		}
		for range writers {
			running.Go(func() {
				for !stop.Load() && assert.NoError(t, writer.Update(ctx, rewrite)) {
					turns.Add(1)
				}
			})
		}
		turnsBesideReadsOf := func(key string) int64 {
			before := turns.Load()
			for range reads {
				running.Go(func() {
					_, err := reader.GetMulti(ctx, key)
					assert.NoError(t, err)
				})
				time.Sleep(pause)
			}
			return turns.Load() - before
		}
		time.Sleep(4 * pause)
		alone, observed := turnsBesideReadsOf("cold"), turnsBesideReadsOf("hot")
		t.Logf("%d turns alone, and %d beside %d reads", alone, observed, reads)
		require.LessOrEqual(t, alone-observed, int64(2*reads))
	})
}

// The timestamp arrives with the pages, and an insert between the scan and the commit still causes a retry.
func TestAListingWaitsForNoTimestamp(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		var timing clerk.Timing
		hooks := clerk.Hooks{Timed: func(last clerk.Timing) { timing = last }}
		ctx, lister := within(t), clustertest.ClerkWith(t, c, clerk.Options{Hooks: hooks})
		list := func(then func()) (keys int) {
			require.NoError(t, lister.Update(ctx, func(tx *clerk.Txn) error {
				keys = 0
				for _, err := range tx.Scan(ctx, clerk.Prefix("dir/"), clerk.ScanOptions{}) {
					require.NoError(t, err)
					keys++
				}
				then()
				return nil
			}))
			return keys
		}
		require.Zero(t, list(func() {})) // connects to the shards
		require.Equal(t, 1, list(sync.OnceFunc(func() { require.NoError(t, lister.Put(ctx, "dir/a", nil)) })))
		time.Sleep(100 * time.Millisecond)
		require.Equal(t, 1, list(func() {}))
		require.Zero(t, timing.Timestamp)
		require.LessOrEqual(t, timing.Commit, timing.Reads)
	})
}
