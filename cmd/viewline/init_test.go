package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/node/provision"
)

func TestInitCommand(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cluster.toml")
	text := "[[coordinator]]\nreplica = 1\naddress = \"127.0.0.1:7000\"\n[[shard]]\nid = 1\n[[shard.replica]]\nreplica = 1\naddress = \"127.0.0.1:7101\"\n"
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	first := execute(t, "", "init", path)
	require.Equal(t, cli.ExitOK, first.code, first.err)
	require.Contains(t, first.out, "viewline node --config "+filepath.Join(filepath.Dir(path), "viewline-data", "coordinator-1", "node.toml"))
	require.Regexp(t, `viewline node --config \S*shard-1-1`, first.out)
	require.True(t, strings.HasSuffix(first.out, "\n  export VIEWLINE_COORDINATORS=127.0.0.1:7000\n  viewline status\n"), first.out)
	second := execute(t, "", "init", path)
	require.Equal(t, cli.ExitOK, second.code)
	require.Contains(t, second.out, "nothing was changed")
	require.Contains(t, second.out, "Omit the --config of a removed replica, and delete its directory.")
	require.NotContains(t, first.out, "removed replica")
	require.NoError(t, os.RemoveAll(filepath.Join(filepath.Dir(path), "viewline-data", "shard-1-1", "data")))
	third := execute(t, "", "init", path)
	require.Equal(t, cli.ExitRefused, third.code)
}

// TestExampleFile: the example file in the README is a valid layout, and its coordinator is at the default address
// of the commands.
func TestExampleFile(t *testing.T) {
	layout, err := cluster.ReadLayout(filepath.Join("..", "..", "examples", "cluster.toml"))
	require.NoError(t, err)
	var coordinators []string
	for _, member := range layout.Coordinator {
		coordinators = append(coordinators, member.Address)
	}
	require.Equal(t, coordinators, cli.DefaultCoordinators())
	require.Len(t, layout.Shards, 2)
}

// A rerun after an interrupted init marks all directories for a restore, as the first run did. A rerun after a complete
// init marks none.
func TestInitForRestore(t *testing.T) {
	layout, err := cluster.LocalLayout(t.TempDir(), 1, 1, 1)
	require.NoError(t, err)
	layout.ForRestore = true
	_, err = provision.Initialise(layout)
	require.NoError(t, err)
	mark := func(name string) string { return filepath.Join(layout.Directory, name, "data", "RESTORING") }
	require.NoError(t, os.Remove(mark("shard-1-1")))
	require.NoError(t, os.Remove(filepath.Join(layout.Directory, "cluster-initialised")))
	layout.ForRestore = false
	_, err = provision.Initialise(layout)
	require.NoError(t, err)
	require.FileExists(t, mark("shard-1-1"))
	require.NoError(t, os.Remove(mark("shard-1-1")))
	layout.ForRestore = true
	_, err = provision.Initialise(layout)
	require.NoError(t, err)
	require.NoFileExists(t, mark("shard-1-1"), "the cluster was set up before")
}

// With TLS, the commands that init prints for several machines need no --insecure, even if init is rerun without --tls.
func TestInitWithTLS(t *testing.T) {
	const layout = "[[coordinator]]\nreplica = 1\naddress = \"10.0.0.1:7401\"\n[[shard]]\nid = 1\n[[shard.replica]]\nreplica = 1\naddress = \"10.0.0.1:7401\"\n"
	directory := t.TempDir()
	file := filepath.Join(directory, "cluster.toml")
	require.NoError(t, os.WriteFile(file, []byte(layout), 0o600))
	for i, arguments := range [][]string{{"init", "--tls", file}, {"init", "--tls", file}, {"init", file}} {
		got := execute(t, "", arguments...)
		require.Zero(t, got.code, got.err)
		require.NotContains(t, got.out, "--insecure")
		require.Contains(t, got.out, "export VIEWLINE_IDENTITY="+filepath.Join(directory, "viewline-data", "users", "admin"))
		require.Equal(t, i == 0, strings.Contains(got.out, "move that directory to a safe place off this machine"))
	}
}

// On an existing plaintext cluster, --tls only creates certificates, and init says so each time. --for-restore has no
// effect either.
func TestInitWithTLSOnAnExistingCluster(t *testing.T) {
	file := filepath.Join(t.TempDir(), "cluster.toml")
	require.NoError(t, os.WriteFile(file, []byte("[[coordinator]]\nreplica = 1\naddress = \"127.0.0.1:7401\"\n"+
		"[[shard]]\nid = 1\n[[shard.replica]]\nreplica = 1\naddress = \"127.0.0.1:7401\"\n"), 0o600))
	for i, arguments := range [][]string{{"init", file}, {"init", "--tls", file}, {"init", "--tls", file}} {
		got := execute(t, "", arguments...)
		require.Zero(t, got.code, got.err)
		require.Equal(t, i > 0, strings.Contains(got.out, "To enable TLS on the running cluster, see docs/operate/SECURITY.md"), got.out)
	}
	require.Contains(t, execute(t, "", "init", "--for-restore", file).out, "To create a new one, set another directory in the file")
}

// TestInitForSeveralMachines: the commands that init prints work without changes, also for addresses that nodes and
// clients refuse without --insecure.
func TestInitForSeveralMachines(t *testing.T) {
	const layout = "[[coordinator]]\nreplica = 1\naddress = \"HOST:7401\"\n[[shard]]\nid = 1\n[[shard.replica]]\nreplica = 1\naddress = \"HOST:7402\"\n"
	for host, insecure := range map[string]bool{"10.0.0.1": true, "127.0.0.1": false} {
		file := filepath.Join(t.TempDir(), "cluster.toml")
		require.NoError(t, os.WriteFile(file, []byte(strings.ReplaceAll(layout, "HOST", host)), 0o600))
		got := execute(t, "", "init", file)
		require.Zero(t, got.code, got.err)
		for _, command := range []string{"viewline node", "viewline status"} {
			require.Equal(t, insecure, strings.Contains(got.out, command+" --insecure"), got.out)
		}
		require.Equal(t, insecure, strings.Contains(got.out, "not encrypted"))
	}
}

// A command for this machine starts with the name by which the program was called.
func TestSuggestedCommandsUseTheProgramName(t *testing.T) {
	for program, want := range map[string]string{"./viewline": "./viewline", "viewline": "viewline", "/tmp/go-build1/exe/viewline": "viewline", "./my tool": "viewline"} {
		require.Equal(t, want, cli.ProgramName(program))
	}
	const layout = "[[coordinator]]\nreplica = 1\naddress = \"HOST:7401\"\n[[shard]]\nid = 1\n[[shard.replica]]\nreplica = 1\naddress = \"HOST:7401\"\n"
	for host, program := range map[string]string{"10.0.0.1": "viewline", "127.0.0.1": "./viewline"} {
		file := filepath.Join(t.TempDir(), "cluster.toml")
		require.NoError(t, os.WriteFile(file, []byte(strings.ReplaceAll(layout, "HOST", host)), 0o600))
		var out strings.Builder
		require.Zero(t, run(t.Context(), []string{"init", file}, cli.Streams{Out: &out, Err: &out, Program: "./viewline"}))
		require.Contains(t, out.String(), "\n  "+program+" node ")
		require.Contains(t, out.String(), "\n  ./viewline status")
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

func TestInitNamesHostsAndIgnoredEdits(t *testing.T) {
	t.Chdir(t.TempDir())
	hosts := []string{"192.0.2.1:9001", "192.0.2.2:9001"} // init connects to nothing
	got := execute(t, "", "init", "--tls", layoutFile(t, ".", "", hosts...))
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.Contains(t, got.out, "shard-1-2/node.toml    # on 192.0.2.2\n")
	require.Regexp(t, `export VIEWLINE_IDENTITY=["']?/.*viewline-data/users/admin`, got.out)
	require.NotContains(t, execute(t, "", "init", "cluster.toml").out, "Ignored: ")

	got = execute(t, "", "init", layoutFile(t, ".", `memory = "2GiB"`, hosts...))
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.Contains(t, got.out, "Ignored: memory is 2GiB in the layout, but auto in viewline-data/shard-1-1/node.toml")
}
