package clerk

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// A shard of release 1.0.0 does not end a wait, and reports an overdue read as blocked.
func TestOverdueCallLeavesAnOlderShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startTimestampShard(t)
		s.shard = func(request *pb.Request) *pb.Response {
			if request.GetRead() == nil {
				return s.serve(request)
			}
			limit, _ := wire.QueueLimit(request)
			time.Sleep(limit + time.Millisecond)
			return &pb.Response{Reserved: true, Blocked: true, Body: &pb.Response_Read{Read: &pb.ReadResponse{}}}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		require.ErrorIs(t, c.Update(ctx, func(tx *Txn) error {
			_, err := tx.Get(ctx, "a")
			return err
		}), ErrOverloaded)
		time.Sleep(time.Second) // the shard may be in a request
	})
}

// A retry that is refused while it reads ahead does not ask again, which would displace the call whose turn it is.
func TestRefusedRetryDoesNotReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startTimestampShard(t)
		omit.Of("control.RuleNeededKeyRefuses").Apply(c)
		var reads atomic.Int64
		s.shard = refusingShard(s.serve, &reads)
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		call := c.newUpdateCall(ctx)
		call.begin(false).Abort()
		retry := call.begin(true)
		retry.run.Local.Previous.Reads = []string{"a"}
		_, err := retry.Get(ctx, "a")
		require.ErrorIs(t, err, ErrOverloaded)
		require.Equal(t, omit.Enabled, reads.Load() > 1)
	})
}

// refusingShard counts reads, and ends their waits at the key a.
func refusingShard(serve func(*pb.Request) *pb.Response, reads *atomic.Int64) func(*pb.Request) *pb.Response {
	return func(request *pb.Request) *pb.Response {
		response := serve(request)
		if limit, _ := wire.QueueLimit(request); request.GetRead() != nil {
			reads.Add(1)
			time.Sleep(limit)
			response.HotKey = []byte("a")
		}
		return response
	}
}

// A call gains a little time while the shard ends its wait. If it returned, it would displace the call whose turn it
// is. TestOverloadedKeysStayBusy shows the lost throughput, but not in every run.
func TestSmallGainDoesNotResumeAWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startTimestampShard(t)
		omit.Of("turns.RuleSmallGainDoesNotResume").Apply(c)
		var reads atomic.Int64
		s.shard = refusingShard(s.serve, &reads)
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
