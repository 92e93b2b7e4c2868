package lease_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/failcall"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/recipes/lease"
)

func TestAHolderLearnsOfAChangedKeyBeforeItsRenewal(t *testing.T) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		options := cluster.Options{Coordinators: 1, Shards: 1, Replicas: 3, Backend: backend}
		t.Run(backend, func(t *testing.T) {
			clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
				ctx, connected := within(t), clustertest.Clerk(t, c)
				remove := func(key string) error { return connected.Delete(ctx, key) }
				for key, change := range map[string]func(string) error{
					"deleted at once": remove,
					"replaced": func(key string) error {
						time.Sleep(time.Second)
						return connected.Put(ctx, key, []byte("other"))
					},
					"deleted after a failover": func(key string) error {
						time.Sleep(time.Second)
						primary, err := c.Primary(ctx, 1)
						require.NoError(t, err)
						require.NoError(t, c.Kill(1, primary))
						time.Sleep(10 * time.Second)
						return remove(key)
					},
				} {
					l := open(t, connected, key, lease.Options{Lasts: time.Hour})
					omit.Of("lease.RuleHolderWatches").Apply(l)
					term, err := l.Acquire(ctx)
					require.NoError(t, err)
					require.NoError(t, change(key))
					time.Sleep(500 * time.Millisecond)
					require.Equal(t, omit.Enabled, term.Context().Err() == nil, key)
					err = term.Release(ctx)
					require.ErrorIs(t, err, lease.ErrLost)
					require.ErrorIs(t, err, clerk.ErrCondition)
				}
			})
		})
	}
}

func TestAFailedWatchDoesNotEndATerm(t *testing.T) {
	options := failcall.Options{Runs: testutil.Size(12, 0)}
	failcall.Run(t, options, func(t *testing.T, c *cluster.Cluster, in *failcall.Injector) {
		term, err := open(t, in.Clerk(t, c), "l", lease.Options{Lasts: time.Hour}).Acquire(within(t))
		require.NoError(t, err)
		_ = in.Do(t, func(ctx context.Context) error { return env.Sleep(ctx, env.Machine(), time.Second) })
		time.Sleep(10 * time.Second)
		require.NoError(t, term.Context().Err())
		require.NoError(t, clustertest.Clerk(t, c).Delete(within(t), "l"))
		time.Sleep(time.Second)
		require.ErrorIs(t, context.Cause(term.Context()), lease.ErrLost, "the watch is repeated")
	})
}

func TestALostTermLeavesItsHolderTimeToStop(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, network := within(t), c.Network().(*memnet.Network)
		options := clerk.Options{DialOptions: []grpc.DialOption{network.DialOption("holder")}}
		cutOff := clustertest.ClerkWith(t, c, options)
		l := omit.In(omit.Of("lease.RuleMarginAfterLoss"), open(t, cutOff, "l", lease.Options{Lasts: 20 * time.Second}))
		term, err := l.Acquire(ctx)
		require.NoError(t, err)
		network.Pause("holder")
		<-term.Context().Done()
		network.Resume("holder")
		time.Sleep(1900 * time.Millisecond)
		_, err = l.Owner(ctx)
		require.Equal(t, omit.Enabled, errors.Is(err, lease.ErrFree), err)
		time.Sleep(time.Second)
		_, err = l.Owner(ctx)
		require.ErrorIs(t, err, lease.ErrFree)
	})
}

func TestAPermanentKeyIsNoLease(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, connected := within(t), clustertest.Clerk(t, c)
		l := open(t, connected, "config", lease.Options{})
		_, err := l.Acquire(ctx)
		require.NoError(t, err)
		time.AfterFunc(time.Second, func() { connected.Put(ctx, "config", nil) }) // while the next caller waits
		for _, acquire := range []func(context.Context) (*lease.Term, error){l.Acquire, l.Acquire, l.TryAcquire} {
			_, err := acquire(ctx)
			require.ErrorIs(t, err, lease.ErrNotLease)
		}
		require.Len(t, storedKeys(t, connected), 1, "no waiter remains")
	})
}
