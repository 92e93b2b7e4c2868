package benchcmd

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

// The values of --format. Both formats are streamed, one run at a time.
const (
	formatLines     = "jsonl"
	formatBenchstat = "benchstat"
)

// checkFormat rejects an unknown --format, and --format combined with --output.
func (a *app) checkFormat(format string) error {
	switch {
	case format == "":
		return nil
	case format != formatLines && format != formatBenchstat:
		return cli.Usagef("invalid --format %q: must be %s or %s; for table or json, use --output", format, formatLines, formatBenchstat)
	case a.OutputExplicit:
		return cli.Usagef("--format %s and --output %s cannot be used together", format, a.Output)
	}
	return nil
}

// writeRun prints a completed run if --format streams the results.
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

// jsonRun is a run in JSON output. It includes the temporary cluster's options, so that a Raft run can be told from a
// VR run.
type jsonRun struct {
	*bench.Result
	Cluster *bench.OwnOptions `json:"cluster,omitempty"`
	// Backoff is the effective one, also if the options leave it to the mode.
	Backoff time.Duration `json:"backoff_ns,omitempty"`
	// Warning is that of sweep.Warning for this run alone.
	Warning string `json:"warning,omitempty"`
}

func (f *benchFlags) withCluster(result *bench.Result) jsonRun {
	if result.Verdict == bench.Baseline {
		return jsonRun{Result: result}
	}
	run := jsonRun{Result: result, Backoff: result.Options.EffectiveBackoff()}
	run.Warning = runsWarning([]*bench.Result{result})
	if f.temporary {
		run.Cluster = &f.cluster
	}
	return run
}

// writeAllRuns prints all runs, unless writeRun has already streamed them.
func (a *app) writeAllRuns(f *benchFlags, results []*bench.Result) error {
	a.warn(runsWarning(results))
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
	table, summary := a.briefTable, conclusion(results)
	if f.wide {
		table, summary = a.benchTable, recordingSummary(results)
	}
	if err := table(results); err != nil {
		return err
	}
	if err := a.readsTable(results); err != nil {
		return err
	}
	if err := a.writeRunDetails(results, f.wide); err != nil {
		return err
	}
	runs := asRuns(results)
	_, err := fmt.Fprint(a.Out, backoffNote(runs), summary, trendSummary(results), lockingNote(runs))
	return err
}

// readsTable prints the reads of the runs that have a staleness.
func (a *app) readsTable(results []*bench.Result) error {
	var rows [][]any
	for _, r := range results {
		if o, reads := r.Options, r.Reads; reads != nil {
			rows = append(rows, []any{
				o.Callers, o.Theta, o.Staleness.String(), p50Cell(reads.Sample, millis(reads.P50)),
				p99Cell(reads.Sample, millis(reads.P99)), maxCell(reads.Sample, millis(reads.Max)), reads.Served, reads.Failed,
			})
		}
	}
	return a.writeReads([]string{"callers", "theta", "staleness"}, rows)
}

// writeReads prints a table of read statistics, unless it has no rows. Each row starts with the values of the settings.
func (a *app) writeReads(settings []string, rows [][]any) error {
	header := slices.Concat(settings, []string{"p50 ms", "p99 ms", "longest wait ms", "served", "failed"})
	return a.writeSection("reads (failed: an error, or slower than --read-deadline)", header, rows)
}

// trendSummary compares the last minute of each long run with its first.
func trendSummary(results []*bench.Result) (text string) {
	for i, r := range results {
		if t := r.Trend; r.Seconds >= 120 {
			text += fmt.Sprintf("Run %d: %.0f commits/s in the first minute and %.0f in the last (%.0f %%)%s.\n", i+1, t.First, t.Last, 100*t.Ratio, formatRSS(r.PeakRSS))
		}
	}
	return text
}

// formatRSS returns a clause about the largest node's memory, or "" if it was not measured.
func formatRSS(bytes uint64) string {
	if bytes == 0 {
		return ""
	}
	return fmt.Sprintf(", peak RSS of a node %d MiB", bytes>>20)
}

// benchTable prints the table of --wide.
func (a *app) benchTable(results []*bench.Result) error {
	header := []string{
		"kind", "callers", "theta", "commits/s", "p50 ms", "p99 ms", "max ms", "starved", "aborts/commit",
		"fsyncs/commit", "frames/commit", "cpu s/1000", "abort reasons", "verdict",
	}
	rows := make([][]any, len(results))
	for i, r := range results {
		kind := string(r.Options.Kind)
		if r.Options.Kind == bench.Transaction {
			kind = fmt.Sprintf("txn r%d w%d on %d", r.Options.Reads, r.Options.Writes, r.Options.Shards)
		}
		p50, p99, longest := latencyCells(r)
		rows[i] = []any{
			kind, r.Options.Callers, r.Options.Theta, fmt.Sprintf("%.0f", r.CommitsPerSecond),
			p50, p99, longest, starvedCell(r.Options, r.Sample, r.Starved),
			formatMeasured(r.Commits > 0, "%.2f", r.AbortsPerCommit),
			formatMeasured(hasCosts(r), "%.2f", r.FsyncsPerCommit), formatMeasured(hasCosts(r), "%.1f", r.FramesPerCommit), formatMeasured(hasCosts(r), "%.2f", r.CPUPerThousand),
			formatAbortReasons(r.Aborts), r.Verdict,
		}
	}
	return a.WriteTable(header, rows)
}

// recordingSummary reports how many transactions the verdicts cover and the overhead of recording them. It returns ""
// if no run was recorded.
func recordingSummary(results []*bench.Result) string {
	recorded, commits, seconds, checking, runs := 0, 0.0, 0.0, 0.0, uint64(0)
	for _, r := range results {
		runs = max(runs, r.MostRuns)
		recorded += r.Recorded
		if r.Recorded > 0 {
			commits += float64(r.Commits)
			seconds += r.RecordingPerThousand * float64(r.Commits) / 1000
			checking += r.CheckingPerThousand * float64(r.Commits) / 1000
		}
	}
	if recorded == 0 {
		return ""
	}
	text := fmt.Sprintf("\n%d transactions were recorded and checked; recording took %.1f µs of client time per commit, and checking %.1f µs.\n",
		recorded, 1e6*seconds/max(commits, 1), 1e6*checking/max(commits, 1))
	if runs == 1 {
		text += "No transaction was retried.\n"
	} else if runs > 1 {
		text += fmt.Sprintf("No transaction needed more than %d attempts.\n", runs)
	}
	return text
}

// hasCosts reports whether a run measured fsyncs, frames and CPU time per commit.
func hasCosts(r *bench.Result) bool {
	return len(r.Options.Faults) == 0 && r.Verdict != bench.Baseline && r.Unmeasured == ""
}

// formatMeasured formats a value, or returns a dash if it was not measured.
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

// benchstatHeader returns the lines that precede the results. They declare the units for which higher is better.
func benchstatHeader() string {
	return fmt.Sprintf("goos: %s\ngoarch: %s\npkg: github.com/viewline/viewline/bench\nUnit commits/s better=higher\n", runtime.GOOS, runtime.GOARCH)
}

// benchstatWord makes a text, or the last element of a path, usable in a benchmark name.
func benchstatWord(text string) string { return strings.Join(strings.Fields(filepath.Base(text)), "_") }

// benchstatLine formats a run as a Go benchmark line. It returns "" for a run that committed nothing or failed
// verification.
func benchstatLine(f *benchFlags, r *bench.Result) string {
	if r.Commits == 0 || r.Verdict != bench.Serializable && r.Verdict != bench.Baseline {
		return ""
	}
	var line strings.Builder
	o := r.Options
	fmt.Fprintf(&line, "Benchmark%s%s", strings.ToUpper(string(o.Kind[:1])), o.Kind[1:])
	setting := func(name string, value any) { fmt.Fprintf(&line, "/%s=%v", name, value) }
	if o.Kind == bench.Transaction {
		setting("reads", o.Reads)
		setting("writes", o.Writes)
	}
	if o.YCSB != nil {
		setting("ycsb", benchstatWord(f.ycsb))
	}
	setting("callers", o.Callers)
	if r.Verdict != bench.Baseline {
		addLoadSettings(o, setting)
	}
	setting("value-bytes", o.ValueBytes)
	if r.Verdict != bench.Baseline && f.temporary {
		setting("shards", f.cluster.Shards)
		setting("backend", f.cluster.Backend)
		setting("leases", f.cluster.Leases)
		setting("log", f.cluster.Log)
		setting("together", f.cluster.Together)
		f.addOptionalSettings(o, setting)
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
		{"p99-ns", float64(r.P99), r.P99 > 0 && r.Sample.SupportsP99()},
		{"max-ns", float64(r.Max), r.P99 > 0},
		{"starved/caller", r.Starved, r.Sample != nil && o.Offered == 0},
		{"aborts/commit", r.AbortsPerCommit, true},
		{"fsyncs/commit", r.FsyncsPerCommit, hasCosts(r)},
		{"frames/commit", r.FramesPerCommit, hasCosts(r)},
		{"cpu-ns/commit", 1e6 * r.CPUPerThousand, hasCosts(r)},
	} {
		if !value.measured {
			continue
		}
		digits := 6 // decimal places; large values, such as nanoseconds, get none
		if value.of >= 1000 {
			digits = 0
		}
		fmt.Fprintf(&line, "\t%.*f %s", digits, value.of, value.unit)
	}
	return line.String() + "\n"
}

// addLoadSettings adds the settings that a baseline lacks.
func addLoadSettings(o bench.Options, setting func(name string, value any)) {
	setting("spread", o.Shards)
	if o.OneShard > 0 {
		setting("one-shard", o.OneShard)
	}
	setting("clerks", o.Clerks)
	setting("theta", o.Theta)
	setting("rate", o.Rate)
	setting("keys", o.Keys)
	for _, optional := range []struct {
		name  string
		value any
	}{
		{"mix", o.Mix},
		{"write-fraction", o.WriteFraction},
		{"read-only-fraction", o.ReadOnlyFraction},
		{"sequential", o.Sequential},
		{"bounded", o.Bounded},
		{"any-shards", o.AnyShards},
		{"consistent-reads", o.ConsistentReads},
		{"backoff", o.Backoff},
		{"backoff-limit", o.BackoffLimit},
		{"think", o.Think},
		{"stall", o.Stall},
		{"stall-fraction", o.StallFraction},
		{"offered", o.Offered},
		{"deadline", o.Deadline},
	} {
		if !reflect.ValueOf(optional.value).IsZero() {
			setting(optional.name, optional.value)
		}
	}
	if o.Staleness != nil {
		setting("staleness", *o.Staleness)
	}
	if o.Warehouses > 0 {
		setting("warehouses", o.Warehouses)
	}
	if cmp.Or(o.Concurrency, bench.Default) != bench.Default {
		setting("concurrency", o.Concurrency)
	}
}

// addOptionalSettings adds the settings that appear in a benchmark name only when they are used.
func (f *benchFlags) addOptionalSettings(o bench.Options, setting func(name string, value any)) {
	if replicas := cmp.Or(f.cluster.Replicas, 3); replicas != 3 {
		setting("replicas", replicas)
	}
	if f.cluster.Memory != "" {
		setting("memory", f.cluster.Memory)
	}
	if f.cluster.TLS {
		setting("tls", true)
	}
	if f.cluster.Ranged > 0 || f.cluster.HashTags {
		setting("placement", f.placement)
	}
	for _, fault := range o.Faults {
		setting("fault", benchstatWord(fmt.Sprintf("%v at %v", fault, fault.At)))
	}
	if f.cluster.Regions != nil {
		setting("regions", benchstatWord(f.regions))
	}
}
