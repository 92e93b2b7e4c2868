package operator

import (
	"context"
	"net"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// network is in memory for the tests that run in virtual time.
var network = memnet.NewHybrid()

var onNetwork = []grpc.DialOption{network.DialOption()}

func TestMain(m *testing.M) { testutil.Main(m) }

// admin is the admin service of one node.
type admin struct {
	pb.UnimplementedAdminServiceServer
	replicas []*pb.ReplicaStatus
	// transfers are the successive responses of TransferPrimary.
	transfers chan *pb.TransferPrimaryResponse
}

func (a *admin) NodeStatus(context.Context, *pb.NodeStatusRequest) (*pb.NodeStatusResponse, error) {
	return &pb.NodeStatusResponse{Cluster: []byte{0xab, 1}, Version: "1.2", Replicas: a.replicas, CpuSeconds: 3}, nil
}

// Membership answers like a node without a replica of the group.
func (a *admin) Membership(context.Context, *pb.MembershipRequest) (*pb.MembershipResponse, error) {
	return &pb.MembershipResponse{Error: &pb.Error{Code: pb.Code_CODE_UNKNOWN_GROUP}}, nil
}

func serve(t *testing.T, replicas ...*pb.ReplicaStatus) string {
	t.Helper()
	return (&admin{replicas: replicas}).serve(t)
}

func (a *admin) serve(t *testing.T) string {
	t.Helper()
	return serveAdmin(t, a)
}

func serveAdmin(t *testing.T, a pb.AdminServiceServer) string {
	t.Helper()
	listener, err := network.Listen("127.0.0.1:0")
	require.NoError(t, err)
	server := grpc.NewServer()
	pb.RegisterAdminServiceServer(server, a)
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	t.Cleanup(func() {
		server.Stop()
		require.NoError(t, <-served)
	})
	return listener.Addr().String()
}

func TestSurvey(t *testing.T) { synctest.Test(t, testSurvey) }

func testSurvey(t *testing.T) {
	first := serve(t, &pb.ReplicaStatus{
		Group: 1, Replica: 1, Role: "primary", Status: "normal", Serving: true, View: 3, Op: 12, Commit: 11, Applied: 10,
		StateHash: []byte{1}, Counters: map[string]uint64{"fsyncs": 4},
	})
	second := serve(t, &pb.ReplicaStatus{Group: 1, Replica: 2, Role: "backup", Status: "normal", View: 3, Op: 11, Commit: 4, Applied: 4})
	nobody := unused(t)

	replicas := Survey(t.Context(), []Group{{ID: 1, Members: []Member{{Replica: 1, Address: first}, {Replica: 2, Address: second}, {Replica: 3, Address: nobody}, {Replica: 4, Address: second}}}}, onNetwork...)
	require.Equal(t, Replica{
		Group: 1, Replica: 1, Address: first, Cluster: "ab01", Version: "1.2", Role: "primary", Status: "normal", Serving: true,
		View: 3, Op: 12, Commit: 11, Applied: 10, StateHash: "01", Counters: map[string]uint64{"fsyncs": 4}, CPUSeconds: 3,
	}, replicas[0])
	require.Equal(t, uint64(7), replicas[1].Lag)
	require.Contains(t, replicas[2].Error, nobody)
	require.Contains(t, replicas[3].Error, "no such replica")
	require.Equal(t, Down, Assess(append(replicas[:1:1], replicas[2:]...)).Health)
}

// TestSurveyRejectsNodeOfAnotherCluster: it does not count as the replica whose address it has.
func TestSurveyRejectsNodeOfAnotherCluster(t *testing.T) {
	synctest.Test(t, testSurveyRejectsNodeOfAnotherCluster)
}

func testSurveyRejectsNodeOfAnotherCluster(t *testing.T) {
	address := serve(t, &pb.ReplicaStatus{Group: 1, Replica: 1, Role: "primary", Status: "normal", Serving: true})
	group := Group{ID: 1, Members: []Member{{Replica: 1, Address: address}}, Cluster: "ab01"}
	require.Equal(t, Healthy, Assess(Survey(t.Context(), []Group{group}, onNetwork...)).Health)
	group.Cluster = "cd02"
	assessment := Assess(Survey(t.Context(), []Group{group}, onNetwork...))
	require.Equal(t, Down, assessment.Health)
	require.Contains(t, assessment.Sentence, "replica 1 is unreachable: a node of another cluster is using its address, stop that node")
}

// TestSurveyIgnoresProxy: many companies set HTTPS_PROXY for web traffic. The nodes must still be asked
// directly: the proxy could not reach them, and a healthy cluster would appear to be down.
func TestSurveyIgnoresProxy(t *testing.T) {
	proxy, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	require.NoError(t, proxy.Close()) // connections to it are refused
	t.Setenv("HTTPS_PROXY", "http://"+proxy.Addr().String())
	t.Setenv("NO_PROXY", "")
	t.Setenv("no_proxy", "")
	_, port, err := net.SplitHostPort(serve(t, &pb.ReplicaStatus{Group: 1, Replica: 1, Role: "primary"}))
	require.NoError(t, err)
	// Proxies are never used for loopback addresses. This address also belongs to the local machine, but is not one
	// of those.
	found := Survey(t.Context(), []Group{{ID: 1, Members: []Member{{Replica: 1, Address: "0.0.0.0:" + port}}}})
	require.Empty(t, found[0].Error)
	require.Equal(t, "primary", found[0].Role)
}
