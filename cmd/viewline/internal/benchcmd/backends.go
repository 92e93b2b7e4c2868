package benchcmd

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/measure/ratio"
)

// The loads of `viewline bench backends`, as values of loadKnob. The light ones settle sooner, and their short warm-up
// leaves time for more rounds.
const (
	loadKnob       = "callers+warm-up+fault"
	throughputLoad = "64+500ms+none"
	latencyLoad    = "1+200ms+none"
	failoverLoad   = "4+200ms+kill primary at 200ms"
)

// failoverAt is the time of the fault in failoverLoad.
const failoverAt = 200 * time.Millisecond

// backendsMissedBytes is what a backup misses after a run of failoverLoad. It is less than a checkpoint interval, so
// both backends send their logs.
const backendsMissedBytes = 16 << 20

// The defaults favor many short rounds, because new clusters differ more than the turns of one do. The budget leaves
// room for a last round that takes longer than expected.
const (
	backendsDuration = 1500 * time.Millisecond
	backendsBudget   = 280 * time.Second
)

const backendsHelp = `Answer "VR or Raft?" for this machine, within five minutes. Both backends run the same
transactions, which read and write one key on each of two shards, in temporary clusters with the
settings of a new cluster. The runs are verified as in viewline bench:

  throughput  commits per second with 64 callers
  latency     the median and the 99th percentile with one caller
  failover    the longest call when the primary of a shard is killed
  catch-up    the time that a restarted backup needs to apply the 16 MiB of writes that it missed
  recovery    the time that this backup needs to become a member again after it has lost its disk

The last two are measured after each failover, without other load. They begin when the backup
receives its first data, so they exclude the start of its process and the wait for connections.
--regions omits them, because its links limit the bandwidth.

Each round has its own seed and new clusters. For throughput and latency, both clusters run at once
and take turns of about 0.2s, so that a drift in machine speed affects them equally.

The rounds end at the first of three limits: --repeats, --precision and --budget. Without any of
them, the budget is 4m40s. --precision applies to the ratio of throughput.

A backend is better in a figure if the ratio's 95% confidence interval excludes 1, even when it is
widened to hold for all figures. Otherwise the backends are equal if that interval is within
10% of 1, or else the figure is inconclusive.

The runs are a sweep. With DIR they are saved there, so that the same command resumes after an
interrupt, or prints the result again, and a higher limit adds rounds. viewline bench report plots
their throughput and latency, but does not compare the other figures.`

func (a *app) benchBackendsCommand() *cobra.Command {
	f, s := &sweepFlags{}, newSingleRun()
	command := &cobra.Command{
		Use: "backends [DIR]", Short: "Compare VR and Raft in speed, failover and recovery", Long: backendsHelp,
		Example: `  viewline bench backends
  viewline bench backends results --replicas 5
  viewline bench backends results --precision 2% --budget 20m`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			defer a.CancelOnClosedOutput(cmd)()
			switch {
			case a.CoordinatorsExplicit:
				return cli.Usagef("this command starts its own clusters: omit --coordinators")
			case s.cluster.Replicas < 3:
				return cli.Usagef("invalid --replicas %d: a failover needs 3 replicas or more", s.cluster.Replicas)
			case f.Duration <= failoverAt:
				return cli.Usagef("invalid --duration %v: must be greater than %v, when the failover runs kill a primary",
					f.Duration, failoverAt)
			}
			changed := cmd.Flags().Changed
			if !slices.ContainsFunc([]string{"repeats", "precision", "budget"}, changed) {
				f.budget = backendsBudget
			}
			if err := f.applyStopping(changed); err != nil {
				return err
			}
			return a.benchBackends(cmd, f, arguments)
		},
	}
	flags := command.Flags()
	flags.IntVar(&f.repeats, "repeats", openEndedRepeats, "number of rounds, each with one run per backend and load")
	f.addStopping(flags)
	flags.DurationVar(&f.Duration, "duration", backendsDuration, "time of each run after its warm-up")
	flags.AddFlag(s.flags.Lookup("replicas"))
	flags.AddFlag(s.flags.Lookup("regions"))
	return command
}

func (a *app) benchBackends(cmd *cobra.Command, f *sweepFlags, arguments []string) error {
	fixed := fixedFlags(cmd.Flags())
	fixed["duration"] = []string{f.Duration.String()}
	fixed["spread"], fixed["clerks"], fixed["keys"] = []string{"2"}, []string{"4"}, []string{fmt.Sprint(quickKeys)}
	axes := []sweep.Axis{
		{Knob: "backend", Values: []string{"vr", "raft"}},
		{Knob: loadKnob, Values: []string{throughputLoad, latencyLoad, failoverLoad}},
	}
	if len(fixed["regions"]) == 0 {
		f.missedBytes = backendsMissedBytes
	}
	f.alternate = "backend"
	f.intervals = backendThroughput
	if len(arguments) > 0 {
		return a.measureSweep(cmd.Context(), f, fixed, axes, arguments[0], a.writeBackends)
	}
	directory, err := os.MkdirTemp("", "viewline-backends-")
	if err != nil {
		return err
	}
	f.discards = true
	err = a.measureSweep(cmd.Context(), f, fixed, axes, directory, a.writeBackends)
	return errors.Join(err, os.RemoveAll(directory))
}

// backendThroughput returns the estimate to which --precision applies, if there is one.
func backendThroughput(runs []sweep.Run) (estimates []ratio.Estimate) {
	for _, r := range sweep.Ratios(runsOfLoad(runs, throughputLoad), "backend", "raft", "vr") {
		estimates = append(estimates, throughputOf(r))
	}
	return estimates
}

func runsOfLoad(runs []sweep.Run, load string) []sweep.Run {
	return slices.DeleteFunc(slices.Clone(runs), func(run sweep.Run) bool { return run.Knobs[loadKnob] != load })
}
