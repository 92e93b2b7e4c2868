package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/bench/internal/runner"
	"github.com/viewline/viewline/bench/sweep"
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
		plot.Title, plot.Answer, plot.Chart.XLog = "What do more shards cost?", answerShards(&v, lines), true
		plot.Notes = append(plot.Notes, "All shards share this machine's cores and disk, so the plot shows overhead, not scalability.")
		plot.Notes = append(plot.Notes, d.noteMeasuredHottest(across)...)
	case knobTheta:
		plot.Title, plot.Answer = "What does contention cost?", d.answerTheta(across, &v, lines)
		plot.Notes = append(plot.Notes, d.noteHottest(across)...)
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
func answerShards(v *view, lines map[[2]int][]sweep.Point) string {
	panels, series := v.names()
	last := len(panels) - 1
	var sentences []string
	for i, name := range series {
		if line := lines[[2]int{last, i}]; len(line) > 1 {
			fewest, most := line[0], line[len(line)-1]
			sentences = append(sentences, fmt.Sprintf("From %s to %s shards%s%s, throughput %s.",
				fewest.Knobs[knobShards], most.Knobs[knobShards], with(panels[last]), with(name), trend(fewest.Throughput, most.Throughput)))
		}
	}
	return strings.Join(sentences, " ")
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
	var parts []string
	for _, i := range v.highlighted() {
		if line := lines[[2]int{last, i}]; len(line) > 1 {
			parts = append(parts, trend(line[0].Throughput, line[len(line)-1].Throughput)+with(series[i]))
		}
	}
	if len(parts) == 0 {
		return ""
	}
	return fmt.Sprintf("As the skew of the keys grows from %s to %s%s, throughput %s.",
		across.values[0], across.values[len(across.values)-1], with(panels[last]), list(parts))
}

// answerCallers says with which of the measured numbers of callers throughput is highest, in the first and the last panel.
func (d *data) answerCallers(v *view, lines map[[2]int][]sweep.Point) string {
	panels, series := v.names()
	text := ""
	for _, panel := range ends(len(panels)) {
		var parts []string
		for _, i := range v.highlighted() {
			line := lines[[2]int{panel, i}]
			if len(line) < 2 {
				continue
			}
			best := slices.MaxFunc(line, func(a, b sweep.Point) int { return cmp.Compare(a.Throughput.Median, b.Throughput.Median) })
			part := fmt.Sprintf("%s commits/s%s with %s", number(best.Throughput.Median), with(series[i]), describeValue(knobCallers, best.Knobs[knobCallers]))
			if first := line[0]; best.Knobs[knobCallers] != first.Knobs[knobCallers] && first.Throughput.Median > 0 {
				part += fmt.Sprintf(" (%s times that of %s)", times(best.Throughput.Median/first.Throughput.Median), first.Knobs[knobCallers])
			}
			parts = append(parts, part)
		}
		if len(parts) > 0 {
			text += upper(strings.TrimSpace(with(panels[panel])+" the highest measured throughput is ")) + " " + list(parts) + ". "
		}
	}
	if text == "" {
		return ""
	}
	return strings.TrimSpace(text) + d.caveatRepeats()
}

// caveatRepeats returns a sentence, with a leading space, for an answer that compares settings without intervals.
func (d *data) caveatRepeats() string {
	if slices.ContainsFunc(d.points, func(p sweep.Point) bool { return !p.Throughput.Known }) {
		return tooFewRepeats
	}
	return ""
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
	answers := make([]string, len(panels))
	for i := range panels {
		answers[i] = d.saturation(v, i, thetas)
	}
	text := ""
	if len(slices.Compact(slices.Clone(answers))) == 1 {
		text = "Among the measured settings, throughput grows up to " + answers[0] + ". "
	} else {
		for _, i := range ends(len(panels)) {
			text += upper(strings.TrimSpace(with(panels[i])+" throughput grows up to ")) + " " + answers[i] + ". "
		}
	}
	return text + d.mostCallers() + d.caveatRepeats()
}

// mostCallers says where the measurements end.
func (d *data) mostCallers() string {
	callers, _ := d.axis(knobCallers)
	return fmt.Sprintf("No run had more than %s.", describeValue(knobCallers, callers.values[len(callers.values)-1]))
}

// saturation describes, for each skew, the fewest callers whose throughput is within the noise of the maximum.
func (d *data) saturation(v *view, panel int, thetas axis) string {
	var order []string
	by := map[string][]string{} // the skews, by that number
	for _, theta := range thetas.values {
		var line []sweep.Point // in the order of the callers
		for _, point := range d.points {
			if at, _, shown := v.locate(point.Knobs); shown && at == panel && point.Knobs[knobTheta] == theta {
				line = append(line, point)
			}
		}
		if len(line) == 0 {
			continue
		}
		slices.SortFunc(line, func(a, b sweep.Point) int {
			return runner.CompareValues(a.Knobs[knobCallers], b.Knobs[knobCallers])
		})
		best := slices.MaxFunc(line, func(a, b sweep.Point) int { return cmp.Compare(a.Throughput.Median, b.Throughput.Median) })
		enough := line[slices.IndexFunc(line, func(p sweep.Point) bool { return overlap(p.Throughput, best.Throughput) })]
		callers := enough.Knobs[knobCallers]
		if !slices.Contains(order, callers) {
			order = append(order, callers)
		}
		by[callers] = append(by[callers], theta)
	}
	var parts []string
	for _, callers := range order {
		parts = append(parts, describeValue(knobCallers, callers)+" at skew "+list(by[callers]))
	}
	return strings.Join(parts, ", and up to ")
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
		return []string{"Points are medians. Bands span the minimum and the maximum; a confidence interval needs six runs of each setting."}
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

// noteHottest is noteMeasuredHottest or, for runs that did not measure it, the hottest key's share of the accesses at
// the highest skew.
func (d *data) noteHottest(across axis) []string {
	if measured := d.noteMeasuredHottest(across); measured != nil || d.points[0].Setting.Load.YCSB != nil {
		return measured
	}
	keys := d.points[0].Setting.Load.WithDefaults().Keys
	theta, err := strconv.ParseFloat(across.values[len(across.values)-1], 64)
	varies := slices.ContainsFunc(d.points, func(p sweep.Point) bool {
		return p.Setting.Load.WithDefaults().Keys != keys
	})
	if varies || err != nil || keys < 2 || keys > 10_000_000 {
		return nil
	}
	sum := 0.0
	for rank := 1; rank <= keys; rank++ {
		sum += math.Pow(float64(rank), -theta)
	}
	return []string{fmt.Sprintf("At skew %g, the hottest of %s keys gets %s %% of the accesses.", theta, number(float64(keys)), formatPercent(100/sum))}
}
