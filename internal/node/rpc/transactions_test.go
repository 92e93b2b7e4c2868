package rpc_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/rpc"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// fakeTransactions is a fake Transactions of a shard that may or may not be serving.
type fakeTransactions struct{ serves bool }

func (f fakeTransactions) UndecidedTxns() *pb.UndecidedTxnsResponse {
	if !f.serves {
		return nil
	}
	return &pb.UndecidedTxnsResponse{Count: 1, Txns: []*pb.UndecidedTxn{{Id: "one", Oids: [][]byte{{0xff}}}}}
}

func (f fakeTransactions) HotObjects() *pb.HotObjectsResponse {
	if !f.serves {
		return nil
	}
	return &pb.HotObjectsResponse{Objects: []*pb.HotObject{{Oid: []byte{0xff}, Waits: 3}}}
}

func TestUndecidedTxnsAndHotKeys(t *testing.T) { synctest.Test(t, testUndecidedTxnsAndHotKeys) }

func testUndecidedTxnsAndHotKeys(t *testing.T) {
	h := start(t, nil) // its group 5 has none
	for group, serves := range map[uint32]bool{6: true, 7: false} {
		backup := &replicator{}
		backup.set(replication.Status{Primary: 2, View: 9})
		require.NoError(t, h.AddReplica(rpc.Replica{
			Group: group, Replica: 1, Handler: h.handler, Replicator: backup, Transactions: fakeTransactions{serves},
			AddressOf: known(map[replication.ReplicaID]string{2: "other:1"}),
		}))
	}
	admin := pb.NewAdminServiceClient(connect(t, h.Addr()))
	undecided, err := admin.UndecidedTxns(t.Context(), &pb.UndecidedTxnsRequest{Group: 6})
	require.NoError(t, err)
	require.Equal(t, []byte{0xff}, undecided.GetTxns()[0].GetOids()[0])
	hot, err := admin.HotObjects(t.Context(), &pb.HotObjectsRequest{Group: 6})
	require.NoError(t, err)
	require.Equal(t, uint64(3), hot.GetObjects()[0].GetWaits())

	for group, code := range map[uint32]pb.Code{5: pb.Code_CODE_INVALID_ARGUMENT, 7: pb.Code_CODE_NOT_PRIMARY, 8: pb.Code_CODE_UNKNOWN_GROUP} {
		undecided, err = admin.UndecidedTxns(t.Context(), &pb.UndecidedTxnsRequest{Group: group})
		require.NoError(t, err)
		require.Equal(t, code, undecided.GetError().GetCode())
		hot, err = admin.HotObjects(t.Context(), &pb.HotObjectsRequest{Group: group})
		require.NoError(t, err)
		require.Equal(t, code, hot.GetError().GetCode())
		require.Equal(t, group == 7, hot.GetError().GetPrimaryAddress() == "other:1")
	}
}
