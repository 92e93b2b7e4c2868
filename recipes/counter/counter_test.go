package counter_test

import (
	"context"
	"math"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/recipes/counter"
	"github.com/viewline/viewline/txn"
)

func TestMain(m *testing.M) { testutil.Main(m) }

func within(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func open(t testing.TB, c *clerk.Clerk, name string) *counter.Counter {
	opened, err := counter.New(c, name)
	require.NoError(t, err)
	return opened
}

// onCluster runs a test in virtual time on a cluster without replication.
func onCluster(t *testing.T, test func(*testing.T, *cluster.Cluster)) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1}, test)
}

func TestConcurrentAddsAreAllApplied(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, connected := within(t), clustertest.Clerk(t, c)
		visits := open(t, connected, "visits")
		value, err := visits.Value(ctx)
		require.NoError(t, err)
		require.Zero(t, value)
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				for range 20 {
					assert.NoError(t, visits.Add(ctx, 3))
					assert.NoError(t, connected.Update(ctx, func(tx *clerk.Txn) error { return visits.AddIn(tx, -1) }))
				}
			})
		}
		all.Wait()
		value, err = visits.Value(ctx)
		require.NoError(t, err)
		require.Equal(t, int64(8*20*2), value)
	})
}

func TestNext(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) { testNext(t, c, func() {}) })
}

// testNext checks that callers in several processes get each number exactly once, and each caller in increasing order.
func testNext(t *testing.T, c *cluster.Cluster, fault func()) {
	const processes, callers, calls = 3, 8, 30
	ctx := within(t)
	got := make(chan int64, 2*processes*callers*calls)
	var all sync.WaitGroup
	for range processes {
		ids := open(t, clustertest.Clerk(t, c), "ids")
		for caller := range callers {
			all.Go(func() {
				last, size := int64(0), int64(1+caller%2*2) // some want blocks of 3
				for range calls {
					first, err := ids.NextBlock(ctx, size)
					if !assert.NoError(t, err) || !assert.Greater(t, first, last) {
						return
					}
					last = first + size - 1
					for id := first; id <= last; id++ {
						got <- id
					}
				}
			})
		}
	}
	fault()
	all.Wait()
	close(got)
	seen := map[int64]bool{}
	for id := range got {
		require.False(t, seen[id], id)
		seen[id] = true
	}
	require.Len(t, seen, 2*processes*callers*calls)
	next, err := open(t, clustertest.Clerk(t, c), "ids").Next(ctx)
	require.NoError(t, err)
	require.Equal(t, int64(len(seen)+1), next)
}

// The primary is killed during concurrent allocation. No number may be duplicated or skipped.
func TestNextAcrossFailover(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1}, func(t *testing.T, c *cluster.Cluster) {
		testNext(t, c, func() {
			primary, err := c.Primary(t.Context(), 1)
			require.NoError(t, err)
			require.NoError(t, c.Kill(1, primary))
		})
	})
}

func TestBadInput(t *testing.T) {
	onCluster(t, func(t *testing.T, nodes *cluster.Cluster) {
		c := clustertest.Clerk(t, nodes)
		for _, name := range []string{"", strings.Repeat("x", txn.OIDBytesMax+1)} {
			_, err := counter.New(c, name)
			require.ErrorIs(t, err, txn.ErrLimit)
		}
		ctx, word := within(t), open(t, c, "word")
		_, err := word.NextBlock(ctx, 0)
		require.ErrorIs(t, err, counter.ErrBlock)
		_, err = word.NextBlock(ctx, counter.BlockMax+1)
		require.ErrorIs(t, err, txn.ErrLimit)

		require.NoError(t, c.Put(ctx, "word", []byte("forty")))
		_, err = word.Value(ctx)
		require.ErrorIs(t, err, clerk.ErrUnfit)
		_, err = word.Next(ctx)
		require.ErrorIs(t, err, clerk.ErrUnfit)
		require.ErrorIs(t, word.Add(ctx, 1), clerk.ErrUnfit)

		full := open(t, c, "full")
		require.NoError(t, full.Add(ctx, math.MaxInt64-1))
		last, err := full.Next(ctx)
		require.NoError(t, err)
		require.Equal(t, int64(math.MaxInt64), last)
		_, err = full.Next(ctx)
		require.ErrorIs(t, err, clerk.ErrUnfit)
	})
}

func TestCanceledCallerDoesNotBlockOthers(t *testing.T) {
	onCluster(t, func(t *testing.T, nodes *cluster.Cluster) {
		c := clustertest.Clerk(t, nodes)
		ids := open(t, c, "ended")
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		var all sync.WaitGroup
		for i := range 40 {
			all.Go(func() {
				if i%2 == 0 {
					_, err := ids.Next(ended)
					assert.ErrorIs(t, err, context.Canceled)
					return
				}
				_, err := ids.Next(within(t))
				assert.NoError(t, err)
			})
		}
		all.Wait()
	})
}
