package provision

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/config"
)

// sharedLayout returns a layout with two groups of one replica, and a third one elsewhere.
func sharedLayout(t *testing.T) *config.Layout {
	t.Helper()
	layout, err := config.LocalLayout(t.TempDir(), 1, 2, 1)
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

func TestShareNodes(t *testing.T) {
	layout, err := config.LocalLayout(t.TempDir(), 1, 2, 3)
	require.NoError(t, err)
	layout.ShareNodes()
	require.NoError(t, layout.Validate())
	require.Equal(t, layout.Coordinator[0], layout.Shards[0].Replicas[0])
	require.Equal(t, layout.Shards[0].Replicas, layout.Shards[1].Replicas)
	set, err := Initialise(layout)
	require.NoError(t, err)
	require.Len(t, set.Nodes, 7, "each replica has a directory")
	processes, err := config.Processes(set.Nodes...)
	require.NoError(t, err)
	var files [][]string
	for _, process := range processes {
		files = append(files, process.Files)
		require.NoError(t, config.CheckSameProcess(process.Files, process.Configs))
		for _, file := range process.Files {
			files, err := config.FilesOfProcess(file)
			require.NoError(t, err)
			require.Equal(t, process.Files, files)
		}
	}
	require.Equal(t, [][]string{{set.Nodes[0], set.Nodes[1], set.Nodes[4]}, {set.Nodes[2], set.Nodes[5]}, {set.Nodes[3], set.Nodes[6]}}, files)
}

// A process-wide setting must be equal in all files that set it.
func TestMergeProcessSettings(t *testing.T) {
	set, err := Initialise(sharedLayout(t))
	require.NoError(t, err)
	for name, test := range map[string]struct {
		change func(first, second *config.NodeConfig)
		want   config.ProcessSettings // apart from the address
		says   string
	}{
		"nothing is set":   {func(_, _ *config.NodeConfig) {}, config.ProcessSettings{}, ""},
		"one file decides": {func(a, b *config.NodeConfig) { a.Admin, b.Listen, b.SessionsMax = "127.0.0.1:1", "127.0.0.1:2", 3 }, config.ProcessSettings{Listen: "127.0.0.1:2", Admin: "127.0.0.1:1", SessionsMax: 3}, ""},
		"all say the same": {func(a, b *config.NodeConfig) { a.SessionsMax, b.SessionsMax = 3, 3 }, config.ProcessSettings{SessionsMax: 3}, ""},
		"two limits":       {func(a, b *config.NodeConfig) { a.SessionsMax, b.SessionsMax = 3, 4 }, config.ProcessSettings{}, "sessions_max is 3 in one.toml and 4 in other.toml"},
		"two certificates": {func(a, b *config.NodeConfig) {
			a.TLS, b.TLS = &config.TLS{Directory: "/a"}, &config.TLS{Directory: "/b"}
		}, config.ProcessSettings{}, "[tls] is /a require in one.toml"},
		"two admin ports": {func(a, b *config.NodeConfig) { a.Admin, b.Admin = "127.0.0.1:1", "127.0.0.1:2" }, config.ProcessSettings{}, "admin is 127.0.0.1:1 in one.toml"},
		"two listeners":   {func(a, b *config.NodeConfig) { a.Listen, b.Listen = "127.0.0.1:1", "127.0.0.1:2" }, config.ProcessSettings{}, "listen is 127.0.0.1:1 in one.toml"},
		"two clusters":    {func(a, _ *config.NodeConfig) { a.Cluster = "000102030405060708090a0b0c0d0e0f" }, config.ProcessSettings{}, "cluster is 0001"},
		"two addresses":   {func(a, _ *config.NodeConfig) { *a = *readAll(t, set.Nodes[2])[0] }, config.ProcessSettings{}, "run replicas with different addresses in separate processes"},
		"one group":       {func(a, b *config.NodeConfig) { *a = *b }, config.ProcessSettings{}, "one.toml and other.toml both belong to shard 1"},
	} {
		t.Run(name, func(t *testing.T) {
			configs := readAll(t, set.Nodes[:2]...)
			test.change(configs[0], configs[1])
			got, err := config.MergeProcessSettings([]string{"one.toml", "other.toml"}, configs)
			if test.says != "" {
				require.ErrorIs(t, err, config.ErrConfig)
				require.ErrorContains(t, err, test.says)
				return
			}
			require.NoError(t, err)
			test.want.Address = configs[0].Address()
			if test.want.Listen == "" {
				test.want.Listen = test.want.Address
			}
			require.Equal(t, &test.want, got)
		})
	}
	_, err = config.MergeProcessSettings(nil, nil)
	require.ErrorIs(t, err, config.ErrConfig)
	file := set.Nodes[0]
	require.ErrorContains(t, config.CheckSameProcess([]string{file, filepath.Dir(file) + "/./" + config.NodeFile}, readAll(t, file, file)), "is given twice")
}
