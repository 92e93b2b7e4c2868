package coordinator

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

func common(sequence, earlier uint64) *pb.Request {
	return &pb.Request{Body: &pb.Request_CommonTimestamp{CommonTimestamp: &pb.CommonTimestampRequest{
		Id: wire.ID(txn.TxnID{Sequence: sequence, Home: 1}), Earlier: earlier,
	}}}
}

// TestCommonTimestamp: all shards of a transaction get the same timestamp. The next primary does not know it, and
// issues no other one.
func TestCommonTimestamp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 3, nil)
		ask := func(m *member, request *pb.Request) *pb.TimestampsResponse {
			answer := <-m.ask(request, time.Time{})
			require.NotNil(t, answer.GetTimestamps(), answer)
			return answer.GetTimestamps()
		}
		old, next := g.members[0], g.members[1]
		g.elect(old, false)
		earlier := ask(old, timestamps(1)).GetFirst()
		first := ask(old, common(1, earlier))
		between := ask(old, timestamps(1)).GetFirst()
		require.Equal(t, uint32(1), first.GetCount())
		require.Greater(t, first.GetFirst(), earlier)
		require.Less(t, first.GetFirst(), between)
		require.Equal(t, first.GetFirst(), ask(old, common(1, earlier)).GetFirst())
		require.Greater(t, ask(old, common(2, earlier)).GetFirst(), between)

		g.elect(next, false)
		require.Zero(t, ask(next, common(1, earlier)).GetFirst())
		require.NotZero(t, ask(next, common(3, ask(next, timestamps(1)).GetFirst())).GetFirst())

		nameless := common(1, earlier)
		nameless.GetCommonTimestamp().Id = nil
		require.Equal(t, pb.Code_CODE_INVALID_ARGUMENT, (<-next.ask(nameless, time.Time{})).GetError().GetCode())
	})
}
