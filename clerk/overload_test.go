package clerk

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/callopt"
	"github.com/viewline/viewline/internal/contention/turns"
	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// readAtASlowQueue makes a call whose reads are reported as blocked just as their wait ends, as over a slow link or by
// a shard of an earlier release. Its turn comes after some of them.
func readAtASlowQueue(t *testing.T, omitted omit.Set, blockedReads int) (err error) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startTimestampShard(t)
		omitted.Apply(c)
		s.shard = func(request *pb.Request) *pb.Response {
			if request.GetRead() == nil || blockedReads == 0 {
				return s.serve(request)
			}
			blockedReads--
			limit, _ := wire.QueueLimit(request)
			time.Sleep(limit + time.Millisecond)
			return &pb.Response{Reserved: true, Blocked: true, Body: &pb.Response_Read{Read: &pb.ReadResponse{}}}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		err = c.Update(ctx, func(tx *Txn) error {
			_, err := tx.Get(ctx, "a")
			return err
		})
		time.Sleep(time.Second) // the shard may be in a request
	})
	return err
}

func TestBlockedCallAsksOnceMore(t *testing.T) {
	require.NoError(t, readAtASlowQueue(t, 0, 1))
	if omit.Enabled {
		require.ErrorIs(t, readAtASlowQueue(t, omit.Of(turns.RuleShardEndsWait), 1), ErrOverloaded)
	}
}

func TestOverdueCallLeavesAnOlderShard(t *testing.T) {
	require.ErrorIs(t, readAtASlowQueue(t, 0, 1000), ErrOverloaded)
	if omit.Enabled {
		err := readAtASlowQueue(t, omit.Of(turns.RuleOlderShardIsLeft), 1000)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NotErrorIs(t, err, ErrOverloaded)
	}
}

// A call gains a little time while the shard ends its wait. If it returned, it would displace the call whose turn it
// is. TestOverloadedKeysStayBusy shows the lost throughput, but not in every run.
func TestSmallGainDoesNotResumeAWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startTimestampShard(t)
		omit.Of(turns.RuleSmallGainDoesNotResume).Apply(c)
		var reads atomic.Int64
		s.shard = func(request *pb.Request) *pb.Response {
			response := s.serve(request)
			if limit, _ := wire.QueueLimit(request); request.GetRead() != nil {
				reads.Add(1)
				time.Sleep(limit)
				response.HotKey = []byte("a")
			}
			return response
		}
		began := time.Now()
		ctx := callopt.WithSchedule(t.Context(), callopt.Schedule{Deadline: func() time.Time {
			return began.Add(time.Duration(200+10*min(reads.Load(), 1)) * time.Millisecond)
		}})
		require.ErrorIs(t, c.Update(ctx, func(tx *Txn) error {
			_, err := tx.Get(ctx, "a")
			return err
		}), ErrOverloaded)
		require.Equal(t, omit.Enabled, reads.Load() > 1)
	})
}

func TestRoundsAverageFollowsManyCalls(t *testing.T) {
	var average roundsAverage
	for _, rounds := range []int{1, 12, 3, 1} {
		for range 64 {
			average.add(rounds)
		}
		require.Equal(t, rounds, average.get())
	}
	omit.Of(ruleRoundsAreCapped).Apply(&average)
	average.add(1000)
	require.Equal(t, omit.Enabled, average.get() > 1, "after one long call")
}
