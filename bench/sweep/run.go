package sweep

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"time"

	"github.com/viewline/viewline/bench"
)

// voidInARowMax is the number of consecutive void runs that ends a sweep.
const voidInARowMax = 3

// Options describe a sweep.
type Options struct {
	Directory string
	Axes      []Axis
	Repeats   int
	// Setting returns what is measured for a value of each axis, or an error if there is no such thing.
	Setting func(knobs map[string]string) (Setting, error)
	// Binary is the viewline program whose clusters are measured, and Viewline its version.
	Binary   string
	Viewline string
	// Progress is called before each run; it may be nil.
	Progress func(Step)
}

// Step is the progress of a sweep.
type Step struct {
	Number int // of the run that begins, from 1, with those that were there already
	Of     int
	Repeat int
	Knobs  map[string]string
	Left   time.Duration // about the time until the end
}

// subject is a cluster that is measured.
type subject interface {
	run(ctx context.Context, load bench.Options) (*bench.Result, error)
	Close() error
}

// own is a cluster that was started for the sweep.
type own struct{ *bench.Own }

// run measures once, and leaves no object behind: every run begins with the same state.
func (o own) run(ctx context.Context, load bench.Options) (*bench.Result, error) {
	if load.Prefix == "" {
		load.Prefix = bench.NewPrefix()
	}
	result, err := bench.Run(ctx, o.Target, load)
	if err == nil && result.Unmeasured != "" { // a report compares these figures too
		err = fmt.Errorf("%w: %s", bench.ErrUnmeasured, result.Unmeasured)
	}
	if err != nil {
		return result, err
	}
	if err := bench.Delete(ctx, o.Target, load); err != nil {
		return nil, fmt.Errorf("deleting what the run wrote: %w", err)
	}
	count, err := bench.Count(ctx, o.Target, load)
	if err == nil && count > 0 {
		err = fmt.Errorf("%w: %d objects are there after they were deleted", bench.ErrNotSerializable, count)
	}
	return result, err
}

// Measure makes the runs that are missing in the directory, and returns all of them. After an error or an interrupt, the complete runs
// are in the directory, and another call goes on from there. A void run is not stored and does not end the sweep, unless several follow
// one another; the error is then a bench.ErrVoid.
func Measure(ctx context.Context, options Options) (*Header, []Run, error) {
	return measure(ctx, options, func(ctx context.Context, directory string, cluster bench.OwnOptions) (subject, error) {
		started, err := bench.StartOwnIn(ctx, options.Binary, directory, cluster)
		if err != nil {
			return nil, err
		}
		return own{started}, nil
	})
}

// starter starts a cluster in a directory.
type starter func(ctx context.Context, directory string, options bench.OwnOptions) (subject, error)

// host has the cluster that is measured, one at a time: an idle one would take CPU time from the other.
type host struct {
	start     starter
	directory string
	running   subject // nil: none
	options   bench.OwnOptions
}

// get returns a cluster with these options: the one that runs, if it has them.
func (h *host) get(ctx context.Context, options bench.OwnOptions) (subject, error) {
	if h.running != nil && reflect.DeepEqual(h.options, options) {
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

func measure(ctx context.Context, options Options, start starter) (header *Header, runs []Run, err error) {
	plan, steps, err := newPlan(options)
	if err != nil {
		return nil, nil, err
	}
	header = &Header{Format: Format, Began: time.Now().UTC(), Machine: Here(options.Viewline), Plan: *plan}
	file, err := open(options.Directory, header)
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, file.file.Close()) }()
	missing, err := file.missing(steps)
	if err != nil {
		return nil, nil, err
	}
	// The name is always the same for a sweep, so that the next call removes what a killed one has left.
	clusters := &host{start: start, directory: filepath.Join(os.TempDir(), fmt.Sprintf("viewline-sweep-%x", header.Began.UnixNano()))}
	defer func() { err = errors.Join(err, clusters.close()) }()
	clock := newClock(missing)
	var void []error
	inARow := 0
	for i, s := range missing {
		if options.Progress != nil {
			options.Progress(Step{Number: len(steps) - len(missing) + i + 1, Of: len(steps), Repeat: s.repeat, Knobs: s.knobs, Left: clock.left()})
		}
		switch err := file.measure(ctx, clusters, s); {
		case err == nil:
			inARow = 0
		case !errors.Is(err, bench.ErrVoid) || ctx.Err() != nil:
			return header, file.runs, fmt.Errorf("%v: %w", s, err)
		default:
			void = append(void, fmt.Errorf("%v: %w", s, err))
			err = clusters.close() // the run has left its objects there
			if inARow++; err != nil || inARow == voidInARowMax {
				return header, file.runs, errors.Join(append(void, err)...)
			}
		}
		clock.done(s)
	}
	return header, file.runs, errors.Join(void...)
}

// measure makes a run and stores it.
func (s *store) measure(ctx context.Context, clusters *host, next step) error {
	cluster, err := clusters.get(ctx, next.Cluster)
	if err != nil {
		return err
	}
	run := Run{Setting: next.Setting, Knobs: next.knobs, Repeat: next.repeat, Began: time.Now().UTC(), LoadAverage: loadAverage()}
	if run.Result, err = cluster.run(ctx, next.Load); err != nil {
		return err
	}
	if err := s.add(run); err != nil {
		return err
	}
	s.runs = append(s.runs, run)
	if len(next.Load.Faults) > 0 || next.Cluster.Ranged > 0 { // it has other primaries now than a new one, or is for one run
		return clusters.close()
	}
	return nil
}

// missing returns the steps that the file does not have. It refuses runs that do not belong to the plan: a workload's file may have
// changed, whose name is the same.
func (s *store) missing(steps []step) ([]step, error) {
	done := map[string]Run{}
	for _, run := range s.runs {
		done[step{knobs: run.Knobs, repeat: run.Repeat}.String()] = run
	}
	var missing []step
	for _, next := range steps {
		run, found := done[next.String()]
		if !found {
			missing = append(missing, next)
			continue
		}
		if different := settingDifference(run.Setting, next.Setting); different != "" {
			return nil, fmt.Errorf("%w: the run with %v cannot be compared with these; %s", ErrOther, next, different)
		}
	}
	return missing, nil
}

// clock estimates how long a sweep takes.
type clock struct {
	began   time.Time
	planned time.Duration // the measured time of the steps to come
	past    time.Duration // and of those that were made since began
}

func newClock(steps []step) *clock {
	c := &clock{began: time.Now()}
	for _, s := range steps {
		c.planned += measured(s)
	}
	return c
}

func measured(s step) time.Duration { return s.Load.WarmUp + s.Load.Duration }

func (c *clock) done(s step) {
	c.planned -= measured(s)
	c.past += measured(s)
}

// left assumes that starting, loading and checking go on to take as much time as so far.
func (c *clock) left() time.Duration {
	if c.past == 0 {
		return c.planned
	}
	return time.Duration(float64(c.planned) * float64(time.Since(c.began)) / float64(c.past))
}
