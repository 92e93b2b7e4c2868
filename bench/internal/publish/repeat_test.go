//go:build e2e

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
)

// writeRuns stores six rounds of a backend with the same series of commits.
func writeRuns(t *testing.T, path, backend string, commits []uint64) {
	var text strings.Builder
	for round := range 6 {
		load := bench.Options{}.WithDefaults()
		run := sweep.Run{Setting: sweep.Setting{Load: load}, Repeat: round + 1, Result: inventedResult(load)}
		run.Knobs = map[string]string{"backend": backend}
		run.Result.Series.Commits = append([]uint64{commits[0] + uint64(round)}, commits[1:]...)
		require.NoError(t, json.NewEncoder(&text).Encode(run))
	}
	require.NoError(t, os.WriteFile(path, []byte(text.String()), 0o600))
}

func TestUnsettledSettingsAreRepeatedAtMostTwice(t *testing.T) {
	// The program adds the missing settings. Raft's first runs are unsettled.
	const script = `#!/bin/sh
file=$3/sweep.jsonl
[ -d "$3" ] || { mkdir "$3"; cat "$0.header" "$0.vr" >"$file"; }
! grep -q '"knobs":{"backend":"raft"}' "$file" || exit 0
echo >>"$0.calls"
if [ $(wc -l <"$0.calls") -le %d ]; then cat "$0.falling"; else cat "$0.steady"; fi >>"$file"
`
	for unsettledTimes, want := range []struct {
		repetitions int
		isMarked    bool
	}{{0, false}, {1, false}, {2, false}, {2, true}} {
		p := &pipeline{root: root, directory: t.TempDir(), build: &build{}}
		program := p.path(viewlineProgram)
		require.NoError(t, os.WriteFile(program, fmt.Appendf(nil, script, unsettledTimes), 0o700))
		rounds := sweep.Plan{Repeats: 6, Axes: []sweep.Axis{{Knob: "backend", Values: []string{"vr", "raft"}}}}
		header, err := json.Marshal(sweep.Header{Format: sweep.Format, Plan: rounds})
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(program+".header", append(header, '\n'), 0o600))
		writeRuns(t, program+".vr", "vr", []uint64{900, 900, 900, 900, 900})
		writeRuns(t, program+".steady", "raft", []uint64{900, 900, 900, 900, 900})
		writeRuns(t, program+".falling", "raft", []uint64{900, 900, 100, 100, 100})

		measurements, err := selected(plan(false), "backends")
		require.NoError(t, err)
		require.NoError(t, p.measure(t.Context(), measurements))
		require.NoError(t, p.measure(t.Context(), measurements), "resuming")
		calls, err := os.ReadFile(program + ".calls")
		require.NoError(t, err)
		require.Len(t, calls, 1+want.repetitions)

		require.NoError(t, p.publishRuns(p.path("copy"), measurements))
		published, err := os.ReadDir(p.path("copy/docs/results/runs/backends"))
		require.NoError(t, err)
		require.Len(t, published, 1+want.repetitions)
		_, runs, err := sweep.Read(p.path("copy/docs/results/runs/backends"))
		require.NoError(t, err)
		require.Len(t, runs, 12)
		require.Equal(t, want.isMarked, strings.Contains(sweep.Warning(runs), unsettledText))
	}
}
