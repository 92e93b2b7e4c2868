package cluster

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/search"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// seedCount is the size of the sample of TestSeeds. The tests of other profiles run a share of it.
var seedCount = testutil.Size[uint64](30, 300)

func TestMain(m *testing.M) { testutil.Main(m) }

// describeFailure describes a failed seed, with the commands that replay it.
func describeFailure(report Report, profile string) string {
	return fmt.Sprintf("seed %d: %q\nreplay: go run ./cmd/viewline sim cluster %[3]s --trace\nview: go run ./cmd/viewline console %[3]s",
		report.Seed, report.Problems, ReplayFlags(report.Seed, profile))
}

// runSeeds runs the selected seeds, requires that they pass, and returns their totals.
func runSeeds(t *testing.T, sampleSize uint64, params func(seed uint64) Params) (totals *Totals) {
	search.Range(t, sampleSize, func(ctx context.Context, first, count uint64) uint64 {
		if search.Replaying() && testing.Verbose() {
			Run(first, params(first), os.Stderr)
		}
		totals = Batch{Start: first, Count: count, Params: params}.Run(ctx)
		for _, failure := range totals.Failures {
			t.Errorf("seed %d: %q\n%s", failure.Seed, failure.Problems, search.Command(t, failure.Seed))
		}
		require.Empty(t, totals.TwoWays, "these seeds are not deterministic")
		return totals.Seeds
	})
	return totals
}

// TestEveryProfileCanBeReplayed: the name that a failure prints selects the same parameters.
func TestEveryProfileCanBeReplayed(t *testing.T) {
	for _, r := range mutants() {
		params, err := Profile(nameOf(r.profile))
		require.NoError(t, err)
		require.Equal(t, (&mutant{profile: r.profile}).params(7), params(7))
	}
	require.Contains(t, describeFailure(Report{Seed: 7}, "chains"), "viewline console --seed 7 --profile chains")
}

// TestReplay runs one seed twice and requires identical results.
func TestReplay(t *testing.T) {
	seed := search.First()
	params := DrawParams(seed)
	if *without != "" {
		r := findMutant(*without)
		require.NotEmpty(t, r.name, "there is no rule %s", *without)
		params = r.params(seed)
	}
	trace := io.Discard
	if testing.Verbose() {
		trace = os.Stderr
	}
	report := Run(seed, params, trace)
	require.Empty(t, report.Problems)
	require.Equal(t, report, Run(seed, params, nil))
}

func TestSeeds(t *testing.T) {
	totals := runSeeds(t, seedCount, DrawParams)
	// Some events happen in few seeds.
	incomplete := func() bool {
		return slices.Contains(totals.Coverage[:], 0) || min(totals.Chains.Cascaded, totals.Chains.TimedOut, totals.Chains.Inherited, totals.DamagedFiles) == 0
	}
	for next := 1 + seedCount; !search.Requested() && totals.Seeds >= 200 && incomplete(); next += seedCount {
		require.Less(t, next, uint64(4000), "an event never occurred: %v %+v", totals.Coverage, totals.Chains)
		more := Batch{Start: next, Count: seedCount}.Run(t.Context())
		for _, failure := range more.Failures {
			t.Fatal(describeFailure(failure, ""))
		}
		totals.Coverage.Add(&more.Coverage)
		totals.Chains.add(more.Chains)
		totals.DamagedFiles += more.DamagedFiles
	}
	if testing.Verbose() {
		require.NoError(t, totals.Coverage.WriteTable(os.Stderr, totals.Seeds))
		t.Logf("%+v", totals.Chains)
	}
}
