package clerk_test

import (
	"errors"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/txn"
)

func onTwoShardsOfEachBackend(t *testing.T, test func(*testing.T, *cluster.Cluster)) {
	t.Helper()
	for _, backend := range []string{"vr", "raft"} {
		t.Run(backend, func(t *testing.T) {
			clustertest.Run(t, cluster.Options{Backend: backend, Coordinators: 1, Shards: 2, Replicas: 3}, test)
		})
	}
}

func requireFoundVersion(t *testing.T, err error, version txn.Timestamp) {
	t.Helper()
	var failed *clerk.ConditionError
	require.ErrorAs(t, err, &failed)
	require.Equal(t, version, failed.Version)
	require.Equal(t, version != 0, failed.Found.Present)
	require.False(t, clerk.CanRetry(t.Context(), err))
}

func TestVersionsInSingleCalls(t *testing.T) {
	onTwoShardsOfEachBackend(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, k := t.Context(), clustertest.Clerk(t, c)
		_, err := k.GetObject(ctx, "k")
		require.ErrorIs(t, err, clerk.ErrNotFound)
		_, err = k.PutIfVersion(ctx, "k", nil, 7)
		requireFoundVersion(t, err, 0)

		first, err := k.PutIfVersion(ctx, "k", []byte("same"), 0)
		require.NoError(t, err)
		object, err := k.GetObject(ctx, "k")
		require.NoError(t, err)
		require.Equal(t, clerk.Object{OID: "k", Value: []byte("same"), Version: first}, object)
		second, err := k.PutIfVersion(ctx, "k", []byte("same"), clerk.AnyVersion)
		require.NoError(t, err)
		for _, outdated := range []txn.Timestamp{0, first} {
			_, err = k.PutIfVersion(ctx, "k", []byte("lost"), outdated)
			requireFoundVersion(t, err, second)
			_, err = k.DeleteIfVersion(ctx, "k", outdated)
			requireFoundVersion(t, err, second)
		}

		for _, version := range []txn.Timestamp{second, clerk.AnyVersion, 0} {
			existed, err := k.DeleteIfVersion(ctx, "k", version)
			require.NoError(t, err)
			require.Equal(t, version == second, existed)
		}
		require.NoError(t, k.PutFor(ctx, "k", nil, time.Second))
		time.Sleep(2 * time.Second)
		_, err = k.PutIfVersion(ctx, "k", nil, 0)
		require.NoError(t, err, "an expired key is absent")
	})
}

func TestExpectVersionConcernsTheStateBeforeOwnWrites(t *testing.T) {
	onTwoShardsOfEachBackend(t, func(t *testing.T, c *cluster.Cluster) {
		for _, options := range []clerk.Options{{}, {ConsistentReads: true}, {Concurrency: clerk.Optimistic}} {
			ctx, k := t.Context(), clustertest.ClerkWith(t, c, options)
			version, err := k.PutIfVersion(ctx, "k", []byte("old"), clerk.AnyVersion)
			require.NoError(t, err)
			overwrite := func(expected txn.Timestamp) error {
				return k.Update(ctx, func(tx *clerk.Txn) error {
					err := tx.Put("k", []byte("new"))
					_ = tx.ExpectVersion(ctx, "k", expected) // the commit must fail all the same
					return err
				})
			}
			requireFoundVersion(t, overwrite(0), version)
			require.NoError(t, overwrite(version))
			value, err := k.Get(ctx, "k")
			require.NoError(t, err)
			require.Equal(t, "new", string(value))
		}
	})
}

func TestExpectVersionHoldsUntilTheCommit(t *testing.T) {
	onTwoShardsOfEachBackend(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, k := t.Context(), clustertest.Clerk(t, c)
		version, err := k.PutIfVersion(ctx, "k", []byte("same"), 0)
		require.NoError(t, err)
		tx := k.Begin()
		require.NoError(t, errors.Join(tx.ExpectVersion(ctx, "k", version), tx.Put("other", nil)))
		require.NoError(t, k.Put(ctx, "k", []byte("same")))
		_, err = tx.Commit(ctx)
		require.ErrorIs(t, err, clerk.ErrAborted)

		tx = k.Begin()
		require.ErrorIs(t, tx.ExpectVersion(ctx, "k", version), clerk.ErrCondition)
		_, err = tx.Commit(ctx)
		require.ErrorIs(t, err, clerk.ErrCondition)
	})
}

func TestPutIfVersionLosesNoIncrementInAFailover(t *testing.T) {
	const callers, each = 4, 10
	onTwoShardsOfEachBackend(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, k := t.Context(), clustertest.Clerk(t, c)
		require.NoError(t, k.Put(ctx, "n", []byte("0")))
		var counting sync.WaitGroup
		for range callers {
			counting.Go(func() {
				for done := 0; done < each; time.Sleep(time.Millisecond) {
					object, err := k.GetObject(ctx, "n")
					n, _ := strconv.Atoi(string(object.Value))
					if err == nil {
						_, err = k.PutIfVersion(ctx, "n", []byte(strconv.Itoa(n+1)), object.Version)
					}
					if err == nil {
						done++
					} else if !assert.ErrorIs(t, err, clerk.ErrCondition) {
						return
					}
				}
			})
		}
		time.Sleep(5 * time.Millisecond)
		primary, err := c.Primary(ctx, k.ShardOf("n"))
		require.NoError(t, err)
		require.NoError(t, c.Kill(k.ShardOf("n"), primary))
		counting.Wait()
		value, err := k.Get(ctx, "n")
		require.NoError(t, err)
		require.Equal(t, strconv.Itoa(callers*each), string(value))
	})
}
