package main

import (
	"fmt"
	"io"
	"runtime/debug"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/sim/cluster"
)

// simClusterFlags are the flags of `viewline sim cluster`.
type simClusterFlags struct {
	start, seeds, seed uint64
	trace              bool
}

func (a *App) simClusterCommand() *cobra.Command {
	var f simClusterFlags
	command := &cobra.Command{
		Use: "cluster", Short: "Play whole clusters: coordinator, shards and clients",
		Long: `Play seeds of a whole cluster: a coordinator, up to three shards on Viewstamped Replication, and clients that make
transactions, each seed with its own mixture of faults. At the end everything is healed and has to finish; the history must
be strictly serializable, and every client must have been told the truth.
A seed that fails is printed with the command that replays it: then --seed plays that one alone, and --trace shows what
happens in it: each fault, each start and end of a machine, and most calls of clients, when they end. Every try of an update
is a run with a number of its own, and writes that number: object1:run7 is the value that run 7 wrote.
Exit code 8: a guarantee is broken.`,
		Example: `  viewline sim cluster --seeds 10000
  viewline sim cluster --seed 4711 --trace`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case cmd.Flags().Changed("seed"):
				return a.simOneCluster(&f)
			case f.trace:
				return Usagef("--trace needs --seed N")
			case f.seeds == 0:
				return Usagef("--seeds is 0, need more than 0")
			}
			return a.simClusters(cmd, &f)
		},
	}
	flags := command.Flags()
	flags.Uint64Var(&f.seeds, "seeds", 1000, "how many seeds to play")
	flags.Uint64Var(&f.start, "start", 1, "the first of them")
	flags.Uint64Var(&f.seed, "seed", 0, "play this one alone")
	flags.BoolVar(&f.trace, "trace", false, "with --seed: write what happens; to standard error with -o json")
	return command
}

// clusterFailure describes a seed that failed, with the command that replays it.
func clusterFailure(report *cluster.Report) string {
	return fmt.Sprintf("seed %d: %s\n  replay: viewline sim cluster --seed %d --trace", report.Seed, strings.Join(report.Problems, "; "), report.Seed)
}

// simOneCluster runs one seed.
func (a *App) simOneCluster(f *simClusterFlags) error {
	var trace io.Writer
	if f.trace {
		trace = a.traceWriter()
	}
	report := cluster.Run(f.seed, cluster.Drawn(f.seed), trace)
	if a.Output == "json" {
		report.Problems = append([]string{}, report.Problems...) // [] and not null
		if err := a.WriteJSON(&report); err != nil {
			return err
		}
	}
	switch {
	case len(report.Problems) > 0:
		return fmt.Errorf("%w: %s", errSimulation, clusterFailure(&report))
	case a.Output == "json":
		return nil
	}
	_, err := fmt.Fprintf(a.Out, "seed %d: %d updates committed, %d steps in %v of virtual time, event hash %016x\n",
		report.Seed, report.Coverage[cluster.EventCommitted], report.Steps, report.Lasted.Round(time.Millisecond), report.Hash)
	return err
}

// simClustersResult is the result of a run with many seeds, as JSON.
type simClustersResult struct {
	Start     uint64            `json:"start"`
	Seeds     uint64            `json:"seeds"`
	Seconds   float64           `json:"seconds"`
	Committed uint64            `json:"committed"`
	Steps     uint64            `json:"steps"`
	Coverage  *cluster.Coverage `json:"coverage"`
	Failures  []string          `json:"failures"`
}

// simClusters runs many seeds.
func (a *App) simClusters(cmd *cobra.Command, f *simClusterFlags) error {
	defer debug.SetGCPercent(debug.SetGCPercent(simulationGCPercent))
	watch, began := a.Progress(), time.Now()
	totals := cluster.Play{
		Start: f.start, Count: f.seeds, ProgressEvery: 50,
		Progress: func(totals *cluster.Totals) {
			watch.Show("%d of %d seeds, %.0f a second", totals.Seeds, f.seeds, float64(totals.Seeds)/time.Since(began).Seconds())
		},
	}.Run(cmd.Context())
	watch.Clear()
	result := simClustersResult{
		Start: f.start, Seeds: totals.Seeds, Seconds: time.Since(began).Seconds(), Committed: totals.Coverage[cluster.EventCommitted],
		Steps: totals.Steps, Coverage: &totals.Coverage, Failures: []string{},
	}
	for i := range totals.Failures {
		result.Failures = append(result.Failures, clusterFailure(&totals.Failures[i]))
	}
	for _, seed := range totals.TwoWays {
		result.Failures = append(result.Failures, fmt.Sprintf("seed %d goes two ways", seed))
	}
	if err := a.writeClusters(&result); err != nil {
		return err
	}
	switch {
	case len(result.Failures) > 0:
		return fmt.Errorf("%w: %s", errSimulation, strings.Join(result.Failures, "\n  "))
	case cmd.Context().Err() != nil:
		return Interrupted(cmd.Context(), cmd.Context().Err(), fmt.Sprintf("%d of %d seeds were played, without a failure", totals.Seeds, f.seeds))
	case result.Committed == 0 && totals.Seeds > 0:
		return fmt.Errorf("%w: nothing was committed, so that nothing was checked", errSimulation)
	}
	return nil
}

func (a *App) writeClusters(result *simClustersResult) error {
	if a.Output == "json" {
		return a.WriteJSON(result)
	}
	if err := result.Coverage.WriteTable(a.Out, max(1, result.Seeds)); err != nil {
		return err
	}
	_, err := fmt.Fprintf(a.Out, "%d seeds in %.1f s (%.0f a second): %d updates committed, %d failures\n", result.Seeds,
		result.Seconds, float64(result.Seeds)/result.Seconds, result.Committed, len(result.Failures))
	return err
}
