package report

import (
	"maps"
	"slices"
	"time"

	"github.com/viewline/viewline/bench/sweep"
)

// unpaired compares two sweeps, whose runs were not interleaved.
func (d *data) unpaired(first, second string) (ratios []sweep.Ratio) {
	for _, point := range d.points {
		if point.Knobs[knobSweep] != first {
			continue
		}
		others := maps.Clone(point.Knobs)
		delete(others, knobSweep)
		a, b := d.runsOf(others, first), d.runsOf(others, second)
		divided := func(of func(sweep.Run) float64) sweep.Interval {
			return estimateRatio(valuesOf(a, of), valuesOf(b, of))
		}
		ratios = append(ratios, sweep.Ratio{
			Knob: knobSweep, First: first, Second: second, Others: others, Pairs: len(a) * len(b),
			Throughput: divided(func(r sweep.Run) float64 { return r.Result.CommitsPerSecond }),
			P50:        divided(func(r sweep.Run) float64 { return float64(r.Result.P50) / float64(time.Millisecond) }),
			P99:        divided(func(r sweep.Run) float64 { return float64(r.Result.P99) / float64(time.Millisecond) }),
			CPU:        divided(func(r sweep.Run) float64 { return r.Result.CPUPerThousand }),
		})
	}
	return ratios
}

func (d *data) runsOf(others map[string]string, of string) (runs []sweep.Run) {
	for _, run := range d.runs {
		if run.Knobs[knobSweep] == of && includes(run.Knobs, others) {
			runs = append(runs, run)
		}
	}
	return runs
}

func valuesOf(runs []sweep.Run, of func(sweep.Run) float64) (values []float64) {
	for _, run := range runs {
		if value := of(run); value > 0 {
			values = append(values, value)
		}
	}
	return values
}

// estimateRatio estimates the ratio of a to b: the median of all pairwise ratios (Hodges-Lehmann), with the 95 %
// confidence interval of the Mann-Whitney test.
func estimateRatio(a, b []float64) sweep.Interval {
	var ratios []float64
	for _, x := range a {
		for _, y := range b {
			ratios = append(ratios, x/y)
		}
	}
	if len(ratios) == 0 {
		return sweep.Interval{}
	}
	slices.Sort(ratios)
	n := len(ratios)
	outside := criticalRank(len(a), len(b))
	interval := sweep.Interval{Median: (ratios[(n-1)/2] + ratios[n/2]) / 2, Low: ratios[0], High: ratios[n-1], Known: outside > 0}
	if interval.Known {
		interval.Low, interval.High = ratios[outside-1], ratios[n-outside]
	}
	return interval
}

// samplesMax bounds the sample sizes for which criticalRank is computed exactly.
const samplesMax = 40

// criticalRank returns the rank, from 1, of the interval's lower end among the sorted ratios of n and m values; the
// upper end has the same rank from the top. If both samples have one distribution, the U statistic is below that rank
// with a probability of at most 2.5 %. It returns 0 if there are too few values.
func criticalRank(n, m int) int {
	n, m = min(n, samplesMax), min(m, samplesMax)
	// ways[i][j][u] is the number of orderings of i values of a and j values of b with U = u.
	ways := make([][][]float64, n+1)
	for i := range ways {
		ways[i] = make([][]float64, m+1)
		for j := range ways[i] {
			ways[i][j] = make([]float64, i*j+1)
			for u := range ways[i][j] {
				switch {
				case i == 0 || j == 0:
					ways[i][j][u] = 1
				default:
					if u >= j && u-j < len(ways[i-1][j]) { // the largest value is of a: it is above all j
						ways[i][j][u] += ways[i-1][j][u-j]
					}
					if u < len(ways[i][j-1]) {
						ways[i][j][u] += ways[i][j-1][u]
					}
				}
			}
		}
	}
	all, below := 0.0, 0.0
	for _, count := range ways[n][m] {
		all += count
	}
	for u, count := range ways[n][m] {
		below += count
		if below/all > 0.025 {
			return u
		}
	}
	return 0
}
