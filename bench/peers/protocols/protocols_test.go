package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench/peers/internal/backends"
	"github.com/viewline/viewline/internal/measure/runner"
)

func TestMain(m *testing.M) {
	if slices.Contains(os.Args, replicaArgument) {
		main()
		return
	}
	os.Exit(m.Run())
}

// measureOnce runs a scenario with real processes. The harness checks their fsyncs or final states.
func measureOnce(t *testing.T, backend string, terms backends.Terms, s scenario) record {
	t.Helper()
	program, err := os.Executable()
	require.NoError(t, err)
	s.backends, s.rounds, s.groups = []string{backend}, 1, 1
	m := measurer{rig: newRig(program, terms), plan: plan{scenarios: []scenario{s}}, progress: io.Discard}
	records, err := m.measure(t.Context(), filepath.Join(t.TempDir(), "results"))
	require.NoError(t, err)
	return records[0]
}

func TestTheControlSyncsOnAMajority(t *testing.T) {
	t.Parallel()
	require.Contains(t, measureOnce(t, etcdWAL, backends.Terms{}, scenario{}).Policy, etcdWAL)
}

func TestTheControlCommitsDuringCheckpoints(t *testing.T) {
	t.Parallel()
	s := scenario{load: &backends.Load{Proposers: 4, Duration: 100 * time.Millisecond}}
	require.Positive(t, measureOnce(t, etcdWAL, backends.Terms{CheckpointEvery: 8}, s).Groups[0][figureRate])
}

func TestFailures(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		backend string
		failure backends.Failure
		figure  string
		least   float64
	}{
		"delay":      {etcdWAL, backends.Failure{Replicas: 3, RoundTrip: 10 * time.Millisecond}, backends.FailoverTime, 40},
		"lag":        {etcdWAL, backends.Failure{Replicas: 3, LagBytes: 2 << 20}, backends.Elections, 1},
		"two killed": {vrWAL, backends.Failure{Replicas: 5, KillSuccessor: true}, backends.Elections, 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			figures := measureOnce(t, c.backend, backends.Terms{}, scenario{failure: &c.failure}).Groups[0]
			require.GreaterOrEqual(t, figures[c.figure], c.least)
			require.Less(t, figures[backends.ElectionTime], figures[backends.FailoverTime])
		})
	}
}

// scriptedRig numbers its failovers from 1. Each takes as many milliseconds as its number, unless it has an error.
type scriptedRig struct {
	backends.Rig
	calls  int
	errors map[int]error
}

func (r *scriptedRig) Failover(_ context.Context, _ string, _ backends.Failure, groups int) (all []backends.Figures, _ error) {
	for range groups {
		r.calls++
		all = append(all, backends.Figures{backends.FailoverTime: float64(r.calls), backends.Elections: float64(1 + r.calls/12)})
	}
	return all, r.errors[r.calls]
}

func TestResume(t *testing.T) {
	lost := errors.New("an operation is lost")
	s := scenario{name: threeReplicas, backends: []string{vrWAL}, rounds: 5, groups: 2, failure: &backends.Failure{}}
	script := &scriptedRig{errors: map[int]error{4: lost, 6: backends.ErrVoid}}
	m := measurer{rig: script, plan: plan{scenarios: []scenario{s}}, progress: io.Discard}
	path := filepath.Join(t.TempDir(), "results")
	_, err := m.measure(t.Context(), path)
	require.ErrorIs(t, err, lost)

	records, err := m.measure(t.Context(), path)
	require.NoError(t, err)
	require.ElementsMatch(t, []float64{1, 2, 7, 8, 9, 10, 11, 12, 13, 14},
		samplesOf(records, s.name, vrWAL)[backends.FailoverTime])
	results := summarize(m.plan, records)
	require.EqualValues(t, 13, results.FindFigure(figureTail, s.name, vrWAL).Published().Median)
	require.EqualValues(t, 3, results.FindFigure(figureRepeated, s.name, vrWAL).Published().Median)
	require.Contains(t, results.CSV(), "Void runs: 1.")

	m.fingerprint = "another"
	_, err = m.measure(t.Context(), path)
	require.ErrorContains(t, err, "another build")
}

func TestRatiosArePairedByRound(t *testing.T) {
	ratios := samples{figureRate: {20, 300}}.ratiosTo(samples{figureRate: {10, 100}})
	require.Equal(t, runner.RatioOf(figureRate, []float64{2, 3}), ratios[0])
}
