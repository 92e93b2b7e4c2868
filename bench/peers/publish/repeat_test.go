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

// writeRuns stores six rounds of a setting with the same series of commits.
func writeRuns(t *testing.T, path, backend string, theta float64, commits []uint64) {
	var text strings.Builder
	for round := range 6 {
		load := bench.Options{Theta: theta}.WithDefaults()
		run := sweep.Run{Setting: sweep.Setting{Load: load}, Repeat: round + 1, Result: inventedResult(load)}
		run.Knobs = map[string]string{"backend": backend, "theta": fmt.Sprint(theta)}
		run.Result.Series.Commits = append([]uint64{commits[0] + uint64(round)}, commits[1:]...)
		require.NoError(t, json.NewEncoder(&text).Encode(run))
	}
	require.NoError(t, os.WriteFile(path, []byte(text.String()), 0o600))
}

func TestUnsettledSettingsAreRepeatedAtMostTwice(t *testing.T) {
	// The program adds the missing skew, if none of its runs is left. Raft's first runs there are unsettled.
	const script = `#!/bin/sh
file=$3/sweep.jsonl
[ -d "$3" ] || { mkdir "$3"; cat "$0.header" "$0".uniform-* >"$file"; }
! grep -q '"theta":"0.99"' "$file" || exit 0
echo >>"$0.calls"
cat "$0.vr" >>"$file"
if [ $(wc -l <"$0.calls") -le %d ]; then cat "$0.falling"; else cat "$0.steady"; fi >>"$file"
`
	for unsettledTimes, want := range []struct {
		repetitions int
		isMarked    bool
	}{{0, false}, {1, false}, {2, false}, {2, true}} {
		p := &pipeline{root: root, directory: t.TempDir(), build: &build{}}
		program := p.path(viewlineProgram)
		require.NoError(t, os.Mkdir(p.path(buildDirectory), 0o700))
		require.NoError(t, os.WriteFile(program, fmt.Appendf(nil, script, unsettledTimes), 0o700))
		rounds := sweep.Plan{Repeats: 6, Axes: []sweep.Axis{
			{Knob: "backend", Values: []string{"vr", "raft"}}, {Knob: "theta", Values: []string{"0", "0.99"}},
		}}
		header, err := json.Marshal(sweep.Header{Format: sweep.Format, Plan: rounds})
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(program+".header", append(header, '\n'), 0o600))
		steady := []uint64{900, 900, 900, 900, 900}
		writeRuns(t, program+".uniform-vr", "vr", 0, steady)
		writeRuns(t, program+".uniform-raft", "raft", 0, steady)
		writeRuns(t, program+".vr", "vr", 0.99, steady)
		writeRuns(t, program+".steady", "raft", 0.99, steady)
		writeRuns(t, program+".falling", "raft", 0.99, []uint64{900, 900, 100, 100, 100})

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
		require.Len(t, runs, 24)
		require.Equal(t, want.isMarked, strings.Contains(sweep.Warning(runs), unsettledText))
	}
}
