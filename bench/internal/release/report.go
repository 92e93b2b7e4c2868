package main

import (
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/aclements/go-moremath/stats"

	"github.com/viewline/viewline/internal/measure/ratio"
	"github.com/viewline/viewline/internal/measure/runner"
)

const (
	// figureHeader names the results of totals.figures.
	figureHeader = "commits/s\tp50 ms\tp99 ms\tCPU µs/commit\tfsyncs/commit"
	figureCount  = 5
	reportNote   = "Ratios are geometric means over the pairs of clusters, with 95 % confidence intervals.\n" +
		ratio.Legend + ". Each interval stands alone, so 1 in 20 differs by chance."
)

func (t totals) figures() [figureCount]float64 {
	commits := float64(t.Completed)
	return [...]float64{
		t.Rate(), t.P50.Seconds() * 1e3, t.P99.Seconds() * 1e3, t.CPU.Seconds() * 1e6 / commits,
		float64(t.Fsyncs) / commits,
	}
}

// report returns a table of each build's means, and one of the ratios. If the host has stayed busy, the rows that lack
// pairs get no figures.
func (c *comparison) report(records []record, inconclusive bool) string {
	if len(records) == 0 {
		return ""
	}
	means := []string{"row\tbuild\t" + figureHeader + "\tcores used at rest\treads under a lease"}
	ratios := []string{"new : old\tpairs\t" + figureHeader + "\tstolen time\tpairs repeated"}
	for _, row := range c.rows {
		pairs := slices.DeleteFunc(slices.Clone(records), func(r record) bool { return r.Row != row.Name })
		switch {
		case inconclusive && len(pairs) < c.pairs:
			line := fmt.Sprintf("%s\t%d\tinconclusive", row.Name, len(pairs))
			ratios = append(ratios, line+strings.Repeat("\t-", figureCount+1))
		case len(pairs) > 0:
			means = append(means, meansLine(pairs, oldBuild), meansLine(pairs, newBuild))
			ratios = append(ratios, ratiosLine(pairs))
		}
	}
	var text strings.Builder
	aligned := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintf(aligned, "%s\n\n%s\n\n", strings.Join(means, "\n"), strings.Join(ratios, "\n"))
	_ = aligned.Flush() // a strings.Builder never fails
	return text.String() + records[0].Terms + "\n" + reportNote + "\n"
}

func meansLine(pairs []record, build int) string {
	sides := make([]totals, len(pairs))
	for i, r := range pairs {
		sides[i] = r.Builds[build]
	}
	cells := []string{pairs[0].Row, buildName(build)}
	for i := range figureCount {
		values := runner.Values(sides, func(t totals) float64 { return t.figures()[i] })
		cells = append(cells, runner.Number(stats.Mean(values)))
	}
	rest := runner.Values(sides, totals.RestCores)
	return fmt.Sprintf("%s\t%.2f\t%s", strings.Join(cells, "\t"), stats.Mean(rest), leaseShare(sides))
}

// leaseShare formats the share of the read barriers that needed no quorum round, as the nodes have counted them.
func leaseShare(sides []totals) string {
	var leased, all uint64
	for _, t := range sides {
		leased += t.LeaseReads
		all += t.LeaseReads + t.RoundReads
	}
	if all == 0 {
		return "-"
	}
	return fmt.Sprintf("%.1f %%", 100*float64(leased)/float64(all))
}

func ratiosLine(pairs []record) string {
	var sides [][2]totals
	var stolen []float64
	retries := 0
	for _, r := range pairs {
		retries += r.BusyRetries
		sides = append(sides, [2]totals{r.Builds[newBuild], r.Builds[oldBuild]})
		if r.Stolen != nil {
			stolen = append(stolen, 100*(*r.Stolen))
		}
	}
	var cells []string
	for i := range figureCount {
		cells = append(cells, ratioText(runner.PairedRatios(sides, func(t totals) float64 { return t.figures()[i] })))
	}
	stolenText := "-"
	if len(stolen) > 0 {
		stolenText = fmt.Sprintf("%.1f %% (max %.1f)", stats.Mean(stolen), slices.Max(stolen))
	}
	return fmt.Sprintf("%s\t%d\t%s\t%s\t%d", pairs[0].Row, len(pairs), strings.Join(cells, "\t"), stolenText, retries)
}

// ratioText formats the geometric mean and its interval. There is one ratio per pair of clusters: the turns of a pair
// share its placement of primaries and files, and so are not independent samples.
func ratioText(ratios []float64) string {
	switch e := ratio.Of(ratios); e.Pairs {
	case 0:
		return "-"
	case 1:
		return fmt.Sprintf("%s%.3f", e.Mark(), e.Mean)
	default:
		return fmt.Sprintf("%s%.3f [%.3f, %.3f]", e.Mark(), e.Mean, e.Low, e.High)
	}
}
