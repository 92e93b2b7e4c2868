package sweep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/internal/measure/benchcli"
	"github.com/viewline/viewline/internal/measure/runner"
)

// consecutiveVoidMax is the number of consecutive void runs that ends a sweep.
const consecutiveVoidMax = 3

// Options describe a sweep.
type Options struct {
	Directory string
	Axes      []Axis
	// Repeats is the number of rounds, unless Budget or IsPrecise ends the sweep earlier.
	Repeats int
	// Budget limits the time of all runs, including the stored ones. A round begins only if it is the first, or is
	// expected to end within the budget. 0 means no limit.
	Budget time.Duration
	// IsPrecise ends the sweep if it returns true after a round, from round RepeatsForInterval on. It should test the
	// width of the intervals: a sweep that ends once it sees a difference finds too many. It may be nil.
	IsPrecise func([]Run) bool
	// Alternate optionally names an axis with two values. Their clusters then run at once and take short turns, which
	// cancels more of the machine's drift. Only closed loops without faults do so, and their calls must be short.
	Alternate string
	// Setting returns the setting for one value of each axis, or an error if the combination is invalid.
	Setting func(knobs map[string]string) (Setting, error)
	// Binary is the viewline program whose clusters are measured, and Viewline its version. By default, Measure asks the
	// program.
	Binary   string
	Viewline string
	// Target is an existing cluster to measure, instead of starting those of the settings. TargetName describes it in
	// reports, and a sweep resumes only with the same one.
	Target     *bench.Target
	TargetName string
	// BusyRetries is how often a run is repeated while a virtual machine's host steals over 5 % of the CPU time. After
	// that, the sweep ends with an error, and can be resumed. With 0, every run counts.
	BusyRetries int
	// Progress is called before each run; it may be nil.
	Progress func(Step)
}

// Step is the progress of a sweep.
type Step struct {
	Number int // of the next run, from 1, counting stored runs
	Of     int // the most runs that the sweep can have
	Repeat int
	Knobs  map[string]string
	Left   time.Duration // the estimated remaining time
}

// system is a cluster under test.
type system interface {
	run(ctx context.Context, load bench.Options) (*bench.Result, error)
	Close() error
}

// localCluster is a cluster that the sweep has started.
type localCluster struct{ *bench.Cluster }

func (c localCluster) run(ctx context.Context, load bench.Options) (*bench.Result, error) {
	if alternate.SeatOf(ctx) != nil { // no run follows on this cluster
		return bench.Run(ctx, c.Target, load)
	}
	return runAndDelete(ctx, c.Target, load)
}

// runAndDelete measures once and then deletes its keys, so that every run starts from the same state.
func runAndDelete(ctx context.Context, target bench.Target, load bench.Options) (*bench.Result, error) {
	result, err := bench.Run(ctx, target, load)
	if err == nil && result.Unmeasured != "" { // a report compares these figures too
		err = fmt.Errorf("%w: %s", bench.ErrUnmeasured, result.Unmeasured)
	}
	if err != nil {
		return result, err
	}
	if err := bench.Delete(ctx, target, load); err != nil {
		return nil, fmt.Errorf("deleting the run's keys: %w", err)
	}
	count, err := bench.Count(ctx, target, load)
	if err == nil && count > 0 {
		err = fmt.Errorf("%w: %d keys still exist after they were deleted", bench.ErrNotSerializable, count)
	}
	return result, err
}

// Measure executes the runs that the directory lacks, and returns all runs. After an error or an interrupt, the
// completed runs are stored and another call resumes. A void run is skipped and not stored; three in a row end the
// sweep. In both cases the error matches bench.ErrVoid.
func Measure(ctx context.Context, options Options) (*Header, []Run, error) {
	if options.Viewline == "" && options.Target == nil {
		options.Viewline = versionOf(ctx, options.Binary)
	}
	return measure(ctx, options, func(ctx context.Context, directory string, cluster bench.OwnOptions) (system, error) {
		if options.Target != nil {
			return existingCluster{*options.Target}, nil
		}
		started, err := bench.StartClusterIn(ctx, options.Binary, directory, cluster)
		if err != nil {
			return nil, err
		}
		return localCluster{started}, nil
	})
}

// starter starts a cluster in a directory.
type starter func(ctx context.Context, directory string, options bench.OwnOptions) (system, error)

// host runs one cluster at a time, because an idle cluster would take CPU time from the measured one.
type host struct {
	start     starter
	directory string
	running   system // nil: none
	options   bench.OwnOptions
	spent     bool // the running cluster must not be measured again
	round     int  // of the last run
	// prefix is that of a round's runs on an existing cluster, which others may be using too. It is empty for temporary
	// ones.
	prefix string
}

func (h *host) canReuse(options bench.OwnOptions) bool {
	return h.running != nil && !h.spent && reflect.DeepEqual(h.options, options)
}

// get returns a cluster with these options, and reuses the running one if possible.
func (h *host) get(ctx context.Context, options bench.OwnOptions) (system, error) {
	if h.canReuse(options) {
		return h.running, nil
	}
	if err := h.close(); err != nil {
		return nil, err
	}
	started, err := h.start(ctx, h.directory, options)
	if err != nil {
		return nil, err
	}
	h.running, h.options = started, options
	return started, nil
}

func (h *host) close() error {
	if h.running == nil {
		return nil
	}
	ending := h.running
	h.running = nil
	return ending.Close()
}

// run measures one step.
func (h *host) run(ctx context.Context, s step) (Run, error) {
	// A node keeps memory from earlier runs, so the first round starts a cluster for each setting. Rounds share nothing
	// that is drawn at random, or the intervals would omit its effect.
	h.spent = h.spent || s.Round == 1 || s.Round != h.round
	if s.Round != h.round && h.prefix != "" {
		h.prefix = bench.NewPrefix()
	}
	h.round = s.Round
	isNew := !h.canReuse(s.Setting.Cluster) && h.prefix == ""
	cluster, err := h.get(ctx, s.Setting.Cluster)
	if err != nil {
		return Run{}, err
	}
	run := Run{Setting: s.Setting.Setting, Knobs: s.Setting.knobs, Repeat: s.Round, Began: time.Now().UTC()}
	run.LoadAverage, _ = strconv.ParseFloat(runner.LoadAverage(), 64) // 0 if unknown
	run.BusyRetries, run.NewCluster = s.BusyRetries, isNew
	load := run.Load
	load.Seed = roundSeed(load.Seed, s.Round)
	load.Prefix = cmp.Or(load.Prefix, h.prefix, benchcli.SeededPrefix(load.Seed)) // compared runs have the same placement
	run.Result, err = cluster.run(ctx, load)
	if err != nil && h.prefix != "" { // its keys may remain
		h.prefix = bench.NewPrefix()
	}
	h.spent = err != nil || run.spendsCluster() // a void run leaves its keys behind
	return run, err
}

func measure(ctx context.Context, options Options, start starter) (header *Header, runs []Run, err error) {
	plan, steps, err := newPlan(options)
	if err != nil {
		return nil, nil, err
	}
	alternated, err := options.alternateAxis()
	if err != nil {
		return nil, nil, err
	}
	header = &Header{Format: Format, Began: time.Now().UTC(), Machine: CurrentMachine(options.Viewline), Plan: *plan}
	file, runs, err := open(options.Directory, header, options.certainRounds(nil))
	if err != nil {
		return nil, nil, err
	}
	// The name is fixed for a sweep, so that the next call removes what a killed one left behind.
	clusters := &host{start: start, directory: filepath.Join(os.TempDir(), fmt.Sprintf("viewline-sweep-%x", header.Began.UnixNano()))}
	if options.Target != nil {
		clusters.prefix = bench.NewPrefix()
	}
	turns := newAlternation(alternated, clusters)
	steps = turns.pairUp(steps)
	stored := map[string]*Run{}
	for _, run := range runs {
		stored[step{Setting: variant{knobs: run.Knobs}, Round: run.Repeat}.String()] = &run
	}
	progress := estimate{began: time.Now(), budget: options.Budget - timeOf(runs), hasBudget: options.Budget > 0}
	var clock runClock
	runs, err = runner.Run(ctx, runner.Job[variant, Run]{
		Steps: steps, File: file, Void: bench.ErrVoid, VoidMax: consecutiveVoidMax, Enough: options.enough,
		Stolen: func(r Run) float64 { return r.Result.Interference.Stolen }, BusyRetries: options.BusyRetries,
		Stored: func(s step) (*Run, error) {
			run := stored[s.String()]
			if run == nil {
				progress.planned += loadTime(s)
			} else if different := settingDifference(run.Setting, s.Setting.Setting); different != "" { // a workload file has changed
				return nil, fmt.Errorf("%w: the run with %v cannot be compared with these; %s", ErrIncompatible, s, different)
			}
			return run, nil
		},
		Run: func(ctx context.Context, s step, number int) (Run, error) {
			if options.Progress != nil {
				options.Progress(Step{Number: number, Of: len(steps), Repeat: s.Round, Knobs: s.Setting.knobs, Left: progress.left()})
			}
			if s.BusyRetries > 0 {
				progress.planned += loadTime(s)
			}
			progress.done += loadTime(s)
			return clock.time(s, func() (Run, error) { return turns.run(ctx, s) })
		},
	})
	header.Plan.Repeats = options.certainRounds(runs)
	if errors.Is(err, ErrIncompatible) {
		header = nil // the directory is not this sweep's
	}
	return header, runs, errors.Join(err, clusters.close(), file.Close())
}
