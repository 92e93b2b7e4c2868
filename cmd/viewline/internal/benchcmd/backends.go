package benchcmd

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/testkit/benchcli"
)

// The loads of `viewline bench backends`, as values of loadKnob. They differ in their callers.
const (
	loadKnob       = "callers+fault"
	throughputLoad = "64+none"
	latencyLoad    = "1+none"
	failoverLoad   = "4+kill primary at 200ms"
)

// failoverAt is the time of the fault in failoverLoad.
const failoverAt = 200 * time.Millisecond

const backendsHelp = `Answer "VR or Raft?" for this machine, in about six minutes. Both backends run the same
transactions, which read and write one key on each of two shards, in temporary clusters with the
settings of a new cluster. The runs are interleaved, and verified as in viewline bench:

  throughput  commits per second with 64 callers
  latency     the median and the 99th percentile with one caller
  failover    the longest call when the primary of a shard is killed

A backend is called better only if the 95% confidence interval of the ratio excludes 1.

The runs are a sweep. With DIR they are saved there, so that the same command resumes after an
interrupt, or prints the result again. viewline bench report plots their throughput and latency,
but does not compare failover.`

func (a *app) benchBackendsCommand() *cobra.Command {
	f, s := &sweepFlags{}, newSingleRun()
	command := &cobra.Command{
		Use: "backends [DIR]", Short: "Compare VR and Raft in throughput, latency and failover", Long: backendsHelp,
		Example: `  viewline bench backends
  viewline bench backends results --replicas 5`,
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
			return a.benchBackends(cmd, f, arguments)
		},
	}
	flags := command.Flags()
	flags.IntVar(&f.repeats, "repeats", 9, "number of runs of each backend and load")
	flags.DurationVar(&f.Duration, "duration", 3*time.Second, "measured time of each run")
	flags.AddFlag(s.flags.Lookup("replicas"))
	flags.AddFlag(s.flags.Lookup("regions"))
	return command
}

func (a *app) benchBackends(cmd *cobra.Command, f *sweepFlags, arguments []string) error {
	fixed := fixedFlags(cmd.Flags())
	fixed["duration"], fixed["warm-up"] = []string{f.Duration.String()}, []string{"500ms"}
	fixed["spread"], fixed["clerks"], fixed["keys"] = []string{"2"}, []string{"4"}, []string{fmt.Sprint(quickKeys)}
	axes := []sweep.Axis{
		{Knob: "backend", Values: []string{"vr", "raft"}},
		{Knob: loadKnob, Values: []string{throughputLoad, latencyLoad, failoverLoad}},
	}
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

// backendFigure is a row of the comparison.
type backendFigure struct {
	Name string         `json:"name"`
	Unit string         `json:"unit"`
	VR   sweep.Interval `json:"vr"`
	Raft sweep.Interval `json:"raft"`
	// Ratio divides Raft's runs by VR's, round by round.
	Ratio sweep.Interval `json:"raft_over_vr"`
	// Better is "VR", "Raft", or empty unless the ratio is a difference.
	Better string `json:"better"`
}

// backendFigures omits a load that lacks a run on either backend.
func backendFigures(runs []sweep.Run) (figures []backendFigure) {
	for _, ratio := range sweep.Ratios(runs, "backend", "raft", "vr") {
		load := ratio.Others[loadKnob]
		otherLoad := func(run sweep.Run) bool { return run.Knobs[loadKnob] != load }
		points := sweep.Summarise(slices.DeleteFunc(slices.Clone(runs), otherLoad)) // sorted by name
		raft, vr := points[0], points[1]
		switch load {
		case throughputLoad:
			figures = slices.Insert(figures, 0,
				newBackendFigure("throughput", "commits/s", vr.Throughput, raft.Throughput, ratio.Throughput))
		case latencyLoad:
			figures = append(figures, newBackendFigure("median latency", "ms", vr.P50, raft.P50, ratio.P50),
				newBackendFigure("p99 latency", "ms", vr.P99, raft.P99, ratio.P99))
		case failoverLoad:
			figures = append(figures, newBackendFigure("failover", "ms", vr.Max, raft.Max, ratio.Max))
		}
	}
	return figures
}

func newBackendFigure(name, unit string, vr, raft, ratio sweep.Interval) backendFigure {
	f := backendFigure{Name: name, Unit: unit, VR: vr, Raft: raft, Ratio: ratio}
	switch finding := judge(ratio); {
	case !finding.IsDifference():
	case (finding == benchcli.Lower) == (unit == "ms"):
		f.Better = "Raft"
	default:
		f.Better = "VR"
	}
	return f
}

// writeBackends prints a row for each figure, and the answer.
func (a *app) writeBackends(header *sweep.Header, runs []sweep.Run) error {
	figures := backendFigures(runs)
	if a.Output == "json" {
		return a.WriteJSON(map[string]any{"machine": header.Machine, "figures": figures, "warning": sweep.Warning(runs)})
	}
	a.warn(sweep.Warning(runs))
	var rows [][]any
	var sentences []string
	names := map[string][]string{} // of the figures, by sentence
	for _, f := range figures {
		digits := 0
		if f.VR.Median < 100 {
			digits = 2
		}
		rows = append(rows, []any{
			f.Name, f.Unit, formatMedian(f.VR, digits), formatMedian(f.Raft, digits), formatRatio(f.Ratio),
		})
		sentence := f.Better + " is better in"
		if judge(f.Ratio) == benchcli.TooFewRepeats {
			sentence = "There are too few repeats to compare"
		} else if f.Better == "" {
			sentence = "The runs show no difference in"
		}
		if names[sentence] == nil {
			sentences = append(sentences, sentence)
		}
		names[sentence] = append(names[sentence], f.Name)
	}
	if err := a.WriteTable([]string{"figure", "unit", "vr", "raft", "raft ÷ vr"}, rows); err != nil {
		return err
	}
	text := "\n"
	for _, sentence := range sentences {
		text += sentence + ": " + strings.Join(names[sentence], ", ") + ".\n"
	}
	_, err := fmt.Fprintf(a.Out, "%s\nmedians, and from %d repeats the ratio's 95%% confidence interval; %s\n",
		text, sweep.RepeatsForInterval, benchcli.MarksLegend)
	return err
}
