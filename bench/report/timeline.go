package report

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/aclements/go-moremath/stats"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
)

// recoveredShare is the fraction of its earlier throughput at which a cluster counts as recovered.
const recoveredShare = 0.8

// dipShare is the fraction of its earlier throughput below which an interval is more than noise.
const dipShare = recoveredShare / 2

// timeline plots throughput over time, with faults. Without faults it shows whether throughput was steady.
func (d *data) timeline() (Plot, bool) {
	runs := slices.DeleteFunc(slices.Clone(d.all), func(run sweep.Run) bool {
		return run.Repeat > 1 || len(run.Result.Series.Commits) < 2 || run.Result.Series.Interval <= 0
	})
	if slices.ContainsFunc(runs, faulty) || d.compared == knobSweep {
		runs = slices.DeleteFunc(runs, func(run sweep.Run) bool { return !faulty(run) })
	}
	if len(runs) == 0 {
		return Plot{}, false
	}
	v := d.asPanels(largePanelsMax)
	v.shown = slices.DeleteFunc(v.shown, func(knobs map[string]string) bool { // those without a fault, if others have one
		return !slices.ContainsFunc(runs, func(run sweep.Run) bool { return includes(run.Knobs, knobs) })
	})
	long := !slices.ContainsFunc(runs, func(run sweep.Run) bool { return !sustained(run) })
	chart := Chart{Kind: "time", X: "seconds", Y: "commits per second"}
	chart.Panels, chart.Series = v.names()
	chart.PanelColors = d.panelColors(&v)
	t := newTable(d, "seconds", "commits_per_second", "events")
	for _, run := range runs {
		panel, _, shown := v.locate(run.Knobs)
		series, unit := run.Result.Series, 1.0
		switch {
		case faulty(run):
		case long:
			series = coarser(series, longPoints)
		default:
			series = coarser(series, coarse)
			unit = stats.Mean(rates(series)) / 100
		}
		interval := series.Interval
		for i, rate := range rates(series) {
			at := time.Duration(i) * interval
			t.add(run.Knobs, digits(at.Seconds()), digits(rate), eventsIn(run.Result.Events, at, at+interval))
			if shown && unit > 0 {
				chart.Rows = append(chart.Rows, Row{Panel: panel, X: (at + interval/2).Seconds(), Y: rate / unit})
			}
		}
		for _, event := range run.Result.Events {
			if shown {
				chart.Events = append(chart.Events, Mark{Panel: panel, X: event.At.Seconds(), Text: event.What})
			}
		}
	}
	if len(chart.Events) == 0 && !long {
		chart.Y = "% of the run's mean throughput"
	}
	plot := Plot{
		ID: "timeline", Title: "Is throughput steady?", Answer: steadiness(d.runs), Chart: chart, CSV: t.String(),
	}
	if len(chart.Events) > 0 {
		plot.Title, plot.Answer = "What does a fault cost?", d.answerFaults()
	} else if long {
		plot.Answer = d.answerSustained(runs)
	}
	plot.Notes = append([]string{"The plot shows the first run of each setting."}, v.notes()...)
	return plot, len(chart.Rows) > 0
}

// coarser merges intervals until there are at most twice the given number, so that noise does not hide a trend.
func coarser(series bench.Series, intervals int) bench.Series {
	join := max(1, len(series.Commits)/intervals)
	joined := bench.Series{Interval: time.Duration(join) * series.Interval}
	for some := range slices.Chunk(series.Commits, join) {
		sum := uint64(0)
		for _, commits := range some {
			sum += commits
		}
		joined.Commits = append(joined.Commits, sum)
	}
	return joined
}

// coarse is the number of intervals in which a trend is easy to see.
const coarse = 20

// longPoints is the same for a sustained run, in which periodic work such as checkpoints should be visible.
const longPoints = 100

// sustained reports whether a run is long enough to compare its last minute with its first.
func sustained(run sweep.Run) bool { return run.Result.Seconds >= 120 && run.Result.Trend.Window > 0 }

// answerSustained compares the last minute of each run with its first.
func (d *data) answerSustained(runs []sweep.Run) string {
	var parts []string
	for _, run := range runs[:min(len(runs), answersMax)] {
		t := run.Result.Trend
		parts = append(parts, fmt.Sprintf("%s%s (%s against %s commits/s)", percent(t.Ratio), with(d.describe(run.Knobs)), number(t.Last), number(t.First)))
	}
	return "In the first round, compared with the first minute, throughput in the last minute is " + list(parts) + "."
}

func faulty(run sweep.Run) bool { return len(run.Result.Events) > 0 }

// rates returns the throughput in each interval but the last one, which may be shorter.
func rates(series bench.Series) (all []float64) {
	for _, commits := range series.Commits[:max(0, len(series.Commits)-1)] {
		all = append(all, float64(commits)/series.Interval.Seconds())
	}
	return all
}

func eventsIn(events []bench.Event, from, to time.Duration) string {
	text := ""
	for _, event := range events {
		if event.At >= from && event.At < to {
			if text != "" {
				text += "; "
			}
			text += event.What
		}
	}
	return text
}

// steadiness compares the second half of the runs with the first.
func steadiness(runs []sweep.Run) string {
	var ratios []float64
	for _, run := range runs {
		all := rates(run.Result.Series)
		if before := stats.Mean(all[:len(all)/2]); before > 0 {
			ratios = append(ratios, stats.Mean(all[len(all)/2:])/before)
		}
	}
	if len(ratios) == 0 {
		return "Nothing was committed in the first half of the runs."
	}
	slices.Sort(ratios)
	share := percent(ratios[0])
	if highest := percent(ratios[len(ratios)-1]); highest != share {
		share = fmt.Sprintf("between %s and %s", share, highest)
	}
	return fmt.Sprintf("No fault was injected. In %s, the throughput of the second half was %s of that of the first.",
		count(fmt.Sprint(len(ratios)), "run"), share)
}

func percent(ratio float64) string { return fmt.Sprintf("%.0f %%", 100*ratio) }

// answersMax bounds the faults or runs that an answer describes.
const answersMax = 4

// impact is the effect of a fault in each run that had it, in seconds.
type impact struct {
	what                  string
	outage, slow, longest bySetting
	// unrecovered counts the runs that ended, or had their next event, before throughput was back.
	unrecovered int
}

// bySetting holds a figure of each run, by the run's knobs.
type bySetting map[string][]float64

func (s bySetting) add(run sweep.Run, took time.Duration) {
	setting := sweep.KnobsOf(run.Knobs)
	s[setting] = append(s[setting], took.Seconds())
}

// medians returns the median of each setting.
func (s bySetting) medians() (all []float64) {
	for _, values := range s {
		all = append(all, sweep.IntervalOf(values).Median)
	}
	return all
}

// answerFaults describes each fault's effect on throughput and latency.
func (d *data) answerFaults() string {
	impacts := d.impacts()
	if len(impacts) == 0 {
		return "The runs have too few intervals before or after their faults to show an effect."
	}
	var parts []string
	for _, f := range impacts {
		slow := f.slow.medians()
		if slices.Max(slow) == 0 || len(parts) == answersMax {
			continue
		}
		effects := []string{
			fmt.Sprintf("throughput is back at %s after %s s", percent(recoveredShare), span(slow, number)),
		}
		if f.unrecovered > 0 {
			effects[0] += fmt.Sprintf(" or more (it had not recovered in %s)", count(fmt.Sprint(f.unrecovered), "run"))
		}
		if outage := f.outage.medians(); slices.Max(outage) > 0 {
			effects = append(effects, fmt.Sprintf("nothing commits for %s s", span(outage, number)))
		}
		if longest := f.longest.medians(); slices.Max(longest) > 0 {
			effects = append(effects, fmt.Sprintf("the longest operation takes %s s", span(longest, number)))
		}
		parts = append(parts, fmt.Sprintf("After %s, %s.", f.what, list(effects)))
	}
	if len(parts) == 0 {
		return fmt.Sprintf("In most runs, no fault took throughput below %s of its earlier level.", percent(dipShare))
	}
	return strings.Join(parts, " ")
}

// impacts returns the impact of each fault, in the order of injection.
func (d *data) impacts() (all []*impact) {
	choices, most := d.choices(), 0
	runs := slices.Clone(d.all)
	slices.SortStableFunc(runs, func(a, b sweep.Run) int {
		for _, of := range choices {
			if order := slices.Index(of.values, a.Knobs[of.knob]) - slices.Index(of.values, b.Knobs[of.knob]); order != 0 {
				return order
			}
		}
		return 0
	})
	for _, run := range runs {
		most = max(most, len(run.Result.Events))
	}
	for i := range most {
		for _, run := range runs {
			if i < len(run.Result.Events) {
				all = addImpact(all, run, i, choices)
			}
		}
	}
	return all
}

// addImpact adds the impact of a run's i-th event.
func addImpact(all []*impact, run sweep.Run, i int, choices []axis) []*impact {
	event, series := run.Result.Events[i], run.Result.Series
	until := time.Duration(len(series.Commits)) * series.Interval
	if i+1 < len(run.Result.Events) {
		until = run.Result.Events[i+1].At
	}
	dip, measured := recovery(series, event.At, until)
	if !measured {
		return all
	}
	what := "“" + event.What + "”"
	if i < len(run.Load.Faults) { // "kill primary", whichever replica that was
		what = "“" + run.Load.Faults[i].String() + "”"
	}
	if len(choices) > 0 {
		what += with((&data{axes: choices}).describe(run.Knobs))
	}
	at := slices.IndexFunc(all, func(f *impact) bool { return f.what == what })
	if at < 0 {
		at = len(all)
		all = append(all, &impact{what: what, outage: bySetting{}, slow: bySetting{}, longest: bySetting{}})
	}
	longest := time.Duration(0)
	for i, worst := range series.Worst {
		if ended := time.Duration(i+1) * series.Interval; ended > event.At && ended <= until {
			longest = max(longest, worst)
		}
	}
	f := all[at]
	f.outage.add(run, dip.outage)
	f.slow.add(run, dip.length)
	if dip.isOpen {
		f.unrecovered++
	}
	f.longest.add(run, longest)
	return all
}

// choices returns the non-numeric axes, such as the backend, except for the faults.
func (d *data) choices() []axis {
	return slices.DeleteFunc(slices.Clone(d.axes), func(a axis) bool { return a.knob == "fault" || sweep.Axis{Values: a.values}.Numbers() })
}

// dip is the loss of throughput after an event.
type dip struct {
	outage time.Duration // the longest time without a commit
	length time.Duration // until throughput was back at recoveredShare
	isOpen bool          // it was not back at the end
}

// recovery returns the dip after an event. It needs an interval before the event as a baseline.
func recovery(series bench.Series, at, until time.Duration) (found dip, measured bool) {
	if series.Interval <= 0 || len(series.Commits) < 2 {
		return dip{}, false
	}
	all := rates(series)
	first, end := min(int(at/series.Interval), len(all)), min(int(until/series.Interval), len(all))
	before := slices.Sorted(slices.Values(all[:first]))
	if first == 0 || end <= first || before[len(before)/2] == 0 {
		return dip{}, false
	}
	usual := before[len(before)/2]
	gap := time.Duration(0)
	for i := first; i < end; i++ {
		gap += series.Interval
		if all[i] > 0 {
			gap = 0
		}
		found.outage = max(found.outage, gap)
		found.isOpen = all[i] < dipShare*usual || (found.isOpen && all[i] < recoveredShare*usual)
		if found.isOpen {
			found.length = time.Duration(i+1)*series.Interval - at
		}
	}
	return found, true
}
