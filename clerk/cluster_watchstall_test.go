package clerk_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// watchFirst returns the first result of a watch without progress notifications.
func watchFirst(ctx context.Context, k *clerk.Clerk, after txn.Timestamp, stall time.Duration, key string) (event clerk.Event, err error) {
	for event, err = range k.Watch(ctx, after, clerk.WatchOptions{StallTimeout: stall}, clerk.Key(key)) {
		break
	}
	return event, err
}

// TestUndecidedTransactionStallsOnlyWatchesOfItsKeys, and those can report it and resume.
func TestUndecidedTransactionStallsOnlyWatchesOfItsKeys(t *testing.T) {
	watchCluster(t, 2, func(t *testing.T, c *cluster.Cluster) {
		k, ctx := clustertest.Clerk(t, c), watchContext(t, 2*time.Minute)
		config, held, away := watchKeyOn(k, 1, "config"), watchKeyOn(k, 1, "held"), watchKeyOn(k, 2, "away")
		require.NoError(t, watchPutAll(ctx, k, []byte("1"), held, away))
		var before txn.Timestamp
		require.NoError(t, k.View(ctx, func(s *clerk.Snapshot) error { before = s.Timestamp(); return nil }))
		unrelated, waiting := watchInBackground(t, k, clerk.Key(config)), watchInBackground(t, k, clerk.Key(held))
		<-unrelated.started
		<-waiting.started
		heal := clustertest.Unreachable(t, c, 2)
		require.ErrorIs(t, watchPutAll(watchContext(t, time.Second), k, []byte("2"), held, away), clerk.ErrOutcomeUnknown)
		require.NoError(t, k.Put(ctx, config, []byte("new")))
		require.Equal(t, "new", string(unrelated.next(t, 100*time.Millisecond).Bytes))

		_, err := watchFirst(ctx, k, before, 5*time.Second, held)
		var stalled *clerk.WatchStalledError
		require.ErrorAs(t, err, &stalled)
		require.ErrorContains(t, err, "is undecided on shard 1")
		_, err = watchFirst(watchContext(t, 6*time.Second), k, before, 0, away)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorIs(t, err, clerk.ErrWatchStalled)
		require.ErrorContains(t, err, "shard 2")

		heal()
		require.NoError(t, k.Put(ctx, held, []byte("3")))
		event, err := watchFirst(ctx, k, stalled.Mark, 5*time.Second, held)
		require.NoError(t, err)
		require.Equal(t, event.Timestamp, waiting.next(t, 100*time.Millisecond).Timestamp)
	})
}

// TestWatchFromNowWaitsForAnEarlierWriter, whose outcome determines the result of a later Append.
func TestWatchFromNowWaitsForAnEarlierWriter(t *testing.T) {
	test := func(t *testing.T, c *cluster.Cluster) {
		k := clustertest.Clerk(t, c)
		ctx := watchContext(t, 2*time.Minute)
		held := watchKeyOn(k, 1, "held")
		away := watchKeyOn(k, 2, "away")
		require.NoError(t, watchPutAll(ctx, k, []byte("old"), held, away))
		heal := clustertest.Unreachable(t, c, 2)
		err := watchPutAll(watchContext(t, time.Second), k, []byte("new"), held, away)
		require.ErrorIs(t, err, clerk.ErrOutcomeUnknown)
		changes := k.Watch(ctx, 0, clerk.WatchOptions{StallTimeout: 5 * time.Second}, clerk.Key(held))
		require.NoError(t, k.Append(ctx, held, []byte("+")))
		var stalled *clerk.WatchStalledError
		for _, err := range changes {
			require.ErrorAs(t, err, &stalled)
			require.ErrorContains(t, err, "is undecided on shard 1")
		}

		heal()
		event, err := watchFirst(ctx, k, stalled.Mark, 0, held)
		require.NoError(t, err)
		require.NoError(t, k.ViewAt(ctx, event.Timestamp, func(s *clerk.Snapshot) error {
			value, err := s.Get(ctx, held)
			require.Equal(t, string(value), string(event.Bytes))
			return err
		}))
	}
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			clustertest.Run(t, cluster.Options{Backend: backend, Coordinators: 1, Shards: 2, Replicas: 1}, test)
		})
	}
}

// TestIdleWatchIsNotStalled, but one without a coordinator is.
func TestIdleWatchIsNotStalled(t *testing.T) {
	watchCluster(t, 1, func(t *testing.T, c *cluster.Cluster) {
		k := clustertest.Clerk(t, c)
		_, err := watchFirst(watchContext(t, 12*time.Second), k, 0, time.Nanosecond, "a")
		require.Equal(t, context.DeadlineExceeded, err)
		time.AfterFunc(time.Second, func() { _ = c.Kill(0, 1) })
		for range 2 { // while it runs, and before it starts
			_, err = watchFirst(watchContext(t, 12*time.Second), k, 0, 5*time.Second, "a")
			require.ErrorIs(t, err, clerk.ErrWatchStalled)
			require.NotErrorIs(t, err, context.DeadlineExceeded)
			require.ErrorContains(t, err, "coordinator")
		}
	})
}

// TestClerkHoldsTheMaximumOfWatches: each has two shards. Events are prompt, other requests are still admitted, and one
// more is an error.
func TestClerkHoldsTheMaximumOfWatches(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	watchCluster(t, 2, func(t *testing.T, c *cluster.Cluster) {
		k, ctx := clustertest.Clerk(t, c), watchContext(t, time.Minute)
		streams := make([]*watchStream, txn.WatchesMax)
		for i := range streams {
			streams[i] = watchInBackground(t, k, clerk.Prefix(fmt.Sprint(i, "/")))
		}
		for _, stream := range streams {
			<-stream.started
		}
		for i := 0; i < len(streams); i += 500 {
			time.Sleep(250 * time.Millisecond)
			require.NoError(t, k.Put(watchContext(t, 100*time.Millisecond), fmt.Sprint(i, "/"), []byte("v")))
			streams[i].next(t, 100*time.Millisecond)
		}
		_, err := watchFirst(ctx, k, 0, 0, "a")
		var limit *txn.LimitError
		require.ErrorAs(t, err, &limit)
		require.Equal(t, []uint64{4096, 4097}, []uint64{limit.Limit, limit.Actual})

		streams[0].stop()
		replacement := watchInBackground(t, k, clerk.Key("a"))
		<-replacement.started
		require.NoError(t, k.Put(ctx, "a", []byte("v")))
		replacement.next(t, 100*time.Millisecond)
	})
}

// TestCancelledWatchesFreeTheirSlots, and the next watches all receive a value whose copies together exceed the node's
// buffers.
func TestCancelledWatchesFreeTheirSlots(t *testing.T) {
	testutil.SkipUnlessFull(t)
	watchCluster(t, 1, func(t *testing.T, c *cluster.Cluster) {
		k, streams := clustertest.Clerk(t, c), make([]*watchStream, txn.WatchesMax)
		for range 2 {
			for i, stream := range streams {
				if stream != nil {
					stream.stop()
				}
				streams[i] = watchInBackground(t, k, clerk.Key("a"))
			}
			for _, stream := range streams {
				<-stream.started
			}
		}
		time.Sleep(10 * time.Millisecond)
		require.NoError(t, k.Put(t.Context(), "a", make([]byte, 20<<10)))
		for _, stream := range streams {
			require.Equal(t, 20<<10, len(stream.next(t, time.Second).Bytes))
		}
	})
}

// TestWatchesOfAClerkAreIndependent: a loop that does not return and a watch that fails delay no other watch, which has the
// largest number of ranges.
func TestWatchesOfAClerkAreIndependent(t *testing.T) {
	watchCluster(t, 1, func(t *testing.T, c *cluster.Cluster) {
		k, ctx := clustertest.Clerk(t, c), watchContext(t, time.Minute)
		var keys []clerk.Range
		for i := range txn.WatchRangesMax {
			keys = append(keys, clerk.Key(fmt.Sprint(i)))
		}
		blocked, prompt := watchInBackground(t, k, clerk.Prefix("big/")), watchInBackground(t, k, keys...)
		<-blocked.started
		<-prompt.started
		for i := range 5 {
			require.NoError(t, k.Put(ctx, fmt.Sprint("big/", i), make([]byte, txn.ValueBytesMax)))
			_, err := watchFirst(ctx, k, 1<<62, 0, "a")
			require.ErrorIs(t, err, clerk.ErrFutureTimestamp)
			require.NoError(t, k.Put(ctx, "63", nil))
			prompt.next(t, 100*time.Millisecond)
		}
		for i := range 5 {
			require.Equal(t, fmt.Sprint("big/", i), blocked.next(t, 100*time.Millisecond).OID)
		}
	})
}

// TestIdleWatchOutlivesTheHistory, and a restart of its shard.
func TestIdleWatchOutlivesTheHistory(t *testing.T) {
	tuning := cluster.Tuning{ThresholdLag: 5 * time.Second, VersionHorizonLag: 6 * time.Second}
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1, Tuning: tuning}, func(t *testing.T, c *cluster.Cluster) {
		k := clustertest.Clerk(t, c)
		stream := watchInBackground(t, k, clerk.Key("a"))
		for range 12 {
			require.NoError(t, k.Put(t.Context(), "unrelated", nil))
			time.Sleep(time.Second)
		}
		require.NoError(t, c.Kill(1, 1))
		require.NoError(t, c.Restart(1, 1))
		require.NoError(t, k.Put(t.Context(), "a", nil))
		require.Equal(t, "a", stream.next(t, time.Second).OID)
	})
}
