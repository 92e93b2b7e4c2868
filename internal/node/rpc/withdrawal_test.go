package rpc

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	replicahealth "github.com/viewline/viewline/internal/parts/health"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Its server may still hold a lease, or wait for the disk, so the request must not get there.
func TestAWithdrawnReplicaRefusesReads(t *testing.T) {
	stream := &clientStream{node: &StreamServer{options: Options{RequestsMax: 1}}}
	replica := &Replica{Condition: func() replicahealth.Condition {
		return replicahealth.Condition{Refuses: true, Problem: "has a slow disk"}
	}}
	refusal := stream.checkRequest(&pb.Request{Body: &pb.Request_Read{Read: &pb.ReadRequest{}}}, replica)
	require.Equal(t, pb.Code_CODE_UNAVAILABLE, refusal.GetCode())
	require.Contains(t, refusal.GetMessage(), "has a slow disk")
}

// hungHandler never responds, like a replica that waits for its disk.
type hungHandler struct{ Handler }

func (hungHandler) Handle(*pb.Request, time.Time, func(*pb.Response)) {}

func TestAWithdrawnCoordinatorRefusesItsOwnNode(t *testing.T) {
	srv, withdrawn := &StreamServer{}, func() replicahealth.Condition { return replicahealth.Condition{Refuses: true} }
	srv.replicas.Store(&map[uint32]*Replica{0: {Handler: hungHandler{}, Condition: withdrawn}})
	ask := func() (response *pb.Response) {
		request := &pb.Request{Body: &pb.Request_Timestamps{Timestamps: &pb.TimestampsRequest{Count: 1}}}
		srv.Handle(request, time.Time{}, func(r *pb.Response) { response = r })
		return response
	}
	require.Equal(t, pb.Code_CODE_UNAVAILABLE, ask().GetError().GetCode())
	if omit.Enabled {
		omit.Of("rpc.RuleLocalChecksHost").Apply(srv)
		require.Nil(t, ask())
	}
}
