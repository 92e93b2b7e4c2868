// Package benchcmd implements `viewline bench` and its subcommands. It turns flags into the options of package bench
// and its subpackages, and prints their results. flags.go has the flags of a single run, which the commands share.
package benchcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/measure/benchcli"
)

// app adds this package's commands to the shared state.
type app struct{ *cli.App }

// Commands returns the commands of this package.
func Commands(shared *cli.App) []*cobra.Command {
	a := &app{shared}
	a.ToolErrors = append(a.ToolErrors, toolErrors())
	return []*cobra.Command{
		a.benchCommand(),
	}
}

const benchHelp = `Run one benchmark for each combination of --callers and --theta. The load is a closed loop: each
caller starts an operation when its previous one completes. An operation is a transaction that reads
and writes keys on --spread shards, a single put, or a single get. --kind selects other workloads,
such as smallbank, and tpcc, which is derived from TPC-C but not comparable to its published results.

The latencies cover every call that was waiting during the measurement. One that was still waiting at
its end makes a figure "at least". STARVED is the share of the callers that completed nothing. A p99
needs 100 completed calls.

--sequential, --think and --stall make transactions slow. --offered replaces the closed loop by calls
that arrive at random times, however many are in flight. With it, or with --deadline, commits/s is
the goodput: the commits within the deadline. Calls that are refused, late, or end with an unknown
outcome are then counted and do not fail the run.

By default the command starts a temporary cluster on free loopback ports, with a coordinator and
--shards shards of --replicas replicas each, and removes it at the end. To benchmark an
existing cluster, pass --coordinators on the command line; VIEWLINE_COORDINATORS is ignored. Each
run then writes --keys keys, and deletes them when it completes, fails or is interrupted. The load
slows down the cluster's other clients. To run from several machines, see viewline bench load.

--fault injects a fault into the temporary cluster, such as 'kill primary at 2s'. A fault can kill
or cut off the primary or 'replica 1', or transfer the primary role, optionally 'of shard 2' or 'of
coordinator'. 'restart at 4s' and 'heal at 4s' undo earlier faults. --regions adds network latency
from a file with lines such as 'replica 1 in eu', 'clients in eu' and 'eu us 80ms' (the round-trip
time).

--staleness serves the read-only operations from the nearest replicas, and reports their latency,
their longest wait and how many missed --read-deadline. --staleness 0 is the baseline.

The history of every run is recorded and checked. The verdict is SERIALIZABLE, or a counterexample
with exit code 8. The check runs alongside the load in bounded memory, so a run may last for hours.
Frames, fsyncs and CPU time are summed over all nodes. The JSON output also has throughput, latency
and each node's resident set size (RSS) over time.

--format streams each result as soon as its run completes: jsonl as one line of JSON, benchstat as a
line for golang.org/x/perf/cmd/benchstat.`

func (a *app) benchCommand() *cobra.Command {
	var f benchFlags
	command := &cobra.Command{
		Use: "bench", Short: "Benchmark transactions under contention, and verify every run",
		Long: benchHelp,
		Example: `  viewline bench --callers 1,16,64 --theta 0,0.9
  viewline bench --kind put --clerks 4 --duration 15m   # sustained load
  viewline bench --kind counter --think 10ms --offered 180 --deadline 500ms   # an overloaded key
  viewline bench --kind tpcc --warehouses 2 --placement range --callers 16
  viewline bench --coordinators 127.0.0.1:7001 --keys 1000 --duration 2s
  viewline bench --format benchstat >> new.txt   # repeat, then run: benchstat old.txt new.txt`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			defer a.CancelOnClosedOutput(cmd)()
			err := errors.Join(rejectZeros(cmd.Flags()), f.applyWorkload(cmd.Flags().Changed), f.applyFaults(!a.CoordinatorsExplicit))
			fmt.Fprint(a.Err, f.applyYCSBFile(cmd.Flags().Changed, len(f.Faults) > 0))
			if err := errors.Join(err, f.applyPlacement(!a.CoordinatorsExplicit)); err != nil {
				return cli.Usage(err)
			}
			f.format = strings.ToLower(f.format)
			if err := a.checkFormat(f.format); err != nil {
				return err
			}
			if !cmd.Flags().Changed("progress") {
				f.progress = !cli.IsTerminal(a.Err)
			}
			return a.bench(cmd, &f)
		},
	}
	flags := command.Flags()
	f.add(flags)
	flags.IntSliceVar(&f.callers, "callers", []int{64}, "number of concurrent operations; one run per value")
	flags.Float64SliceVar(&f.thetas, "theta", []float64{0}, "Zipf skew of the key distribution (0: uniform); one run per value")
	flags.BoolVar(&f.wide, "wide", false, "print all figures, including the costs per commit and the parts of the latency")
	flags.BoolVar(&f.echo, "echo", false, "also measure plain unary gRPC calls, as a baseline")
	flags.BoolVar(&f.progress, "progress", false, "print a line to standard error every second (default: true if it is not a terminal)")
	flags.StringVar(&f.format, "format", "", "stream each result in this format: jsonl or benchstat")
	command.AddCommand(a.benchBackendsCommand())
	command.AddCommand(a.contentionCommand(&contention{}), a.benchSweepCommand(), a.benchReportCommand())
	command.AddCommand(a.benchLoadCommand(), a.benchClientCommand(), a.benchMergeCommand(), a.benchUnloadCommand())
	groupFlagsInHelp(command)
	return command
}

func (a *app) bench(cmd *cobra.Command, f *benchFlags) (err error) {
	ctx := cmd.Context()
	if a.CoordinatorsExplicit { // others may run a benchmark with the same seed
		f.Prefix = bench.NewPrefix()
	}
	f.Prefix = cmp.Or(f.Prefix, benchcli.SeededPrefix(f.Seed))
	runs := f.runs()
	for _, options := range runs {
		if err := options.Validate(); err != nil {
			return cli.Usage(err)
		}
	}
	if err := f.checkCluster(!a.CoordinatorsExplicit); err != nil {
		return cli.Usage(err)
	}
	fmt.Fprint(a.Err, majorityWarning(f.Faults, f.cluster.Replicas))
	target, end, err := a.benchTarget(ctx, f, cmd.Flags().Changed)
	if err != nil {
		return cli.Interrupted(ctx, err, cli.HintCleanedUp)
	}
	defer func() { err = errors.Join(err, end()) }()
	if f.format == formatBenchstat {
		fmt.Fprint(a.Out, benchstatHeader())
	}
	var results []*bench.Result
	progress := a.Progress()
	defer progress.Clear()
	for i, options := range runs {
		name := fmt.Sprintf("run %d of %d", i+1, len(runs))
		progress.Show("%s: %s, %d callers, theta %g", name, options.Kind, options.WithDefaults().Callers, options.Theta)
		if f.echo && (i == 0 || runs[i-1].Callers != options.Callers) {
			result, err := bench.Echo(ctx, options.Callers, options.ValueBytes, options.Duration)
			if err == nil {
				err = a.writeRun(f, result)
			}
			if err != nil {
				return err
			}
			results = append(results, result)
		}
		ctx := benchcli.WithProgress(ctx, benchcli.Progress{Loaded: a.reportLoad(f.progress, progress)})
		options.Progress = a.reportSeconds(f, progress, name)
		result, leftover, err := a.benchRun(ctx, progress, target, options, i+1 < len(runs))
		if result != nil {
			results = append(results, result)
			err = errors.Join(err, a.writeRun(f, result))
		}
		if err != nil {
			progress.Clear()
			return cli.Interrupted(ctx, errors.Join(err, a.writeAllRuns(f, results)), leftover)
		}
	}
	progress.Clear()
	return a.writeAllRuns(f, results)
}

// benchRun measures one run. It then deletes the run's keys from an existing cluster, or if more runs follow: they use
// the same keys, so that they have the same placement. leftover tells the user what remains.
func (a *app) benchRun(
	ctx context.Context, progress cli.Progress, target bench.Target, options bench.Options, more bool,
) (result *bench.Result, leftover string, err error) {
	result, err = bench.Run(ctx, target, options)
	if result != nil {
		a.noteLimits(progress, result)
	}
	if !a.CoordinatorsExplicit && (err != nil || !more) {
		return result, cli.HintCleanedUp, err
	}
	progress.Show("deleting the benchmark's keys")
	if !a.CoordinatorsExplicit {
		return result, cli.HintCleanedUp, bench.Delete(ctx, target, options)
	}
	if failure := bench.Delete(context.WithoutCancel(ctx), target, options); failure != nil {
		leftover = a.cleanupHint(options)
		return result, leftover, errors.Join(err, fmt.Errorf("%w\n%s", failure, leftover))
	}
	return result, cli.HintCleanedUp, err
}

// noteLimits tells the user what a result lacks.
func (a *app) noteLimits(progress cli.Progress, result *bench.Result) {
	if result.Unmeasured != "" {
		progress.Clear()
		fmt.Fprintf(a.Err, "fsyncs, frames and CPU time were not measured: %s\n", result.Unmeasured)
	}
	if result.EndedEarly != "" {
		progress.Clear()
		fmt.Fprintf(a.Err, "the run ended after %.1f s: %s\n", result.Seconds, result.EndedEarly)
	}
}

// reportSeconds returns a callback that reports each second of a run: on a new line with --progress, otherwise on the
// terminal's progress line. It also prints a line for each minute.
func (a *app) reportSeconds(f *benchFlags, progress cli.Progress, name string) func(bench.Second) {
	minutes := a.reportMinutes(progress, name)
	return func(s bench.Second) {
		if f.progress || cli.IsTerminal(a.Err) {
			defer minutes(s)
		}
		line := fmt.Sprintf("%s, second %d: %d commits, %d aborts, worst %s ms", name, s.Number, s.Commits, s.Aborts, millis(s.Worst))
		if f.progress {
			progress.Clear()
			fmt.Fprintln(a.Err, line)
			return
		}
		progress.Show("%s", line)
	}
}

// reportLoad returns a callback that reports the loaded keys on the terminal's progress line or, if lines is set, on a
// new line for each step.
func (a *app) reportLoad(lines bool, progress cli.Progress) func(keys int) {
	const step = 250_000
	reported := 0
	return func(keys int) {
		if !lines {
			progress.Show("loaded %d keys", keys)
		} else if keys >= reported+step {
			reported = keys
			progress.Clear()
			fmt.Fprintf(a.Err, "loaded %d keys\n", keys)
		}
	}
}

// reportMinutes returns a callback that prints the throughput and the peak RSS of each minute of a run.
func (a *app) reportMinutes(progress cli.Progress, name string) func(bench.Second) {
	var commits, rss uint64
	return func(s bench.Second) {
		if s.Number%60 == 1 {
			commits, rss = 0, 0
		}
		commits, rss = commits+s.Commits, max(rss, s.RSS)
		if s.Number%60 == 0 {
			progress.Clear()
			fmt.Fprintf(a.Err, "%s, minute %d: %d commits/s%s\n", name, s.Number/60, commits/60, formatRSS(rss))
		}
	}
}

func (f *benchFlags) runs() []bench.Options {
	var runs []bench.Options
	for _, callers := range f.callers {
		for _, theta := range f.thetas {
			options := f.withTheta(theta)
			options.Callers, options.Clerks = callers, min(options.Clerks, callers)
			runs = append(runs, options)
		}
	}
	return runs
}

// cleanupHint returns a note about data that may remain in the cluster, and how to delete it.
func (a *app) cleanupHint(options bench.Options) string {
	insecure := ""
	if a.Insecure {
		insecure = " --insecure"
	}
	if options.Kind == bench.Queue || options.HashTags || options.Workload != nil { // seq cannot list these keys
		return a.WithProgramName(fmt.Sprintf("the benchmark's keys may remain in the cluster; to list them:\n  viewline scan %s/ --keys-only --coordinators %s%s",
			options.Prefix, strings.Join(a.Coordinators, ","), insecure))
	}
	return a.WithProgramName(fmt.Sprintf(`the benchmark's keys may remain in the cluster; to delete them:
  seq -f '%s/%%08.0f' 0 %d | xargs -n 1000 viewline delete --coordinators %s%s`,
		options.Prefix, options.Names()-1, strings.Join(a.Coordinators, ","), insecure))
}

// benchTarget returns the cluster that is named on the command line, or starts a new one. Environment variables are
// ignored, because they were set for other commands, and the benchmark writes a lot of data.
func (a *app) benchTarget(ctx context.Context, f *benchFlags, given func(flag string) bool) (target bench.Target, end func() error, err error) {
	if a.CoordinatorsExplicit {
		existing, err := a.connectExisting(ctx)
		if err != nil {
			return bench.Target{}, nil, err
		}
		a.noteIgnoredFlags(given, f.HashTags)
		objects := fmt.Sprintf("%d keys", f.Names())
		if f.Kind == bench.Queue {
			objects = "items"
		} else if f.Workload != nil {
			objects = "its tables"
		}
		fmt.Fprintf(a.Err, "using the cluster at %s: each run writes %s under %s/... and deletes them when it ends\n",
			strings.Join(a.Coordinators, ", "), objects, f.Prefix)
		return existing.target, func() error { return nil }, nil
	}
	if os.Getenv(cli.EnvName("coordinators")) != "" {
		fmt.Fprintf(a.Err, "using a temporary cluster; to benchmark yours, pass --coordinators %s\n", strings.Join(a.Coordinators, ","))
	}
	binary, err := os.Executable()
	if err != nil {
		return bench.Target{}, nil, err
	}
	f.temporary = true
	temporary, err := bench.StartCluster(ctx, binary, f.cluster)
	if err != nil {
		return bench.Target{}, nil, err
	}
	return temporary.Target, temporary.Close, nil
}
