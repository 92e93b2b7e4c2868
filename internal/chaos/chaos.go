package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster/process"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/testkit/bank"
	"github.com/viewline/viewline/internal/testkit/mixed"
	"github.com/viewline/viewline/internal/testkit/registers"
	"github.com/viewline/viewline/internal/testkit/workload"
)

// Timeouts after which something counts as failed.
const (
	startTimeout  = 30 * time.Second
	commitTimeout = 40 * time.Second
	wholeTimeout  = 2 * time.Minute
	changeTimeout = 2 * time.Minute
	probeTimeout  = 2 * time.Minute
	endTimeout    = 20 * time.Second
	auditTimeout  = 5 * time.Minute
	enoughTimeout = 2 * time.Minute
)

// run is one run.
type run struct {
	options   Options
	result    Result
	network   *network
	cluster   *process.Cluster
	random    *rand.Rand   // for the choice of faults
	victim    process.Node // is dead during a fault of links
	clerks    []*clerk.Clerk
	ledger    *bank.Ledger
	watch     *witness
	history   *registers.History
	variety   *mixed.History
	various   []*clerk.Clerk // of the variety
	probe     *probe         // for the currently stopped primary, if there is one
	jobs      []job
	driver    *workload.Driver
	loadSeeds uint64 // the number of seeds given to jobs so far
	loadErr   error  // of the drivers before the current one
	directory string
	pending   *changing         // the membership change in progress, if there is one
	largest   map[uint32]uint32 // the largest replica id so far, by group
	commits   atomic.Uint64
	conflicts atomic.Uint64
	// farCommits counts the commits of the far clerks.
	farCommits atomic.Uint64
}

// Run runs the test in a temporary directory. At the end it removes the directory and all processes. If something
// failed, and not because ctx ended, the directory is kept and the error names it. Errors are ErrOptions, ErrVoid,
// ErrStale, ErrDiverged, ErrStuck, bank.ErrBooks, registers.ErrNotLinearizable, registers.ErrUndecided,
// mixed.ErrWrong, and those of starting the cluster.
func Run(ctx context.Context, options Options) (Result, error) {
	if err := options.Validate(); err != nil {
		return Result{}, err
	}
	options.setDefaults()
	directory, err := os.MkdirTemp("", "viewline-chaos-")
	if err != nil {
		return Result{}, fmt.Errorf("chaos: %w", err)
	}
	r := &run{
		options: options, random: rand.New(rand.NewPCG(options.Seed, 0)),
		result: Result{Placement: options.Placement, Partitions: options.Partitions, Kinds: map[string]int{}},
	}
	began := time.Now()
	err = r.run(ctx, directory)
	err = errors.Join(err, r.close())
	r.result.Took = time.Since(began)
	if err != nil && ctx.Err() == nil {
		return r.result, fmt.Errorf("%w\nthe nodes' data and logs stay in %s", err, directory)
	}
	return r.result, errors.Join(err, os.RemoveAll(directory))
}

func (r *run) say(format string, arguments ...any) {
	if r.options.Say != nil {
		r.options.Say(fmt.Sprintf(format, arguments...))
	}
}

func (r *run) run(ctx context.Context, directory string) error {
	if err := r.start(ctx, directory); err != nil {
		return err
	}
	r.startLoad(ctx)
	err := r.rounds(ctx)
	r.stopLoad()
	r.result.Commits, r.result.Conflicts, r.result.Gets = r.commits.Load(), r.conflicts.Load(), int(r.watch.gets.Load())
	r.result.Fails, r.result.Registers, r.result.Variety = r.ledger.Failures(), r.history.Counts(), r.variety.Counts()
	if err = errors.Join(err, r.loadErr, context.Cause(ctx)); err != nil {
		return err
	}
	return r.check(ctx)
}

// rounds injects all kinds of faults, as often as the options say.
func (r *run) rounds(ctx context.Context) error {
	began := time.Now()
	wanted := slices.Clone(r.options.Kinds)
	for round := 0; round < r.options.Rounds || time.Since(began) < r.options.Duration; round++ {
		for _, fault := range r.faults(round) {
			wanted = append(wanted, fault.kind)
			if err := r.suffer(ctx, fault); err != nil {
				return err
			}
		}
	}
	if r.result.Partitions == PartitionsProxy {
		for _, fault := range r.chosen(r.memberFaults(0)) {
			wanted = append(wanted, fault.kind)
			if err := r.suffer(ctx, fault); err != nil {
				return err
			}
		}
	}
	if kind := r.result.lacks(wanted); kind != "" {
		return fmt.Errorf("%w: no fault of kind %s", ErrVoid, kind)
	}
	return r.enough(ctx)
}

// enough continues the load until the minimum for a valid run is reached, even on a slow machine. If it is not
// reached in time, the run is void.
func (r *run) enough(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, enoughTimeout)
	defer cancel()
	err := operator.Poll(limited, func() error {
		done := Result{
			Commits: r.commits.Load(), Conflicts: r.conflicts.Load(), Gets: int(r.watch.gets.Load()), Registers: r.history.Counts(),
			Variety: r.variety.Counts(),
		}
		return done.void()
	})
	if ctx.Err() != nil {
		return err
	}
	return nil
}

// check evaluates the whole run after the load has ended.
func (r *run) check(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, auditTimeout)
	defer cancel()
	if err := r.cluster.AwaitWhole(limited); err != nil {
		return err
	}
	for _, j := range r.jobs {
		if err := j.workload.Check(limited, j.options.Clerks[0]); err != nil {
			return err
		}
	}
	r.result.Audit, r.result.Variety = r.ledger.Audit(), r.variety.Counts()
	if err := r.compareStates(limited); err != nil {
		return err
	}
	var times []time.Duration
	for _, fault := range r.result.Faults {
		if ofProcesses(fault.Kind) {
			times = append(times, fault.NextCommit)
		}
	}
	if len(times) > 0 {
		r.result.Median = median(times)
	}
	return r.result.void()
}

// median returns the median of some durations, and sorts them.
func median(times []time.Duration) time.Duration {
	slices.Sort(times)
	return (times[(len(times)-1)/2] + times[len(times)/2]) / 2
}

// void returns the reason why a run proves nothing, or nil.
func (r *Result) void() error {
	if r.Commits < commitsMin {
		return fmt.Errorf("%w: %d commits, need %d", ErrVoid, r.Commits, commitsMin)
	}
	if r.Conflicts < conflictsMin {
		return fmt.Errorf("%w: %d conflicts, need %d", ErrVoid, r.Conflicts, conflictsMin)
	}
	if r.Gets < probesMin {
		return fmt.Errorf("%w: %d reads were checked, need %d", ErrVoid, r.Gets, probesMin)
	}
	if least := min(r.Registers.Puts, r.Registers.Gets); least < registersMin {
		return fmt.Errorf("%w: %d reads or writes of single objects, need %d of each", ErrVoid, least, registersMin)
	}
	if least := min(r.Variety.Updates, r.Variety.Views, r.Variety.Changes); least < varietyMin {
		return fmt.Errorf("%w: %d updates or views of all kinds, or changes that watchers were told of, need %d of each", ErrVoid, least, varietyMin)
	}
	for _, fault := range r.Faults {
		if fault.Commits < commitsAfterFaultMin {
			return fmt.Errorf("%w: %d commits after %s, need %d", ErrVoid, fault.Commits, fault.Name, commitsAfterFaultMin)
		}
		if fault.Probed && min(fault.Asked(), fault.Gets) < probesMin {
			return fmt.Errorf("%w: %d direct questions and %d reads after %s, need %d of each", ErrVoid, fault.Asked(), fault.Gets, fault.Name, probesMin)
		}
	}
	return nil
}

func (r *run) close() error {
	var err error
	if r.variety != nil {
		r.variety.Close()
	}
	for _, c := range slices.Concat(r.clerks, r.various) {
		err = errors.Join(err, c.Close())
	}
	if r.pending != nil {
		r.pending.cancel()
		_ = r.awaitPending(context.Background()) // the result no longer matters
	}
	if r.probe != nil {
		err = errors.Join(err, r.probe.close())
	}
	if r.watch != nil {
		err = errors.Join(err, r.watch.close())
	}
	if r.cluster != nil {
		err = errors.Join(err, r.cluster.Close())
	}
	if r.network != nil {
		err = errors.Join(err, r.network.close())
	}
	return err
}
