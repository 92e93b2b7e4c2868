package clerk

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Earlier commits exhaust the BackgroundMax of a silent shard. Another commit waits until they are decided.
func TestCommitWaitsForEarlierCommitsAtItsShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{}
		c := dialFake(t, f)
		c.limiter.limit = 2
		put := func(limit time.Duration) (time.Duration, error) {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			began := time.Now()
			err := c.Put(ctx, "a", nil)
			return time.Since(began), err
		}
		for range 2 {
			_, err := put(100 * time.Millisecond)
			require.ErrorIs(t, err, ErrOutcomeUnknown)
		}
		took, err := put(100 * time.Millisecond)
		require.ErrorIs(t, err, ErrAborted)
		require.ErrorIs(t, err, ErrOverloaded)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, "shard 1")
		require.Equal(t, 100*time.Millisecond, took)

		result := make(chan error, 1)
		go func() {
			_, err := put(time.Hour)
			result <- err
		}()
		time.Sleep(5 * time.Second)
		require.Empty(t, result)

		f.mu.Lock()
		f.shard = func(request *pb.Request) *pb.Response {
			if fence := request.GetFence(); fence != nil {
				return verdictOn(request, pb.Status_STATUS_ABORTED, pb.Reason_REASON_FENCED, fence.GetAttempt())
			}
			return found(nil)(request)
		}
		f.mu.Unlock()
		require.NoError(t, <-result)
	})
}

func TestCloseEndsTheWaitForEarlierCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dialFake(t, &fake{})
		c.limiter.used = map[txn.ShardID]int{1: c.limiter.limit}
		time.AfterFunc(time.Second, func() { _ = c.Close() })
		require.ErrorIs(t, c.Put(t.Context(), "a", nil), ErrClosed)
	})
}

// TestOverloadErrorNamesEveryFullShard: one shard may be at its limit briefly, and another because it is partitioned. A
// caller that times out gets an error that names both.
func TestOverloadErrorNamesEveryFullShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dialFake(t, &fake{})
		c.limiter.used = map[txn.ShardID]int{1: c.limiter.limit, 3: c.limiter.limit + 1}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.limiter.acquire(ctx, []txn.ShardID{1, 2, 3})
		require.ErrorIs(t, err, ErrOverloaded)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, "are pending at shard 1: ")
		require.ErrorContains(t, err, "are pending at shard 3")
	})
}
