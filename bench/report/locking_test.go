package report

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/benchmode"
	"github.com/viewline/viewline/internal/parts/callopt"
)

// backoffSweep measures one mode with each backoff.
func backoffSweep(t *testing.T, mode bench.Concurrency, backoffs ...string) Sweep {
	header, runs := modeSweep(t, "backoff", backoffs, map[string][]float64{string(mode): {100, 300, 200}})
	for i := range runs {
		backoff, err := time.ParseDuration(runs[i].Knobs["backoff"])
		require.NoError(t, err)
		runs[i].Load.Concurrency, runs[i].Load.Backoff = mode, backoff
		if mode.UsesLocks() {
			runs[i].Result.StaleReads = new(uint64(0))
		}
	}
	return Sweep{Name: fmt.Sprint(mode, backoffs), Header: header, Runs: runs}
}

func TestLockingStatesItsTermsAndStaleReads(t *testing.T) {
	for _, m := range benchmode.All() {
		mode := bench.Concurrency(m.Name)
		s, later := backoffSweep(t, mode, "1ms"), backoffSweep(t, mode, "1ms")
		later.Name = "later"
		requireEverywhere := func(text string, want bool) {
			page, err := Of(s.Header, s.Runs)
			require.NoError(t, err)
			comparison, err := Compare(s, later)
			require.NoError(t, err)
			check := require.NotContains
			if want {
				check = require.Contains
			}
			for _, output := range []any{page.Facts, comparison.Facts, markdownOf(s), csvOf(s)} {
				check(t, fmt.Sprint(output), text, mode)
			}
		}
		requireEverywhere(callopt.LockingTerms, mode.UsesLocks())
		requireEverywhere("Stale reads", false)
		if mode.UsesLocks() {
			*s.Runs[0].Result.StaleReads, *s.Runs[3].Result.StaleReads = 2, 5
			requireEverywhere("7 in 2 runs", true)
		}
	}
}

// Every release stores a default backoff as 0. If a default changes, their results must still show these values.
func TestDefaultBackoffsAreNamed(t *testing.T) {
	for mode, want := range map[bench.Concurrency]string{
		"": "1ms for default", bench.Dependencies: "1ms for dependencies",
		bench.OCC: "1ms for occ", bench.Queues: "1ms for queues",
		bench.NoWait: "300µs for no-wait", bench.WaitDie: "1ms for wait-die",
	} {
		s := backoffSweep(t, mode, "0s")
		page, _ := pageOf(t, "default-backoff.html", s.Header, s.Runs)
		require.Contains(t, page.Facts, Fact{Name: "Backoff", Value: want})
		require.Contains(t, csvOf(s), "# Backoff: "+want)
	}
	require.Equal(t, "1ms or 30ms for occ", sweep.Backoffs(backoffSweep(t, bench.OCC, "30ms", "0s", "1ms").Runs))
}

func TestModesWithTheirOwnBackoffs(t *testing.T) {
	chartOf := func(first, second string) Chart {
		header, runs := modeSweep(t, knobTheta, []string{"0", "1.2"},
			map[string][]float64{first: {9, 3}, second: {8, 2}})
		for _, run := range runs {
			run.Knobs["concurrency+backoff"] = run.Knobs[knobConcurrency]
			delete(run.Knobs, knobConcurrency)
		}
		page, _ := pageOf(t, "joined.html", header, runs)
		return plotOf(t, page, "p99-by-theta").Chart
	}
	chart := chartOf("dependencies+1ms", "occ+30ms")
	require.Equal(t, []string{"plain OCC (backoff 30ms)", "dependencies (backoff 1ms)"}, chart.Series)
	require.Equal(t, []int{2, 4}, chart.Colors)
	require.Equal(t, []int{0, 1}, chartOf("occ+1ms", "occ+30ms").Colors)
}

func TestBackoffHasACurve(t *testing.T) {
	s := backoffSweep(t, bench.NoWait, "100us", "1ms", "10ms")
	page, _ := pageOf(t, "backoff.html", s.Header, s.Runs)
	curve := plotOf(t, page, "throughput-by-backoff")
	require.Equal(t, []float64{0.1, 1, 10}, curve.Chart.Ticks)
	require.Equal(t, "backoff in ms", curve.Chart.X)
	require.Contains(t, curve.Answer, "from 100 commits/s with backoff 100us to 200 with backoff 10ms")
	require.NotContains(t, fmt.Sprint(page.Facts), "--backoff")
	var order []string
	for _, point := range sweep.Summarise(s.Runs) {
		order = append(order, point.Knobs["backoff"])
	}
	require.Equal(t, []string{"100us", "1ms", "10ms"}, order, "the rows of the tables")
}

func TestBackoffIsPartOfTheLoad(t *testing.T) {
	short, long := backoffSweep(t, bench.WaitDie, "2ms"), backoffSweep(t, bench.WaitDie, "8ms")
	short.Header.Plan.Axes, long.Header.Plan.Axes = nil, nil
	require.Contains(t, markdownOf(short), "--concurrency wait-die --backoff 2ms ")
	_, err := Compare(short, long)
	require.ErrorIs(t, err, ErrIncomparable)
	require.ErrorContains(t, err, "--backoff 2ms, and 8ms")
}
