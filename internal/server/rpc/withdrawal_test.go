package rpc

import (
	"testing"

	"github.com/stretchr/testify/require"

	replicahealth "github.com/viewline/viewline/internal/health"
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
