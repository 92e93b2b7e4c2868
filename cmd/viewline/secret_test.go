//go:build unix

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

// modeAfter redirects the output of a command to a file with a mode, and returns the file's mode afterwards.
func modeAfter(t *testing.T, mode os.FileMode, arguments ...string) os.FileMode {
	file, err := os.Create(filepath.Join(t.TempDir(), "output"))
	require.NoError(t, err)
	defer file.Close()
	require.NoError(t, file.Chmod(mode))
	var log strings.Builder
	streams := cli.Streams{In: strings.NewReader(""), Out: file, Err: &log, Network: network}
	require.Equal(t, cli.ExitOK, run(t.Context(), arguments, streams), log.String())
	info, err := file.Stat()
	require.NoError(t, err)
	require.NotZero(t, info.Size())
	return info.Mode().Perm()
}

func TestRedirectedSecretsArePrivate(t *testing.T) { synctest.Test(t, testRedirectedSecretsArePrivate) }

func testRedirectedSecretsArePrivate(t *testing.T) {
	require.EqualValues(t, 0o600, modeAfter(t, 0o644, "nodes", "token", "--new"))
	require.EqualValues(t, 0o640, modeAfter(t, 0o640, "nodes", "token", "--new"), "a group was chosen")
	require.EqualValues(t, 0o644, modeAfter(t, 0o644, "version"))

	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1, TLS: true})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	t.Setenv("VIEWLINE_IDENTITY", c.Identity())
	succeed(t, "", "user", "add", "ann", "read:")
	require.EqualValues(t, 0o600, modeAfter(t, 0o644, "user", "token", "ann"))

	authority := filepath.Join(t.TempDir(), "ca")
	succeed(t, "", "cert", "authority", "--cluster", someCluster, "--out", authority)
	require.EqualValues(t, 0o600, modeAfter(t, 0o644, "cert", "user", "ann", "--authority", authority, "--out=-"))
}
