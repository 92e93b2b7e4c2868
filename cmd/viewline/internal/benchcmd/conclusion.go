package benchcmd

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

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
	sentences := []string{largestDifference(ratios)}
	estimates := throughputsOf(ratios)
	for _, column := range b.columns {
		if slices.Contains(flagsOf(column.axis.Knob), "concurrency") && len(ratios) > 1 {
			fastest, leads := b.fastestModes(column.axis, len(ratios))
			sentences = append(sentences, fastest...)
			estimates = append(estimates, leads...)
		}
	}
	sentences = append(sentences, remedy(estimates))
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

// fastestModes returns a sentence for each setting of the other knobs in which every mode was measured.
func (b briefSweep) fastestModes(axis sweep.Axis, among int) (sentences []string, weakest []ratio.Estimate) {
	for _, point := range b.points {
		if point.Knobs[axis.Knob] != axis.Values[0] {
			continue
		}
		others := maps.Clone(point.Knobs)
		delete(others, axis.Knob)
		runs := slices.DeleteFunc(slices.Clone(b.runs), func(run sweep.Run) bool {
			knobs := maps.Clone(run.Knobs)
			delete(knobs, axis.Knob)
			return !maps.Equal(knobs, others)
		})
		if leads := leadsOf(axis, runs); leads != nil {
			sentence, lead := fastestMode(leads, among)
			sentences = append(sentences, sentence)
			weakest = append(weakest, lead)
		}
	}
	return sentences, weakest
}

// leadsOf returns the ratios of the leading value of an axis to each of the others. It returns nil if no value leads,
// because runs are missing.
func leadsOf(axis sweep.Axis, runs []sweep.Run) []sweep.Ratio {
	for _, leader := range axis.Values {
		var leads []sweep.Ratio
		for _, other := range axis.Values {
			if other != leader {
				leads = append(leads, sweep.Ratios(runs, axis.Knob, leader, other)...)
			}
		}
		isBehind := slices.ContainsFunc(leads, func(r sweep.Ratio) bool { return throughputOf(r).Mean < 1 })
		if len(leads) == len(axis.Values)-1 && !isBehind {
			return leads
		}
	}
	return nil
}

// fastestMode describes the weakest of a mode's leads. The mode is fastest only if that one is a difference too.
func fastestMode(leads []sweep.Ratio, among int) (string, ratio.Estimate) {
	chosen := func(r sweep.Ratio) ratio.Estimate { return throughputOf(r).Among(among) }
	r := slices.MaxFunc(leads, func(p, q sweep.Ratio) int {
		a, b := chosen(p), chosen(q)
		weakness := map[string]int{ratio.Equal: 1, ratio.Inconclusive: 2}
		return cmp.Or(weakness[a.Verdict]-weakness[b.Verdict], a.Rounds-b.Rounds, cmp.Compare(b.Mean, a.Mean))
	})
	switch e, where := chosen(r), atKnobs(r.Others); e.Verdict {
	case ratio.Differs:
		return fmt.Sprintf("The fastest mode%s is %s, with %v times the throughput of the next, %s.",
			where, r.First, e, r.Second), e
	case ratio.Equal:
		return fmt.Sprintf("The leading modes%s, %s and %s, are equal within 10 %%.", where, r.First, r.Second), e
	default:
		return fmt.Sprintf("Whether %s or %s is faster%s is inconclusive.", r.First, r.Second, where), e
	}
}
