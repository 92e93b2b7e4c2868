package benchcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/base/buildinfo"
	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/measure/benchmode"
	"github.com/viewline/viewline/internal/measure/ratio"
	"github.com/viewline/viewline/internal/measure/runner"
)

// The defaults under --quick. Explicit flags override them.
const (
	quickRuns     = 64 // total budget of runs; each combination still runs once
	quickKeys     = 10_000
	quickDuration = time.Second
	quickWarmUp   = time.Second // the callers need time to collect on the hot keys
	quickSkews    = "theta=0,0.6,0.9,1.2"
	bothBackends  = "backend=vr,raft"
)

// quickModes returns the value of --vary that compares the optimistic modes.
func quickModes() string {
	return "concurrency=" + strings.Join(benchmode.Names(benchmode.Optimistic()), ",")
}

// sweepFlags are the flags of `viewline bench sweep`, including those of a single run.
type sweepFlags struct {
	benchFlags
	stopping
	vary     []string
	repeats  int
	retries  int // of a run on a busy host
	quick    bool
	discards bool             // the command has chosen the directory, so repeating it would not resume
	note     func(string)     // reports ignored properties of a YCSB file; may be nil
	existing *existingCluster // nil: the sweep starts its clusters

	alternate   string // as in sweep.Options
	missedBytes uint64 // as in bench.Options, for the runs with faults

	defaults map[string]string // replace those of some flags
	// backoffs has the chosen values of backoffKnob, by sweep.KnobsOf. It is nil unless there was a search.
	backoffs map[string]string
}

func (a *app) benchSweepCommand() *cobra.Command {
	var f sweepFlags
	command := &cobra.Command{
		Use: "sweep DIR", Short: "Benchmark many configurations repeatedly, and save the results",
		Long: `Measure every combination of the --vary values --repeats times, and save the results in DIR. Any
flag of a run, including the cluster flags, can be varied or fixed.

The runs are interleaved: each round runs every combination once, in a different order, so that a
drift in machine speed affects all of them equally. Each cluster configuration gets its own
temporary cluster, one at a time; in the first round each run does, to measure its memory. Every
run starts with no stored keys, and is verified as in viewline bench.

After an interrupt or a crash, the same command resumes the sweep. DIR accepts only comparable runs:
the same flags, the same machine, and the same versions of Go and viewline.

The sweep ends at the first of three limits: --repeats, --precision and --budget. To add rounds,
repeat the command with another limit. Each round has its own seed, which is derived from --seed.

With --coordinators on the command line, the sweep measures that cluster instead. It can then vary
what the clients control, such as the workload, --callers, --theta and --concurrency.

The final table shows medians. For a flag with two values, or with names such as vr and raft, a
column divides each row's throughput by that with the first value, paired by round. A ratio differs
if its 95% confidence interval excludes 1. Otherwise it is equal if the interval is within 10% of 1,
or else inconclusive. --wide prints the intervals, and more figures. In JSON, a ratio divides the value
that it names "first" by "second".`,
		Example: `  viewline bench sweep results --quick   # both backends and four modes, within four minutes
  viewline bench sweep results --vary concurrency=occ,default --theta 0.9 --precision 5% --budget 10m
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
			return cli.Usagef("%w; for several values, use --vary %s=%s", err, invalid.GetFlag().Name, invalid.GetValue())
		}
		return a.FlagError(cmd, err)
	})
	flags := command.Flags()
	f.addSingle(flags)
	flags.StringArrayVar(&f.vary, "vary", nil, "flag to vary and its values, such as theta=0,0.9; repeat to run all combinations; join flags that change together with +, as in backend+log=vr+wal,raft+bbolt (default: callers=1,16,64 and theta=0,0.9,1.2)")
	flags.IntVar(&f.repeats, "repeats", 6, "number of rounds, each with one run per combination")
	f.addStopping(flags)
	flags.IntVar(&f.retries, "busy-retries", 0, "repeat a run up to this many times while a virtual machine's host "+
		"steals over 5% of the CPU time, and then stop as inconclusive; 0 accepts every run")
	flags.BoolVar(&f.quick, "quick", false, "default to at most 3 repeats of 1s after 1s of warm-up, on 10,000 keys; "+
		"without --vary, run both backends and the optimistic modes at four skews")
	flags.BoolVar(&f.wide, "wide", false, "print all figures, with confidence intervals")
	return command
}

func (a *app) benchSweep(cmd *cobra.Command, f *sweepFlags, directory string) error {
	if f.retries < 0 {
		return cli.Usagef("--busy-retries must not be negative")
	}
	if err := a.connectSweep(cmd, f); err != nil {
		return err
	}
	fixed := fixedFlags(cmd.Flags())
	axes, err := f.axes(cmd.Flags().Changed)
	if err != nil {
		return cli.Usage(err)
	}
	if f.quick && !cmd.Flags().Changed("repeats") {
		f.repeats = quickRepeats(axes)
	}
	if err := f.applyStopping(cmd.Flags().Changed); err != nil {
		return err
	}
	f.intervals = func(runs []sweep.Run) []ratio.Estimate { return throughputEstimates(axes, runs) }
	if f.quick && len(f.vary) == 0 && f.spansShards(cmd.Flags().Changed) {
		fixed["spread"] = []string{"2"}
	}
	return a.measureSweep(cmd.Context(), f, fixed, axes, directory, func(header *sweep.Header, runs []sweep.Run) error {
		return a.writeSweep(directory, header, runs, f.wide)
	})
}

// measureSweep runs a sweep with progress messages, and passes its results to write.
func (a *app) measureSweep(
	ctx context.Context, f *sweepFlags, fixed map[string][]string, axes []sweep.Axis, directory string,
	write func(*sweep.Header, []sweep.Run) error,
) (err error) {
	noted := map[string]bool{}
	f.note = func(note string) {
		if !noted[note] {
			noted[note] = true
			fmt.Fprint(a.Err, note)
		}
	}
	progress := a.Progress()
	defer progress.Clear()
	options := sweep.Options{Directory: directory, Axes: axes, Repeats: f.repeats, BusyRetries: f.retries}
	f.limit(&options)
	options.Alternate = f.alternate
	if f.existing != nil {
		options.Target, options.TargetName = &f.existing.target, f.existing.String()
	}
	options.Setting = func(knobs map[string]string) (sweep.Setting, error) {
		setting, err := f.setting(fixed, knobs)
		setting.Load.Progress = a.reportMinutes(progress, sweep.KnobsOf(knobs))
		return setting, err
	}
	if options.Binary, err = os.Executable(); err != nil {
		return err
	}
	if options.Viewline, err = measuredVersion(options.Binary); err != nil {
		return err
	}
	options.Progress = func(s sweep.Step) {
		line := f.progressLine(s)
		if !cli.IsTerminal(a.Err) {
			fmt.Fprintln(a.Err, line)
			return
		}
		progress.Show("%s", line)
	}
	header, runs, err := sweep.Measure(ctx, options)
	progress.Clear()
	if errors.Is(err, bench.ErrVoid) && len(runs) > 0 && ctx.Err() == nil {
		if !f.discards {
			err = fmt.Errorf("%w\n%s; the same command retries the missing runs, "+
				"and a longer --duration needs a new directory", err, savedRuns(len(runs), directory))
		}
		return errors.Join(write(header, runs), err)
	}
	if err != nil {
		resume := cli.NoHint
		if header != nil && !f.discards {
			resume = savedRuns(len(runs), directory) + "; run the same command to resume"
		}
		return withResumeNote(cli.Interrupted(ctx, err, resume), resume)
	}
	fmt.Fprint(a.Err, f.stoppingNote(header.Plan.Repeats, runs))
	return write(header, runs)
}

func savedRuns(count int, directory string) string {
	if count == 1 {
		return "1 run is saved in " + directory
	}
	return fmt.Sprintf("%d runs are saved in %s", count, directory)
}

// fixedFlags returns the given flags of a single run.
func fixedFlags(flags *pflag.FlagSet) map[string][]string {
	fixed := map[string][]string{}
	single := newSingleRun()
	flags.Visit(func(flag *pflag.Flag) {
		if single.flags.Lookup(flag.Name) != nil {
			fixed[flag.Name] = valuesOf(flag)
		}
	})
	return fixed
}

// connectSweep sets f.existing if the command line names a cluster.
func (a *app) connectSweep(cmd *cobra.Command, f *sweepFlags) (err error) {
	if !a.CoordinatorsExplicit {
		return nil
	}
	for _, text := range f.vary {
		knob, _, _ := strings.Cut(text, "=")
		for _, name := range flagsOf(knob) {
			if slices.Contains(temporaryFlags(), name) {
				return cli.Usagef("--vary %s requires a temporary cluster: omit --coordinators", name)
			}
		}
	}
	if f.existing, err = a.connectExisting(cmd.Context()); err != nil {
		return err
	}
	a.noteIgnoredFlags(cmd.Flags().Changed, f.placement == cluster.PlacementHashTag)
	fmt.Fprintf(a.Err, "using the cluster at %s: each run writes keys under bench/... and deletes them when it ends\n",
		strings.Join(a.Coordinators, ", "))
	return nil
}

// withResumeNote appends to an error how to resume the sweep. An interrupt already carries that as its hint.
func withResumeNote(err error, resume string) error {
	if resume == "" || cli.IsInterrupted(err) {
		return err
	}
	return fmt.Errorf("%w\n%s", err, resume)
}

// axes parses --vary.
func (f *sweepFlags) axes(changed func(flag string) bool) ([]sweep.Axis, error) {
	vary := f.vary
	if len(vary) == 0 {
		vary = f.defaultVary(changed)
	}
	axes, varied := make([]sweep.Axis, 0, len(vary)), map[string]bool{}
	for _, text := range vary {
		axis, err := parseAxis(text)
		if err != nil {
			return nil, err
		}
		for _, name := range flagsOf(axis.Knob) {
			if changed(name) {
				return nil, fmt.Errorf("--%s is both fixed and varied: use either the flag or --vary", name)
			}
			if varied[name] {
				return nil, fmt.Errorf("%s is varied twice: name it in only one --vary", name)
			}
			varied[name] = true
		}
		axes = append(axes, axis)
	}
	return axes, nil
}

// defaultVary returns the default of --vary, which leaves out the flags that are set explicitly.
func (f *sweepFlags) defaultVary(changed func(flag string) bool) (vary []string) {
	skews := "theta=0,0.9,1.2"
	if f.quick {
		skews = quickSkews
	}
	switch {
	case !f.quick && !changed("callers") && f.Offered == 0:
		vary = append(vary, "callers=1,16,64")
	case f.quick && f.existing == nil && !changed("backend"):
		vary = append(vary, bothBackends)
	}
	if f.quick && !changed("concurrency") {
		vary = append(vary, quickModes())
	}
	if !changed("theta") && !changed("ycsb") && !slices.Contains([]string{"queue", "tpcc"}, strings.ToLower(f.kind)) {
		vary = append(vary, skews)
	}
	return vary
}

// spansShards reports whether the load is the default one, and can have two shards per transaction. With one, commit
// dependencies would make no difference.
func (f *sweepFlags) spansShards(changed func(flag string) bool) bool {
	shards := f.cluster.Shards
	if f.existing != nil {
		shards = f.existing.shards
	}
	return shards > 1 &&
		!slices.ContainsFunc([]string{"spread", "any-shards", "kind", "ycsb", "reads", "writes"}, changed)
}

// quickRepeats returns three repeats, or fewer if there are many combinations.
func quickRepeats(axes []sweep.Axis) int {
	return max(1, min(3, quickRuns/sweep.Plan{Axes: axes, Repeats: 1}.Runs()))
}

// singleRun is a flag set for one run. A sweep applies its fixed and varied values to a new one for each combination.
type singleRun struct {
	benchFlags
	flags *pflag.FlagSet
}

func newSingleRun() *singleRun {
	s := &singleRun{flags: pflag.NewFlagSet("", pflag.ContinueOnError)}
	s.addSingle(s.flags)
	return s
}

// variesKindWithTPCC reports whether --warehouses applies to only some combinations.
func (f *sweepFlags) variesKindWithTPCC() bool {
	return slices.ContainsFunc(f.vary, func(axis string) bool {
		return strings.HasPrefix(axis, "kind=") && strings.Contains(strings.ToLower(axis), "tpcc")
	})
}

// setting returns the validated cluster and workload options of one combination.
func (f *sweepFlags) setting(fixed map[string][]string, knobs map[string]string) (sweep.Setting, error) {
	s := newSingleRun()
	if f.quick {
		s.Keys, s.Duration, s.WarmUp = quickKeys, quickDuration, quickWarmUp
	}
	s.Workload = f.Workload
	setDefaults(s.flags, f.defaults)
	if chosen, found := f.backoffs[sweep.KnobsOf(knobs)]; found {
		knobs = maps.Clone(knobs)
		knobs[backoffKnob] = chosen
	}
	flags := map[string][]string{}
	maps.Copy(flags, fixed)
	for knob, value := range knobs {
		parts := partsOf(knob, value)
		for i, name := range flagsOf(knob) {
			flags[name] = []string{parts[i]}
		}
	}
	if kind := flags["kind"]; f.variesKindWithTPCC() && len(kind) > 0 && !strings.EqualFold(kind[0], "tpcc") {
		delete(flags, "warehouses")
	}
	for name, values := range flags {
		for _, value := range values {
			if err := s.flags.Set(name, value); err != nil {
				return sweep.Setting{}, cli.Usage(err)
			}
		}
	}
	err := errors.Join(rejectZeros(s.flags), s.applyWorkload(s.flags.Changed), s.applyFaults(f.existing == nil))
	note := s.applyYCSBFile(s.flags.Changed, true) + majorityWarning(s.Faults, s.cluster.Replicas)
	if note != "" && f.note != nil {
		f.note(note)
	}
	err = errors.Join(err, s.applyPlacement(f.existing == nil))
	if err == nil {
		err = s.checkCluster(f.existing == nil)
	}
	if err == nil {
		s.Clerks = min(s.Clerks, s.Callers)
		err = s.Validate()
	}
	if err != nil {
		return sweep.Setting{}, cli.Usage(err)
	}
	if len(s.Faults) > 0 {
		s.MissedBytes = f.missedBytes
	}
	setting := sweep.Setting{Load: s.WithDefaults(), ExpectsWaits: f.backoffs != nil}
	if f.existing == nil {
		setting.Cluster = s.cluster
	}
	return setting, nil
}

// setDefaults replaces the defaults of some flags with valid values. The flags do not count as given.
func setDefaults(flags *pflag.FlagSet, defaults map[string]string) {
	for name, value := range defaults {
		flag := flags.Lookup(name)
		_ = flag.Value.Set(value)
		flag.DefValue = value
	}
}

// measuredVersion identifies the binary by version and content hash, because development builds share a version.
func measuredVersion(binary string) (string, error) {
	build := buildinfo.Current()
	program, err := runner.Fingerprint(binary)
	return fmt.Sprintf("%s (%s), program %s", build.Version, build.Revision, program), err
}

// writeSweep prints the medians and ratios of a sweep.
func (a *app) writeSweep(directory string, header *sweep.Header, runs []sweep.Run, wide bool) error {
	if a.Output == "json" {
		return a.WriteJSON(sweepJSON(header, runs))
	}
	a.warn(sweep.Warning(runs))
	write := a.writeBriefSweep
	if wide {
		write = a.writeWideSweep
	}
	if err := write(header.Plan, runs); err != nil {
		return err
	}
	_, err := fmt.Fprintf(a.Out, "%s%sfor a report with plots: viewline bench report %s\n",
		backoffNote(runs), lockingNote(runs), keytext.ShellQuote(directory))
	return err
}

func sweepJSON(header *sweep.Header, runs []sweep.Run) map[string]any {
	ratios, _ := comparedRatios(header.Plan, runs, firstOverLater)
	return map[string]any{
		"machine": header.Machine, "plan": header.Plan, "points": sweep.Summarise(runs),
		"ratios": slices.Concat(ratios...), "warning": sweep.Warning(runs),
		"conclusion": newBriefSweep(header.Plan, runs).conclusion(),
	}
}

// direction is the index of the dividend in sweep.Comparison.Values.
type direction int

const (
	firstOverLater direction = iota // in JSON, whose ratios name both values
	laterOverFirst                  // in tables
)

// comparedRatios returns the ratios and the caveat of each comparison.
func comparedRatios(plan sweep.Plan, runs []sweep.Run, d direction) (ratios [][]sweep.Ratio, caveats []string) {
	for _, axis := range plan.Axes {
		if !isCompared(axis) {
			continue
		}
		for _, c := range sweep.Comparisons(runs, axis) {
			ratios = append(ratios, sweep.Ratios(runs, c.Knob, c.Values[d], c.Values[1-d]))
			caveats = append(caveats, c.Caveat())
		}
	}
	return ratios, caveats
}

func (a *app) writeWideSweep(plan sweep.Plan, runs []sweep.Run) error {
	brief := newBriefSweep(plan, runs)
	names, points := brief.names, brief.points
	rows := make([][]any, len(points))
	for i, p := range points {
		rows[i] = append(knobCells(names, p.Knobs), p.Runs, formatInterval(p.Throughput, 0),
			p50Cell(p.Sample, formatInterval(p.P50, 2)), p99Cell(p.Sample, formatInterval(p.P99, 2)),
			maxCell(p.Sample, formatMedian(p.Max, 2)), pointStarvedCell(p),
			formatInterval(p.AbortsPerCommit, 2), formatIntervalOrDash(p.CPU),
			formatMeasured(p.HottestKey.High > 0, "%.1f %%", 100*p.HottestKey.Median))
	}
	columns := slices.Concat(names,
		[]string{"runs", "commits/s", "p50 ms", "p99 ms", "max ms", "starved"},
		[]string{"aborts/commit", "cpu ms/commit", "hottest key"})
	if err := a.WriteTable(columns, rows); err != nil {
		return err
	}
	if err := a.writeReads(names, readRows(names, points)); err != nil {
		return err
	}
	if err := a.writeDetails(names, points, true); err != nil {
		return err
	}
	ratios, caveats := comparedRatios(plan, runs, laterOverFirst)
	for i, of := range ratios {
		if err := a.writeRatios(names, of, caveats[i]); err != nil {
			return err
		}
	}
	interval := "95% confidence interval"
	if plan.Repeats < sweep.RepeatsForInterval {
		interval = fmt.Sprintf("smallest to largest value; a confidence interval needs %d repeats", sweep.RepeatsForInterval)
	}
	legend := fmt.Sprintf("median (%s)\n", interval)
	if len(ratios) > 0 {
		legend += "ratios: geometric mean of the rounds (95% confidence interval)\n" + marksLegend
	}
	_, err := fmt.Fprintf(a.Out, "\n%s\n\n%s", brief.conclusion(), legend)
	return err
}

// readRows returns the rows of writeReads for the settings that have a staleness.
func readRows(names []string, points []sweep.Point) (rows [][]any) {
	for _, p := range points {
		if r := p.Reads; r != nil {
			rows = append(rows, append(knobCells(names, p.Knobs),
				p50Cell(r.Sample, formatInterval(r.P50, 2)), p99Cell(r.Sample, formatInterval(r.P99, 2)),
				maxCell(r.Sample, formatInterval(r.Max, 2)), formatInterval(r.Served, 0), formatInterval(r.Failed, 0)))
		}
	}
	return rows
}

// writeRatios prints the ratios between two values of a varied flag.
func (a *app) writeRatios(names []string, ratios []sweep.Ratio, caveat string) error {
	if len(ratios) == 0 {
		return nil
	}
	knob := ratios[0].Knob
	others := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == knob })
	rows := make([][]any, len(ratios))
	for i, r := range ratios {
		rows[i] = append(knobCells(others, r.Others), r.Pairs,
			formatRatio(r.Throughput), formatRatio(r.P50), formatRatio(r.P99), formatRatio(r.CPU))
	}
	title := fmt.Sprintf("%s: %s divided by %s", knob, cmp.Or(ratios[0].First, sweep.None), cmp.Or(ratios[0].Second, sweep.None))
	if caveat != "" {
		title += " (" + caveat + ")"
	}
	return a.writeSection(title, slices.Concat(others, []string{"pairs", "commits/s", "p50", "p99", "cpu/commit"}), rows)
}

func knobCells(names []string, knobs map[string]string) []any {
	var cells []any
	for _, name := range names {
		cells = append(cells, cmp.Or(knobs[name], sweep.None))
	}
	return cells
}

// formatInterval formats a median, followed by its interval unless that is a single point.
func formatInterval(i sweep.Interval, digits int) string {
	if i.Low == i.High {
		return fmt.Sprintf("%.*f", digits, i.Median)
	}
	return fmt.Sprintf("%.*f (%.*f to %.*f)", digits, i.Median, digits, i.Low, digits, i.High)
}

// formatIntervalOrDash is formatInterval for a quantity where 0 means not measured, such as the CPU time of a run with
// faults.
func formatIntervalOrDash(i sweep.Interval) string {
	if i.High == 0 {
		return "-"
	}
	return formatInterval(i, 2)
}

// formatRatio formats the estimate of a ratio, with its mark.
func formatRatio(i sweep.Interval) string {
	e := ratio.Estimate(i.Estimate)
	return e.Mark() + e.String()
}

// parseAxis parses a value of --vary, such as theta=0,0.9. Flags that change together form one axis:
// backend+log=vr+wal,raft+bbolt.
func parseAxis(text string) (sweep.Axis, error) {
	knob, values, found := strings.Cut(text, "=")
	if !found {
		return sweep.Axis{}, fmt.Errorf("--vary %s has no values; for example: theta=0,0.9", text)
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
				return sweep.Axis{}, fmt.Errorf("--vary %s: unknown flag --%s", text, name)
			}
			if err := single.flags.Set(name, strings.TrimSpace(parts[i])); err != nil {
				return sweep.Axis{}, fmt.Errorf("--vary %s: %w", text, cli.ExplainFlagError(err))
			}
			parts[i] = strings.Join(valuesOf(single.flags.Lookup(name)), "") // normalize, so that 0.90 equals 0.9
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

// partsOf splits a value of an axis into one value per flag.
func partsOf(knob, value string) []string {
	if !strings.Contains(knob, "+") {
		return []string{value} // the value itself may contain a +
	}
	return strings.Split(value, "+")
}
