//go:build e2e

package benchcmd

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/ratio"
)

// simulatedSweep compares two settings at several skews. Each run has 10 % of noise.
type simulatedSweep struct {
	skews, rounds int
	gain          float64 // the true ratio at the first skew; the others are 1
	precision     percentage
}

func (s simulatedSweep) headline(random *rand.Rand) string {
	drawn := make([][]float64, s.skews)
	estimates := func([]sweep.Run) (all []ratio.Estimate) {
		for _, ratios := range drawn {
			all = append(all, ratio.Of(ratios))
		}
		return all
	}
	var options sweep.Options
	limits := stopping{precision: s.precision, intervals: estimates}
	limits.limit(&options)
	for round := 1; round <= s.rounds; round++ {
		for skew := range drawn {
			drawn[skew] = append(drawn[skew], math.Exp(0.1*random.NormFloat64())/math.Exp(0.1*random.NormFloat64()))
		}
		drawn[0][round-1] *= s.gain
		if options.IsPrecise != nil && round >= sweep.RepeatsForInterval && options.IsPrecise(nil) {
			break
		}
	}
	var ratios []sweep.Ratio
	for skew, e := range estimates(nil) {
		ratios = append(ratios, sweep.Ratio{
			Others: map[string]string{"theta": fmt.Sprint(skew)}, Throughput: sweep.Interval{Estimate: sweep.Estimate(e)},
		})
	}
	return largestDifference(ratios)
}

func TestHeadlinesOfSimulatedSweeps(t *testing.T) {
	const claim = "The largest difference"
	for name, test := range map[string]struct {
		sweep       simulatedSweep
		text        string
		least, most int // of 1,000 sweeps
	}{
		"equal settings":         {simulatedSweep{skews: 28, rounds: 6, gain: 1}, claim, 0, 80},
		"one ratio, precision":   {simulatedSweep{skews: 1, rounds: 100, gain: 1, precision: 0.1}, claim, 0, 80},
		"many ratios, precision": {simulatedSweep{skews: 28, rounds: 100, gain: 1, precision: 0.18}, claim, 0, 80},
		"a difference":           {simulatedSweep{skews: 28, rounds: 12, gain: 1.3}, " at theta=0.", 900, 1000},
	} {
		found := 0
		random := rand.New(rand.NewPCG(1, 1))
		for range 1000 {
			if strings.Contains(test.sweep.headline(random), test.text) {
				found++
			}
		}
		t.Logf("%s: %d of 1,000 sweeps", name, found)
		assert.GreaterOrEqual(t, found, test.least, name)
		assert.LessOrEqual(t, found, test.most, name)
	}
}
