package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/viewline/viewline/cluster"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

// These addresses are refused before anything is bound or created.
func TestStartRefusesBadAddresses(t *testing.T) {
	directory := filepath.Join(t.TempDir(), "data")
	for flags, want := range map[string]result{
		"--listen 127.0.0.1:0 --join 9":                         {code: cli.ExitUsage, err: "HOST:PORT of a node"},
		"--listen 127.0.0.1:0 --expect 3":                       {code: cli.ExitUsage, err: "number of different --join addresses"},
		"--listen 127.0.0.1:0 --shards 0":                       {code: cli.ExitUsage, err: "from 1 to 1024"},
		"--listen 127.0.0.1:0 --backend paxos":                  {code: cli.ExitUsage, err: "unknown backend"},
		"--listen 127.0.0.1:0 --durability async":               {code: cli.ExitUsage, err: "pass --join and --expect"},
		"--listen 127.0.0.1:0 --join 127.0.0.1:9 --for-restore": {code: cli.ExitUsage, err: "excludes --join"},
		"--listen 127.0.0.1:0 --join 127.0.0.1:9 --identity x":  {code: cli.ExitUsage, err: "ca.crt: no such file"},
		"--listen 127.0.0.1:0 --memory 5":                       {code: cli.ExitUsage, err: "not a size with a unit"},
		"--listen 127.0.0.1:0 --memory 1MB":                     {code: cli.ExitUsage, err: "need 32MiB or more"},
		"--listen 127.0.0.1:0 --history 25h":                    {code: cli.ExitUsage, err: "need 15s to 24h"},
		"--listen 127.0.0.1:0 --history 0s":                     {code: cli.ExitUsage, err: "need 15s to 24h"},
		"--listen 127.0.0.1:0 --leases maybe":                   {code: cli.ExitUsage, err: "need true or false"},
		"--listen 127.0.0.1:0 --election-timeout 0":             {code: cli.ExitUsage, err: "need a duration"},
		"--listen 127.0.0.1:0 --election-timeout 500":           {code: cli.ExitUsage, err: "missing unit"},
		"--listen 127.0.0.1:0 --election-timeout 100ms":         {code: cli.ExitUsage, err: "at least 150ms"},
		"--listen 127.0.0.1:0 --election-timeout 2m":            {code: cli.ExitUsage, err: "need 150ms to 1m"},
		"--listen 127.0.0.1:0 --election-timeout 1ms":           {code: cli.ExitUsage, err: "need 150ms to 1m"},
		"--listen 9":                 {code: cli.ExitUsage, err: "need HOST:PORT"},
		"--listen :0":                {code: cli.ExitRefused, err: "--insecure"},
		"--listen 0.0.0.0:0":         {code: cli.ExitRefused, err: "--insecure"},
		"--listen [::]:0 --insecure": {code: cli.ExitUsage, err: "--advertise"},
		"--listen 127.0.0.1:0 --advertise 0.0.0.0:9":   {code: cli.ExitUsage, err: "that clients use"},
		"--listen 127.0.0.1:0 --advertise 127.0.0.1:0": {code: cli.ExitUsage, err: "that clients use"},
	} {
		got := execute(t, "", append([]string{"start", "--dir", directory}, strings.Fields(flags)...)...)
		require.Equal(t, want.code, got.code, "%s: %s", flags, got.err)
		require.Contains(t, got.err, want.err, flags)
		require.NoDirExists(t, directory)
	}
}

func TestStartWarnsOfIgnoredVariables(t *testing.T) {
	t.Setenv("VIEWLINE_BACKEND", "raft")
	t.Setenv("VIEWLINE_SHARDS", "4")
	t.Setenv("VIEWLINE_PLACEMENT", "hash")
	got := execute(t, "", "start", "--listen=9", "--shards=2")
	require.Contains(t, got.err, "VIEWLINE_BACKEND is ignored; pass --backend")
	require.Equal(t, 1, strings.Count(got.err, "is ignored"), got.err)
}

func TestStartAndNodeExplainADirectoryCreatedByInit(t *testing.T) {
	t.Chdir(t.TempDir())
	require.Equal(t, cli.ExitOK, execute(t, "", "init", layoutFile(t, ".", "", "127.0.0.1:9001", "127.0.0.1:9002")).code)
	const second = "viewline node --config viewline-data/coordinator-2/node.toml --config viewline-data/shard-1-2/node.toml"

	got := execute(t, "", "start", "--listen", "127.0.0.1:0")
	require.Equal(t, cli.ExitRefused, got.code)
	require.Contains(t, got.err, "was created by viewline init; nothing was changed")
	require.Contains(t, got.err, second)

	got = execute(t, "", "node", "viewline-data")
	require.Equal(t, cli.ExitUsage, got.code)
	require.Contains(t, got.err, second)

	got = execute(t, "", "node", "--config", "cluster.toml")
	require.Equal(t, cli.ExitUsage, got.code)
	require.Contains(t, got.err, "run `viewline init cluster.toml`")
}

func TestNodeCommandsRejectBadFlags(t *testing.T) {
	layout, err := cluster.LocalLayout(t.TempDir(), 1, 1, 1)
	require.NoError(t, err)
	done, err := cluster.Initialise(layout)
	require.NoError(t, err)
	file := done.Nodes[1]
	got := execute(t, "", "coordinator", "--config", file)
	require.Equal(t, cli.ExitUsage, got.code)
	require.Contains(t, got.err, "viewline shardserver")
	got = execute(t, "", "shardserver", "--config", file, "--listen", "0.0.0.0:0")
	require.Equal(t, cli.ExitRefused, got.code, got.err)
	require.Contains(t, got.err, "--insecure")
	got = execute(t, "", "shardserver", "--config", file, "--log-level", "loud")
	require.Equal(t, cli.ExitUsage, got.code)
}
