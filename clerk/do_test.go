package clerk

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// refusesFirst rejects a number of commits because of a conflict, and then commits.
func refusesFirst(conflicts int) func(*pb.Request) *pb.Response {
	return func(request *pb.Request) *pb.Response {
		if part := request.GetCommitOnePhase().GetTransaction(); part != nil && conflicts > 0 {
			conflicts--
			return verdictOn(request, pb.Status_STATUS_REFUSED, pb.Reason_REASON_STALE_READ, part.GetAttempt())
		}
		return found([]byte("old"))(request)
	}
}

// TestDoReturnsTheCommittedResult: the result and the timestamp are those of the run that committed, not of an earlier
// one.
func TestDoReturnsTheCommittedResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		answer, committed := refusesFirst(2), txn.Timestamp(0)
		c := dialFake(t, &fake{shard: func(request *pb.Request) *pb.Response {
			response := answer(request)
			if verdict := response.GetVerdict(); verdict.GetStatus() == pb.Status_STATUS_COMMITTED {
				committed = txn.Timestamp(verdict.GetTimestamp())
			}
			return response
		}})
		var runs []*Txn
		run, err := Do(t.Context(), c, func(tx *Txn) (int, error) {
			runs = append(runs, tx)
			_, err := tx.Get(t.Context(), "a")
			require.Zero(t, tx.Timestamp())
			return len(runs), err
		})
		require.NoError(t, err)
		require.Equal(t, 3, run)
		require.Zero(t, runs[0].Timestamp())
		require.Zero(t, runs[1].Timestamp())
		require.NotZero(t, committed)
		require.Equal(t, committed, runs[2].Timestamp())

		tx := c.Begin()
		require.NoError(t, tx.Put("a", nil))
		timestamp, err := tx.Commit(t.Context())
		require.NoError(t, err)
		require.Equal(t, timestamp, tx.Timestamp())
	})
}

// TestDoReturnsNothingWithAnError: a program cannot mistake the result of a transaction that did not commit for one
// that did.
func TestDoReturnsNothingWithAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dialFake(t, &fake{shard: refusesFirst(1_000_000)})
		failure := errors.New("no more seats")
		result, err := Do(t.Context(), c, func(*Txn) (int, error) { return 7, failure })
		require.ErrorIs(t, err, failure)
		require.Zero(t, result)
		result, err = DoView(t.Context(), c, func(*Snapshot) (int, error) { return 7, failure })
		require.ErrorIs(t, err, failure)
		require.Zero(t, result)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var last *Txn
		result, err = Do(ctx, c, func(tx *Txn) (int, error) {
			last = tx
			return 7, tx.Put("a", nil)
		})
		require.ErrorIs(t, err, ErrAborted)
		require.Zero(t, result)
		require.Zero(t, last.Timestamp())
	})
}
