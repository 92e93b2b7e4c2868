package lease_test

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/recipes/lease"
	"github.com/viewline/viewline/txn"
)

func TestMain(m *testing.M) { testutil.Main(m) }

func within(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func open(t testing.TB, c *clerk.Clerk, name string, options lease.Options) *lease.Lease {
	l, err := lease.New(c, name, options)
	require.NoError(t, err)
	return l
}

// onCluster runs a test in virtual time on a cluster without replication.
func onCluster(t *testing.T, test func(*testing.T, *cluster.Cluster)) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1}, test)
}

func TestMutualExclusionAndIncreasingTokens(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		ctx := within(t)
		var all sync.WaitGroup
		var holders atomic.Int32
		var last atomic.Uint64
		for range 3 {
			l := open(t, clustertest.Clerk(t, c), "in turn", lease.Options{})
			for range 4 {
				all.Go(func() {
					for range 10 {
						term, err := l.Acquire(ctx)
						if !assert.NoError(t, err) {
							return
						}
						assert.Equal(t, int32(1), holders.Add(1))
						assert.Greater(t, uint64(term.Token()), last.Swap(uint64(term.Token())))
						holders.Add(-1)
						assert.NoError(t, term.Release(ctx))
					}
				})
			}
		}
		all.Wait()
	})
}

func TestRenewalOutlivesTheTTL(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, connected := within(t), clustertest.Clerk(t, c)
		mine := open(t, connected, "renewed", lease.Options{Owner: "me, here", Lasts: 300 * time.Millisecond})
		other := open(t, clustertest.Clerk(t, c), "renewed", lease.Options{})
		_, err := other.Owner(ctx)
		require.ErrorIs(t, err, lease.ErrFree)
		term, err := mine.Acquire(ctx)
		require.NoError(t, err)
		for began := time.Now(); time.Since(began) < time.Second; {
			for _, l := range []*lease.Lease{mine, other} {
				_, err := l.TryAcquire(ctx)
				require.ErrorIs(t, err, lease.ErrHeld)
			}
			require.NoError(t, connected.Update(ctx, term.Guard))
			time.Sleep(20 * time.Millisecond)
		}
		owner, err := other.Owner(ctx)
		require.NoError(t, err)
		require.Equal(t, "me, here", owner)
		require.NoError(t, term.Context().Err())

		require.NoError(t, term.Release(ctx))
		require.ErrorIs(t, context.Cause(term.Context()), lease.ErrReleased)
		require.ErrorIs(t, connected.Update(ctx, term.Guard), clerk.ErrCondition)
		require.NoError(t, term.Release(ctx))
		term, err = other.TryAcquire(ctx)
		require.NoError(t, err)
		require.NoError(t, term.Release(ctx))
	})
}

func TestLostLeaseFencesTheHolder(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, connected := within(t), clustertest.Clerk(t, c)
		l := open(t, connected, "lost", lease.Options{Lasts: 300 * time.Millisecond})
		term, err := l.Acquire(ctx)
		require.NoError(t, err)
		require.NoError(t, connected.Delete(ctx, "lost"))
		require.ErrorIs(t, connected.Update(ctx, term.Guard), clerk.ErrCondition)
		<-term.Context().Done()
		require.ErrorIs(t, context.Cause(term.Context()), lease.ErrLost)
		require.ErrorIs(t, term.Release(ctx), lease.ErrLost)
		term, err = l.Acquire(ctx)
		require.NoError(t, err)
		require.NoError(t, term.Release(ctx))
	})
}

// A lease that is not renewed becomes free after its TTL, and not before.
func TestCrashedHolderExpires(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		const ttl = 500 * time.Millisecond
		ctx, dies := within(t), clustertest.Clerk(t, c)
		began := time.Now()
		term, err := open(t, dies, "dead", lease.Options{Lasts: ttl}).Acquire(ctx)
		require.NoError(t, err)
		require.NoError(t, dies.Close())
		next, err := open(t, clustertest.Clerk(t, c), "dead", lease.Options{}).Acquire(ctx)
		require.NoError(t, err)
		require.GreaterOrEqual(t, time.Since(began), ttl)
		require.Greater(t, next.Token(), term.Token())
		require.ErrorIs(t, context.Cause(term.Context()), lease.ErrLost)
		require.NoError(t, next.Release(ctx))
	})
}

// A canceled waiter leaves no keys behind, and a term outlives the context of Acquire.
func TestCanceledContext(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		l, other := open(t, clustertest.Clerk(t, c), "ended", lease.Options{}), open(t, clustertest.Clerk(t, c), "ended", lease.Options{})
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		term, err := l.Acquire(ctx)
		require.NoError(t, err)
		for _, waits := range []*lease.Lease{l, other} {
			_, err = waits.Acquire(ctx)
			require.ErrorIs(t, err, context.DeadlineExceeded)
		}
		require.NoError(t, term.Context().Err())
		require.ErrorIs(t, term.Release(ctx), context.DeadlineExceeded) // the release continues in the background
		term, err = other.Acquire(within(t))
		require.NoError(t, err)
		require.NoError(t, term.Release(within(t)))
	})
}

func TestBadInput(t *testing.T) {
	onCluster(t, func(t *testing.T, nodes *cluster.Cluster) {
		c := clustertest.Clerk(t, nodes)
		_, err := lease.New(c, "", lease.Options{})
		require.ErrorIs(t, err, txn.ErrLimit)
		_, err = lease.New(c, "x", lease.Options{Owner: strings.Repeat("x", txn.ValueBytesMax)})
		require.ErrorIs(t, err, txn.ErrLimit)
		_, err = lease.New(c, "x", lease.Options{Lasts: time.Millisecond})
		require.ErrorIs(t, err, lease.ErrOptions)
	})
}

// The holder keeps the lease during a failover, and loses it if no new primary can be elected.
func TestLeaseAcrossFailover(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1}, func(t *testing.T, c *cluster.Cluster) {
		ctx, connected := within(t), clustertest.Clerk(t, c)
		term, err := open(t, connected, "primary", lease.Options{Lasts: 5 * time.Second}).Acquire(ctx)
		require.NoError(t, err)
		primary, err := c.Primary(ctx, 1)
		require.NoError(t, err)
		require.NoError(t, c.Kill(1, primary))
		for began := time.Now(); time.Since(began) < 6*time.Second; {
			require.NoError(t, connected.Update(ctx, term.Guard))
			time.Sleep(20 * time.Millisecond)
		}
		require.NoError(t, term.Context().Err())

		heal := clustertest.Unreachable(t, c, 1)
		<-term.Context().Done()
		require.ErrorIs(t, context.Cause(term.Context()), lease.ErrLost)
		heal()
		require.ErrorIs(t, term.Release(ctx), lease.ErrLost)
	})
}
