package clerk

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// slowShard takes 30 ms for each request, reports some of that as time in its queues, and rejects the first commit.
func slowShard(queued time.Duration) func(*pb.Request) *pb.Response {
	rejected := false
	return func(request *pb.Request) (response *pb.Response) {
		time.Sleep(30 * time.Millisecond)
		switch part := request.GetCommitOnePhase().GetTransaction(); {
		case part != nil && !rejected:
			rejected = true
			response = verdictOn(request, pb.Status_STATUS_ABORTED, pb.Reason_REASON_STALE_READ, part.GetAttempt())
		case request.GetSnapshot() != nil:
			response = &pb.Response{Body: &pb.Response_Snapshot{Snapshot: &pb.SnapshotResponse{Values: []*pb.Value{{}}}}}
		default:
			response = found(nil)(request)
		}
		response.QueuedMicros = uint32(queued.Microseconds())
		return response
	}
}

func TestTiming(t *testing.T) {
	const ms = time.Millisecond
	for name, test := range map[string]struct {
		queued       time.Duration
		update, view Timing
	}{
		"no queue": {
			0,
			Timing{Function: ms, Reads: 30 * ms, Commit: 30 * ms, FailedRuns: 61 * ms},
			Timing{Function: ms, Reads: 30 * ms},
		},
		"only the wait counts": {
			10 * ms,
			Timing{Function: ms, Reads: 20 * ms, Commit: 20 * ms, Queues: 40 * ms, FailedRuns: 41 * ms},
			Timing{Function: ms, Reads: 20 * ms, Queues: 10 * ms},
		},
		"the shard's clock is fast": {
			time.Second, Timing{Function: ms, Queues: 120 * ms, FailedRuns: ms}, Timing{Function: ms, Queues: 30 * ms},
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, c := t.Context(), dialFake(t, &fake{shard: slowShard(test.queued)})
			require.Nil(t, c.newUpdateCall(ctx).watch, "nothing is measured without the hook")
			var got []Timing
			c.options.Hooks.Timed = func(timing Timing) { got = append(got, timing) }
			began := time.Now()
			require.NoError(t, c.Update(ctx, func(tx *Txn) error {
				time.Sleep(ms)
				_, err := tx.Get(ctx, "a")
				return errors.Join(err, tx.Put("a", nil))
			}))
			test.update.Backoff = time.Since(began) - 122*ms
			require.ErrorIs(t, c.View(ctx, func(s *Snapshot) error {
				time.Sleep(ms)
				_, err := s.Get(ctx, "a")
				return err
			}), ErrNotFound)
			require.Equal(t, []Timing{test.update, test.view}, got, name)
		})
	}
}

func TestOCCReservesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, shard, runs := t.Context(), slowShard(0), 0
		c := dialFakeWith(t, &fake{shard: func(request *pb.Request) *pb.Response {
			assert.Zero(t, request.GetPriority()|request.GetRead().GetClaim()|request.GetCommitOnePhase().GetClaim())
			assert.Nil(t, request.GetReserve())
			return shard(request)
		}}, Options{Concurrency: Optimistic})
		require.NoError(t, c.Update(ctx, func(tx *Txn) error {
			runs++
			_, err := tx.GetForUpdate(ctx, "a")
			return errors.Join(err, tx.Put("a", nil))
		}))
		require.Equal(t, 2, runs)
	})
}
