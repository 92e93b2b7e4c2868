//go:build e2e && unix

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
)

// A node with four shards of one replica is killed while its newest writes are only in the journal. Once, its directories
// are replaced by copies, which share no file.
func TestJournalSurvivesKills(t *testing.T) {
	layout, err := cluster.LocalLayout(t.TempDir(), 1, 4, 1)
	require.NoError(t, err)
	address := layout.Coordinator[0].Address
	for i := range layout.Shards {
		layout.Shards[i].Replicas[0].Address = address
	}
	done, err := cluster.Initialise(layout)
	require.NoError(t, err)
	t.Setenv("VIEWLINE_COORDINATORS", address)
	arguments := []string{"node"}
	for _, file := range done.Nodes {
		arguments = append(arguments, "--config", file)
	}
	requireJournals := func(count int) {
		found, err := filepath.Glob(filepath.Join(layout.Directory, "*", "data", "journal-*"))
		require.NoError(t, err)
		require.Len(t, found, count)
	}
	var keys []string
	for run, signal := range []os.Signal{syscall.SIGKILL, syscall.SIGKILL, syscall.SIGTERM, syscall.SIGTERM} {
		node := exec.CommandContext(t.Context(), os.Args[0], arguments...)
		require.NoError(t, node.Start())
		t.Cleanup(func() { _ = node.Wait() })
		require.NoError(t, operator.AwaitHealthy(t.Context(), layout.Groups()))
		requireJournals(4)
		for _, key := range keys {
			require.Contains(t, execute(t, "", "get", key).out, "value of "+key)
		}
		for i := range 20 {
			key := fmt.Sprintf("%d/%d", run, i)
			require.Equal(t, cli.ExitOK, execute(t, "", "put", key, "value of "+key).code)
			keys = append(keys, key)
		}
		require.NoError(t, node.Process.Signal(signal))
		require.Equal(t, signal == syscall.SIGTERM, node.Wait() == nil)
		if run == 1 {
			original := filepath.Join(t.TempDir(), "original")
			require.NoError(t, os.Rename(layout.Directory, original))
			require.NoError(t, os.CopyFS(layout.Directory, os.DirFS(original)))
		}
	}
	requireJournals(0)
}
