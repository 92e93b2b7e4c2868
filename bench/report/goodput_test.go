package report

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
)

func TestGoodputAgainstOfferedLoad(t *testing.T) {
	var runs []sweep.Run
	for mode, goodputs := range map[string][]uint64{"occ": {50, 70, 60}, "dependencies": {50, 100, 0}} {
		for i, goodput := range goodputs {
			offered := uint64(50 << i)
			runs = append(runs, sweep.Run{
				Setting: sweep.Setting{Load: bench.Options{Offered: float64(offered)}.WithDefaults()},
				Knobs:   map[string]string{knobOffered: fmt.Sprint(offered), knobConcurrency: mode},
				Result: &bench.Result{
					Commits: goodput, CommitsPerSecond: 0.9 * float64(goodput), Seconds: 1, Verdict: bench.Serializable,
					Calls: &bench.CallStats{Offered: offered, InTime: goodput, Late: offered - goodput},
					Time:  &bench.Breakdown{Mean: 10, Queues: 10},
				},
			})
		}
	}
	page, text := pageOf(t, "goodput.html", &sweep.Header{}, runs)
	require.Equal(t, []float64{50, 100, 200}, page.Charts()["goodput"].Ticks)
	require.Contains(t, text, "Goodput with dependencies reaches 100 commits/s, "+
		"and is 0 when 200 calls per second are offered (inconclusive).")
	require.NotContains(t, text, "not reached", "the load was delivered")
	require.Equal(t, "mean time of all calls in ms", page.Charts()["time"].Y)
	ratios := sweep.Ratios(runs, knobConcurrency, "occ", "dependencies")
	require.InDelta(t, 54, ratios[2].Throughput.Median, 0.01, "a run without a commit in time still has a ratio")
}
