package cluster_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication/raft"
	"github.com/viewline/viewline/replication/vr/storage"
)

// initialised sets up a cluster with one coordinator and this many shards of three, and reads the nodes' files.
func initialised(t *testing.T, shards int, change func(*cluster.Layout)) (*cluster.Layout, []*cluster.NodeConfig) {
	t.Helper()
	layout, err := config.LayoutOn(network, tempdir.New(t), 1, shards, 3)
	require.NoError(t, err)
	change(layout)
	return layout, initialise(t, layout)
}

func initialise(t *testing.T, layout *cluster.Layout) (configs []*cluster.NodeConfig) {
	t.Helper()
	done, err := cluster.Initialise(layout)
	require.NoError(t, err)
	for _, file := range done.Nodes {
		config, err := cluster.ReadNodeConfig(file)
		require.NoError(t, err)
		configs = append(configs, config)
	}
	return configs
}

// startNodes starts nodes, which end with the test.
func startNodes(t *testing.T, options cluster.NodeOptions, configs ...*cluster.NodeConfig) {
	t.Helper()
	for _, config := range configs {
		running, err := cluster.StartNode(config, options)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, running.Close()) })
	}
}

// TestABackendForEachGroup: transactions work across shards and a coordinator with different backends.
func TestABackendForEachGroup(t *testing.T) { inVirtualTime(t, testABackendForEachGroup) }

func testABackendForEachGroup(t *testing.T) {
	layout, configs := initialised(t, 2, func(l *cluster.Layout) {
		l.Backend, l.CoordinatorBackend, l.Shards[0].Backend = cluster.BackendVR, cluster.BackendRaft, cluster.BackendRaft
	})
	startNodes(t, cluster.NodeOptions{Network: network}, configs...)
	require.NoError(t, operator.AwaitHealthy(within(t), layout.Groups(), onNetwork...))
	for _, r := range operator.Survey(within(t), layout.Groups(), onNetwork...) {
		want := []string{"raft", "wal"}
		if r.Group == 2 {
			want = []string{"vr", "wal"}
		}
		require.Equal(t, want, []string{r.Backend, r.Log})
	}
	connected, err := clerk.Dial(within(t), clerk.Options{DialOptions: onNetwork, Coordinators: []string{layout.Coordinator[0].Address}})
	require.NoError(t, err)
	defer func() { require.NoError(t, connected.Close()) }()
	oids := []string{onShard(connected, 1, "one"), onShard(connected, 2, "two")}
	for n := 1; n <= 20; n++ {
		require.NoError(t, advanceBoth(t.Context(), connected, oids, n))
	}
	again := initialise(t, layout)
	require.Equal(t, configs, again, "init changes nothing")
}

// TestDirectoryCannotChangeBackend: neither a node nor init accepts a data directory of the other backend, whatever the
// configuration says, and nothing in the directory is changed.
func TestDirectoryCannotChangeBackend(t *testing.T) {
	inVirtualTime(t, testDirectoryCannotChangeBackend)
}

func testDirectoryCannotChangeBackend(t *testing.T) {
	for made, other := range map[string]string{cluster.BackendVR: cluster.BackendRaft, cluster.BackendRaft: cluster.BackendVR} {
		testutil.Step(t, made, func(t *testing.T) {
			layout, configs := initialised(t, 1, func(l *cluster.Layout) { l.Backend = made })
			before := filesBelow(t, layout.Directory)
			config := *configs[1]
			config.Backend = other
			_, err := cluster.StartNode(&config, cluster.NodeOptions{Network: network})
			require.ErrorIs(t, err, cluster.ErrBackend)
			require.ErrorContains(t, err, config.Data+" was created for backend "+made)
			require.ErrorContains(t, err, `set backend = "`+made+`" again`)

			changed := *layout
			changed.Backend = other
			_, err = cluster.Initialise(&changed)
			require.ErrorIs(t, err, cluster.ErrLayoutChanged)
			require.ErrorContains(t, err, "has backend "+made+", but the layout has "+other)
			require.Equal(t, before, filesBelow(t, layout.Directory))

			for _, config := range configs { // as if init had been interrupted, and then run again with another backend
				require.NoError(t, os.Remove(filepath.Join(filepath.Dir(config.Data), cluster.NodeFile)))
			}
			require.NoError(t, os.Remove(filepath.Join(layout.Directory, "cluster-initialised")))
			before = filesBelow(t, layout.Directory)
			_, err = cluster.Initialise(&changed)
			require.ErrorIs(t, err, cluster.ErrBackend)
			require.Equal(t, before, filesBelow(t, layout.Directory))
			require.Equal(t, configs, initialise(t, layout), "init completes with the original backend")
			startNodes(t, cluster.NodeOptions{Network: network}, configs[1])
		})
	}
}

// The backends' storage packages detect this too, for programs that use them directly.
func TestStorageRejectsOtherBackendsDirectory(t *testing.T) {
	one, other := tempdir.New(t), tempdir.New(t)
	require.NoError(t, storage.Create(one))
	require.NoError(t, raft.Create(other, raft.DurabilitySync))
	require.ErrorIs(t, raft.Create(one, raft.DurabilitySync), raft.ErrExists)
	_, err := raft.OpenStorage(one, raft.DurabilitySync)
	require.ErrorIs(t, err, raft.ErrNoStorage)
	require.ErrorContains(t, err, "Viewstamped Replication")
	require.ErrorIs(t, storage.Create(other), storage.ErrFormatted)
	_, err = storage.Open(other, storage.Options{})
	require.ErrorIs(t, err, storage.ErrNotFormatted)
	require.ErrorContains(t, err, "belongs to a Raft replica")
	for directory, want := range map[string][]bool{one: {true, false}, other: {false, true}} {
		vr, err := storage.Exists(directory)
		require.NoError(t, err)
		raft, err := raft.HasStorage(directory)
		require.NoError(t, err)
		require.Equal(t, want, []bool{vr, raft})
	}
}

// TestMixedBackendsDoNotCommunicate: in a group of three, two replicas have one backend, and the third has the
// other, for which its directory was created. The two continue to work, the third takes part in nothing, and the
// log and the status describe the problem.
func TestMixedBackendsDoNotCommunicate(t *testing.T) {
	inVirtualTime(t, testMixedBackendsDoNotCommunicate)
}

func testMixedBackendsDoNotCommunicate(t *testing.T) {
	for most, odd := range map[string]string{cluster.BackendVR: cluster.BackendRaft, cluster.BackendRaft: cluster.BackendVR} {
		testutil.Step(t, most, func(t *testing.T) {
			layout, configs := initialised(t, 1, func(l *cluster.Layout) { l.Backend = most })
			twin := *layout
			twin.Backend, twin.Directory = odd, tempdir.New(t)
			id, err := os.ReadFile(filepath.Join(layout.Directory, "cluster-id"))
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(filepath.Join(twin.Directory, "cluster-id"), id, 0o600))
			configs[3] = initialise(t, &twin)[3]
			said, options := &lines{}, cluster.NodeOptions{Network: network}
			options.Logger = said.logger()
			startNodes(t, options, configs...)

			connected, err := clerk.Dial(within(t), clerk.Options{DialOptions: onNetwork, Coordinators: []string{layout.Coordinator[0].Address}})
			require.NoError(t, err)
			defer func() { require.NoError(t, connected.Close()) }()
			put(t, connected, "a", "1")
			requireValue(t, connected, "a", "1")
			var replicas []operator.Replica
			require.NoError(t, operator.Poll(within(t), func() error {
				replicas = operator.Survey(within(t), layout.Groups(), onNetwork...)[1:]
				for i := range replicas {
					if r := &replicas[i]; r.Error != "" || r.NodeCounters["peers_dropped_other_backend"] == 0 && r.Replica == 3 {
						return errors.New("not all have met yet")
					}
				}
				return nil
			}))
			require.Equal(t, []any{uint64(0), false, odd}, []any{replicas[2].Commit, replicas[2].Serving, replicas[2].Backend})
			sentence := operator.Assess(replicas).Sentence
			require.Contains(t, sentence, "replica 3 was created with backend "+odd+", but its group uses "+most)
			testutil.Within(t, func() bool { return said.has("another backend", "there="+most, "here="+odd) }, testTimeout, 10*time.Millisecond)
			for i := range replicas {
				require.Empty(t, replicas[i].Failure)
			}
		})
	}
}

// TestRaftRejectsUnsupportedSettings: unsupported settings are refused before anything is created, with advice.
func TestRaftRejectsUnsupportedSettings(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*cluster.Layout)
		says   string
	}{
		{"async", func(l *cluster.Layout) { l.Durability = "async" }, "use \"sync\" or \"memory\""},
		{"a witness", func(l *cluster.Layout) { l.Shards[0].Replicas[1].Witness = true }, "remove the witness key"},
		{"hope", func(l *cluster.Layout) { l.Durability = "hope" }, `durability "hope"`},
	} {
		t.Run(c.name, func(t *testing.T) {
			layout, err := config.LayoutOn(network, filepath.Join(tempdir.New(t), "cluster"), 3, 1, 3)
			require.NoError(t, err)
			layout.Shards[0].Backend = cluster.BackendRaft
			c.change(layout)
			_, err = cluster.Initialise(layout)
			require.ErrorIs(t, err, cluster.ErrConfig)
			require.ErrorContains(t, err, c.says)
			require.NoDirExists(t, layout.Directory)
			if c.name != "hope" {
				require.ErrorContains(t, err, "shard 1 uses backend raft")
				layout.Shards[0].Backend = ""
				require.NoError(t, layout.Validate(), "Viewstamped Replication has it")
			}
		})
	}
	_, err := cluster.Start(t.Context(), cluster.Options{Network: network, Directory: tempdir.New(t), Backend: cluster.BackendRaft, Witnesses: true})
	require.ErrorIs(t, err, cluster.ErrConfig)
	_, err = cluster.Start(t.Context(), cluster.Options{
		Network: network, Directory: tempdir.New(t), Backend: cluster.BackendRaft, Tuning: cluster.Tuning{ViewChangeTimeoutMin: time.Second, ViewChangeTimeoutMax: 3 * time.Second},
	})
	require.ErrorIs(t, err, cluster.ErrConfig)
	require.ErrorContains(t, err, "3s is not twice 1s")
}

// TestRaftIsNotForced: the command refuses before it examines any directory.
func TestRaftIsNotForced(t *testing.T) {
	_, configs := initialised(t, 1, func(l *cluster.Layout) { l.Backend = cluster.BackendRaft })
	var directories []string
	for _, config := range configs[1:] {
		directories = append(directories, filepath.Dir(config.Data))
	}
	_, err := cluster.PlanForce(directories)
	require.ErrorIs(t, err, cluster.ErrForceBackend)
	require.ErrorContains(t, err, "shard 1 uses backend raft")
}

// TestJoinUsesTheGroupsBackend: Join uses the backend of the group, and a replica that is configured
// with another one takes part in nothing.
func TestJoinUsesTheGroupsBackend(t *testing.T) {
	inVirtualTime(t, testJoinUsesTheGroupsBackend)
}

func testJoinUsesTheGroupsBackend(t *testing.T) {
	c := startOn(t, cluster.BackendRaft, cluster.Options{Coordinators: 1, Shards: 1})
	options := cluster.JoinOptions{Dial: onNetwork, Groups: c.Groups(), Group: 1, Address: "127.0.0.1:9", Parent: tempdir.New(t), Witness: true}
	_, err := cluster.Join(within(t), options)
	require.ErrorIs(t, err, cluster.ErrConfig)
	require.ErrorContains(t, err, "does not support witnesses")
	require.Empty(t, filesBelow(t, options.Parent))
	options.Witness = false
	options.Address, err = config.FreeAddressOn(network)
	require.NoError(t, err)
	joined, err := cluster.Join(within(t), options)
	require.NoError(t, err)
	config, err := cluster.ReadNodeConfig(joined.Node)
	require.NoError(t, err)
	require.Equal(t, []string{"raft", "sync", "wal"}, []string{config.Backend, config.Durability, config.Log})
	require.Equal(t, new(false), config.Leases)

	require.NoError(t, os.RemoveAll(config.Data))
	text, err := os.ReadFile(joined.Node)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(joined.Node, []byte(strings.Replace(string(text), `backend = "raft"`, `backend = "vr"`, 1)), 0o600))
	_, err = cluster.Join(within(t), options)
	require.NoError(t, err)
	config, err = cluster.ReadNodeConfig(joined.Node)
	require.NoError(t, err)
	require.Equal(t, "raft", config.Backend, "the group's own")
	require.NoError(t, os.RemoveAll(config.Data))

	config.Backend = cluster.BackendVR
	id, err := config.ClusterID()
	require.NoError(t, err)
	require.NoError(t, datadir.Create(config.Data, datadir.Identity{Cluster: id, Group: 1, Replica: 4, Incarnation: config.Incarnation}))
	require.NoError(t, storage.CreateLog(config.Data, storage.LogWAL))
	startNodes(t, cluster.NodeOptions{Network: network}, config)
	_, err = operator.ChangeMembers(within(t), c.Groups()[1], operator.Change{Add: []string{config.Address()}}, operator.ChangeOptions{Dial: onNetwork})
	require.ErrorIs(t, err, operator.ErrChange)
	require.ErrorContains(t, err, "created with backend vr, but group 1 uses raft")
	require.NoError(t, c.AwaitMembers(within(t), 1))
	require.Len(t, c.Groups()[1].Members, 3)
}
