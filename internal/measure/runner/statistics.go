package runner

import (
	"cmp"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/perf/benchmath"
)

// confidence is the intended confidence level of an Interval. It needs six runs.
const confidence = 0.95

// Interval is the median of several runs with a distribution-free confidence interval. With fewer than six runs, Low and High are the
// minimum and the maximum, and Confidence is below 95 %.
type Interval struct {
	Runs                          int
	Median, Low, High, Confidence float64
}

// Confident reports whether there were enough runs for a 95 % confidence interval.
func (i Interval) Confident() bool { return i.Confidence >= confidence }

// Summarize returns the median and its interval, or the zero value for no values.
func Summarize(values []float64) Interval {
	n := len(values)
	if n == 0 {
		return Interval{}
	}
	s := benchmath.AssumeNothing.Summary(benchmath.NewSample(slices.Clone(values), &benchmath.DefaultThresholds), confidence)
	if math.IsInf(s.Lo, 0) || math.IsInf(s.Hi, 0) {
		// The range misses the true median only if all runs fall on the same side of it.
		s.Lo, s.Hi, s.Confidence = slices.Min(values), slices.Max(values), 1-math.Pow(2, float64(1-n))
	}
	return Interval{n, s.Center, s.Lo, s.Hi, s.Confidence}
}

// Values returns one figure of each run.
func Values[R any](runs []R, figure func(R) float64) []float64 {
	values := make([]float64, len(runs))
	for i, run := range runs {
		values[i] = figure(run)
	}
	return values
}

// Pairs matches each run of first with the run of second from the same round, if there is one.
func Pairs[R any](first, second []R, round func(R) int) (pairs [][2]R) {
	for _, run := range first {
		if i := slices.IndexFunc(second, func(other R) bool { return round(other) == round(run) }); i >= 0 {
			pairs = append(pairs, [2]R{run, second[i]})
		}
	}
	return pairs
}

// PairedRatios divides a figure of each pair's first run by that of its second. A figure of 0 was not measured, and its pair is skipped.
func PairedRatios[R any](pairs [][2]R, figure func(R) float64) (ratios []float64) {
	for _, pair := range pairs {
		if a, b := figure(pair[0]), figure(pair[1]); a > 0 && b > 0 {
			ratios = append(ratios, a/b)
		}
	}
	return ratios
}

// Quantity returns a parameter's value as a number, in milliseconds if it is a duration.
func Quantity(value string) (x float64, ok bool) {
	if x, err := strconv.ParseFloat(value, 64); err == nil {
		return x, true
	}
	duration, err := time.ParseDuration(value)
	return float64(duration) / float64(time.Millisecond), err == nil
}

// CompareValues orders the values of a parameter: numbers and durations by size, then other text.
func CompareValues(a, b string) int {
	x, okX := Quantity(a)
	y, okY := Quantity(b)
	switch {
	case okX && okY:
		return cmp.Or(cmp.Compare(x, y), cmp.Compare(a, b))
	case okX:
		return -1
	case okY:
		return 1
	}
	return cmp.Compare(a, b)
}

// LoadAverage returns the machine's one-minute load average, or "" on systems without /proc.
func LoadAverage() string {
	text, _ := os.ReadFile("/proc/loadavg")
	load, _, _ := strings.Cut(string(text), " ")
	return load
}
