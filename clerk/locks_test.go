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
// options say.
func TestLockRequestsOfRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const backoffMax = 100 * time.Microsecond
		s := &timestampShard{fake: &fake{}}
		c := dialFakeWith(t, s.fake, Options{
			Concurrency: Concurrency(callopt.ModeWaitDie), BackoffMin: time.Microsecond, BackoffMax: backoffMax,
		})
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
		ctx := callopt.Declare(t.Context(), callopt.Keys{Reads: []string{"a"}, Writes: []string{"b"}})
		began := time.Now()
		require.NoError(t, c.Update(ctx, func(tx *Txn) error {
			_, err := tx.Get(ctx, "a")
			return errors.Join(err, tx.Put("b", nil))
		}))
		synctest.Wait()
		require.Less(t, time.Since(began), 20*backoffMax)
		require.Len(t, requests, 20, "the shard releases the locks itself")
		first, last := requests[0], requests[19]
		require.NotEqual(t, first.GetClaim(), last.GetClaim())
		require.Equal(t, []uint64{first.GetStart(), first.GetTiebreak()}, []uint64{last.GetStart(), last.GetTiebreak()})
		require.Equal(t, [][]byte{[]byte("a")}, last.GetShared())
		require.Equal(t, [][]byte{[]byte("b")}, last.GetExclusive())
	})
}
