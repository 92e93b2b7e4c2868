package clerk

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

func addAndMax(tx *Txn) error { return errors.Join(tx.Add("n", 1), tx.Max("n", 0)) }

// The shard rejects every folded add, although it fits the value that the clerk then sees.
func TestFoldedKeyIsReadAfterRepeatedMisses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startStore(t)
		s.put("n", "1")
		misses := 0
		s.shard = func(request *pb.Request) *pb.Response {
			part := request.GetCommitOnePhase().GetTransaction()
			if !slices.ContainsFunc(part.GetWrites(), isBounded) || misses > foldMissesMax {
				return s.serve(request)
			}
			misses++
			response := verdictOn(request, pb.Status_STATUS_REFUSED, pb.Reason_REASON_UNFIT, part.GetAttempt())
			response.GetVerdict().Oids = [][]byte{[]byte("n")}
			return response
		}
		tx := c.Begin()
		require.NoError(t, addAndMax(tx))
		_, err := tx.Commit(t.Context())
		require.NoError(t, err)
		require.Equal(t, foldMissesMax, misses)
		require.Equal(t, "2", string(s.objects["n"].value))
	})
}
