package provision

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestMain(m *testing.M) { testutil.Main(m) }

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
	path := filepath.Join(t.TempDir(), "cluster.toml")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func localLayout(t *testing.T) *config.Layout {
	t.Helper()
	layout, err := config.LocalLayout(filepath.Join(t.TempDir(), "cluster"), 1, 1, 3)
	require.NoError(t, err)
	return layout
}

// contents returns the contents of all files below a directory.
func contents(t *testing.T, directory string) map[string]string {
	t.Helper()
	files := map[string]string{}
	require.NoError(t, filepath.WalkDir(directory, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := os.ReadFile(path)
		files[path] = string(text)
		return err
	}))
	return files
}

func TestInitialiseTwiceChangesNothing(t *testing.T) {
	layout := localLayout(t)
	first, err := Initialise(layout)
	require.NoError(t, err)
	require.True(t, first.Changed)
	require.Len(t, first.Nodes, 4)
	before := contents(t, layout.Directory)
	require.NotEmpty(t, before)

	second, err := Initialise(layout)
	require.NoError(t, err)
	require.False(t, second.Changed)
	require.Equal(t, first.Cluster, second.Cluster)
	require.Equal(t, before, contents(t, layout.Directory))
	for _, file := range second.Nodes {
		cfg, err := config.ReadNodeConfig(file)
		require.NoError(t, err)
		require.Equal(t, first.Cluster, cfg.Cluster)
		require.Equal(t, filepath.Join(filepath.Dir(file), "data"), cfg.Data)
	}
}

func TestInitialiseResumesInterruptedRun(t *testing.T) {
	layout := localLayout(t)
	first, err := Initialise(layout)
	require.NoError(t, err)
	// As if the run had been interrupted while the last node was set up.
	require.NoError(t, os.Remove(filepath.Join(layout.Directory, doneFile)))
	require.NoError(t, os.Remove(first.Nodes[3]))
	second, err := Initialise(layout)
	require.NoError(t, err)
	require.True(t, second.Changed)
	require.Equal(t, first, &InitResult{Cluster: second.Cluster, Nodes: second.Nodes, Changed: true})
	require.FileExists(t, first.Nodes[3])
}

// A directory that an older release has left keeps its format until a node migrates it.
func TestInitialiseCreatesTheCurrentFormats(t *testing.T) {
	formats := func(layout *config.Layout) (formats []uint32) {
		done, err := Initialise(layout)
		require.NoError(t, err)
		for _, file := range done.Nodes {
			identity, err := datadir.ReadIdentity(filepath.Join(filepath.Dir(file), config.DataDirectory))
			require.NoError(t, err)
			formats = append(formats, identity.Format)
		}
		return formats
	}
	require.Equal(t, []uint32{7, 10, 10, 10}, formats(localLayout(t)))

	interrupted := localLayout(t)
	id, err := loadOrCreateID(filepath.Join(interrupted.Directory, idFile))
	require.NoError(t, err)
	older := config.NodeConfigs(interrupted, id)[2]
	require.NoError(t, createDataDirectory(filepath.Join(interrupted.Directory, "shard-1-2", config.DataDirectory), older, 1))
	for range 2 {
		require.Equal(t, []uint32{7, 10, 1, 10}, formats(interrupted))
	}
}

func TestInitialiseRefusesAnotherLayout(t *testing.T) {
	layout := localLayout(t)
	_, err := Initialise(layout)
	require.NoError(t, err)
	changed := *layout
	changed.Shards = []config.ShardLayout{{ID: 1, Replicas: layout.Shards[0].Replicas[:2]}}
	_, err = Initialise(&changed)
	require.ErrorIs(t, err, ErrLayoutChanged)
	grown := *layout
	grown.Shards = append(grown.Shards, config.ShardLayout{ID: 2, Replicas: []config.Member{{Replica: 1, Address: "127.0.0.1:9"}}})
	_, err = Initialise(&grown)
	require.ErrorIs(t, err, ErrLayoutChanged)
}

// TestInitialiseAfterAMemberLeft: the directory of a removed member may be deleted, and init reports that it is
// missing. Changes that an operator may make in a node's file do not count as a different layout.
func TestInitialiseAfterAMemberLeft(t *testing.T) {
	layout := localLayout(t)
	first, err := Initialise(layout)
	require.NoError(t, err)
	left := filepath.Dir(first.Nodes[3])
	require.NoError(t, os.RemoveAll(left))
	text, err := os.ReadFile(first.Nodes[0])
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(first.Nodes[0], append([]byte("admin = \"127.0.0.1:0\"\nsessions_max = 9\nmemory = \"1GiB\"\n"), text...), 0o600))
	again, err := Initialise(layout)
	require.NoError(t, err)
	require.False(t, again.Changed)
	require.Equal(t, []string{filepath.Base(left)}, again.Missing)
	require.Len(t, again.Nodes, len(first.Nodes)-1)
	require.NoDirExists(t, left)
}

func TestPinsCannotChangeAfterInit(t *testing.T) {
	layout := localLayout(t)
	layout.Pins = []config.Pin{{OID: "a", Shard: 1}}
	_, err := Initialise(layout)
	require.NoError(t, err)
	again, err := Initialise(layout)
	require.NoError(t, err)
	require.False(t, again.Changed)
	layout.Pins = nil
	_, err = Initialise(layout)
	require.ErrorIs(t, err, ErrLayoutChanged)
}

// TestLayoutLeasesReachEveryNode: leases are off by default, and the files say so.
func TestLayoutLeasesReachEveryNode(t *testing.T) {
	const raft = "backend = \"raft\"\n"
	for text, want := range map[string]*bool{
		"": new(false), "leases = false\n": new(false), "leases = true\n": new(true),
		raft: new(false), raft + "leases = true\n": new(true),
	} {
		layout, err := config.ReadLayout(writeLayout(t, text+goodLayout))
		require.NoError(t, err)
		set, err := Initialise(layout)
		require.NoError(t, err)
		require.Len(t, set.Nodes, 3)
		for _, file := range set.Nodes {
			cfg, err := config.ReadNodeConfig(file)
			require.NoError(t, err)
			require.Equal(t, want, cfg.Leases)
			require.Equal(t, *want, config.UsesLeases(cfg))
		}
	}
}

// Releases up to 1.4.0 had leases by default: on VR without a key, and on Raft with `leases = true`.
func TestLeasesOfAnEarlierReleaseAreNoRequest(t *testing.T) {
	for _, backend := range []string{config.BackendVR, config.BackendRaft} {
		for _, written := range []string{"", "leases = true\n"} {
			layout := localLayout(t)
			layout.Backend = backend
			set, err := Initialise(layout)
			require.NoError(t, err)
			for _, file := range set.Nodes {
				text, err := config.ReadText(file)
				require.NoError(t, err)
				require.Contains(t, text, "leases = false\n")
				text = strings.Replace(text, "leases = false\n", written, 1)
				require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
			}
			for notes, leases := range []*bool{nil, new(true)} {
				layout.Leases = leases
				set, err = Initialise(layout)
				require.NoError(t, err)
				require.Len(t, set.Ignored, notes)
			}
			requireOnlyRequestsChangeLeases(t, set.Nodes[0])
		}
	}
}

// requireOnlyRequestsChangeLeases starts from a node.toml without a request, and applies the flags of several starts.
func requireOnlyRequestsChangeLeases(t *testing.T, file string) {
	for i, start := range []struct {
		settings map[string]string
		want     bool
	}{
		{nil, false},
		{map[string]string{"leases": "true"}, true},
		{nil, true},
		{map[string]string{"view_change": "1s"}, true},
		{map[string]string{"leases": "false"}, false},
		{nil, false},
	} {
		cfg, err := config.UpdateNodeConfig(file, start.settings)
		require.NoError(t, err)
		require.Equal(t, start.want, config.UsesLeases(cfg), "start %d", i)
	}
}

// TestLayoutMemoryReachesShards: init writes the limit into the files of the shards, and reading them gives the same.
func TestLayoutMemoryReachesShards(t *testing.T) {
	for text, want := range map[string]config.Size{"": config.MemoryAuto, "memory = \"1.5GiB\"\n": 3 << 29, "memory = 0\n": 0} {
		layout, err := config.ReadLayout(writeLayout(t, text+goodLayout))
		require.NoError(t, err)
		done, err := Initialise(layout)
		require.NoError(t, err)
		for _, file := range done.Nodes {
			cfg, err := config.ReadNodeConfig(file)
			require.NoError(t, err)
			if cfg.Group == config.CoordinatorGroup {
				require.Zero(t, cfg.Memory)
				continue
			}
			require.Equal(t, want, cfg.Memory, text)
		}
	}
}

// A group may have one witness, in addition to one to three replicas with a state. init writes the witness to the
// files of all nodes.
func TestLayoutWitnesses(t *testing.T) {
	for name, test := range map[string]struct {
		replicas, witnesses int
		refusal             string
	}{
		"two and a witness":    {3, 1, ""},
		"one and a witness":    {2, 1, ""},
		"three and a witness":  {4, 1, ""},
		"four and a witness":   {5, 1, "shard 1 has a witness and 4 other replicas; a witness requires 1 to 3 others"},
		"nobody with a state":  {1, 1, "shard 1 has a witness and 0 other replicas"},
		"more than one":        {3, 2, "shard 1 has 2 witnesses"},
		"nobody but witnesses": {2, 2, "shard 1 has 2 witnesses"},
	} {
		layout, err := config.LocalLayout(t.TempDir(), 1, 1, test.replicas)
		require.NoError(t, err, name)
		for n := range test.witnesses {
			layout.Shards[0].Replicas[n].Witness = true
		}
		set, err := Initialise(layout)
		if test.refusal != "" {
			require.ErrorIs(t, err, config.ErrConfig, name)
			require.ErrorContains(t, err, test.refusal, name)
			continue
		}
		require.NoError(t, err, name)
		for n, file := range set.Nodes[1:] {
			cfg, err := config.ReadNodeConfig(file)
			require.NoError(t, err, name)
			require.Equal(t, layout.Shards[0].Replicas, cfg.Members, name)
			require.Equal(t, n == 0, config.IsWitness(cfg), name)
			cfg.Peers = []config.Member{{Replica: cfg.Members[1-min(n, 1)].Replica, Address: "127.0.0.1:9", Witness: true}}
			require.ErrorIs(t, cfg.Validate(), config.ErrConfig, "%s: a peer is an address", name)
		}
		first, err := config.InitialShardMap(config.NodeConfigs(layout, set.Cluster)[0])
		require.NoError(t, err, name)
		shards := first.GetShards()
		require.True(t, shards[0].GetMembers()[0].GetWitness() && !shards[0].GetMembers()[1].GetWitness(), name)
	}
	layout, err := config.LocalLayout(t.TempDir(), 1, 2, 3)
	require.NoError(t, err)
	layout.MarkWitnesses()
	require.Equal(t, []uint32{0, 3, 3}, []uint32{
		config.WitnessOf(layout.Coordinator), config.WitnessOf(layout.Shards[0].Replicas), config.WitnessOf(layout.Shards[1].Replicas),
	})
}

// TestEditedNodeFileIsReadable: a file written by init can still be read after it was saved by an editor.
func TestEditedNodeFileIsReadable(t *testing.T) {
	layout, err := config.ReadLayout(writeLayout(t, goodLayout))
	require.NoError(t, err)
	set, err := Initialise(layout)
	require.NoError(t, err)
	text, err := os.ReadFile(set.Nodes[1])
	require.NoError(t, err)
	want, err := config.ReadNodeConfig(set.Nodes[1])
	require.NoError(t, err)
	edited := "\ufeff" + strings.ReplaceAll(strings.Replace(string(text), `backend = "vr"`, `Backend = "VR"`, 1), "\n", "\r\n")
	path := filepath.Join(filepath.Dir(set.Nodes[1]), "edited.toml")
	require.NoError(t, os.WriteFile(path, []byte(edited), 0o600))
	have, err := config.ReadNodeConfig(path)
	require.NoError(t, err)
	require.Equal(t, want, have)
}

func TestHistoryOfANewCluster(t *testing.T) {
	for line, want := range map[string]string{
		``: "auto", `History = " Auto "`: "auto", `history = "2m"`: "2m0s", `timeouts.snapshot = "5m"`: "5m0s",
	} {
		layout, err := config.ReadLayout(writeLayout(t, line+goodLayout))
		require.NoError(t, err)
		for range 2 {
			set, err := Initialise(layout)
			require.NoError(t, err)
			require.Empty(t, set.Ignored, line)
			cfg, err := config.ReadNodeConfig(set.Nodes[1])
			require.NoError(t, err)
			require.Equal(t, want, config.Settings(cfg)["history"], line)
		}
	}
}
