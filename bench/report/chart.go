package report

import (
	"encoding/csv"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/runner"
)

// Plot is a section of the page: a question, its answer, and the chart and data behind it.
type Plot struct {
	ID     string // also the name of its files
	Title  string
	Answer string
	Notes  []string
	CSV    string
	Chart  Chart
}

// Chart is the input of page.js. Rows and events refer to panels and series by index.
type Chart struct {
	Kind   string    `json:"kind"` // lines, series, latency, time, bars, parts, modes, heat or ratios
	X      string    `json:"x"`    // the label of the horizontal axis
	Y      string    `json:"y"`
	XLog   bool      `json:"xLog,omitempty"`
	YLog   bool      `json:"yLog,omitempty"`
	Ticks  []float64 `json:"ticks,omitempty"`
	Panels []string  `json:"panels"`
	Series []string  `json:"series"`
	// XNames and YNames label the positions of a categorical axis.
	XNames []string `json:"xNames,omitempty"`
	YNames []string `json:"yNames,omitempty"`
	Rows   []Row    `json:"rows"`
	Events []Mark   `json:"events,omitempty"`
	// Totals are the measured values that the stacked parts should add up to.
	Totals []Row `json:"totals,omitempty"`
	// Colors has an index into the palette for each series. If PanelColors is set, a panel's series share its color.
	Colors      []int `json:"colors,omitempty"`
	PanelColors []int `json:"panelColors,omitempty"`
}

// Row is one value of a chart, with the ends of its interval.
type Row struct {
	Panel  int     `json:"panel"`
	Series int     `json:"series"`
	X      float64 `json:"x"`
	Y      float64 `json:"y"`
	Low    float64 `json:"low"`
	High   float64 `json:"high"`
}

// Mark is an event in a panel.
type Mark struct {
	Panel int     `json:"panel"`
	X     float64 `json:"x"`
	Text  string  `json:"text"`
}

func rowOf(panel, series int, x float64, y sweep.Interval) Row {
	return Row{Panel: panel, Series: series, X: x, Y: y.Median, Low: y.Low, High: y.High}
}

// noteTotals explains the intervals of totalOf.
const noteTotals = "The vertical line of a bar spans the minimum and the maximum of the runs."

// totalOf returns the total of a stacked bar, with the range of that figure in the runs of its setting.
func (d *data) totalOf(point sweep.Point, panel int, x, total float64, of func(sweep.Run) float64) Row {
	values := append(runner.Values(d.runsOf(point.Knobs), of), total)
	return Row{Panel: panel, X: x, Y: total, Low: slices.Min(values), High: slices.Max(values)}
}

// table is the data of a plot, in CSV.
type table struct {
	knobs []string
	text  strings.Builder
	csv   *csv.Writer
}

// newTable begins a table with a column for each knob and further ones.
func newTable(d *data, columns ...string) *table {
	t := &table{}
	if len(d.points) > 0 {
		t.knobs = slices.Sorted(maps.Keys(d.points[0].Knobs))
	}
	t.csv = csv.NewWriter(&t.text)
	_ = t.csv.Write(slices.Concat(t.knobs, columns)) // a strings.Builder never fails
	return t
}

func (t *table) add(knobs map[string]string, values ...any) {
	var row []string
	for _, knob := range t.knobs {
		row = append(row, knobs[knob])
	}
	for _, value := range values {
		if interval, ok := value.(sweep.Interval); ok {
			row = append(row, digits(interval.Median), digits(interval.Low), digits(interval.High))
			continue
		}
		row = append(row, fmt.Sprint(value))
	}
	_ = t.csv.Write(row)
}

func (t *table) String() string {
	t.csv.Flush()
	return t.text.String()
}

func digits(value float64) string { return fmt.Sprintf("%.5g", value) }
