package operator

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// transactionsNode is a node that supports UndecidedTxns and HotObjects.
type transactionsNode struct {
	admin
	undecided *pb.UndecidedTxnsResponse
	hot       *pb.HotObjectsResponse
}

func (n *transactionsNode) UndecidedTxns(context.Context, *pb.UndecidedTxnsRequest) (*pb.UndecidedTxnsResponse, error) {
	return n.undecided, nil
}

func (n *transactionsNode) HotObjects(context.Context, *pb.HotObjectsRequest) (*pb.HotObjectsResponse, error) {
	return n.hot, nil
}

// A failed call, a shard without a primary and an error response are each reported, and the other shards' results are
// returned.
func TestTransactionsOfAllShards(t *testing.T) { synctest.Test(t, testTransactionsOfAllShards) }

func testTransactionsOfAllShards(t *testing.T) {
	serving := func(shard uint32) []*pb.ReplicaStatus {
		return []*pb.ReplicaStatus{{Group: shard, Replica: 1, Status: "normal", Serving: true}}
	}
	failing := serve(t, serving(3)...)
	refuses := &pb.Error{Message: "it is a backup now"}
	addresses := []string{
		serve(t, &pb.ReplicaStatus{Replica: 1, Status: "normal", Serving: true}),
		serveAdmin(t, &transactionsNode{
			admin: admin{replicas: serving(1)},
			undecided: &pb.UndecidedTxnsResponse{Count: 7, Txns: []*pb.UndecidedTxn{
				{Id: "first", Attempt: 2, Timestamp: 10, AgeMillis: 1500, Participants: []uint32{1, 2}, Writes: 4, Oids: [][]byte{{0xff}}, WaitsFor: []uint32{2}},
				{Id: "last", Timestamp: 30},
			}},
			hot: &pb.HotObjectsResponse{Millis: 10_000, Objects: []*pb.HotObject{
				{Oid: []byte("a"), Refusals: 5, Waits: 20},
				{Oid: []byte("slow"), Waits: 5, QueueWaits: 4, QueueWaitMicros: 8e6, QueueWaitMaxMicros: 3e6},
			}},
		}),
		serveAdmin(t, &transactionsNode{
			admin:     admin{replicas: serving(2)},
			undecided: &pb.UndecidedTxnsResponse{Count: 1, Txns: []*pb.UndecidedTxn{{Id: "second", Timestamp: 20}}},
			hot:       &pb.HotObjectsResponse{Millis: 10, Objects: []*pb.HotObject{{Oid: []byte("b"), Refusals: 3}}},
		}),
		failing,
		unused(t),
		serveAdmin(t, &transactionsNode{
			admin: admin{replicas: serving(5)}, undecided: &pb.UndecidedTxnsResponse{Error: refuses}, hot: &pb.HotObjectsResponse{Error: refuses},
		}),
	}
	var groups []Group
	for id, address := range addresses {
		groups = append(groups, Group{ID: uint32(id), Members: []Member{{Replica: 1, Address: address}}})
	}
	missing := []ShardError{
		{3, "operator: " + failing + ": rpc error: code = Unimplemented desc = method UndecidedTxns not implemented", false},
		{4, "it has no serving primary", false},
		{5, "the node at " + addresses[5] + ": it is a backup now", false},
	}

	txns, more, unseen := UndecidedTxns(t.Context(), groups, onNetwork...)
	require.Equal(t, missing, unseen)
	require.Equal(t, []OmittedTxns{{1, 5}}, more)
	require.Len(t, txns, 3)
	require.Equal(t, []string{"first", "second", "last"}, []string{txns[0].ID, txns[1].ID, txns[2].ID})
	require.Equal(t, UndecidedTxn{
		ID: "first", Attempt: 2, Age: 1500 * time.Millisecond, Shard: 1, Participants: []uint32{1, 2}, Writes: 4, OIDs: []string{"\xff"},
		WaitsFor: []uint32{2}, timestamp: 10,
	}, txns[0])

	objects, unseen := HotObjects(t.Context(), groups, onNetwork...)
	missing[0].Why = strings.Replace(missing[0].Why, "UndecidedTxns", "HotObjects", 1)
	require.Equal(t, missing, unseen)
	require.Equal(t, []HotObject{
		{OID: "slow", Shard: 1, Waits: 0.5, MeanWait: 2 * time.Second, MaxWait: 3 * time.Second, Waiting: 0.8},
		{OID: "b", Shard: 2, Refusals: 3},
		{OID: "a", Shard: 1, Refusals: 0.5, Waits: 2},
	}, objects)
}
