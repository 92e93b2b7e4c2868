package main

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/base/buildinfo"
	"github.com/viewline/viewline/internal/measure/benchmode"
	"github.com/viewline/viewline/internal/measure/ratio"
	"github.com/viewline/viewline/internal/measure/runner"
)

// loadsOf returns the settings of a sweep whose last flag is its only --vary.
func loadsOf(t *testing.T, m measurement) (loads []bench.Options) {
	flags := strings.Fields(m.flags)
	knob, values, _ := strings.Cut(flags[len(flags)-1], "=")
	for value := range strings.SplitSeq(values, ",") {
		given := map[string]string{"warm-up": m.warmUp.String(), "duration": m.duration.String()}
		if i := slices.Index(flags, "--theta"); i >= 0 {
			given["theta"] = flags[i+1]
		}
		for i, name := range strings.Split(knob, "+") {
			given[name] = strings.Split(value, "+")[i]
		}
		duration := func(name string) time.Duration {
			d, err := time.ParseDuration(given[name])
			require.NoError(t, err)
			return d
		}
		theta, err := strconv.ParseFloat(cmp.Or(given["theta"], "0"), 64)
		require.NoError(t, err)
		loads = append(loads, bench.Options{
			Concurrency: bench.Concurrency(given["concurrency"]), Theta: theta, Backoff: duration("backoff"),
			BackoffLimit: duration("backoff-limit"), WarmUp: duration("warm-up"), Duration: duration("duration"),
		}.WithDefaults())
	}
	return loads
}

// inventedResult has the peak of plain OCC under skew at the end of the ladder, where it starves callers.
func inventedResult(load bench.Options) *bench.Result {
	peak := backoff{3 * time.Millisecond, 300 * time.Millisecond}
	r := &bench.Result{
		Verdict: bench.Serializable, Seconds: load.Duration.Seconds(), Commits: 1000,
		P99: time.Second, Max: 2 * time.Second,
		Sample: &bench.Sample{Finished: 1000}, Time: &bench.Breakdown{Operations: 1e6, Mean: time.Millisecond},
	}
	if load.Concurrency == bench.OCC && load.Theta > 0 {
		peak = backoff{3 * time.Second, 10 * time.Second}
		r.Starved, r.Sample.MaxIsLowerBound = 0.5, true
	}
	r.CommitsPerSecond = peakAt(peak)(backoff{load.Backoff, load.BackoffLimit})
	if !slices.Contains(benchmode.Baselines(), string(load.Concurrency)) {
		r.CommitsPerSecond = 800
	}
	return r
}

// storeSweep writes invented runs. Those of a search are twice as fast as the published ones.
func storeSweep(t *testing.T, p *pipeline, m measurement) {
	lines := []any{sweep.Header{Format: sweep.Format, Plan: sweep.Plan{Repeats: m.repeats}}}
	for _, load := range loadsOf(t, m) {
		require.NoError(t, load.Validate())
		require.GreaterOrEqual(t, min(load.WarmUp, load.Duration), load.BackoffLimit)
		for round := range m.repeats {
			run := sweep.Run{Setting: sweep.Setting{Load: load}, Repeat: round + 1, Result: inventedResult(load)}
			run.Knobs = map[string]string{"setting": strconv.Itoa(len(lines) - round)}
			if m.repeats == 1 {
				run.Result.CommitsPerSecond *= 2
			}
			lines = append(lines, run)
		}
	}
	header := lines[0].(sweep.Header)
	header.Plan.Axes = []sweep.Axis{{Knob: "setting"}}
	for i := 1; i < len(lines); i += m.repeats {
		header.Plan.Axes[0].Values = append(header.Plan.Axes[0].Values, strconv.Itoa(i))
	}
	header.Machine = sweep.CurrentMachine("")
	lines[0] = header
	var text strings.Builder
	for _, line := range lines {
		require.NoError(t, json.NewEncoder(&text).Encode(line))
	}
	require.NoError(t, os.Mkdir(p.path(m.name), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(p.path(m.name), sweep.FileName), []byte(text.String()), 0o600))
}

func TestTablesHaveTheChosenBackoffsInNewRounds(t *testing.T) {
	p := &pipeline{root: root, directory: t.TempDir(), build: &build{Commit: "fedcba9"}}
	measurements := slices.DeleteFunc(plan(false), func(m measurement) bool { return m.tool != toolBaselines })
	require.Len(t, measurements, 2)
	for _, m := range measurements {
		all, err := m.search(func(next measurement) ([]sweep.Run, error) {
			require.Contains(t, next.flags, "--seed")
			storeSweep(t, p, next)
			return p.storedRuns(next)
		})
		require.NoError(t, err)
		storeSweep(t, p, m.published(all))
	}
	files, err := p.summarize(t.Context(), measurements)
	require.NoError(t, err)
	require.NoError(t, copyDocs(root, p.path("copy")))
	require.NoError(t, publish(p.path("copy"), files))
	require.NoError(t, p.publishRuns(p.path("copy"), measurements))
	_, runs, err := sweep.Read(p.path("copy/docs/results/runs/contention"))
	require.NoError(t, err)
	require.Len(t, runs, 108)
	page, err := os.ReadFile(p.path("copy/docs/measure/BENCHMARKS.md"))
	require.NoError(t, err)
	for _, row := range []string{
		"| 0 | occ | 1,000 | 3ms/300ms | 0 | 2,000 |",
		"| 1.2 | occ | 1,000 | 3s/10s | 50 | ≥2,000 |",
		"| 1.2 | dependencies | 800 | - | 0 | 2,000 |",
		"| 1.2 | default | 800 | - | 0 | 2,000 |",
		"| occ | 1,000 | 0.80 | 1,000 | 3ms/300ms | 0 | 2,000 |",
		"contention.csv) (12 of 108 runs starved callers): 6 runs of 10s",
	} {
		assert.Contains(t, string(page), row)
	}
	assert.Regexp(t, buildinfo.Version+".*: "+regexp.QuoteMeta(sweep.CurrentMachine("").CPU), string(page))
	plot, err := os.ReadFile(p.path("copy/docs/plots/contention.svg"))
	require.NoError(t, err)
	assert.Equal(t, 9, strings.Count(string(plot), ">0.80<"))
	assert.Equal(t, len(skews()), strings.Count(string(plot), modeColor(string(bench.Default))))
}

func TestSearchNeedsEveryRun(t *testing.T) {
	measurements, err := selected(plan(false), wideReads)
	require.NoError(t, err)
	_, err = measurements[0].search(func(measurement) ([]sweep.Run, error) { return nil, nil })
	require.ErrorContains(t, err, "wide-reads-search-1 has 0 of 27 runs")
}

func TestRatiosKeepTheirIntervalsInBothDirections(t *testing.T) {
	old := runner.Ratio(figureRate, runner.Summarize([]float64{0.25, 0.5, 0.5, 0.5, 0.5, 2}))
	estimated := old
	estimated.Estimate = ratio.Of([]float64{0.45, 0.5, 0.55})
	for want, figure := range map[[2]string]runner.Figure{
		{"?0.50 [0.25, 2.00]", "?2.00 [0.50, 4.00]"}: old,
		{"0.50 [0.39, 0.64]", "2.01 [1.56, 2.57]"}:   estimated,
	} {
		f := resultFile{set: &resultSet{}, figures: map[string]runner.Figure{"a : b,1," + figure.Name: figure}}
		a, b := f.rowsOf("a", "1"), f.rowsOf("b", "1")
		assert.Equal(t, want, [2]string{ratioText(a.dividedBy(b)), ratioText(b.dividedBy(a))})
		assert.NoError(t, f.set.err)
	}
}
