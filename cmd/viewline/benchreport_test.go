package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
)

// writeSweep writes a sweep with one run.
func writeSweep(t *testing.T, header sweep.Header, run sweep.Run) (directory string) {
	t.Helper()
	directory = t.TempDir()
	file, err := os.Create(filepath.Join(directory, sweep.FileName))
	require.NoError(t, err)
	defer file.Close()
	encoder := json.NewEncoder(file)
	require.NoError(t, encoder.Encode(header))
	if run.Result != nil {
		require.NoError(t, encoder.Encode(run))
	}
	return directory
}

func TestBenchReport(t *testing.T) {
	got := execute(t, "", "bench", "report", t.TempDir())
	require.Equal(t, ExitUsage, got.code)
	require.Contains(t, got.err, "has no sweep.jsonl")

	header := sweep.Header{Format: sweep.Format}
	got = execute(t, "", "bench", "report", writeSweep(t, header, sweep.Run{}))
	require.Equal(t, ExitUsage, got.code)
	require.Contains(t, got.err, "no run has ended yet")

	directory := writeSweep(t, header, sweep.Run{Repeat: 1, Result: &bench.Result{Commits: 7, Recorded: 9, Verdict: "SERIALIZABLE"}})
	got = execute(t, "", "bench", "report", directory)
	require.Equal(t, ExitOK, got.code, got.err)
	page := filepath.Join(directory, "report.html")
	require.Equal(t, page+"\n", got.out)
	text, err := os.ReadFile(page)
	require.NoError(t, err)
	require.Contains(t, string(text), "Every run was SERIALIZABLE, 1 of 1: 9 transactions")

	newer := writeSweep(t, header, sweep.Run{Repeat: 1, Result: &bench.Result{Commits: 7, CommitsPerSecond: 7, Verdict: "SERIALIZABLE"}})
	got = execute(t, "", "bench", "report", directory, newer)
	require.Equal(t, ExitOK, got.code, got.err)
	require.FileExists(t, filepath.Join(newer, "comparison.html"))
	header.Machine.Cores = 2
	got = execute(t, "", "bench", "report", directory, writeSweep(t, header, sweep.Run{Repeat: 1, Result: &bench.Result{Verdict: "SERIALIZABLE"}}))
	require.Equal(t, ExitRefused, got.code)
	require.Contains(t, got.err, "cannot be compared: 0 cores, and 2")

	other := filepath.Join(t.TempDir(), "other.html")
	got = execute(t, "", "bench", "report", directory, "--to", other, "-o", "json")
	require.Equal(t, ExitOK, got.code, got.err)
	require.Contains(t, got.out, other)
	require.FileExists(t, other)
}
