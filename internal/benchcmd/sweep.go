package benchcmd

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/cli"
	"github.com/viewline/viewline/internal/keytext"
)

// What --quick changes, unless a flag says it.
const (
	quickRuns     = 30 // at most, if there are not more combinations
	quickKeys     = 10_000
	quickDuration = time.Second
	quickSkews    = "theta=0,0.6,0.9,0.99,1.2"
	// bothBackends measures VR on Raft's terms, VR with its defaults, and Raft.
	bothBackends = "backend+log+leases=vr+bbolt+false,vr+wal+true,raft+bbolt+false"
)

// sweepFlags are the flags of `viewline bench sweep`, with those of a run.
type sweepFlags struct {
	benchFlags
	vary    []string
	repeats int
	quick   bool
	note    func(string) // reports ignored properties of a YCSB file; may be nil
}

func (a *app) benchSweepCommand() *cobra.Command {
	var f sweepFlags
	command := &cobra.Command{
		Use: "sweep DIR", Short: "Measure many settings, several times each, and keep the results in a directory",
		Long: `Measure every combination of the values that --vary names, --repeats times each, and keep the results in DIR. Any other
flag of a run can be varied, those of the cluster too, or has one value for all.

The runs go in turns: all combinations once, then all again in another order, so that a machine that becomes slower harms
all alike. Each setting of the cluster gets a cluster of its own, one at a time. Every run begins without stored objects,
and is checked like those of viewline bench.

After an interruption, or a kill, the same command goes on where it was. DIR takes only runs that can be compared: with the
same flags, on the same machine, with the same versions of Go and viewline.

At the end there is a table with the medians and their 95 % confidence intervals, which need six repeats. Where a knob has
two values, or words such as vr and raft, others have the ratios of the first to each of the rest, from runs of the same turn.

By default VR has the wal log and leases, and Raft has bbolt and none. The examples therefore also measure VR on Raft's
terms, and the results show that comparison first.`,
		Example: `  viewline bench sweep results --quick          # both backends at five skews, within two minutes
  viewline bench sweep results --vary ` + quickSkews + ` --vary callers=1,16,64 --duration 3s \
    --vary ` + bothBackends,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			defer a.CancelOnClosedOutput(cmd)()
			return a.benchSweep(cmd, &f, arguments[0])
		},
	}
	command.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		var invalid *pflag.InvalidValueError
		if errors.As(err, &invalid) && strings.Contains(invalid.GetValue(), ",") {
			return cli.Usagef("%w; several values are for --vary %s=%s", err, invalid.GetFlag().Name, invalid.GetValue())
		}
		return a.FlagError(cmd, err)
	})
	flags := command.Flags()
	f.addSingle(flags)
	flags.StringArrayVar(&f.vary, "vary", nil, "a flag of a run and its values, as in theta=0,0.9; several make every combination (default callers=1,16,64 and theta=0,0.9,1.2); flags that change together are joined, as in backend+log=vr+wal,raft+bbolt")
	flags.IntVar(&f.repeats, "repeats", 6, "how often each combination is measured")
	flags.BoolVar(&f.quick, "quick", false, "up to 3 repeats of 1 s on 10,000 keys, unless a flag says otherwise; "+
		"without --vary, both backends at five skews; with it, the first and the last of its values, and every backend")
	return command
}

func (a *app) benchSweep(cmd *cobra.Command, f *sweepFlags, directory string) error {
	if a.CoordinatorsExplicit {
		return cli.Usagef("a sweep has clusters of its own: leave --coordinators away")
	}
	fixed := map[string][]string{}
	single := newSingleRun()
	cmd.Flags().Visit(func(flag *pflag.Flag) {
		if single.flags.Lookup(flag.Name) != nil {
			fixed[flag.Name] = valuesOf(flag)
		}
	})
	axes, err := f.axes(cmd.Flags().Changed)
	if err != nil {
		return cli.Usage(err)
	}
	if f.quick && !cmd.Flags().Changed("repeats") {
		f.repeats = quickRepeats(axes)
	}
	noted := map[string]bool{}
	f.note = func(note string) {
		if !noted[note] {
			noted[note] = true
			fmt.Fprint(a.Err, note)
		}
	}
	options := sweep.Options{
		Directory: directory, Axes: axes, Repeats: f.repeats,
		Setting: func(knobs map[string]string) (sweep.Setting, error) { return f.setting(fixed, knobs) },
	}
	if options.Binary, err = os.Executable(); err != nil {
		return err
	}
	if options.Viewline, err = measuredVersion(options.Binary); err != nil {
		return err
	}
	watch := a.Progress()
	defer watch.Clear()
	options.Progress = func(s sweep.Step) {
		line := fmt.Sprintf("run %d of %d: %s, repeat %d; about %v left", s.Number, s.Of, sweep.KnobsOf(s.Knobs), s.Repeat, s.Left.Round(time.Second))
		if !cli.IsTerminal(a.Err) {
			fmt.Fprintln(a.Err, line)
			return
		}
		watch.Show("%s", line)
	}
	header, runs, err := sweep.Measure(cmd.Context(), options)
	watch.Clear()
	if errors.Is(err, bench.ErrVoid) && len(runs) > 0 && cmd.Context().Err() == nil {
		return errors.Join(a.writeSweep(directory, header, runs), fmt.Errorf(
			"%w\n%d runs are in %s; the same command repeats the missing ones, and a longer --duration needs another directory", err, len(runs), directory))
	}
	if err != nil {
		left := cli.NoHint
		if header != nil {
			left = fmt.Sprintf("%d runs are in %s; the same command goes on from there", len(runs), directory)
		}
		return withResumeNote(cli.Interrupted(cmd.Context(), err, left), left)
	}
	return a.writeSweep(directory, header, runs)
}

// withResumeNote says what remains after an error; an interrupt has a hint that does.
func withResumeNote(err error, left string) error {
	if left == "" || cli.IsInterrupted(err) {
		return err
	}
	return fmt.Errorf("%w\n%s", err, left)
}

// axes reads --vary.
func (f *sweepFlags) axes(given func(flag string) bool) ([]sweep.Axis, error) {
	vary := f.vary
	if len(vary) == 0 {
		vary = f.defaultVary(given)
	}
	axes, varied := make([]sweep.Axis, 0, len(vary)), map[string]bool{}
	for _, text := range vary {
		axis, err := parseAxis(text)
		if err != nil {
			return nil, err
		}
		for _, name := range flagsOf(axis.Knob) {
			if given(name) {
				return nil, fmt.Errorf("--%s has one value and is varied too: leave one of them away", name)
			}
			if varied[name] {
				return nil, fmt.Errorf("knob %s is varied twice: name it in one --vary", name)
			}
			varied[name] = true
		}
		if f.quick && len(f.vary) > 0 && len(axis.Values) > 2 && !slices.Contains(flagsOf(axis.Knob), "backend") {
			axis.Values = []string{axis.Values[0], axis.Values[len(axis.Values)-1]}
		}
		axes = append(axes, axis)
	}
	return axes, nil
}

// defaultVary returns what is varied without --vary.
func (f *sweepFlags) defaultVary(given func(flag string) bool) (vary []string) {
	skews := "theta=0,0.9,1.2"
	if f.quick {
		skews = quickSkews
	}
	switch {
	case !f.quick && !given("callers"):
		vary = append(vary, "callers=1,16,64")
	case f.quick && !slices.ContainsFunc([]string{"backend", "log", "leases"}, given):
		vary = append(vary, bothBackends)
	}
	if !given("theta") && !given("ycsb") && !strings.EqualFold(f.kind, string(bench.Queue)) {
		vary = append(vary, skews)
	}
	return vary
}

// quickRepeats returns three repeats, or fewer if there are many combinations.
func quickRepeats(axes []sweep.Axis) int {
	combinations := 1
	for _, axis := range axes {
		combinations *= len(axis.Values)
	}
	return max(1, min(3, quickRuns/combinations))
}

// singleRun has the flags of one run.
type singleRun struct {
	benchFlags
	flags *pflag.FlagSet
}

func newSingleRun() *singleRun {
	s := &singleRun{flags: pflag.NewFlagSet("", pflag.ContinueOnError)}
	s.addSingle(s.flags)
	return s
}

// setting returns what is measured with these flags.
func (f *sweepFlags) setting(fixed map[string][]string, knobs map[string]string) (sweep.Setting, error) {
	s := newSingleRun()
	if f.quick {
		s.Keys, s.Duration = quickKeys, quickDuration
	}
	flags := map[string][]string{}
	maps.Copy(flags, fixed)
	for knob, value := range knobs {
		parts := partsOf(knob, value)
		for i, name := range flagsOf(knob) {
			flags[name] = []string{parts[i]}
		}
	}
	for name, values := range flags {
		for _, value := range values {
			if err := s.flags.Set(name, value); err != nil {
				return sweep.Setting{}, cli.Usage(err)
			}
		}
	}
	err := errors.Join(rejectZeros(s.flags), s.applyWorkload(s.flags.Changed), s.applyFaults(true))
	if note := s.applyYCSBFile(s.flags.Changed, true); note != "" && f.note != nil {
		f.note(note)
	}
	err = errors.Join(err, s.applyPlacement(true))
	if err == nil {
		err = s.checkCluster(s.flags.Changed, true)
	}
	if err == nil {
		s.Clerks = min(s.Clerks, s.Callers)
		err = s.Validate()
	}
	if err != nil {
		return sweep.Setting{}, cli.Usage(err)
	}
	return sweep.Setting{Cluster: s.cluster, Load: s.WithDefaults()}, nil
}

// measuredVersion identifies a program. Its version is not enough while its source changes.
func measuredVersion(binary string) (string, error) {
	build := cli.BuildVersion()
	file, err := os.Open(binary)
	if err != nil {
		return "", err
	}
	defer func() { _ = file.Close() }()
	digest := sha256.New()
	if _, err := io.Copy(digest, file); err != nil {
		return "", err
	}
	return fmt.Sprintf("%s (%s), program %x", build.Version, build.Revision, digest.Sum(nil)[:6]), nil
}

// writeSweep prints what a sweep has found.
func (a *app) writeSweep(directory string, header *sweep.Header, runs []sweep.Run) error {
	points, ratios := sweep.Summarise(runs), [][]sweep.Ratio{}
	var caveats []string
	names := make([]string, len(header.Plan.Axes))
	for i, axis := range header.Plan.Axes {
		names[i] = axis.Knob
		if len(axis.Values) > 2 && axis.Numbers() {
			continue
		}
		for _, c := range sweep.Comparisons(runs, axis) {
			ratios, caveats = append(ratios, sweep.Ratios(runs, c.Knob, c.Values[0], c.Values[1])), append(caveats, c.Caveat())
		}
	}
	if a.Output == "json" {
		return a.WriteJSON(map[string]any{"machine": header.Machine, "plan": header.Plan, "points": points, "ratios": slices.Concat(ratios...)})
	}
	rows := make([][]any, len(points))
	for i, p := range points {
		rows[i] = append(knobCells(names, p.Knobs), p.Runs, formatInterval(p.Throughput, 0), formatInterval(p.P50, 2), formatInterval(p.P99, 2), formatInterval(p.AbortsPerCommit, 2), formatIntervalOrDash(p.CPU))
	}
	columns := slices.Concat(names, []string{"runs", "commits/s", "p50 ms", "p99 ms", "aborts/commit", "cpu ms/commit"})
	if err := a.WriteTable(columns, rows); err != nil {
		return err
	}
	for i, of := range ratios {
		if err := a.writeRatios(names, of, caveats[i]); err != nil {
			return err
		}
	}
	known := "95 % confidence interval"
	if header.Plan.Repeats < sweep.RepeatsForInterval {
		known = fmt.Sprintf("smallest to largest value; a confidence interval needs %d repeats", sweep.RepeatsForInterval)
	}
	_, err := fmt.Fprintf(a.Out, "\nmedian (%s)\nfor a page with plots: viewline bench report %s\n", known, keytext.ShellQuote(directory))
	return err
}

// writeRatios prints how two values of a knob compare.
func (a *app) writeRatios(names []string, ratios []sweep.Ratio, caveat string) error {
	if len(ratios) == 0 {
		return nil
	}
	knob := ratios[0].Knob
	others := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == knob })
	rows := make([][]any, len(ratios))
	for i, r := range ratios {
		rows[i] = append(knobCells(others, r.Others), r.Pairs, formatIntervalOrDash(r.Throughput), formatIntervalOrDash(r.P50), formatIntervalOrDash(r.P99), formatIntervalOrDash(r.CPU))
	}
	title := fmt.Sprintf("%s: %s divided by %s", knob, cmp.Or(ratios[0].First, sweep.None), cmp.Or(ratios[0].Second, sweep.None))
	if caveat != "" {
		title += " (" + caveat + ")"
	}
	if _, err := fmt.Fprintf(a.Out, "\n%s\n", title); err != nil {
		return err
	}
	return a.WriteTable(slices.Concat(others, []string{"pairs", "commits/s", "p50", "p99", "cpu/commit"}), rows)
}

func knobCells(names []string, knobs map[string]string) []any {
	var cells []any
	for _, name := range names {
		cells = append(cells, cmp.Or(knobs[name], sweep.None))
	}
	return cells
}

// formatInterval returns a median and its interval, if that is one.
func formatInterval(i sweep.Interval, digits int) string {
	if i.Low == i.High {
		return fmt.Sprintf("%.*f", digits, i.Median)
	}
	return fmt.Sprintf("%.*f (%.*f to %.*f)", digits, i.Median, digits, i.Low, digits, i.High)
}

// formatIntervalOrDash is span for what is never 0, unless it was not measured: the CPU time of a run with faults.
func formatIntervalOrDash(i sweep.Interval) string {
	if i.High == 0 {
		return "-"
	}
	return formatInterval(i, 2)
}

// parseAxis reads a value of --vary, such as theta=0,0.9. Flags that change together are one axis: backend+log=vr+wal,raft+bbolt.
func parseAxis(text string) (sweep.Axis, error) {
	knob, values, found := strings.Cut(text, "=")
	if !found {
		return sweep.Axis{}, fmt.Errorf("--vary %s has no values, as in theta=0,0.9", text)
	}
	names := flagsOf(knob)
	axis := sweep.Axis{Knob: strings.Join(names, "+")}
	for _, value := range strings.Split(values, ",") {
		parts := partsOf(knob, value)
		if len(parts) != len(names) {
			return sweep.Axis{}, fmt.Errorf("--vary %s: %q has %d values for %d flags", text, value, len(parts), len(names))
		}
		single := newSingleRun()
		for i, name := range names {
			if single.flags.Lookup(name) == nil {
				return sweep.Axis{}, fmt.Errorf("--vary %s: a run has no flag --%s", text, name)
			}
			if err := single.flags.Set(name, strings.TrimSpace(parts[i])); err != nil {
				return sweep.Axis{}, fmt.Errorf("--vary %s: %w", text, cli.ExplainFlagError(err))
			}
			parts[i] = strings.Join(valuesOf(single.flags.Lookup(name)), "") // 0.90 is 0.9
		}
		axis.Values = append(axis.Values, strings.Join(parts, "+"))
	}
	return axis, nil
}

// flagsOf returns the flags that an axis changes.
func flagsOf(knob string) []string {
	names := strings.Split(knob, "+")
	for i, name := range names {
		names[i] = strings.TrimLeft(strings.TrimSpace(name), "-")
	}
	return names
}

// partsOf returns the value of each flag.
func partsOf(knob, value string) []string {
	if !strings.Contains(knob, "+") {
		return []string{value} // which may have a + of its own
	}
	return strings.Split(value, "+")
}
