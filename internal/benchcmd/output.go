package benchcmd

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/internal/cli"
)

// The values of --format: both are written run by run.
const (
	formatLines     = "jsonl"
	formatBenchstat = "benchstat"
)

// checkFormat refuses an unknown --format, and one together with --output.
func (a *app) checkFormat(format string) error {
	switch {
	case format == "":
		return nil
	case format != formatLines && format != formatBenchstat:
		return cli.Usagef("--format is %q, need %s or %s; --output has table and json", format, formatLines, formatBenchstat)
	case a.OutputExplicit:
		return cli.Usagef("--format %s and --output %s contradict each other: give one of them", format, a.Output)
	}
	return nil
}

// writeRun writes a run that has ended, if the format has no need of the others.
func (a *app) writeRun(f *benchFlags, result *bench.Result) error {
	switch f.format {
	case formatLines:
		encoder := json.NewEncoder(a.Out)
		encoder.SetEscapeHTML(false)
		return encoder.Encode(f.withCluster(result))
	case formatBenchstat:
		_, err := fmt.Fprint(a.Out, benchstatLine(f, result))
		return err
	}
	return nil
}

// jsonRun is a run in JSON, with the cluster that was started for it: otherwise a run on Raft would look like one on VR.
type jsonRun struct {
	*bench.Result
	Cluster *bench.OwnOptions `json:"cluster,omitempty"`
}

func (f *benchFlags) withCluster(result *bench.Result) jsonRun {
	if !f.temporary || result.Verdict == bench.Baseline {
		return jsonRun{Result: result}
	}
	return jsonRun{result, &f.cluster}
}

// writeAllRuns writes all runs, unless addBench has done that.
func (a *app) writeAllRuns(f *benchFlags, results []*bench.Result) error {
	switch {
	case f.format != "":
		return nil
	case a.Output == "json":
		all := make([]jsonRun, len(results))
		for i, result := range results {
			all[i] = f.withCluster(result)
		}
		return a.WriteJSON(all)
	}
	if err := a.benchTable(results); err != nil {
		return err
	}
	_, err := fmt.Fprint(a.Out, recordingSummary(results))
	return err
}

func (a *app) benchTable(results []*bench.Result) error {
	header := []string{
		"kind", "callers", "theta", "commits/s", "p50 ms", "p99 ms", "aborts/commit", "fsyncs/commit", "frames/commit",
		"cpu s/1000", "why again", "verdict",
	}
	rows := make([][]any, len(results))
	for i, r := range results {
		kind := string(r.Options.Kind)
		if r.Options.Kind == bench.Transaction {
			kind = fmt.Sprintf("txn r%d w%d on %d", r.Options.Reads, r.Options.Writes, r.Options.Shards)
		}
		rows[i] = []any{
			kind, r.Options.Callers, r.Options.Theta, fmt.Sprintf("%.0f", r.CommitsPerSecond),
			formatMeasured(r.P99 > 0, "%.2f", milliseconds(r.P50)), formatMeasured(r.P99 > 0, "%.2f", milliseconds(r.P99)), fmt.Sprintf("%.2f", r.AbortsPerCommit),
			formatMeasured(hasCosts(r), "%.2f", r.FsyncsPerCommit), formatMeasured(hasCosts(r), "%.1f", r.FramesPerCommit), formatMeasured(hasCosts(r), "%.2f", r.CPUPerThousand),
			formatAbortReasons(r.Aborts), r.Verdict,
		}
	}
	return a.WriteTable(header, rows)
}

// recordingSummary says what the verdicts are based on, and what recording has cost; nothing if no run was recorded.
func recordingSummary(results []*bench.Result) string {
	recorded, commits, seconds, runs := 0, 0.0, 0.0, uint64(0)
	for _, r := range results {
		runs = max(runs, r.MostRuns)
		recorded += r.Recorded
		if r.Recorded > 0 {
			commits += float64(r.Commits)
			seconds += r.RecordingPerThousand * float64(r.Commits) / 1000
		}
	}
	if recorded == 0 {
		return ""
	}
	text := fmt.Sprintf("\n%d transactions were recorded and checked; recording took %.1f µs of the client's time for each commit.\n",
		recorded, 1e6*seconds/max(commits, 1))
	if runs > 0 {
		text += fmt.Sprintf("The function of one transaction ran %d times at most.\n", runs)
	}
	return text
}

// hasCosts reports whether a run has measured what a commit costs.
func hasCosts(r *bench.Result) bool {
	return len(r.Options.Faults) == 0 && r.Verdict != bench.Baseline && r.Unmeasured == ""
}

// formatMeasured writes one that was measured, or a dash.
func formatMeasured(measured bool, format string, value float64) string {
	if !measured {
		return "-"
	}
	return fmt.Sprintf(format, value)
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

func millis(d time.Duration) string { return fmt.Sprintf("%.2f", milliseconds(d)) }

func formatAbortReasons(aborts map[string]uint64) string {
	var parts []string
	for reason, count := range aborts {
		parts = append(parts, fmt.Sprintf("%s %d", reason, count))
	}
	slices.Sort(parts)
	return strings.Join(parts, ", ")
}

// benchstatHeader comes before the results. It says which units are better when they are higher.
func benchstatHeader() string {
	return fmt.Sprintf("goos: %s\ngoarch: %s\npkg: github.com/viewline/viewline/bench\nUnit commits/s better=higher\n", runtime.GOOS, runtime.GOARCH)
}

// benchstatWord returns the end of a path, or another text, as it can be in the name of a benchmark.
func benchstatWord(text string) string { return strings.Join(strings.Fields(filepath.Base(text)), "_") }

// benchstatLine returns a run as a line of a Go benchmark; nothing for a void or wrong run, whose figures do not count.
func benchstatLine(f *benchFlags, r *bench.Result) string {
	if r.Commits == 0 || r.Verdict != bench.Serializable && r.Verdict != bench.Baseline {
		return ""
	}
	var line strings.Builder
	o := r.Options
	fmt.Fprintf(&line, "Benchmark%s%s", strings.ToUpper(string(o.Kind[:1])), o.Kind[1:])
	knob := func(name string, value any) { fmt.Fprintf(&line, "/%s=%v", name, value) }
	if o.Kind == bench.Transaction {
		knob("reads", o.Reads)
		knob("writes", o.Writes)
	}
	if o.YCSB != nil {
		knob("ycsb", benchstatWord(f.ycsb))
	}
	knob("callers", o.Callers)
	if r.Verdict != bench.Baseline {
		knob("spread", o.Shards)
		if o.OneShard > 0 {
			knob("one-shard", o.OneShard)
		}
		knob("clerks", o.Clerks)
		knob("theta", o.Theta)
		knob("rate", o.Rate)
		knob("keys", o.Keys)
	}
	knob("value-bytes", o.ValueBytes)
	if r.Verdict != bench.Baseline && f.temporary {
		knob("shards", f.cluster.Shards)
		knob("backend", f.cluster.Backend)
		knob("leases", f.cluster.Leases)
		knob("log", f.cluster.Log)
		knob("together", f.cluster.Together)
		f.addOptionalSettings(o, knob)
	}
	// The number at the end is GOMAXPROCS, as in every Go benchmark.
	fmt.Fprintf(&line, "-%d\t%d\t%.0f ns/op", runtime.GOMAXPROCS(0), r.Commits, 1e9*r.Seconds/float64(r.Commits))
	for _, value := range []struct {
		unit     string
		of       float64
		measured bool
	}{
		{"commits/s", r.CommitsPerSecond, true},
		{"p50-ns", float64(r.P50), r.P99 > 0},
		{"p99-ns", float64(r.P99), r.P99 > 0},
		{"max-ns", float64(r.Max), r.P99 > 0},
		{"aborts/commit", r.AbortsPerCommit, true},
		{"fsyncs/commit", r.FsyncsPerCommit, hasCosts(r)},
		{"frames/commit", r.FramesPerCommit, hasCosts(r)},
		{"cpu-ns/commit", 1e6 * r.CPUPerThousand, hasCosts(r)},
	} {
		if !value.measured {
			continue
		}
		digits := 6 // after the point, for the small ones; nanoseconds have none
		if value.of >= 1000 {
			digits = 0
		}
		fmt.Fprintf(&line, "\t%.*f %s", digits, value.of, value.unit)
	}
	return line.String() + "\n"
}

// addOptionalSettings tells the settings of a cluster that most runs do without.
func (f *benchFlags) addOptionalSettings(o bench.Options, knob func(name string, value any)) {
	if f.cluster.TLS {
		knob("tls", true)
	}
	if f.cluster.Ranged > 0 {
		knob("placement", f.placement)
	}
	for _, fault := range o.Faults {
		knob("fault", benchstatWord(fmt.Sprintf("%v at %v", fault, fault.At)))
	}
	if f.cluster.Regions != nil {
		knob("regions", benchstatWord(f.regions))
	}
}
