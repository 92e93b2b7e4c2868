package report

import (
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/measure/benchmode"
)

// Indexes into the palette of page.js. A backend or a concurrency mode has the same color in every plot.
const (
	colorVR    = 0
	colorRaft  = 1
	colorModes = 2 // the first of benchmode.All
)

// colorOthers returns the first color for further configurations of a backend.
func colorOthers() int { return colorModes + len(benchmode.All()) }

// color returns the color of a knob's value.
func (d *data) color(knob, value string) int {
	a, _ := d.axis(knob)
	position := max(slices.Index(a.values, value), 0)
	switch {
	case knob == d.modeKnob && d.hasDistinctModes():
		return colorModes + d.rankOf(value)
	case !slices.Contains(strings.Split(knob, "+"), knobBackend):
		return position
	}
	firstRaft := slices.IndexFunc(a.values, func(v string) bool { return strings.Contains(v, "raft") })
	switch position {
	case firstRaft:
		return colorRaft
	case 0:
		return colorVR
	default:
		return colorOthers() + position - 1
	}
}

// seriesColors returns the color of each series of a view.
func (d *data) seriesColors(v *view) (colors []int) {
	for _, value := range v.series.values {
		colors = append(colors, d.color(v.series.knob, value))
	}
	return colors
}

// panelColors returns the color of the system in each panel, for a plot whose series are not systems.
func (d *data) panelColors(v *view) (colors []int) {
	knob := d.compared
	if knob == "" && d.hasModes() {
		knob = d.modeKnob
	}
	for _, knobs := range v.shown {
		colors = append(colors, d.color(knob, knobs[knob]))
	}
	return colors
}
