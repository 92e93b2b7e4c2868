package servercmd

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

func TestNodeConfigPrecedence(t *testing.T) {
	layout, err := cluster.LocalLayout(t.TempDir(), 1, 1, 1)
	require.NoError(t, err)
	done, err := cluster.Initialise(layout)
	require.NoError(t, err)
	file := done.Nodes[1]
	cfg, err := (&nodeFlags{config: file}).read("shardserver")
	require.NoError(t, err)
	require.Equal(t, cfg.Address(), cfg.Listen)
	cfg, err = (&nodeFlags{config: file, listen: "127.0.0.1:9", data: "/elsewhere"}).read("shardserver")
	require.NoError(t, err)
	require.Equal(t, []string{"127.0.0.1:9", "/elsewhere"}, []string{cfg.Listen, cfg.Data})

	for _, peers := range []map[string]string{{"one": "127.0.0.1:9"}, {"1": "127.0.0.1:9"}, {"2": "nowhere"}} {
		_, err = (&nodeFlags{config: file, peers: peers}).read("shardserver")
		code, _ := cli.Classify(err, "viewline")
		require.Equal(t, cli.ExitUsage, code, err)
	}
}

func TestNodeFindsTheFilesInDirectories(t *testing.T) {
	t.Chdir(t.TempDir())
	layout, err := cluster.LocalLayout("d", 1, 1, 1)
	require.NoError(t, err)
	layout.Shards[0].Replicas[0].Address = layout.Coordinator[0].Address
	_, err = cluster.Initialise(layout)
	require.NoError(t, err)
	want := []string{"d/coordinator-1/node.toml", "d/shard-1-1/node.toml"}
	for _, paths := range [][]string{{"d"}, {"d/coordinator-1", "d/shard-1-1/"}, want} {
		files, err := (&app{new(cli.App)}).nodeFiles(paths)
		require.NoError(t, err)
		require.Equal(t, want, files)
	}
	_, err = (&app{new(cli.App)}).nodeFiles([]string{"d/shard-1-1/data"})
	require.ErrorContains(t, err, "there is no node.toml")
}
