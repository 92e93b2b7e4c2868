// Package benchcmd has the bench command and its subcommands.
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
	"github.com/viewline/viewline/internal/cli"
)

// app adds this package's commands to the shared state.
type app struct{ *cli.App }

// Commands returns the commands of this package.
func Commands(shared *cli.App) []*cobra.Command {
	a := &app{shared}
	return []*cobra.Command{
		a.benchCommand(),
	}
}

func (a *app) benchCommand() *cobra.Command {
	var f benchFlags
	command := &cobra.Command{
		Use: "bench", GroupID: "try", Short: "Measure transactions under contention, and check every run",
		Long: `Measure one run for each combination of --callers and --theta. Every caller sends its next operation when the last one
has ended: a transaction that reads and writes some objects on one or two shards, a single put, or a single get.

The load runs on a cluster of its own: three coordinators and --shards shards of three replicas each, on free loopback
ports. It is started for this and removed at the end. To measure a cluster that you have, name it with --coordinators
on this command line; VIEWLINE_COORDINATORS is not enough. There the command writes --keys objects for each run, and
deletes them when the run has ended, failed or was interrupted. That load slows down whatever else uses the cluster.

--fault 'kill primary at 2s' is for a cluster of its own. Others kill or cut 'replica 1' and transfer the role of the primary,
'of shard 2' or 'of coordinator'; 'restart at 4s' and 'heal at 4s' end what they did. --regions names a file with lines such as 'replica 1 in eu', 'clients in eu' and 'eu us
80ms', the time for a message and its answer.

Every run is recorded, and checked afterwards: the verdict is SERIALIZABLE, or a counterexample with exit code 8. Frames,
fsyncs and CPU time are those of all nodes together.

For other programs, --format writes each run as soon as it has ended: jsonl as one line of JSON, benchstat as a line for
golang.org/x/perf/cmd/benchstat.`,
		Example: `  viewline bench --callers 1,16,64 --theta 0,0.9
  viewline bench --coordinators 127.0.0.1:7001 --keys 1000 --duration 2s
  viewline bench --format benchstat >> new.txt   # several times, then: benchstat old.txt new.txt`,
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
	flags.IntSliceVar(&f.callers, "callers", []int{64}, "how many operations are under way at once; several numbers make several runs")
	flags.Float64SliceVar(&f.thetas, "theta", []float64{0}, "Zipf skew of the keys, from 0 (uniform); several numbers make several runs")
	flags.BoolVar(&f.echo, "echo", false, "measure plain unary gRPC calls too, as a baseline")
	flags.BoolVar(&f.progress, "progress", false, "write a line to standard error for each second of a run; the default if that is no terminal")
	flags.StringVar(&f.format, "format", "", "write each run when it has ended: jsonl or benchstat")
	command.AddCommand(a.benchReplicationCommand(), a.benchSweepCommand(), a.benchReportCommand())
	return command
}

func (a *app) bench(cmd *cobra.Command, f *benchFlags) (err error) {
	ctx := cmd.Context()
	f.Prefix = cmp.Or(f.Prefix, bench.NewPrefix())
	runs := f.runs()
	for _, options := range runs {
		if err := options.Validate(); err != nil {
			return cli.Usage(err)
		}
	}
	if err := f.checkCluster(cmd.Flags().Changed, !a.CoordinatorsExplicit); err != nil {
		return cli.Usage(err)
	}
	target, end, err := a.benchTarget(ctx, f, cmd.Flags().Changed)
	if err != nil {
		return cli.Interrupted(ctx, err, cli.HintCleanedUp)
	}
	defer func() { err = errors.Join(err, end()) }()
	if f.format == formatBenchstat {
		fmt.Fprint(a.Out, benchstatHeader())
	}
	var results []*bench.Result
	watch := a.Progress()
	defer watch.Clear()
	for i, options := range runs {
		name := fmt.Sprintf("run %d of %d", i+1, len(runs))
		watch.Show("%s: %s, %d callers, theta %g", name, options.Kind, options.Callers, options.Theta)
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
		options.Progress = a.reportSeconds(f, watch, name)
		result, left, err := a.benchRun(ctx, watch, target, options)
		if result != nil {
			results = append(results, result)
			err = errors.Join(err, a.writeRun(f, result))
		}
		if err != nil {
			watch.Clear()
			return cli.Interrupted(ctx, errors.Join(err, a.writeAllRuns(f, results)), left)
		}
	}
	watch.Clear()
	return a.writeAllRuns(f, results)
}

// benchRun measures one run, and deletes what it wrote if the cluster is not removed anyway. left says what remains.
func (a *app) benchRun(ctx context.Context, watch cli.Progress, target bench.Target, options bench.Options) (result *bench.Result, left string, err error) {
	result, err = bench.Run(ctx, target, options)
	if result != nil && result.Unmeasured != "" {
		watch.Clear()
		fmt.Fprintf(a.Err, "fsyncs, frames and CPU time were not measured: %s\n", result.Unmeasured)
	}
	if !a.CoordinatorsExplicit {
		return result, cli.HintCleanedUp, err
	}
	watch.Show("deleting what the run wrote")
	if failure := bench.Delete(context.WithoutCancel(ctx), target, options); failure != nil {
		left = a.cleanupHint(options)
		return result, left, errors.Join(err, fmt.Errorf("%w\n%s", failure, left))
	}
	return result, cli.HintCleanedUp, err
}

// reportSeconds returns what shows each second of a run: in a line of its own, or else at the terminal.
func (a *app) reportSeconds(f *benchFlags, watch cli.Progress, name string) func(bench.Second) {
	return func(s bench.Second) {
		line := fmt.Sprintf("%s, second %d: %d commits, %d aborts, worst %s ms", name, s.Number, s.Commits, s.Aborts, millis(s.Worst))
		if f.progress {
			watch.Clear()
			fmt.Fprintln(a.Err, line)
			return
		}
		watch.Show("%s", line)
	}
}

func (f *benchFlags) runs() []bench.Options {
	var runs []bench.Options
	for _, callers := range f.callers {
		for _, theta := range f.thetas {
			options := f.Options
			options.Callers, options.Theta = callers, theta
			options.Clerks = min(options.Clerks, callers)
			if f.cluster.Ranged == 0 {
				options.Prefix = fmt.Sprintf("%s/%d", f.Prefix, len(runs))
			}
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
	if options.Kind == bench.Queue { // a shell cannot write the names of all items
		return a.WithProgramName(fmt.Sprintf("what the run wrote may still be in the cluster; to list it:\n  viewline scan %s/ --keys-only --coordinators %s%s",
			options.Prefix, strings.Join(a.Coordinators, ","), insecure))
	}
	return a.WithProgramName(fmt.Sprintf(`what the run wrote may still be in the cluster; to delete it:
  seq -f '%s/%%08.0f' 0 %d | xargs -n 1000 viewline delete --coordinators %s%s`,
		options.Prefix, options.Names()-1, strings.Join(a.Coordinators, ","), insecure))
}

// benchTarget returns the cluster that is named on the command line, or starts a new one. Environment variables are
// ignored, because they were set for other commands, and the benchmark writes a lot of data.
func (a *app) benchTarget(ctx context.Context, f *benchFlags, given func(flag string) bool) (target bench.Target, end func() error, err error) {
	if a.CoordinatorsExplicit {
		limited, cancel := a.WithTimeout(ctx)
		defer cancel()
		groups, err := a.Groups(limited)
		if err != nil {
			return bench.Target{}, nil, err
		}
		target := bench.TargetOf(a.ClerkOptions(), groups, a.DialOptions...)
		// Check this first, so that nothing is written to a cluster that cannot be measured.
		if _, err := target.Meter(limited); err != nil && !errors.Is(err, bench.ErrVoid) {
			return bench.Target{}, nil, err
		}
		for _, flag := range []string{"shards", "backend", "leases", "log", "together", "placement", "tls"} {
			if _, set := os.LookupEnv(cli.EnvName(flag)); given(flag) && !set { // a variable may be meant for other commands
				fmt.Fprintf(a.Err, "--%s is for a cluster that bench starts: this one stays as it is\n", flag)
			}
		}
		objects := fmt.Sprintf("%d objects", f.Names())
		if f.Kind == bench.Queue {
			objects = "items"
		}
		fmt.Fprintf(a.Err, "on the cluster at %s: each run writes %s, %s/..., and deletes them when it ends\n",
			strings.Join(a.Coordinators, ", "), objects, f.Prefix)
		return target, func() error { return nil }, nil
	}
	if _, set := os.LookupEnv(cli.EnvName("coordinators")); set {
		fmt.Fprintf(a.Err, "on a cluster of its own; to measure yours, name it: --coordinators %s\n", strings.Join(a.Coordinators, ","))
	}
	binary, err := os.Executable()
	if err != nil {
		return bench.Target{}, nil, err
	}
	f.temporary = true
	own, err := bench.StartOwn(ctx, binary, f.cluster)
	if err != nil {
		return bench.Target{}, nil, err
	}
	return own.Target, own.Close, nil
}
