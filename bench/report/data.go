package report

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/runner"
)

// The knobs that have their own plots. knobSweep distinguishes the two sweeps of a comparison.
const (
	knobTheta   = "theta"
	knobCallers = "callers"
	knobShards  = "shards"
	knobBackend = "backend"
	knobSweep   = "sweep"

	knobConcurrency = "concurrency"
	knobWarehouses  = "warehouses"
	knobOffered     = "offered"
	knobRate        = "rate"
	knobSeed        = "seed"
)

// data is the runs of a page, with their summaries.
type data struct {
	all    []sweep.Run // every run
	runs   []sweep.Run // the serializable runs
	points []sweep.Point
	axes   []axis // knobs with at least two values
	// bySetting has the serializable runs, by sweep.KnobsOf.
	bySetting map[string][]sweep.Run
	// planned has the axes with their values in the order of the command line, which sets the direction of ratios.
	planned []sweep.Axis
	// compared is the knob whose values appear side by side in each plot; empty: none.
	compared string
	// modeKnob is the knob that selects the concurrency mode, alone or with other flags.
	modeKnob string
}

// axis is a knob with those of its values that are shown, in order.
type axis struct {
	knob   string
	values []string
}

func newData(runs []sweep.Run) *data {
	d := &data{all: runs, modeKnob: knobConcurrency, bySetting: map[string][]sweep.Run{}}
	for _, run := range runs {
		if run.Result.Verdict == serializable {
			d.runs = append(d.runs, run)
			setting := sweep.KnobsOf(run.Knobs)
			d.bySetting[setting] = append(d.bySetting[setting], run)
		}
	}
	d.points = sweep.Summarise(d.runs)
	seen := map[string]int{} // the index of a knob in d.axes
	for _, point := range d.points {
		for knob, value := range point.Knobs {
			i, known := seen[knob]
			if !known {
				i = len(d.axes)
				seen[knob], d.axes = i, append(d.axes, axis{knob: knob})
			}
			if !slices.Contains(d.axes[i].values, value) {
				d.axes[i].values = append(d.axes[i].values, value)
			}
		}
	}
	d.axes = slices.DeleteFunc(d.axes, func(a axis) bool { return len(a.values) < 2 })
	for _, a := range d.axes {
		slices.SortFunc(a.values, runner.CompareValues)
		if selectsMode(a.knob) {
			d.modeKnob = a.knob
			slices.SortStableFunc(a.values, func(x, y string) int { return d.rankOf(x) - d.rankOf(y) })
		}
	}
	slices.SortFunc(d.axes, func(a, b axis) int { return strings.Compare(a.knob, b.knob) })
	d.chooseCompared()
	return d
}

// chooseCompared selects the backend, or else a cluster flag with two non-numeric values, or else two
// concurrency modes, unless the contention varies too.
func (d *data) chooseCompared() {
	choice := func(a axis) bool {
		_, err := strconv.ParseFloat(a.values[0], 64)
		return len(a.values) == 2 && err != nil && slices.Contains(clusterFlags(), a.knob)
	}
	if i := slices.IndexFunc(d.axes, func(a axis) bool { return slices.Contains(strings.Split(a.knob, "+"), knobBackend) }); i >= 0 {
		d.compared = d.axes[i].knob
		// VR comes first. The sort is stable, so bbolt without leases is the very first.
		raft := func(value string) int { return strings.Count(value, "raft") }
		slices.SortStableFunc(d.axes[i].values, func(a, b string) int { return raft(a) - raft(b) })
	} else if i := slices.IndexFunc(d.axes, choice); i >= 0 {
		d.compared = d.axes[i].knob
		slices.Reverse(d.axes[i].values) // leases before none
	} else if _, plotted := d.firstAxis(knobTheta, knobWarehouses); !plotted {
		if modes, _ := d.axis(d.modeKnob); len(modes.values) == 2 {
			d.compared = d.modeKnob
		}
	}
}

// axis returns the axis of a knob, or false if all runs have the same value of it.
func (d *data) axis(knob string) (axis, bool) {
	i := slices.IndexFunc(d.axes, func(a axis) bool { return a.knob == knob })
	if i < 0 {
		return axis{}, false
	}
	return d.axes[i], true
}

// firstAxis returns the axis of the first of these knobs that is varied.
func (d *data) firstAxis(knobs ...string) (axis, bool) {
	for _, knob := range knobs {
		if a, ok := d.axis(knob); ok {
			return a, true
		}
	}
	return axis{}, false
}

// view assigns knobs to a plot: one to the horizontal axis, one to the series, and the others to panels.
type view struct {
	series  axis // no values: a single series
	panels  []axis
	shown   []map[string]string // the knobs of each panel; without panels, one empty map
	partial bool                // some values are left out
}

// The most series and panels that remain readable.
const (
	seriesMax      = 5
	panelsMax      = 6
	largePanelsMax = 4
)

// view arranges the knobs that the plot does not use itself.
func (d *data) view(used ...string) view {
	rest := slices.Clone(d.axes)
	rest = slices.DeleteFunc(rest, func(a axis) bool { return slices.Contains(used, a.knob) })
	var v view
	preferred := []string{d.compared, knobCallers, knobTheta}
	if d.hasModes() {
		preferred = slices.Insert(preferred, 0, d.modeKnob)
	}
	for _, knob := range preferred {
		if i := slices.IndexFunc(rest, func(a axis) bool { return a.knob == knob }); i >= 0 {
			v.series = rest[i]
			rest = slices.Delete(rest, i, i+1)
			break
		}
	}
	if v.series.knob == "" && len(rest) > 0 {
		v.series, rest = rest[0], rest[1:]
	}
	if len(v.series.values) > seriesMax {
		v.series.values, v.partial = thin(v.series.values, seriesMax), true
	}
	v.panels = rest
	d.limit(&v, panelsMax)
	return v
}

// asPanels returns a view that uses only panels, and no series.
func (d *data) asPanels(most int, used ...string) view {
	v := d.view(used...)
	if v.series.knob != "" {
		v.panels = append(v.panels, v.series)
	}
	v.series = axis{}
	d.limit(&v, most)
	return v
}

// limit drops values, middle ones first, until there are few enough panels. It then drops the panels without runs.
func (d *data) limit(v *view, most int) {
	for v.count() > most {
		longest := 0
		for i, a := range v.panels {
			more := len(a.values) - len(v.panels[longest].values)
			if more > 0 || more == 0 && v.panels[longest].knob == d.compared { // keep both systems
				longest = i
			}
		}
		v.panels[longest].values = thin(v.panels[longest].values, len(v.panels[longest].values)-1)
		v.partial = true
	}
	v.shown = slices.DeleteFunc(v.combinations(), func(knobs map[string]string) bool {
		return !slices.ContainsFunc(d.points, func(p sweep.Point) bool { return includes(p.Knobs, knobs) })
	})
}

// count returns the number of combinations.
func (v *view) count() int {
	n := 1
	for _, a := range v.panels {
		n *= len(a.values)
	}
	return n
}

// thin returns n of the values at even distances, with the last one and, unless n is 1, the first one.
func thin(values []string, n int) []string {
	if n == 1 {
		return values[len(values)-1:]
	}
	var kept []string
	for i := range n {
		kept = append(kept, values[i*(len(values)-1)/(n-1)])
	}
	return kept
}

// combinations returns every combination of the panels' values.
func (v *view) combinations() []map[string]string {
	all := []map[string]string{{}}
	for _, a := range v.panels {
		all = runner.WithKnob(all, a.knob, a.values)
	}
	return all
}

// names returns the names of the panels and of the series.
func (v *view) names() (panels, series []string) {
	for _, knobs := range v.shown {
		panels = append(panels, v.name(knobs))
	}
	for _, value := range v.series.values {
		series = append(series, describeValue(v.series.knob, value))
	}
	if len(series) == 0 {
		series = []string{""}
	}
	return panels, series
}

func (v *view) name(knobs map[string]string) string {
	var parts []string
	for _, a := range v.panels {
		parts = append(parts, describeValue(a.knob, knobs[a.knob]))
	}
	return strings.Join(parts, ", ")
}

// locate returns the panel and the series that show a setting, or false if it is omitted.
func (v *view) locate(knobs map[string]string) (panel, series int, shown bool) {
	panel = slices.IndexFunc(v.shown, func(of map[string]string) bool { return includes(knobs, of) })
	if len(v.series.values) > 0 {
		series = slices.Index(v.series.values, knobs[v.series.knob])
	}
	return panel, series, panel >= 0 && series >= 0
}

// withKnob returns a copy of some knobs in which one has this value.
func withKnob(knobs map[string]string, knob, value string) map[string]string {
	changed := maps.Clone(knobs)
	changed[knob] = value
	return changed
}

// includes reports whether the knobs have all these values.
func includes(knobs, of map[string]string) bool {
	for knob, value := range of {
		if knobs[knob] != value {
			return false
		}
	}
	return true
}
