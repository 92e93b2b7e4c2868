package main

import (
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

func (a *App) benchSweepCommand() *cobra.Command {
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
			return Usagef("%w; several values are for --vary %s=%s", err, invalid.GetFlag().Name, invalid.GetValue())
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

// addSingle adds the flags of a single run.
func (f *benchFlags) addSingle(flags *pflag.FlagSet) {
	f.add(flags)
	flags.IntVar(&f.Callers, "callers", 64, "how many operations are under way at once")
	flags.Float64Var(&f.Theta, "theta", 0, "Zipf skew of the keys, from 0 (uniform)")
}

func (a *App) benchSweep(cmd *cobra.Command, f *sweepFlags, directory string) error {
	if a.CoordinatorsExplicit {
		return Usagef("a sweep has clusters of its own: leave --coordinators away")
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
		return Usage(err)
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
		if watch.to == nil {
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
		left := NoHint
		if header != nil {
			left = fmt.Sprintf("%d runs are in %s; the same command goes on from there", len(runs), directory)
		}
		return withResumeNote(Interrupted(cmd.Context(), err, left), left)
	}
	return a.writeSweep(directory, header, runs)
}

// withResumeNote says what remains after an error; an interrupt has a hint that does.
func withResumeNote(err error, left string) error {
	if left == "" || IsInterrupted(err) {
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

// valuesOf returns what a flag was set to: several values only for one that can be given several times.
func valuesOf(flag *pflag.Flag) []string {
	if several, ok := flag.Value.(pflag.SliceValue); ok {
		return several.GetSlice()
	}
	return []string{flag.Value.String()}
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
				return sweep.Setting{}, Usage(err)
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
		return sweep.Setting{}, Usage(err)
	}
	return sweep.Setting{Cluster: s.cluster, Load: s.WithDefaults()}, nil
}

// measuredVersion identifies a program. Its version is not enough while its source changes.
func measuredVersion(binary string) (string, error) {
	build := BuildVersion()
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
