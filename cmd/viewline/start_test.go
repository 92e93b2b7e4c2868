package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/server"
)

func TestStartListensWhereClientsLookFirst(t *testing.T) {
	flags := new(App).startCommand().Flags()
	require.Equal(t, "127.0.0.1:7001", flags.Lookup("listen").DefValue)
	require.Equal(t, "127.0.0.1:7001", DefaultCoordinators()[0])
	require.Equal(t, "viewline-data", flags.Lookup("dir").DefValue)
}

func TestStartPrintsWhatToTryNext(t *testing.T) {
	printed := func(address string, coordinators ...string) string {
		var out bytes.Buffer
		a := &App{Streams: Streams{Out: &out}, Coordinators: coordinators}
		require.NoError(t, a.writeStarted("data", &server.Standalone{Address: address, Created: true}))
		return out.String()
	}
	usual := DefaultCoordinators()
	require.Contains(t, printed(usual[0], usual...), "try:\n  viewline put greeting hello\n  viewline get greeting\n")
	require.Contains(t, printed(usual[0], "127.0.0.1:9"), "export VIEWLINE_COORDINATORS="+usual[0], "the variable names another cluster")
	require.Contains(t, printed(usual[1], usual...), "export VIEWLINE_COORDINATORS="+usual[1])
	require.Contains(t, printed("192.0.2.1:9", usual...), "viewline get --insecure greeting")
	t.Setenv("VIEWLINE_IDENTITY", "of-another-cluster")
	require.Contains(t, printed(usual[0], usual...), "unset VIEWLINE_IDENTITY\n")
}

// These addresses are refused before anything is bound or created.
func TestStartRefusesBadAddresses(t *testing.T) {
	directory := filepath.Join(t.TempDir(), "data")
	for flags, want := range map[string]result{
		"--listen 9":                 {code: ExitUsage, err: "need HOST:PORT"},
		"--listen :0":                {code: ExitRefused, err: "--insecure"},
		"--listen 0.0.0.0:0":         {code: ExitRefused, err: "--insecure"},
		"--listen [::]:0 --insecure": {code: ExitUsage, err: "--advertise"},
		"--listen 127.0.0.1:0 --advertise 0.0.0.0:9":   {code: ExitUsage, err: "that clients use"},
		"--listen 127.0.0.1:0 --advertise 127.0.0.1:0": {code: ExitUsage, err: "that clients use"},
	} {
		got := execute(t, "", append([]string{"start", "--dir", directory}, strings.Fields(flags)...)...)
		require.Equal(t, want.code, got.code, "%s: %s", flags, got.err)
		require.Contains(t, got.err, want.err, flags)
		require.NoDirExists(t, directory)
	}
}

// layoutFile writes the layout of a cluster with a replica of the coordinator and of one shard at each address.
func layoutFile(t *testing.T, directory, top string, addresses ...string) string {
	t.Helper()
	coordinator, shard := "", "[[shard]]\nid = 1\n"
	for i, address := range addresses {
		member := fmt.Sprintf("replica = %d\naddress = %q\n", i+1, address)
		coordinator, shard = coordinator+"[[coordinator]]\n"+member, shard+"[[shard.replica]]\n"+member
	}
	file := filepath.Join(directory, "cluster.toml")
	require.NoError(t, os.WriteFile(file, []byte(top+"\n"+coordinator+shard), 0o600))
	return file
}

func TestStartAndNodeExplainADirectoryOfInit(t *testing.T) {
	t.Chdir(t.TempDir())
	require.Equal(t, ExitOK, execute(t, "", "init", layoutFile(t, ".", "", "127.0.0.1:9001", "127.0.0.1:9002")).code)
	const second = "viewline node --config viewline-data/coordinator-2/node.toml --config viewline-data/shard-1-2/node.toml"

	got := execute(t, "", "start", "--listen", "127.0.0.1:0")
	require.Equal(t, ExitRefused, got.code)
	require.Contains(t, got.err, "was made by viewline init; nothing was changed")
	require.Contains(t, got.err, second)

	got = execute(t, "", "node", "viewline-data")
	require.Equal(t, ExitUsage, got.code)
	require.Contains(t, got.err, second)

	got = execute(t, "", "node", "--config", "cluster.toml")
	require.Equal(t, ExitUsage, got.code)
	require.Contains(t, got.err, "run `viewline init cluster.toml`")
}

func TestNodeFindsTheFilesInDirectories(t *testing.T) {
	t.Chdir(t.TempDir())
	require.Equal(t, ExitOK, execute(t, "", "init", layoutFile(t, ".", `directory = "d"`, "127.0.0.1:9001")).code)
	want := []string{"d/coordinator-1/node.toml", "d/shard-1-1/node.toml"}
	for _, paths := range [][]string{{"d"}, {"d/coordinator-1", "d/shard-1-1/"}, want} {
		files, err := new(App).nodeFiles(paths)
		require.NoError(t, err)
		require.Equal(t, want, files)
	}
	_, err := new(App).nodeFiles([]string{"d/shard-1-1/data"})
	require.ErrorContains(t, err, "there is no node.toml")
}

func TestInitNamesHostsAndIgnoredEdits(t *testing.T) {
	t.Chdir(t.TempDir())
	hosts := []string{"192.0.2.1:9001", "192.0.2.2:9001"} // init connects to nothing
	got := execute(t, "", "init", "--tls", layoutFile(t, ".", "", hosts...))
	require.Equal(t, ExitOK, got.code, got.err)
	require.Contains(t, got.out, "shard-1-2/node.toml    # on 192.0.2.2\n")
	require.Regexp(t, `export VIEWLINE_IDENTITY=["']?/.*viewline-data/users/admin`, got.out)
	require.NotContains(t, execute(t, "", "init", "cluster.toml").out, "Ignored: ")

	got = execute(t, "", "init", layoutFile(t, ".", `memory = "2GiB"`, hosts...))
	require.Equal(t, ExitOK, got.code, got.err)
	require.Contains(t, got.out, "Ignored: memory is 2GiB in the layout, but auto in viewline-data/shard-1-1/node.toml")
}
