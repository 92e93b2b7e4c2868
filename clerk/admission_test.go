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

// TestCommitDoesNotWaitForAnUnreachableShard: earlier commits fill the room that a shard has in the background. While it
// answers, another commit waits for room; when it has answered nothing for a second, the commit fails at once, and the
// error names the shard. It succeeds as soon as the shard is back.
func TestCommitDoesNotWaitForAnUnreachableShard(t *testing.T) {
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
		require.Equal(t, 100*time.Millisecond, took, "it may still answer")
		time.Sleep(time.Second)
		took, err = put(time.Minute)
		require.ErrorIs(t, err, ErrAborted)
		require.ErrorIs(t, err, ErrOverloaded)
		require.ErrorContains(t, err, "shard 1")
		require.Zero(t, took)

		f.mu.Lock()
		f.shard = func(request *pb.Request) *pb.Response {
			if fence := request.GetFence(); fence != nil {
				return verdictOn(request, pb.Status_STATUS_ABORTED, pb.Reason_REASON_FENCED, fence.GetAttempt())
			}
			return found(nil)(request)
		}
		f.mu.Unlock()
		time.Sleep(20 * time.Second) // until the earlier commits are decided
		_, err = put(time.Minute)
		require.NoError(t, err)
	})
}

// TestOverloadErrorNamesEveryFullShard: one shard may be full for a moment, and another one because it is cut off. Who
// gives up waiting learns of both.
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
