package clerk_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// TestUnknownOutcomes: the caller's context ends while a shard has lost its quorum. The outcome is unknown at that
// time; later the ID alone resolves it.
func TestUnknownOutcomes(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1}, testUnknownOutcomes)
}

func testUnknownOutcomes(t *testing.T, c *cluster.Cluster) {
	connected := clustertest.Clerk(t, c)
	one, two := onShard(connected, 1, "unknown/a"), onShard(connected, 2, "unknown/b")
	primary, err := c.Primary(within(t), 2)
	require.NoError(t, err)
	require.NoError(t, connected.Put(within(t), two, []byte("before")))
	for replica := uint32(1); replica <= 3; replica++ {
		if replica != primary {
			require.NoError(t, c.Kill(2, replica))
		}
	}
	short, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	err = connected.Update(short, func(tx *clerk.Txn) error {
		return errors.Join(tx.Put(one, []byte("after")), tx.Put(two, []byte("after")))
	})
	require.ErrorIs(t, err, clerk.ErrOutcomeUnknown)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	var unknown *clerk.UnknownError
	require.ErrorAs(t, err, &unknown)

	short, cancel = context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	_, err = connected.Outcome(short, unknown.Attempt)
	require.ErrorIs(t, err, clerk.ErrUnavailable, "without a quorum there is no response")
	require.ErrorContains(t, err, "shard 2 did not respond")
	require.NotContains(t, err.Error(), "shard 1 ")

	for replica := uint32(1); replica <= 3; replica++ {
		if replica != primary {
			require.NoError(t, c.Restart(2, replica))
		}
	}
	outcome, err := connected.Outcome(within(t), unknown.Attempt)
	require.NoError(t, err)
	values, err := connected.GetMulti(within(t), one, two)
	require.NoError(t, err)
	require.Equal(t, outcome.Committed, values[0].Present)
	require.Equal(t, outcome.Committed, string(values[1].Bytes) == "after")
	again, err := clustertest.Clerk(t, c).Outcome(within(t), unknown.Attempt)
	require.NoError(t, err)
	require.Equal(t, outcome.Committed, again.Committed)
}

// TestForgottenOutcomes uses shards that forget quickly.
func TestForgottenOutcomes(t *testing.T) { synctest.Test(t, testForgottenOutcomes) }

func testForgottenOutcomes(t *testing.T) {
	var committed clerk.Committed
	c := clustertest.Start(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1, Network: memnet.New(), Tuning: cluster.Tuning{
		ThresholdLag: 100 * time.Millisecond, RecordHorizonLag: 200 * time.Millisecond,
	}})
	connected := clustertest.ClerkWith(t, c, clerk.Options{Hooks: clerk.Hooks{Committed: func(c clerk.Committed) { committed = c }}})
	require.NoError(t, connected.Put(within(t), "a", []byte("1")))
	require.NoError(t, operator.Poll(within(t), func() error {
		outcome, err := connected.Outcome(within(t), committed.Attempt)
		switch {
		case errors.Is(err, clerk.ErrOutcomeForgotten):
			return nil
		case err != nil || !outcome.Committed:
			return operator.Final{Err: errors.Join(errors.New("it is committed until it is forgotten"), err)}
		default:
			return errors.New("still known")
		}
	}))
	value, err := connected.Get(within(t), "a")
	require.NoError(t, err)
	require.Equal(t, "1", string(value))
}

// TestCountingWhilePrimariesChange: an Add whose response is lost is applied once, whichever primary finally receives
// it.
func TestCountingWhilePrimariesChange(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1}, testCountingWhilePrimariesChange)
}

func testCountingWhilePrimariesChange(t *testing.T, c *cluster.Cluster) {
	connected := clustertest.Clerk(t, c)
	one, two := onShard(connected, 1, "count/a"), onShard(connected, 2, "count/b")
	var done atomic.Bool
	var added atomic.Int64
	var callers sync.WaitGroup
	for range testutil.Size(4, 8) {
		callers.Go(func() {
			for !done.Load() {
				if err := connected.Update(within(t), func(tx *clerk.Txn) error { return errors.Join(tx.Add(one, 1), tx.Append(two, []byte("x"))) }); err != nil {
					t.Error(err)
					return
				}
				added.Add(1)
			}
		})
	}
	for _, shard := range []uint32{1, 2, 1, 2}[:testutil.Size(2, 4)] {
		before := added.Load()
		primary, err := c.Primary(within(t), shard)
		require.NoError(t, err)
		require.NoError(t, c.Kill(shard, primary))
		testutil.Within(t, func() bool { return added.Load() > before+20 }, testTimeout, time.Millisecond)
		require.NoError(t, c.Restart(shard, primary))
		require.NoError(t, c.AwaitHealthy(within(t)))
	}
	done.Store(true)
	callers.Wait()
	values, err := connected.GetMulti(within(t), one, two)
	require.NoError(t, err)
	require.Equal(t, []int64{added.Load(), added.Load()}, []int64{int64(number(values[0])), int64(len(values[1].Bytes))})
}
