package main

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
)

func newComparison(t *testing.T, arguments ...string) *comparison {
	t.Helper()
	t.Chdir(t.TempDir())
	for _, build := range []string{oldBuild, newBuild} {
		require.NoError(t, os.WriteFile(build, []byte(build), 0o600))
	}
	c, err := parse(append([]string{"--old", oldBuild, "--new", newBuild, "--results", filepath.Join(t.TempDir(), "runs.jsonl")}, arguments...))
	require.NoError(t, err)
	return c
}

// The comparison is interrupted within a pair and has a void run. In the end each build has run each load once per round.
func TestResumeAndRatios(t *testing.T) {
	c := newComparison(t, "--rows", "txn2-zipf,transfer", "--pairs", "2", "--", "--callers", "16")
	calls, flagsOf := 0, map[string][]string{}
	fake := func(_ context.Context, program string, flags []string) (*bench.Result, error) {
		switch calls++; calls {
		case 4:
			return nil, context.Canceled
		case 6:
			return nil, bench.ErrVoid
		}
		flagsOf[program] = append(flagsOf[program], strings.Join(flags, " "))
		speed := map[string]float64{oldBuild: 1, newBuild: 4}[program]
		return &bench.Result{CommitsPerSecond: 100 * speed, P99: time.Second / time.Duration(speed)}, nil
	}
	records, err := c.measure(t.Context(), fake, io.Discard)
	require.ErrorIs(t, err, context.Canceled)
	require.Len(t, records, 3)
	records, err = c.measure(t.Context(), fake, io.Discard)
	require.NoError(t, err)
	require.Len(t, flagsOf[oldBuild], 4)
	require.Equal(t, flagsOf[oldBuild], flagsOf[newBuild])
	require.Contains(t, flagsOf[newBuild], "--shards 2 --spread 2 --theta 0.99 --seed 2 --warm-up 1s --duration 10s --callers 16")
	require.Regexp(t, `(?m)^transfer +new : old +2 +4 +0.25 `, c.report(records))

	require.NoError(t, os.WriteFile(newBuild, []byte("rebuilt"), 0o600))
	_, err = c.measure(t.Context(), fake, io.Discard)
	require.ErrorContains(t, err, "remove the file or use another")
}

func TestDifferentLoadsAreRejected(t *testing.T) {
	_, err := newComparison(t).measure(t.Context(), func(_ context.Context, program string, _ []string) (*bench.Result, error) {
		return &bench.Result{Options: bench.Options{Clerks: map[string]int{oldBuild: 1, newBuild: 4}[program]}}, nil
	}, io.Discard)
	require.ErrorContains(t, err, "the loads differ")
}
