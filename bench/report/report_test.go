package report

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
)

// -update rewrites the golden files, and -keep writes the pages to a directory for inspection.
var (
	update = flag.Bool("update", false, "rewrite the golden files")
	keep   = flag.String("keep", "", "write the pages to this directory")
)

func pageOf(t *testing.T, name string, header *sweep.Header, runs []sweep.Run) (Page, string) {
	t.Helper()
	page, err := Of(header, runs)
	require.NoError(t, err)
	return page, written(t, name, page)
}

func written(t *testing.T, name string, page Page) string {
	t.Helper()
	var text bytes.Buffer
	require.NoError(t, page.Write(&text))
	if *keep != "" {
		require.NoError(t, os.WriteFile(filepath.Join(*keep, name), text.Bytes(), 0o644))
	}
	return text.String()
}

// golden compares a page's text, and the first lines of its data, with a file.
func golden(t *testing.T, name string, page Page) {
	t.Helper()
	var text strings.Builder
	text.WriteString(page.Checked.Text + "\n\n")
	for _, fact := range page.Facts {
		text.WriteString(fact.Name + ": " + fact.Value + strings.Join(fact.Flags, " ") + "\n")
	}
	for _, plot := range page.Plots {
		text.WriteString("\n# " + plot.ID + ": " + plot.Title + "\n" + plot.Answer + "\n")
		for _, note := range plot.Notes {
			text.WriteString("- " + note + "\n")
		}
		lines := strings.SplitAfter(plot.CSV, "\n")
		text.WriteString(strings.Join(lines[:min(len(lines), 6)], ""))
	}
	path := filepath.Join("testdata", name)
	if *update {
		require.NoError(t, os.WriteFile(path, []byte(text.String()), 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, string(want), text.String(), "if this is right: go test -tags e2e ./bench/report -update")
}

func TestPages(t *testing.T) {
	header, runs := whole().sweep(t)
	page, _ := pageOf(t, "whole.html", header, runs)
	golden(t, "whole.txt", page)

	faults := generated{backends: []string{"vr", "raft"}, callers: []int{64}, thetas: []float64{0}, repeats: 6, faults: true, factor: 1}
	header, runs = faults.sweep(t)
	page, _ = pageOf(t, "faults.html", header, runs)
	golden(t, "faults.txt", page)

	one := generated{backends: []string{"vr"}, callers: []int{1, 16, 64}, thetas: []float64{0, 0.9, 1.2}, repeats: 3, factor: 1}
	header, runs = one.sweep(t)
	page, _ = pageOf(t, "one.html", header, runs)
	golden(t, "one.txt", page)
}

// Without runs there is no page, and without a serializable run the page has only the verdicts.
func TestSweepWithoutValidRuns(t *testing.T) {
	header, runs := whole().sweep(t)
	_, err := Of(header, nil)
	require.ErrorIs(t, err, ErrNothing)
	for i := range runs {
		runs[i].Result.Verdict = "a counterexample"
	}
	page, text := pageOf(t, "bad.html", header, runs)
	require.False(t, page.Checked.Good)
	require.Contains(t, text, "a counterexample")
}

// An unfinished sweep has a valid page after each run.
func TestUnfinished(t *testing.T) {
	header, runs := whole().sweep(t)
	for n := 1; n < 50; n++ {
		page, err := Of(header, runs[:n])
		require.NoError(t, err)
		require.Contains(t, page.Facts[1].Value, fmt.Sprintf("; %d of 240 runs, as the others were void or have not run,", n))
		require.NotEmpty(t, page.Plots)
		for _, plot := range page.Plots {
			require.NotEmpty(t, plot.Chart.Rows, plot.ID)
			require.NotContains(t, plot.Answer, "  ")
			require.NotContains(t, plot.Answer, "up to .")
			for _, row := range plot.Chart.Rows {
				require.Less(t, row.Panel, len(plot.Chart.Panels), plot.ID)
				require.GreaterOrEqual(t, row.X, 0.0, plot.ID)
			}
		}
	}
}

// TestWithAndWithoutAFault: the settings have names, and only those with a fault are among the plots of what it cost.
func TestWithAndWithoutAFault(t *testing.T) {
	g := generated{backends: []string{"vr", "raft"}, callers: []int{64}, thetas: []float64{0}, repeats: 1, factor: 1}
	header, runs := g.sweep(t)
	g.faults = true
	_, faulty := g.sweep(t)
	for i, run := range append(runs, faulty...) {
		run.Knobs["fault"] = []string{"", "kill primary at 4s"}[i/2]
	}
	header.Plan.Axes = append(header.Plan.Axes, sweep.Axis{Knob: "fault", Values: []string{"", "kill primary at 4s"}})
	page, _ := pageOf(t, "some-faults.html", header, append(runs, faulty...))
	require.Contains(t, page.Facts[3].Flags, "--vary 'fault=none,kill primary at 4s'")
	require.Regexp(t, `^After “kill the primary of shard 1” on VR, throughput is back at 80 % after 0.7 s and nothing commits for 0.7 s. After “kill the primary of shard 1” on Raft, `,
		page.Plots[len(page.Plots)-1].Answer)
	charts := page.Charts()
	require.Equal(t, []string{"fault kill primary at 4s, VR", "fault kill primary at 4s, Raft"}, charts["timeline"].Panels)
	require.Equal(t, []string{"no fault", "fault kill primary at 4s"}, charts["latency"].Panels)
	for _, run := range faulty { // as with --vary backend+log=vr+wal,raft+bbolt
		run.Knobs["backend+log"] = map[string]string{"vr": "vr+wal", "raft": "raft+bbolt"}[run.Knobs["backend"]]
		delete(run.Knobs, "backend")
		run.Result.Series.Worst = slices.Repeat([]time.Duration{time.Second}, 40) // before the fault
		run.Result.Series.Worst = append(run.Result.Series.Worst, 600*time.Millisecond)
	}
	joined, err := Of(header, faulty)
	require.NoError(t, err)
	require.Regexp(t, `^After .* on VR \(wal\), throughput .* the longest operation takes 0.6 s.* After .* on Raft \(bbolt\), throughput`, joined.Plots[len(joined.Plots)-1].Answer)
}

// No text in a sweep's file can inject markup or code into the page.
func TestPageEscapesText(t *testing.T) {
	const hostile = `</script><script>document.title="taken"</script><img src=x onerror=alert(1)>`
	header, runs := whole().sweep(t)
	header.Machine.CPU = hostile
	header.Plan.Axes[0].Knob = hostile
	for i := range runs {
		runs[i].Knobs[hostile] = hostile + runs[i].Knobs["backend"]
		runs[i].Result.Aborts[hostile] = runs[i].Result.Commits
	}
	runs[0].Result.Verdict = hostile
	_, text := pageOf(t, "hostile.html", header, runs)
	require.Contains(t, text, "taken")
	require.NotContains(t, text, hostile)
	require.NotContains(t, text, "<img")
	require.Equal(t, 3, strings.Count(text, "<script>"))
	require.Equal(t, 3, strings.Count(text, "</script>"))
}

// TestCompare: two sweeps of different versions, of which the newer one is a little slower in all settings.
func TestCompare(t *testing.T) {
	g := whole()
	g.backends = g.backends[:1]
	make := func(name string, factor float64, seed uint64) Sweep {
		g.factor, g.seed = factor, seed
		header, runs := g.sweep(t)
		return Sweep{Name: name, Header: header, Runs: runs}
	}
	before, after := make("results/before", 1, 1), make("results/after", 0.9, 2)
	after.Header.Machine.Viewline = "v1.3.0"
	page, err := Compare(before, after)
	require.NoError(t, err)
	written(t, "compare.html", page)
	golden(t, "compare.txt", page)

	after.Runs = after.Runs[:1]
	page, err = Compare(before, after)
	require.NoError(t, err)
	require.Contains(t, fmt.Sprint(page.Facts), "114 runs whose setting only one of the sweeps has")

	for message, change := range map[string]func(*Sweep){
		"processor AMD EPYC 7B13, and another":                               func(s *Sweep) { s.Header.Machine.CPU = "another" },
		"8 cores, and 2":                                                     func(s *Sweep) { s.Header.Machine.Cores = 2 },
		"32768 MiB of memory, and 1024":                                      func(s *Sweep) { s.Header.Machine.MemoryBytes = 1 << 30 },
		"system Linux 6.1.0, and another":                                    func(s *Sweep) { s.Header.Machine.System = "another" },
		"--keys 100000, and 5; one sweep can measure both, with --vary keys": func(s *Sweep) { s.Runs[0].Load.Keys = 5 },
		"--fault none, and heal of shard 1 at 1s": func(s *Sweep) {
			s.Runs[0].Load.Faults = []bench.Fault{{Action: "heal", Group: 1, At: time.Second}}
		},
		"no setting in common":    func(s *Sweep) { s.Runs[0].Knobs = map[string]string{"theta": "7"} },
		"both are results/before": func(s *Sweep) { s.Name = before.Name },
	} {
		other := make("results/after", 1, 2)
		other.Runs = other.Runs[:1]
		change(&other)
		_, err := Compare(before, other)
		require.ErrorIs(t, err, ErrIncomparable)
		require.ErrorContains(t, err, message)
	}
	_, err = Compare(before, Sweep{Name: "empty", Header: after.Header})
	require.ErrorIs(t, err, ErrNothing)
}
