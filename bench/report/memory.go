package report

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
)

// memoryPointsMax bounds the points of one line in the plot of memory.
const memoryPointsMax = 150

// largestNode names the line that replaces the nodes' lines if there are too many.
const largestNode = "largest node"

func mebibytes(bytes uint64) float64 { return float64(bytes) / (1 << 20) }

// memory plots the resident set size of each node over time. It leaves out the runs on a used cluster, whose memory
// depends on the order of the runs.
func (d *data) memory() (Plot, bool) {
	runs := slices.DeleteFunc(slices.Clone(d.runs), func(run sweep.Run) bool {
		return !run.NewCluster || run.Repeat > 1 || run.Result.PeakRSS == 0 || len(run.Result.Series.Commits) < 2
	})
	nodes := map[string]bool{}
	for _, run := range runs {
		for node := range run.Result.Series.RSS {
			nodes[node] = true
		}
	}
	if len(nodes) == 0 {
		return Plot{}, false
	}
	v := d.asPanels(largePanelsMax)
	chart := Chart{Kind: "series", X: "seconds", Y: "resident set size, MiB", Series: slices.Sorted(maps.Keys(nodes))}
	if len(nodes) > seriesMax {
		chart.Series = []string{largestNode}
	}
	chart.Panels, _ = v.names()
	chart.PanelColors = d.panelColors(&v)
	t := newTable(d, "node", "seconds", "rss_mib")
	for _, run := range runs {
		panel, _, shown := v.locate(run.Knobs)
		for series, node := range chart.Series {
			for _, row := range memoryRows(run.Result.Series, node) {
				t.add(run.Knobs, node, digits(row.X), digits(row.Y))
				row.Panel, row.Series = panel, series
				if shown {
					chart.Rows = append(chart.Rows, row)
				}
			}
		}
	}
	notes := []string{"The first run of each setting, on a new cluster. Differences between single runs may be noise."}
	if len(runs) < len(d.points) {
		notes = append(notes, fmt.Sprintf("Only %d of %d settings have such a run.", len(runs), len(d.points)))
	}
	return Plot{
		ID: "memory", Title: "How much memory does a node use?", Answer: d.answerMemory(runs), Chart: chart, Notes: append(notes, v.notes()...), CSV: t.String(),
	}, len(chart.Rows) > 0
}

// memoryRows returns the line of a node, or of largestNode. Each point is the maximum of consecutive intervals.
func memoryRows(series bench.Series, node string) (rows []Row) {
	join := (len(series.Commits) + memoryPointsMax - 1) / memoryPointsMax
	for first := 0; first < len(series.Commits); first += join {
		largest := uint64(0)
		for name, sizes := range series.RSS {
			if (name == node || node == largestNode) && first < len(sizes) {
				largest = max(largest, slices.Max(sizes[first:min(first+join, len(sizes))]))
			}
		}
		if size := mebibytes(largest); size > 0 {
			rows = append(rows, Row{X: (time.Duration(first) * series.Interval).Seconds(), Y: size, Low: size, High: size})
		}
	}
	return rows
}

// answerMemory gives the highest and the lowest peak.
func (d *data) answerMemory(runs []sweep.Run) string {
	slices.SortStableFunc(runs, func(a, b sweep.Run) int { return cmp.Compare(b.Result.PeakRSS, a.Result.PeakRSS) })
	var parts []string
	for _, i := range ends(len(runs)) {
		parts = append(parts, number(mebibytes(runs[i].Result.PeakRSS))+" MiB"+with(d.describe(runs[i].Knobs)))
	}
	text := fmt.Sprintf("The largest node peaks at %s.", list(parts))
	if len(runs) > 2 {
		text += fmt.Sprintf(" These are the highest and the lowest of %d settings.", len(runs))
	}
	return text
}
