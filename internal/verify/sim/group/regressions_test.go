package group

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// TestSameSeedSameRun: a seed gives the same run, with or without a trace, and concurrently with other runs.
func TestSameSeedSameRun(t *testing.T) {
	hashes, seeds := map[uint64]bool{}, testutil.Size(10, 30)
	for seed := range uint64(seeds) {
		plain, traced := Run(Options{Seed: seed}), Run(Options{Seed: seed, Trace: discard{}})
		require.Equal(t, plain, traced, "seed %d", seed)
		hashes[plain.EventHash] = true
	}
	require.Len(t, hashes, seeds, "two seeds have one event hash")
}

// A seed gives the same run in memory that other seeds have used, including failed ones.
func TestReusedMemoryDoesNotAffectASeed(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	var runner Runner
	failed := 0
	for seed := range uint64(60) {
		options := Options{Seed: seed, Durability: Choice(seed % 5)}
		if seed%3 == 0 {
			options.Omit = omit.Of("core.RuleRecover", "core.RuleLink")
		}
		alone, after := Run(options), runner.Run(options)
		if alone.Violation != nil && alone.Violation.Claim == "panic" {
			alone.Violation, after.Violation = nil, nil // the stacks differ
		}
		require.Equal(t, alone, after, "seed %d", seed)
		if alone.Violation != nil {
			failed++
		}
	}
	require.NotZero(t, failed, "no seed failed")
}

// discard is a trace that is thrown away.
type discard struct{}

func (discard) Write(p []byte) (int, error) { return len(p), nil }

// If the round-trip time exceeds the shortest timeout, a group still elects and keeps a primary after the faults have
// ended. Without adaptive timeouts it never does.
func TestTimeoutsAdaptToSlowLinks(t *testing.T) {
	for seed := range testutil.Size[uint64](50, 300) {
		report := Run(Options{Seed: seed, Unprepared: true, Calm: without(t, "reconfiguration,witnesses")})
		require.Nil(t, report.Violation, "seed %d", seed)
	}
}

// A primary whose clock has stood still takes its lease for valid, and serves a stale read. The same seeds pass without
// leases, where pauses always stop clocks.
func TestStoppedClocksBreakOnlyLeases(t *testing.T) {
	options := Options{Leases: LeasesOn, StopClocks: true, Durability: ChoiceSync, Calm: without(t, "stale")}
	totals := Batch{Options: options, Start: 1, Count: 2000, FailuresMax: 1}.Run(t.Context())
	require.NotEmpty(t, totals.Failures)
	failure := totals.Failures[0]
	t.Logf("with leases, seed %d: %v", failure.Seed, failure.Violation)
	require.Equal(t, claimReads, failure.Violation.Claim)

	options.Leases, options.StopClocks = LeasesOff, false
	totals = Batch{Options: options, Start: 1, Count: failure.Seed}.Run(t.Context())
	require.Empty(t, totals.Failures)
	require.NotContains(t, totals.Coverage.Missing(), EventClockStopped)
}
