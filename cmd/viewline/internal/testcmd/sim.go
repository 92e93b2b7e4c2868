package testcmd

import (
	"context"
	"fmt"
	"io"
	"runtime/debug"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/verify/sim/cluster"
	"github.com/viewline/viewline/internal/verify/sim/group"
)

// errSimulation means that a simulation violated a guarantee, or committed nothing that could be checked.
var errSimulation = cli.NewError(cli.ExitVerification, "the simulation failed", "")

// simFlags are the flags of `viewline sim vr`.
type simFlags struct {
	start, seeds, seed uint64
	durability, calm   string
	troubleTicks       int
	reduce             int
	trace              bool
}

func (a *app) simCommand() *cobra.Command {
	command := &cobra.Command{
		Use: "sim", Short: "Run deterministic simulations with fault injection",
		Long: `Run the production code of a replica group or a whole cluster on a single thread, with a simulated
network, disks and clocks that inject faults. The simulation is deterministic: the same seed always
produces the same run.`,
		Args: cli.RejectUnknownCommand, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	command.AddCommand(a.simGroupCommand(), a.simClusterCommand())
	return command
}

func (a *app) simGroupCommand() *cobra.Command {
	var f simFlags
	command := &cobra.Command{
		Use: "vr", Short: "Simulate one Viewstamped Replication group",
		Long: `Simulate a group of 1 to 7 replicas. Each seed has its own fault profile, and every message, disk
write and response is checked.

A failing seed is printed with the command that replays it. --seed runs one seed, --trace prints its
events, and --reduce searches for a smaller fault schedule that fails too. The exit code is 8 if an
invariant is violated.`,
		Example: `  viewline sim vr --seeds 100000
  viewline sim vr --seed 4711 --trace`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			options, err := f.options()
			if err != nil {
				return err
			}
			if cmd.Flags().Changed("seed") {
				return a.simOne(options, &f)
			}
			return a.simMany(cmd, options, &f)
		},
	}
	flags := command.Flags()
	flags.Uint64Var(&f.seeds, "seeds", 10_000, "number of seeds to run")
	flags.Uint64Var(&f.start, "start", 1, "first seed")
	flags.Uint64Var(&f.seed, "seed", 0, "run only this seed")
	cli.CommandLineOnly(flags, "seed")
	flags.StringVar(&f.durability, "durability", "drawn", "durability mode: drawn (chosen by the seed), sync, async or memory")
	flags.StringVar(&f.calm, "calm", "", "fault kinds to disable, such as loss,clog,partition")
	flags.IntVar(&f.troubleTicks, "trouble-ticks", 0, "maximum number of ticks during which faults are injected (0: chosen by the seed)")
	flags.IntVar(&f.reduce, "reduce", 0, "with --seed: search for a smaller failing case, in at most this many runs")
	flags.BoolVar(&f.trace, "trace", false, "with --seed: print every event (to standard error with -o json)")
	return command
}

func (f *simFlags) options() (group.Options, error) {
	calm, err := group.ParseCalm(f.calm)
	if err != nil {
		return group.Options{}, cli.Usage(err)
	}
	choices := map[string]group.Choice{
		"drawn": group.ChoiceDrawn, "sync": group.ChoiceSync, "async": group.ChoiceAsync, "memory": group.ChoiceMemory,
	}
	durability, known := choices[f.durability]
	if !known {
		return group.Options{}, cli.Usagef("invalid --durability %q: must be drawn, sync, async or memory", f.durability)
	}
	if f.troubleTicks < 0 || f.reduce < 0 {
		return group.Options{}, cli.Usagef("--trouble-ticks and --reduce must not be negative")
	}
	return group.Options{Seed: f.seed, Durability: durability, Calm: calm, TroubleTicks: f.troubleTicks}, nil
}

// replay returns the command that runs a seed again.
func (f *simFlags) replay(options group.Options) string {
	text := fmt.Sprintf("viewline sim vr --seed %d", options.Seed)
	if options.Durability != group.ChoiceDrawn {
		text += " --durability " + f.durability
	}
	if options.Calm != 0 {
		text += " --calm " + options.Calm.String()
	}
	if options.TroubleTicks != 0 {
		text += fmt.Sprintf(" --trouble-ticks %d", options.TroubleTicks)
	}
	return text
}

// traceWriter returns where the events of a seed are written: the output, unless that is to be JSON.
func (a *app) traceWriter() io.Writer {
	if a.Output == "json" {
		return a.Err
	}
	return a.Out
}

// simOne runs one seed. On request, it first searches for a smaller case that fails.
func (a *app) simOne(options group.Options, f *simFlags) error {
	if f.reduce > 0 {
		var report group.Report
		if options, report = group.Reduce(options, f.reduce); report.Violation == nil {
			return cli.Usagef("seed %d does not fail: there is nothing to reduce", options.Seed)
		}
	}
	if f.trace {
		options.Trace = a.traceWriter()
	}
	report := group.Run(options)
	if report.Violation != nil {
		return fmt.Errorf("%w: seed %d, %w\n  replay: %s --trace", errSimulation, options.Seed, report.Violation, f.replay(options))
	}
	if a.Output == "json" {
		return a.WriteJSON(&report)
	}
	_, err := fmt.Fprintf(a.Out, "seed %d: %d operations committed, %d view changes, %d events, healed in %d ticks, event hash %016x\n",
		report.Seed, report.Committed, report.ViewChanges, report.Events, report.HealTicks, report.EventHash)
	return err
}

// simResult is the result of a run with many seeds, as JSON.
type simResult struct {
	Start       uint64          `json:"start"`
	Seeds       uint64          `json:"seeds"`
	Seconds     float64         `json:"seconds"`
	Committed   uint64          `json:"committed"`
	ViewChanges uint64          `json:"view_changes"`
	Events      uint64          `json:"events"`
	Coverage    *group.Coverage `json:"coverage"`
	Failures    []string        `json:"failures"`
}

// simulationGCPercent is the value of GOGC during a simulation; the heap stays below about 100 MB for each core.
const simulationGCPercent = 2000

// seedBatch prints the progress and the result of a run with many seeds, for either simulator.
type seedBatch struct {
	app      *app
	count    uint64 // of the requested seeds
	began    time.Time
	progress cli.Progress
}

// startBatch starts the clock of a batch. The caller must call restore when the batch has ended.
func (a *app) startBatch(count uint64) (b *seedBatch, restore func()) {
	// A seed needs little memory, and the next one reuses most of it, so garbage collection can wait.
	before := debug.SetGCPercent(simulationGCPercent)
	return &seedBatch{app: a, count: count, began: time.Now(), progress: a.Progress()}, func() { debug.SetGCPercent(before) }
}

func (b *seedBatch) seconds() float64 { return time.Since(b.began).Seconds() }

func (b *seedBatch) showProgress(done uint64) {
	b.progress.Show("%d of %d seeds, %.0f per second", done, b.count, float64(done)/b.seconds())
}

// batchOutcome is the result of a seedBatch.
type batchOutcome struct {
	json             any
	seeds, committed uint64
	writeCoverage    func(w io.Writer, seeds uint64) error
	counts           string // the simulator's part of the summary line
	failures         []string
}

// finish prints the outcome. It returns an error if a seed failed, ctx ended, or nothing committed.
func (b *seedBatch) finish(ctx context.Context, o batchOutcome) (err error) {
	b.progress.Clear()
	if seconds := b.seconds(); b.app.Output == "json" {
		err = b.app.WriteJSON(o.json)
	} else if err = o.writeCoverage(b.app.Out, max(1, o.seeds)); err == nil {
		_, err = fmt.Fprintf(b.app.Out, "%d seeds in %.1f s (%.0f per second): %s, %d failures\n",
			o.seeds, seconds, float64(o.seeds)/seconds, o.counts, len(o.failures))
	}
	switch {
	case err != nil:
		return err
	case len(o.failures) > 0:
		return fmt.Errorf("%w: %s", errSimulation, strings.Join(o.failures, "\n  "))
	case ctx.Err() != nil:
		return cli.Interrupted(ctx, ctx.Err(), fmt.Sprintf("%d of %d seeds ran without a failure", o.seeds, b.count))
	case o.committed == 0 && o.seeds > 0:
		return fmt.Errorf("%w: nothing committed, so nothing was checked", errSimulation)
	}
	return nil
}

// describeFailures returns a line for each failed or nondeterministic seed. The result is never nil, so that JSON shows [].
func describeFailures[R any](reports []R, describe func(*R) string, nondeterministic []uint64) []string {
	failures := []string{}
	for i := range reports {
		failures = append(failures, describe(&reports[i]))
	}
	for _, seed := range nondeterministic {
		failures = append(failures, fmt.Sprintf("seed %d is not deterministic", seed))
	}
	return failures
}

// simMany runs many seeds.
func (a *app) simMany(cmd *cobra.Command, options group.Options, f *simFlags) error {
	b, restore := a.startBatch(f.seeds)
	defer restore()
	totals := group.Batch{
		Options: options, Start: f.start, Count: f.seeds, ProgressEvery: 500, Progress: func(totals *group.Totals) { b.showProgress(totals.Seeds) },
	}.Run(cmd.Context())
	failures := describeFailures(totals.Failures, func(report *group.Report) string {
		options.Seed = report.Seed
		return fmt.Sprintf("seed %d: %v\n  replay: %s --trace", report.Seed, report.Violation, f.replay(options))
	}, totals.TwoWays)
	return b.finish(cmd.Context(), batchOutcome{
		seeds: totals.Seeds, committed: totals.Committed, writeCoverage: totals.Coverage.WriteTable, failures: failures,
		counts: fmt.Sprintf("%d operations committed, %d view changes", totals.Committed, totals.ViewChanges),
		json: &simResult{
			Start: f.start, Seeds: totals.Seeds, Seconds: b.seconds(), Committed: totals.Committed, ViewChanges: totals.ViewChanges,
			Events: totals.Events, Coverage: &totals.Coverage, Failures: failures,
		},
	})
}

// simClusterFlags are the flags of `viewline sim cluster`.
type simClusterFlags struct {
	start, seeds, seed uint64
	trace              bool
	profile            string
	params             func(seed uint64) cluster.Params // of the profile
}

func (a *app) simClusterCommand() *cobra.Command {
	var f simClusterFlags
	command := &cobra.Command{
		Use: "cluster", Short: "Simulate a whole cluster: coordinator, shards and clients",
		Long: `Simulate a cluster: a coordinator, up to three shards on Viewstamped Replication, and clients that
run transactions. Each seed has its own fault profile. At the end all faults are healed and all work
must finish. The history must be strictly serializable, and every outcome reported to a client must
be correct.

A failing seed is printed with the commands that replay it, as text and in viewline console. --seed
runs one seed, and --trace prints each fault, each machine start and stop, and most client calls as
they complete. Each attempt of an update has a unique run number, which it writes as the value:
object1:run7 is the value that run 7 wrote. The exit code is 8 if a guarantee is violated.`,
		Example: `  viewline sim cluster --seeds 10000
  viewline sim cluster --seed 4711 --trace`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			switch f.params, err = cluster.Profile(f.profile); {
			case err != nil:
				return cli.Usage(err)
			case cmd.Flags().Changed("seed"):
				return a.simOneCluster(&f)
			case f.trace:
				return cli.Usagef("--trace requires --seed N")
			case f.seeds == 0:
				return cli.Usagef("--seeds must be greater than 0")
			}
			return a.simClusters(cmd, &f)
		},
	}
	flags := command.Flags()
	flags.Uint64Var(&f.seeds, "seeds", 1000, "number of seeds to run")
	flags.Uint64Var(&f.start, "start", 1, "first seed")
	flags.Uint64Var(&f.seed, "seed", 0, "run only this seed")
	flags.BoolVar(&f.trace, "trace", false, "with --seed: print the events (to standard error with -o json)")
	flags.StringVar(&f.profile, "profile", "", "use this fault profile, such as failovers or spills (default: chosen by the seed)")
	cli.CommandLineOnly(flags, "profile", "seed")
	return command
}

// failure describes a seed that failed, with the commands that replay it.
func (f *simClusterFlags) failure(report *cluster.Report) string {
	return fmt.Sprintf("seed %d: %s\n  replay: viewline sim cluster %[3]s --trace\n  view: viewline console %[3]s",
		report.Seed, strings.Join(report.Problems, "; "), cluster.ReplayFlags(report.Seed, f.profile))
}

// simOneCluster runs one seed.
func (a *app) simOneCluster(f *simClusterFlags) error {
	var trace io.Writer
	if f.trace {
		trace = a.traceWriter()
	}
	report := cluster.Run(f.seed, f.params(f.seed), trace)
	if a.Output == "json" {
		report.Problems = append([]string{}, report.Problems...) // [] and not null
		if err := a.WriteJSON(&report); err != nil {
			return err
		}
	}
	switch {
	case len(report.Problems) > 0:
		return fmt.Errorf("%w: %s", errSimulation, f.failure(&report))
	case a.Output == "json":
		return nil
	}
	_, err := fmt.Fprintf(a.Out, "seed %d: %d updates committed, %d steps in %v of virtual time, event hash %016x\n",
		report.Seed, report.Coverage[cluster.EventCommitted], report.Steps, report.Lasted.Round(time.Millisecond), report.Hash)
	return err
}

// simClustersResult is the result of a run with many seeds, as JSON.
type simClustersResult struct {
	Start        uint64            `json:"start"`
	Seeds        uint64            `json:"seeds"`
	Seconds      float64           `json:"seconds"`
	Committed    uint64            `json:"committed"`
	Steps        uint64            `json:"steps"`
	Coverage     *cluster.Coverage `json:"coverage"`
	Chains       cluster.Chains    `json:"chains"`
	Moves        cluster.Moves     `json:"moves"`
	Nodes        cluster.Nodes     `json:"nodes"`
	DamagedFiles uint64            `json:"damaged_files"`
	Failures     []string          `json:"failures"`
}

// simClusters runs many seeds.
func (a *app) simClusters(cmd *cobra.Command, f *simClusterFlags) error {
	b, restore := a.startBatch(f.seeds)
	defer restore()
	totals := cluster.Batch{
		Start: f.start, Count: f.seeds, Params: f.params, ProgressEvery: 50, Progress: func(totals *cluster.Totals) { b.showProgress(totals.Seeds) },
	}.Run(cmd.Context())
	committed, failures := totals.Coverage[cluster.EventCommitted], describeFailures(totals.Failures, f.failure, totals.TwoWays)
	return b.finish(cmd.Context(), batchOutcome{
		seeds: totals.Seeds, committed: committed, writeCoverage: totals.Coverage.WriteTable, failures: failures,
		counts: fmt.Sprintf("%d updates committed", committed),
		json: &simClustersResult{
			Start: f.start, Seeds: totals.Seeds, Seconds: b.seconds(), Committed: committed, Steps: totals.Steps, Coverage: &totals.Coverage,
			Chains: totals.Chains, Moves: totals.Moves, Nodes: totals.Nodes, DamagedFiles: totals.DamagedFiles, Failures: failures,
		},
	})
}
