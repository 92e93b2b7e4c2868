//go:build e2e

package main

import (
	"bufio"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench/sweep"
)

// TestSweepAfterAKill measures on real clusters, is killed in the middle, and goes on.
func TestSweepAfterAKill(t *testing.T) {
	temporary, directory := t.TempDir(), filepath.Join(t.TempDir(), "results")
	t.Setenv("TMPDIR", temporary)
	binary, err := os.Executable()
	require.NoError(t, err)
	command := exec.Command(binary, smallSweep(directory)...)
	said, err := command.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, command.Start())
	lines := bufio.NewScanner(said)
	for lines.Scan() && !strings.HasPrefix(lines.Text(), "run 3 of 6") {
		require.Contains(t, lines.Text(), "of 6: callers=")
	}
	require.NoError(t, command.Process.Kill())
	_, _ = io.Copy(io.Discard, said)
	require.Error(t, command.Wait())
	_, before, err := sweep.Read(directory)
	require.NoError(t, err)
	require.Len(t, before, 2)
	left, err := os.ReadDir(temporary)
	require.NoError(t, err)
	require.Len(t, left, 1, "the killed process could not remove its cluster")

	got := execute(t, "", smallSweep(directory)...)
	require.Equal(t, ExitOK, got.code, got.err)
	require.True(t, strings.HasPrefix(got.err, "run 3 of 6: "), got.err)
	requireEmpty(t, temporary)
	require.Contains(t, got.out, "CALLERS  SHARDS  RUNS  COMMITS/S")
	require.Contains(t, got.out, "\nshards: 1 divided by 2\nCALLERS  PAIRS  COMMITS/S")
	require.Contains(t, got.out, "a confidence interval needs 6 repeats")
	_, runs, err := sweep.Read(directory)
	require.NoError(t, err)
	require.Len(t, runs, 6)
	require.Equal(t, before, runs[:2])
	for _, run := range runs {
		require.Equal(t, run.Cluster.Shards, map[string]int{"1": 1, "2": 2}[run.Knobs["shards"]])
		require.Positive(t, run.Result.Commits)
		require.Equal(t, 100*time.Millisecond, run.Load.Duration)
	}

	got = execute(t, "", smallSweep(directory, "-o", "json")...)
	require.Equal(t, ExitOK, got.code, got.err)
	require.Empty(t, got.err, "nothing is missing")
	var shown struct {
		Points []sweep.Point `json:"points"`
		Ratios []sweep.Ratio `json:"ratios"`
	}
	require.NoError(t, json.Unmarshal([]byte(got.out), &shown))
	require.Len(t, shown.Points, 6)
	require.Len(t, shown.Ratios, 3)

	got = execute(t, "", smallSweep(directory, "--theta", "0.9")...)
	require.Equal(t, ExitRefused, got.code, got.err)
	require.Contains(t, got.err, "use another directory: the runs in "+directory+" cannot be compared with these; load.theta: 0 there, 0.9 now")
}
