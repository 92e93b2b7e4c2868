package cli

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/testing/memnet"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const backupAddress, primaryAddress = "127.0.0.1:1", "127.0.0.1:2"

// mapServer is a coordinator replica. In each version of its map, the shard has the replica with that number.
type mapServer struct {
	pb.UnimplementedMapServiceServer
	version uint32
}

func (s *mapServer) WatchMap(_ *pb.WatchMapRequest, stream pb.MapService_WatchMapServer) error {
	time.Sleep(time.Millisecond) // virtual latency, so that Open always returns before the second map arrives
	slots, cluster := placement.Even([]uint32{1}), [16]byte{1}
	coordinators := []*pb.Member{{Replica: 1, Address: backupAddress}, {Replica: 2, Address: primaryAddress}}
	err := stream.Send(&pb.WatchMapResponse{Cluster: cluster[:], CoordinatorPrimary: primaryAddress, Map: &pb.ShardMap{
		Version: uint64(s.version), Technique: pb.Technique_TECHNIQUE_HASH, Slots: slots[:],
		Coordinator: &pb.Group{Members: coordinators},
		Shards:      []*pb.Group{{Id: 1, Members: []*pb.Member{{Replica: s.version, Address: backupAddress}}}},
	}})
	<-stream.Context().Done()
	return err
}

func TestGroupsAreNotThoseOfALaggingReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		for address, version := range map[string]uint32{backupAddress: 1, primaryAddress: 2} {
			listener, err := network.Listen(address)
			require.NoError(t, err)
			replica := grpc.NewServer()
			pb.RegisterMapServiceServer(replica, &mapServer{version: version})
			go replica.Serve(listener)
			defer replica.Stop()
		}
		a := &App{Coordinators: []string{backupAddress}, Timeout: time.Minute, DialOptions: server.DialThrough(network, "")}
		groups, err := a.Groups(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 2, groups[1].Members[0].Replica)
	})
}
