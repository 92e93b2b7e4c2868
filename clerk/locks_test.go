package clerk

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/callopt"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Every run has a claim of its own and the age of the first, locks its blind writes with its read, and backs off as its
// context says.
func TestLockRequestsOfRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startTimestampShard(t)
		var requests []*pb.LockRequest
		s.shard = func(request *pb.Request) *pb.Response {
			response := s.serve(request)
			if lock := request.GetLock(); lock != nil {
				requests = append(requests, lock)
				if len(requests) < 20 {
					response.HotKey = []byte("a")
				}
			}
			return response
		}
		ctx := callopt.WithBackoff(callopt.WithMode(t.Context(), callopt.ModeWaitDie), time.Microsecond)
		ctx = callopt.Declare(ctx, callopt.Keys{Reads: []string{"a"}, Writes: []string{"b"}})
		began := time.Now()
		require.NoError(t, c.Update(ctx, func(tx *Txn) error {
			_, err := tx.Get(ctx, "a")
			return errors.Join(err, tx.Put("b", nil))
		}))
		synctest.Wait()
		require.Less(t, time.Since(began), 20*callopt.BackoffGrowth*time.Microsecond)
		require.Len(t, requests, 20, "the shard releases the locks itself")
		first, last := requests[0], requests[19]
		require.NotEqual(t, first.GetClaim(), last.GetClaim())
		require.Equal(t, []uint64{first.GetStart(), first.GetTiebreak()}, []uint64{last.GetStart(), last.GetTiebreak()})
		require.Equal(t, [][]byte{[]byte("a")}, last.GetShared())
		require.Equal(t, [][]byte{[]byte("b")}, last.GetExclusive())
	})
}
