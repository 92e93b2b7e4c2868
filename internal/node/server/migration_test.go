package server

import (
	"context"
	"encoding/hex"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/tempdir"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// olderNode responds to NodeStatus as 1.4.0 does.
type olderNode struct {
	pb.UnimplementedAdminServiceServer
	cluster []byte
}

func (n olderNode) NodeStatus(context.Context, *pb.NodeStatusRequest) (*pb.NodeStatusResponse, error) {
	return &pb.NodeStatusResponse{Cluster: n.cluster}, nil
}

func TestARefusedMigrationStoresNoSettings(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{Shards: 1}, func(f *fleet) {
		f.start(1)
		cluster, err := hex.DecodeString(f.nodes[1].Cluster)
		require.NoError(f, err)
		require.NoError(f, f.stop(1))
		data, older := filepath.Join(f.directory(1), "shard-1-1", config.DataDirectory), tempdir.New(f.T)
		identity, err := datadir.ReadIdentity(data)
		require.NoError(f, err)
		identity.Format = 9
		require.NoError(f, datadir.Create(older, identity))
		require.NoError(f, os.Rename(filepath.Join(older, "IDENTITY"), filepath.Join(data, "IDENTITY")))

		listener, err := f.network.Listen(f.address(2))
		require.NoError(f, err)
		peer := grpc.NewServer()
		defer peer.Stop()
		pb.RegisterAdminServiceServer(peer, olderNode{cluster: cluster})
		go func() { _ = peer.Serve(listener) }() // it ends with Stop

		options := f.options(1, 1, 2)
		options.Settings = map[string]string{"history": "1h"}
		requireStored := func(want bool) {
			cfg, err := config.ReadNodeConfig(filepath.Join(filepath.Dir(data), config.NodeFile))
			require.NoError(f, err)
			require.Equal(f, want, cfg.History == time.Hour)
		}
		require.ErrorIs(f, f.launch(1, options)(), ErrOlderPeer)
		requireStored(false)

		peer.Stop()
		require.NoError(f, f.launch(1, options)())
		requireStored(true)
		require.Equal(f, time.Hour, f.nodes[1].node.localOf(1).config.History)
	})
}
