//go:build e2e

package report

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
)

// checkLabels lists the labels of each plot that are missing, outside their SVG, or on top of another text.
const checkLabels = `<pre id="faults"></pre><script>
	const faults = [], compact = (text) => text.replace(/\s/g, "");
	for (const [id, chart] of Object.entries(charts)) {
		const svg = document.getElementById(id).querySelector("svg"), frame = svg.getBoundingClientRect();
		const texts = [...svg.querySelectorAll("text")]
			.map((e) => ({ name: e.textContent, box: e.getBoundingClientRect() }));
		const labels = [chart.x, ...chart.panels, ...chart.series, ...chart.xNames ?? [], ...chart.yNames ?? []];
		for (const label of labels.filter((label) => label !== "")) {
			const found = texts.filter((text) => compact(text.name).replace("→", "") === compact(label));
			if (found.length === 0) faults.push(id + " lacks " + label);
			for (const { box: a } of found) {
				const beyond = [frame.left - a.left, a.right - frame.right, frame.top - a.top, a.bottom - frame.bottom];
				if (Math.max(...beyond) > 1) faults.push(id + " clips " + label);
				const covers = ({ box: b }) =>
					a !== b && a.left < b.right && b.left < a.right && a.top + 3 < b.bottom && b.top + 3 < a.bottom;
				for (const other of texts.filter(covers)) faults.push(id + " has " + label + " on " + other.name);
			}
		}
	}
	document.getElementById("faults").textContent = faults.join("\n") || "none";
</script></body>`

// joinedSweep varies flags that are joined to the mode, a second group of joined flags, and the knob.
func joinedSweep(t *testing.T, knob string) Sweep {
	const modeKnob, loadKnob = "concurrency+backoff+backoff-limit", "sequential+one-shard+value-bytes"
	var joined Sweep
	for _, load := range []string{"true+0.5+1024", "false+0.25+65536"} {
		for _, run := range scaledSweep(t, knob, []string{"occ", "dependencies", "wait-die"}, occTimes(2, 3)).Runs {
			run.Knobs[modeKnob] = run.Knobs[knobConcurrency] + "+300µs+300ms"
			run.Knobs[loadKnob] = load
			delete(run.Knobs, knobConcurrency)
			run.Result.Time = &bench.Breakdown{Mean: run.Result.P99, Reads: run.Result.P99}
			joined.Runs = append(joined.Runs, run)
		}
	}
	joined.Header = &sweep.Header{}
	return joined
}

// TestLabelsAreWhole measures the labels in a browser. A saved plot is a copy of the same SVG.
func TestLabelsAreWhole(t *testing.T) {
	var all Page
	for _, knob := range []string{knobTheta, "reads"} {
		s := joinedSweep(t, knob)
		page, _ := pageOf(t, "joined-"+knob+".html", s.Header, s.Runs)
		all.Plots = slices.Concat(all.Plots, page.Plots)
	}
	header, runs := threeModes(t) // its lines have their names at the ends
	page, _ := pageOf(t, "modes.html", header, runs)
	all.Plots = append(all.Plots, page.Plots[:2]...)
	for i := range all.Plots {
		all.Plots[i].ID += fmt.Sprint("-", i)
	}
	text := strings.Replace(written(t, "labels.html", all), "</body>", checkLabels, 1)
	for _, size := range []string{"1200,900", "500,800"} {
		document, failures := shown(t, text, "--window-size="+size)
		require.Empty(t, failures, size)
		_, faults, _ := strings.Cut(document, `<pre id="faults">`)
		faults, _, _ = strings.Cut(faults, "</pre>")
		require.Equal(t, "none", faults, size)
	}
}
