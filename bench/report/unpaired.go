package report

import (
	"maps"
	"slices"
	"time"

	"github.com/viewline/viewline/bench/sweep"
)

// unpaired compares two sweeps, whose runs were not made in turns.
func (d *data) unpaired(first, second string) (ratios []sweep.Ratio) {
	for _, point := range d.points {
		if point.Knobs[knobSweep] != first {
			continue
		}
		others := maps.Clone(point.Knobs)
		delete(others, knobSweep)
		a, b := d.runsOf(others, first), d.runsOf(others, second)
		divided := func(of func(sweep.Run) float64) sweep.Interval {
			return quotient(valuesOf(a, of), valuesOf(b, of))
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

// quotient estimates by how much the values of a are larger than those of b: the median of all ratios between them (Hodges and
// Lehmann), with the 95 % confidence interval that belongs to the test of Mann and Whitney.
func quotient(a, b []float64) sweep.Interval {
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
	outside := outsiders(len(a), len(b))
	interval := sweep.Interval{Median: (ratios[(n-1)/2] + ratios[n/2]) / 2, Low: ratios[0], High: ratios[n-1], Known: outside > 0}
	if interval.Known {
		interval.Low, interval.High = ratios[outside-1], ratios[n-outside]
	}
	return interval
}

// samplesMax bounds what outsiders computes exactly: more runs than that add nothing.
const samplesMax = 40

// outsiders returns the place, from 1, that the interval's lower end has among the sorted ratios of n values and m others; its upper end
// has the same place from above. If both come from one distribution, fewer pairs than that are in the wrong order with a probability of
// at most 2.5 %. 0: there are too few values.
func outsiders(n, m int) int {
	n, m = min(n, samplesMax), min(m, samplesMax)
	// ways[i][j][u]: in how many orders i values of a and j of b have u pairs in the wrong order.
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
		if below += count; below/all > 0.025 {
			return u
		}
	}
	return 0
}
