package server

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/testing/blocker"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication/raft"
	"github.com/viewline/viewline/replication/vr/storage"
)

func TestMain(m *testing.M) {
	blocker.Main()
	testutil.Main(m)
}

const goodLayout = `
directory = "data"
[[coordinator]]
replica = 1
address = "127.0.0.1:7000"
[[shard]]
id = 1
[[shard.replica]]
replica = 1
address = "127.0.0.1:7101"
[[shard.replica]]
replica = 3
address = "127.0.0.1:7103"
`

func writeLayout(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(tempdir.New(t), "cluster.toml")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func localLayout(t *testing.T) *config.Layout {
	t.Helper()
	layout, err := config.LocalLayout(filepath.Join(tempdir.New(t), "cluster"), 1, 1, 3)
	require.NoError(t, err)
	return layout
}

// sharedLayout returns a layout with two groups of one replica, and a third one elsewhere.
func sharedLayout(t *testing.T) *config.Layout {
	t.Helper()
	layout, err := config.LocalLayout(tempdir.New(t), 1, 2, 1)
	require.NoError(t, err)
	alone := layout.Shards[1].Replicas[0].Address
	layout.ShareNodes()
	layout.Shards[1].Replicas[0].Address = alone
	require.NoError(t, layout.Validate())
	return layout
}

func readAll(t *testing.T, files ...string) []*config.NodeConfig {
	t.Helper()
	configs := make([]*config.NodeConfig, len(files))
	for i, file := range files {
		cfg, err := config.ReadNodeConfig(file)
		require.NoError(t, err)
		configs[i] = cfg
	}
	return configs
}

func TestWipedDirectoryIsRefused(t *testing.T) {
	layout := localLayout(t)
	done, err := provision.Initialise(layout)
	require.NoError(t, err)
	cfg, err := config.ReadNodeConfig(done.Nodes[2])
	require.NoError(t, err)

	// Only the log is missing: the first start has removed the permission to create one.
	require.NoError(t, provision.CreateStorage(cfg, cfg.Data))
	require.NoError(t, os.Remove(filepath.Join(cfg.Data, "replica.db")))
	_, err = StartNode(cfg, NodeOptions{})
	require.ErrorIs(t, err, storage.ErrNotFormatted)

	require.NoError(t, os.RemoveAll(cfg.Data))
	_, err = StartNode(cfg, NodeOptions{})
	require.ErrorIs(t, err, datadir.ErrNotInitialized)
	require.NoDirExists(t, cfg.Data)
	_, err = provision.Initialise(layout)
	require.ErrorIs(t, err, provision.ErrDataMissing)
	require.NoDirExists(t, cfg.Data)
}

func TestDirectoryOfAnotherReplicaIsRefused(t *testing.T) {
	layout := localLayout(t)
	done, err := provision.Initialise(layout)
	require.NoError(t, err)
	cfg, err := config.ReadNodeConfig(done.Nodes[1])
	require.NoError(t, err)
	other, err := config.ReadNodeConfig(done.Nodes[2])
	require.NoError(t, err)

	for field, change := range map[string]func(*config.NodeConfig){
		"replica": func(c *config.NodeConfig) { c.Data = other.Data },
		"group": func(c *config.NodeConfig) {
			c.Data = filepath.Join(layout.Directory, "coordinator-1", config.DataDirectory)
		},
		"cluster": func(c *config.NodeConfig) { c.Cluster = "000102030405060708090a0b0c0d0e0f" },
	} {
		changed := *cfg
		change(&changed)
		_, err := StartNode(&changed, NodeOptions{})
		var refused *datadir.IdentityError
		require.ErrorAs(t, err, &refused)
		require.Equal(t, field, refused.Field)
	}
}

// TestLogFormatCannotChange: init creates the log in the format of the layout, and a node that is later configured with
// another format does not start.
func TestLogFormatCannotChange(t *testing.T) {
	for log, other := range map[string]string{"": "bbolt", "bbolt": "wal", "wal": "bbolt"} {
		layout := localLayout(t)
		layout.Log = log
		done, err := provision.Initialise(layout)
		require.NoError(t, err)
		cfg, err := config.ReadNodeConfig(done.Nodes[1])
		require.NoError(t, err)
		running, err := StartNode(cfg, NodeOptions{})
		require.NoError(t, err)
		require.NoError(t, running.Close())

		cfg.Log = other
		_, err = StartNode(cfg, NodeOptions{})
		var refused *storage.LogError
		require.ErrorAs(t, err, &refused)
		require.Equal(t, other, refused.Want.String())
		cfg.Log = ""
		running, err = StartNode(cfg, NodeOptions{})
		require.NoError(t, err, "as it was made")
		require.NoError(t, running.Close())
		layout.Log = other
		_, err = provision.Initialise(layout)
		require.ErrorIs(t, err, provision.ErrLayoutChanged)
	}
}

func TestRaftDirectoryKeepsItsLog(t *testing.T) {
	for log, want := range map[string]string{"": "wal", "wal": "wal", "bbolt": "raft-boltdb"} {
		layout := localLayout(t)
		layout.Backend, layout.Log = config.BackendRaft, log
		done, err := provision.Initialise(layout)
		require.NoError(t, err)
		cfg, err := config.ReadNodeConfig(done.Nodes[1])
		require.NoError(t, err)
		for _, cfg.Log = range []string{"", "wal", "bbolt"} {
			running, err := StartNode(cfg, NodeOptions{})
			require.NoError(t, err)
			require.NoError(t, running.Close())
			stored, err := raft.OpenStorage(cfg.Data, raft.DurabilitySync)
			require.NoError(t, err)
			require.Equal(t, want, stored.Log())
			require.NoError(t, stored.Close())
		}
	}
}

func TestDirectoryInUseIsRefused(t *testing.T) {
	layout := localLayout(t)
	done, err := provision.Initialise(layout)
	require.NoError(t, err)
	cfg, err := config.ReadNodeConfig(done.Nodes[1])
	require.NoError(t, err)
	running, err := StartNode(cfg, NodeOptions{})
	require.NoError(t, err)
	require.Equal(t, cfg.Address(), running.Addr())
	_, err = StartNode(cfg, NodeOptions{})
	require.ErrorIs(t, err, datadir.ErrInUse)
	_, err = provision.Initialise(layout)
	require.NoError(t, err, "a running replica is no reason for init to complain")
	require.NoError(t, running.Close())
	require.NoError(t, running.Close())
}

func TestPlaintextBeyondLoopbackIsRefused(t *testing.T) {
	layout := localLayout(t)
	done, err := provision.Initialise(layout)
	require.NoError(t, err)
	cfg, err := config.ReadNodeConfig(done.Nodes[1])
	require.NoError(t, err)
	cfg.Listen = "0.0.0.0:0"
	_, err = StartNode(cfg, NodeOptions{})
	var refused *rpc.InsecureListenError
	require.ErrorAs(t, err, &refused)
	running, err := StartNode(cfg, NodeOptions{Insecure: true})
	require.NoError(t, err)
	require.NoError(t, running.Close())
}

// TestGroupsInOneProcess: replicas of two groups serve behind one address, and do so again after a restart.
func TestGroupsInOneProcess(t *testing.T) {
	layout := sharedLayout(t)
	set, err := provision.Initialise(layout)
	require.NoError(t, err)
	alone, err := StartNode(readAll(t, set.Nodes[2])[0], NodeOptions{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, alone.Close()) })
	for round := range 2 {
		configs := readAll(t, set.Nodes[:2]...)
		configs[1].Admin = "127.0.0.1:0"
		shared, err := StartReplicas(configs, NodeOptions{})
		require.NoError(t, err)
		require.NoError(t, operator.AwaitHealthy(t.Context(), layout.Groups()))
		connected, err := clerk.Dial(t.Context(), clerk.Options{Coordinators: []string{shared.Addr()}})
		require.NoError(t, err)
		for _, oid := range []string{"a", "b", "c", "d", "e"} {
			if round > 0 {
				value, err := connected.Get(t.Context(), oid)
				require.NoError(t, err)
				require.Equal(t, oid, string(value))
			}
			require.NoError(t, connected.Put(t.Context(), oid, []byte(oid)))
		}
		require.NoError(t, connected.Close())
		requireMetrics(t, shared.AdminAddr())
		_, err = StartNode(readAll(t, set.Nodes[1])[0], NodeOptions{})
		require.Error(t, err, "it runs already")
		require.NoError(t, shared.Close())
	}
	require.NoError(t, os.RemoveAll(filepath.Join(filepath.Dir(set.Nodes[1]), config.DataDirectory)))
	_, err = StartReplicas(readAll(t, set.Nodes[:2]...), NodeOptions{})
	require.Error(t, err, "one replica has no data")
	again, err := StartNode(readAll(t, set.Nodes[0])[0], NodeOptions{})
	require.NoError(t, err, "the other one was closed again")
	require.NoError(t, again.Close())
}

// requireMetrics checks that an admin port has metrics of both groups.
func requireMetrics(t *testing.T, address string) {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get("http://" + address + "/metrics")
	require.NoError(t, err)
	text, err := io.ReadAll(response.Body)
	require.NoError(t, errors.Join(err, response.Body.Close()))
	for _, group := range []string{"0", "1"} {
		require.Contains(t, string(text), `viewline_serving{group="`+group+`",replica="1"} 1`)
	}
}

// copyOver copies a tree over another as cp -r does: it overwrites files and removes none.
func copyOver(t *testing.T, from, to string) {
	t.Helper()
	require.NoError(t, fs.WalkDir(os.DirFS(from), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return errors.Join(err, os.MkdirAll(filepath.Join(to, name), 0o700))
		}
		content, err := os.ReadFile(filepath.Join(from, name))
		return errors.Join(err, os.WriteFile(filepath.Join(to, name), content, 0o600))
	}))
}

// withNode runs the replicas of these files in one node while use runs.
func withNode(t *testing.T, network Network, files []string, use func(context.Context, *clerk.Clerk)) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	running, err := StartReplicas(readAll(t, files...), NodeOptions{Network: network})
	require.NoError(t, err)
	defer func() { require.NoError(t, running.Close()) }()
	connected, err := clerk.Dial(ctx, clerk.Options{Coordinators: []string{running.Addr()}, DialOptions: DialThrough(network, "")})
	require.NoError(t, err)
	defer func() { require.NoError(t, connected.Close()) }()
	use(ctx, connected)
}

func TestCopyingTheOutputOfInitAgainLosesNothing(t *testing.T) {
	for _, kind := range []struct{ backend, log string }{{config.BackendVR, "wal"}, {config.BackendVR, "bbolt"}, {config.BackendRaft, ""}} {
		t.Run(kind.backend+" "+kind.log, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network, original := memnet.New(), tempdir.New(t)
				layout, err := config.LayoutOn(network, tempdir.New(t), 1, 1, 1)
				require.NoError(t, err)
				layout.ShareNodes()
				layout.Backend, layout.Log = kind.backend, kind.log
				set, err := provision.Initialise(layout)
				require.NoError(t, err)
				copyOver(t, layout.Directory, original)

				withNode(t, network, set.Nodes, func(ctx context.Context, c *clerk.Clerk) {
					require.NoError(t, c.Put(ctx, "before", []byte("v")))
					copyOver(t, original, layout.Directory) // over the running node
					require.NoError(t, c.Put(ctx, "after", []byte("v")))
				})
				copyOver(t, original, layout.Directory)
				withNode(t, network, set.Nodes, func(ctx context.Context, c *clerk.Clerk) {
					for _, key := range []string{"before", "after"} {
						_, err := c.Get(ctx, key)
						require.NoError(t, err)
					}
				})
			})
		})
	}
}

func TestCopyingTheOutputOfInitAgainUndoesNoUpgradeOrRestore(t *testing.T) {
	data, original := tempdir.New(t), tempdir.New(t)
	identity := datadir.Identity{Format: datadir.FormatFirst, Cluster: [16]byte{1}, Group: 1, Replica: 1, Incarnation: 1}
	require.NoError(t, datadir.Create(data, identity))
	require.NoError(t, datadir.MarkRestoring(data))
	copyOver(t, data, original)
	directory, err := datadir.Open(data, identity)
	require.NoError(t, err)
	require.NoError(t, errors.Join(directory.RaiseFormat(datadir.FormatNewest), directory.Close()))
	require.NoError(t, datadir.MarkRestored(data))

	copyOver(t, original, data)
	directory, err = datadir.Open(data, identity)
	require.NoError(t, err)
	require.NoError(t, directory.Close())
	stored, err := datadir.ReadIdentity(data)
	require.NoError(t, err)
	require.EqualValues(t, datadir.FormatNewest, stored.Format)
	require.False(t, datadir.IsRestoring(data))
}
