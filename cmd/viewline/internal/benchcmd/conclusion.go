package benchcmd

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench/report"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/ratio"
)

// conclusion says what the ratios of a sweep show. Its sentences choose among all of them, so their intervals are wider
// than those of the table.
func (b briefSweep) conclusion() string {
	var ratios []sweep.Ratio
	for _, column := range b.columns {
		ratios = append(ratios, column.ratios...)
	}
	if len(ratios) == 0 {
		return b.throughputRange()
	}
	if !slices.ContainsFunc(ratios, func(r sweep.Ratio) bool { return throughputOf(r).Pairs >= ratio.PairsMin }) {
		return fmt.Sprintf("%s\nThere are too few repeats for a verdict, which needs %d; raise --repeats or --budget.",
			b.throughputRange(), ratio.PairsMin)
	}
	leaders, leads := report.Leaders(b.plan, b.runs)
	sentences := []string{largestDifference(ratios), leaders, remedy(append(leads, throughputsOf(ratios)...))}
	return strings.Join(slices.DeleteFunc(sentences, func(s string) bool { return s == "" }), "\n")
}

func (b briefSweep) throughputRange() string {
	if len(b.points) == 1 {
		return fmt.Sprintf("The cluster made %.0f commits/s.", b.points[0].Throughput.Median)
	}
	order := func(p, q sweep.Point) int { return cmp.Compare(p.Throughput.Median, q.Throughput.Median) }
	slowest, fastest := slices.MinFunc(b.points, order), slices.MaxFunc(b.points, order)
	return fmt.Sprintf("The measured throughput ranges from %.0f commits/s (%s) to %.0f commits/s (%s).",
		slowest.Throughput.Median, sweep.KnobsOf(slowest.Knobs), fastest.Throughput.Median, sweep.KnobsOf(fastest.Knobs))
}

// largestDifference names the largest ratio that differs, or says why there is none.
func largestDifference(ratios []sweep.Ratio) string {
	chosen := func(r sweep.Ratio) ratio.Estimate { return throughputOf(r).Among(len(ratios)) }
	differing := slices.DeleteFunc(slices.Clone(ratios), func(r sweep.Ratio) bool {
		return chosen(r).Verdict != ratio.Differs
	})
	if len(differing) > 0 {
		size := func(r sweep.Ratio) float64 { return math.Abs(math.Log(throughputOf(r).Mean)) }
		r := slices.MaxFunc(differing, func(p, q sweep.Ratio) int { return cmp.Compare(size(p), size(q)) })
		return fmt.Sprintf("The largest difference: %s=%s has %v times the throughput of %[1]s=%[4]s%s.",
			r.Knob, cmp.Or(r.First, sweep.None), chosen(r), cmp.Or(r.Second, sweep.None), atKnobs(r.Others))
	}
	if !slices.ContainsFunc(ratios, func(r sweep.Ratio) bool { return chosen(r).Verdict != ratio.Equal }) {
		return "The compared settings have equal throughput, within 10 %."
	}
	if slices.ContainsFunc(ratios, func(r sweep.Ratio) bool { return throughputOf(r).Verdict == ratio.Differs }) {
		return fmt.Sprintf("No difference is established: among %d ratios, those without a mark may be chance.", len(ratios))
	}
	return "No difference is established."
}

func atKnobs(knobs map[string]string) string {
	if len(knobs) == 0 {
		return ""
	}
	return " at " + sweep.KnobsOf(knobs)
}

// remedy returns the one sentence that says what would settle all inconclusive estimates, or "" if there are none.
func remedy(estimates []ratio.Estimate) string {
	if !slices.ContainsFunc(estimates, func(e ratio.Estimate) bool { return e.Verdict == ratio.Inconclusive }) {
		return ""
	}
	return fmt.Sprintf("To settle what is inconclusive, the sweep needs %s.", ratio.Remedy(estimates...))
}

func throughputsOf(ratios []sweep.Ratio) (estimates []ratio.Estimate) {
	for _, r := range ratios {
		estimates = append(estimates, throughputOf(r))
	}
	return estimates
}
