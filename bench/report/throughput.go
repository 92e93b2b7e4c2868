package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/ratio"
	"github.com/viewline/viewline/internal/measure/runner"
)

// throughputBy plots throughput against a knob whose values are numbers.
func (d *data) throughputBy(knob string) (Plot, bool) {
	across, ok := d.axis(knob)
	if !ok {
		return Plot{}, false
	}
	v := d.view(knob)
	chart, lines := d.lineChart(&v, knob, "commits per second", func(p sweep.Point) sweep.Interval { return p.Throughput })
	plot := Plot{ID: "throughput-by-" + knob, Chart: chart, Notes: slices.Concat(d.noteBands(), v.notes()), CSV: d.throughputTable()}
	switch knob {
	case knobShards:
		plot.Title, plot.Answer, plot.Chart.XLog = "What do more shards cost?", d.answerShards(&v, lines), true
		plot.Notes = append(plot.Notes, "All shards share this machine's cores and disk, so the plot shows overhead, not scalability.")
		plot.Notes = append(plot.Notes, d.noteMeasuredHottest(across)...)
	case knobTheta:
		plot.Title, plot.Answer = "What does contention cost?", d.answerTheta(across, &v, lines)
		plot.Notes = append(plot.Notes, d.noteMeasuredHottest(across)...)
	default:
		plot.Title, plot.Answer = "How far does it scale?", d.answerCallers(&v, lines)
		plot.Notes = append(plot.Notes, d.mostCallers())
		plot.Chart.XLog = true
	}
	answered := plot.Answer != ""
	d.addCrossovers(&plot, &v, across)
	return plot, answered
}

// lineChart draws a figure against a knob whose values are numbers. It also returns the points by panel and series.
func (d *data) lineChart(
	v *view, knob, y string, figure func(sweep.Point) sweep.Interval,
) (Chart, map[[2]int][]sweep.Point) {
	chart := Chart{Kind: "lines", X: label(knob), Y: y, Colors: d.seriesColors(v)}
	chart.Panels, chart.Series = v.names()
	lines := map[[2]int][]sweep.Point{}
	lowest, highest := math.Inf(1), 0.0
	for _, point := range d.points {
		x, isNumber := runner.Quantity(point.Knobs[knob])
		panel, series, shown := v.locate(point.Knobs)
		if !isNumber || !shown {
			continue
		}
		chart.Rows = append(chart.Rows, rowOf(panel, series, x, figure(point)))
		if !slices.Contains(chart.Ticks, x) {
			chart.Ticks = append(chart.Ticks, x)
		}
		at := [2]int{panel, series}
		lines[at] = append(lines[at], point)
		lowest, highest = min(lowest, figure(point).Median), max(highest, figure(point).Median)
	}
	slices.Sort(chart.Ticks)
	for _, line := range lines {
		slices.SortFunc(line, func(a, b sweep.Point) int {
			return runner.CompareValues(a.Knobs[knob], b.Knobs[knob])
		})
	}
	chart.YLog = lowest > 0 && highest/lowest > yLogRatio
	return chart, lines
}

// throughputByShards plots throughput against the number of shards. Other flags often change together with it, as in
// shards+spread; they become a knob of their own.
func (d *data) throughputByShards() (Plot, bool) {
	runs := slices.Clone(d.runs)
	for i, run := range runs {
		runs[i].Knobs = map[string]string{}
		for knob, value := range run.Knobs {
			knobs, values := strings.Split(knob, "+"), strings.Split(value, "+")
			if at := slices.Index(knobs, knobShards); at >= 0 && len(knobs) > 1 && len(knobs) == len(values) {
				runs[i].Knobs[knobShards] = values[at]
				knob, value = strings.Join(slices.Delete(knobs, at, at+1), "+"), strings.Join(slices.Delete(values, at, at+1), "+")
			}
			runs[i].Knobs[knob] = value
		}
	}
	split := newData(runs)
	if i := slices.IndexFunc(split.axes, func(a axis) bool { return a.knob == d.compared }); i >= 0 {
		split.compared = d.compared
		split.axes[i], _ = d.axis(d.compared) // in the order of the other plots
	}
	return split.throughputBy(knobShards)
}

// answerShards compares the most shards with the fewest, for each series of the last panel.
func (d *data) answerShards(v *view, lines map[[2]int][]sweep.Point) string {
	panels, series := v.names()
	last := len(panels) - 1
	var a answer
	for i, name := range series {
		if line := lines[[2]int{last, i}]; len(line) > 1 {
			a.say("from %s to %s shards%s%s, throughput %s.", line[0].Knobs[knobShards],
				line[len(line)-1].Knobs[knobShards], with(panels[last]), with(name), d.trend(&a, line, len(series)))
		}
	}
	return a.String()
}

// yLogRatio is the ratio between the largest and the smallest value above which only a logarithmic axis shows both.
const yLogRatio = 12

// ends returns the first and the last index.
func ends(length int) []int {
	if length == 1 {
		return []int{0}
	}
	return []int{0, length - 1}
}

// highlighted returns the indexes of the series that an answer mentions, the heaviest load first.
func (v *view) highlighted() []int {
	if len(v.series.values) > 2 && !(sweep.Axis{Values: v.series.values}).Numbers() { // they have no order
		all := make([]int, len(v.series.values))
		for i := range all {
			all[i] = i
		}
		return all
	}
	places := ends(max(1, len(v.series.values)))
	if v.series.knob == knobCallers {
		slices.Reverse(places)
	}
	return places
}

// answerTheta says what the largest skew costs, under the heaviest load.
func (d *data) answerTheta(across axis, v *view, lines map[[2]int][]sweep.Point) string {
	panels, series := v.names()
	last := len(panels) - 1
	var a answer
	var parts []string
	for _, i := range v.highlighted() {
		if line := lines[[2]int{last, i}]; len(line) > 1 {
			parts = append(parts, d.trend(&a, line, len(v.highlighted()))+with(series[i]))
		}
	}
	if len(parts) == 0 {
		return ""
	}
	a.say("as the skew of the keys grows from %s to %s%s, throughput %s.",
		across.values[0], across.values[len(across.values)-1], with(panels[last]), list(parts))
	return a.String()
}

// answerCallers says with which of the measured numbers of callers throughput is highest, in the first and the last panel.
func (d *data) answerCallers(v *view, lines map[[2]int][]sweep.Point) string {
	panels, series := v.names()
	var a answer
	for _, panel := range ends(len(panels)) {
		var parts []string
		for _, i := range v.highlighted() {
			line := lines[[2]int{panel, i}]
			if len(line) < 2 {
				continue
			}
			r := d.rank(throughputMetric(), line, len(ends(len(panels)))*len(v.highlighted()))
			a.restOn(r.ratios...)
			parts = append(parts, fmt.Sprintf("%s commits/s%s with %s%s", number(r.leader.Throughput.Median),
				with(series[i]), valuesOf(knobCallers, r.leader), r.remarks(line[0])))
		}
		if len(parts) > 0 {
			a.say("%s %s.", strings.TrimSpace(with(panels[panel])+" the highest measured throughput is"), list(parts))
		}
	}
	return a.String()
}

// remarks gives the leader's gain over the fewest callers, and the numbers of callers that it does not beat. They are
// in parentheses, with a leading space.
func (r ranking) remarks(fewest sweep.Point) string {
	const knob = knobCallers
	var parts []string
	if gain := r.ratios[0]; r.leader.Knobs[knob] != fewest.Knobs[knob] && finding(gain) == "higher" {
		factor := span([]float64{gain.Low, gain.High}, precisely)
		parts = append(parts, fmt.Sprintf("%s times that of %s", factor, fewest.Knobs[knob]))
	}
	if len(r.equal) > 0 {
		parts = append(parts, equalPhrase+" with "+valuesOf(knob, r.equal...))
	}
	if len(r.open) > 0 {
		parts = append(parts, "inconclusive against "+valuesOf(knob, r.open...))
	}
	if len(parts) == 0 {
		return ""
	}
	return " (" + strings.Join(parts, "; ") + ")"
}

// heat shows throughput for each skew and number of callers.
func (d *data) heat() (Plot, bool) {
	thetas, skewed := d.axis(knobTheta)
	callers, scaled := d.axis(knobCallers)
	if !skewed || !scaled {
		return Plot{}, false
	}
	v := d.asPanels(panelsMax, knobTheta, knobCallers)
	chart := Chart{Kind: "heat", X: label(knobTheta), Y: "callers", XNames: thetas.values, YNames: callers.values}
	chart.Panels, chart.Series = v.names()
	for _, point := range d.points {
		if panel, _, shown := v.locate(point.Knobs); shown {
			row := rowOf(panel, 0, float64(slices.Index(thetas.values, point.Knobs[knobTheta])), point.Throughput)
			row.Series = slices.Index(callers.values, point.Knobs[knobCallers]) // the row
			chart.Rows = append(chart.Rows, row)
		}
	}
	return Plot{
		ID: "throughput-by-skew-and-callers", Title: "When do more callers help?", Answer: d.answerHeat(&v, thetas), Chart: chart,
		Notes: append([]string{"Each cell has the median number of commits per second."}, v.notes()...), CSV: d.throughputTable(),
	}, true
}

// answerHeat says for each skew how many callers are enough: for all panels, or for the first and the last one.
func (d *data) answerHeat(v *view, thetas axis) string {
	panels, _ := v.names()
	var a answer
	answers := make([]string, len(panels))
	for i := range panels {
		answers[i] = d.saturation(&a, v, i, thetas)
	}
	if len(slices.Compact(slices.Clone(answers))) == 1 {
		a.say("among the measured settings, throughput %s.", answers[0])
	} else {
		for _, i := range ends(len(panels)) {
			a.say("%s %s.", strings.TrimSpace(with(panels[i])+" throughput"), answers[i])
		}
	}
	a.say("%s", d.mostCallers())
	return a.String()
}

// mostCallers says where the measurements end.
func (d *data) mostCallers() string {
	callers, _ := d.axis(knobCallers)
	return fmt.Sprintf("No run had more than %s.", describeValue(knobCallers, callers.values[len(callers.values)-1]))
}

// saturation describes, for each skew, up to how many callers throughput grows.
func (d *data) saturation(a *answer, v *view, panel int, thetas axis) string {
	var order []string
	by := map[string][]string{} // the skews, by their growth
	for _, theta := range thetas.values {
		var line []sweep.Point // in the order of the callers
		for _, point := range d.points {
			if at, _, shown := v.locate(point.Knobs); shown && at == panel && point.Knobs[knobTheta] == theta {
				line = append(line, point)
			}
		}
		if len(line) < 2 {
			continue
		}
		slices.SortFunc(line, func(a, b sweep.Point) int {
			return runner.CompareValues(a.Knobs[knobCallers], b.Knobs[knobCallers])
		})
		growth := d.growth(a, line)
		if !slices.Contains(order, growth) {
			order = append(order, growth)
		}
		by[growth] = append(by[growth], theta)
	}
	var parts []string
	for _, growth := range order {
		parts = append(parts, growth+" at skew "+list(by[growth]))
	}
	return cmp.Or(strings.Join(parts, "; it "), "has no skew with several numbers of callers yet")
}

// growth names the most callers that have a higher throughput than all fewer ones, and says if more might be better.
func (d *data) growth(a *answer, line []sweep.Point) string {
	gain := func(i, over int) ratio.Estimate {
		return d.judge(throughputMetric(), line[i].Knobs, line[over].Knobs, pairsOf(len(line)))
	}
	top := 0
	for i := range line {
		isHigher := true
		for fewer := range i {
			isHigher = isHigher && throughputMetric().favors(gain(i, fewer))
		}
		if isHigher {
			top = i
		}
	}
	isOpen := false
	for i := top + 1; i < len(line); i++ {
		e := gain(i, top)
		a.restOn(e)
		isOpen = isOpen || (finding(e) != "lower" && e.Verdict != ratio.Equal)
	}
	callers := valuesOf(knobCallers, line[top])
	switch {
	case top == 0 && isOpen:
		return "may or may not grow beyond " + callers + " (inconclusive)"
	case top == 0:
		return "gains at most 10 % beyond " + callers
	case isOpen:
		return "grows up to " + callers + " (more are inconclusive)"
	}
	return "grows up to " + callers
}

func (d *data) throughputTable() string {
	t := newTable(d, "runs", "commits_per_second", "low", "high")
	for _, point := range d.points {
		t.add(point.Knobs, point.Runs, point.Throughput)
	}
	return t.String()
}

// noteBands says what the bands around the lines mean.
func (d *data) noteBands() []string {
	fewest := slices.MinFunc(d.points, func(a, b sweep.Point) int { return a.Runs - b.Runs })
	switch {
	case fewest.Runs < 2:
		return []string{"Some settings were measured only once, so the noise is unknown."}
	case !fewest.Throughput.Known:
		return []string{"Points are medians, and bands span the minimum and the maximum of the runs."}
	}
	return []string{"Points are medians, and bands their 95 % confidence intervals."}
}

func (v *view) notes() []string {
	if !v.partial {
		return nil
	}
	return []string{"Not every setting is drawn; the data below has all."}
}

// noteMeasuredHottest gives the share of the operations that used the hottest key, at both ends of an axis.
func (d *data) noteMeasuredHottest(across axis) []string {
	var parts []string
	for _, end := range ends(len(across.values)) {
		var shares []float64
		for _, p := range d.points {
			if p.Knobs[across.knob] == across.values[end] && p.HottestKey.Median > 0 {
				shares = append(shares, 100*p.HottestKey.Median)
			}
		}
		if len(shares) == 0 {
			return nil
		}
		where := with(describeValue(across.knob, across.values[end]))
		parts = append(parts, span(shares, formatPercent)+" % of the operations"+where)
	}
	return []string{"The hottest key was in " + list(parts) + "."}
}
