package report

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/runner"
)

// support is what the calls of a run or a setting allow one to say about a latency.
type support struct {
	isMissing    bool // there were too few calls
	isLowerBound bool // the calls that determine it had not ended
}

func p50Support(s *bench.Sample) support { return support{isLowerBound: s != nil && s.P50IsLowerBound} }

func maxSupport(s *bench.Sample) support { return support{isLowerBound: s != nil && s.MaxIsLowerBound} }

func p99Support(s *bench.Sample) support {
	return support{isMissing: !s.SupportsP99(), isLowerBound: s != nil && s.P99IsLowerBound}
}

// cell qualifies a latency in a table.
func (s support) cell(text string) string {
	switch {
	case s.isMissing:
		return "-"
	case s.isLowerBound:
		return runner.LowerBoundMark + text
	}
	return text
}

// millis writes a median latency in a sentence.
func (s support) millis(latency sweep.Interval) string {
	switch {
	case s.isMissing:
		return "unknown (too few calls)"
	case s.isLowerBound:
		return "at least " + number(latency.Median) + " ms"
	}
	return number(latency.Median) + " ms"
}

func starves(p sweep.Point) bool { return p.Starved.High > 0 }

// starvedShare writes the median share of the callers that starved, or the largest one if most runs had none.
func starvedShare(p sweep.Point) string {
	if starves(p) && p.Starved.Median == 0 {
		return "up to " + formatPercent(100*p.Starved.High) + " %"
	}
	return formatPercent(100*p.Starved.Median) + " %"
}

// waitRows returns the rows of Page.waits, if a caller starved or a longest call was cut off.
func (d *data) waitRows() (rows [][]string) {
	hidesWaits := func(p sweep.Point) bool { return starves(p) || maxSupport(p.Sample).isLowerBound }
	if !slices.ContainsFunc(d.points, hidesWaits) {
		return nil
	}
	for _, p := range d.points {
		starved := "-"
		if p.Sample != nil {
			starved = starvedShare(p)
		}
		rows = append(rows, []string{
			cmp.Or(d.describe(p.Knobs), "all runs"), starved, number(p.Throughput.Median),
			p99Support(p.Sample).cell(number(p.P99.Median)), maxSupport(p.Sample).cell(number(p.Max.Median)),
		})
	}
	return rows
}

// noteTails says which percentiles a plot of latencies lacks, and which are only lower bounds.
func (d *data) noteTails() (notes []string) {
	missing, bounded := 0, 0
	for _, p := range d.points {
		if s := p99Support(p.Sample); s.isMissing {
			missing++
		} else if s.isLowerBound {
			bounded++
		}
	}
	if missing > 0 {
		notes = append(notes, fmt.Sprintf("There were too few calls for a p99 in %d of %d settings.",
			missing, len(d.points)))
	}
	if bounded > 0 {
		notes = append(notes, fmt.Sprintf("In %d of %d settings, the p99 is a lower bound: "+
			"the slowest calls were still waiting at the end.", bounded, len(d.points)))
	}
	if slices.ContainsFunc(d.points, starves) {
		notes = append(notes, "Percentiles can hide callers that starve; the table of the longest waits shows them.")
	}
	return notes
}
