package operator

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// skewedNode is a node whose clock is wrong by this much. A node of an older version reports no clock.
type skewedNode struct {
	pb.UnimplementedAdminServiceServer
	status *pb.ReplicaStatus
	ahead  *time.Duration
}

func (n *skewedNode) NodeStatus(context.Context, *pb.NodeStatusRequest) (*pb.NodeStatusResponse, error) {
	response := &pb.NodeStatusResponse{Replicas: []*pb.ReplicaStatus{n.status}}
	if n.ahead != nil {
		response.Clock = time.Now().Add(*n.ahead).UnixMicro()
	}
	return response, nil
}

// TestAssessReportsClockSkew: the status names the machine whose clock is wrong, whatever the local clock
// shows, and does not mention correct clocks or nodes that do not report theirs.
func TestAssessReportsClockSkew(t *testing.T) {
	ahead := func(d time.Duration) *time.Duration { return &d }
	for _, c := range []struct {
		name     string
		clocks   []*time.Duration
		sentence string
	}{
		{"all well", []*time.Duration{ahead(0), ahead(time.Second), ahead(0)}, ""},
		{"ahead", []*time.Duration{ahead(0), ahead(8 * time.Hour), ahead(0)}, " The clock of coordinator 2 is 8h0m ahead of the others: synchronize it."},
		{"behind", []*time.Duration{ahead(0), ahead(0), ahead(-42 * time.Second)}, " The clock of coordinator 3 is 42s behind the others: synchronize it."},
		{"the asker's own is off", []*time.Duration{ahead(time.Hour), ahead(time.Hour), ahead(time.Hour)}, ""},
		{"nodes that tell no clock", []*time.Duration{nil, ahead(time.Hour), nil}, ""},
	} {
		testutil.RunVirtual(t, c.name, func(t *testing.T) {
			group := Group{}
			for i, clock := range c.clocks {
				status := &pb.ReplicaStatus{Replica: uint32(i + 1), Status: "normal", Serving: i == 0}
				group.Members = append(group.Members, Member{Replica: status.Replica, Address: serveAdmin(t, &skewedNode{status: status, ahead: clock})})
			}
			require.Equal(t, "Every group can lose 1 replica and go on."+c.sentence, Assess(Survey(t.Context(), []Group{group}, onNetwork...)).Sentence)
		})
	}
}

// A node that hashes its state responds after many seconds, and may have read its clock at any time in between. That must not
// be reported as clock skew.
func TestSlowResponseIsNotClockSkew(t *testing.T) {
	replicas := cluster()[:3]
	for i, clock := range []clockOffset{
		{known: true},
		{known: true, ahead: 9 * time.Second, uncertainty: 10 * time.Second},
		{known: true, ahead: 10 * time.Second, uncertainty: 10 * time.Second},
	} {
		replicas[i].clock = clock
	}
	compareClocks(replicas)
	require.Empty(t, describeClockSkew(replicas))
	replicas[2].clock.ahead = time.Hour
	compareClocks(replicas)
	require.Contains(t, describeClockSkew(replicas), "coordinator 3 is 1h0m ahead")
}
