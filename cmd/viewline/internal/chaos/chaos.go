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
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/verify/bank"
	"github.com/viewline/viewline/internal/verify/model"
	"github.com/viewline/viewline/internal/verify/process"
	"github.com/viewline/viewline/internal/verify/registers"
	"github.com/viewline/viewline/internal/verify/workload"
	"github.com/viewline/viewline/manage"
)

// Timeouts after which the test fails.
const (
	startTimeout     = 30 * time.Second
	commitTimeout    = 40 * time.Second
	healthyTimeout   = 2 * time.Minute
	changeTimeout    = 2 * time.Minute
	probeTimeout     = 2 * time.Minute
	terminateTimeout = 20 * time.Second
	auditTimeout     = 5 * time.Minute
	activityTimeout  = 2 * time.Minute
)

// target is what the load and the final checks need of a cluster.
type target interface {
	Coordinators() []string
	Shards() []uint32
	AwaitHealthy(ctx context.Context) error
	SurveyStates(ctx context.Context) []operator.Replica
}

// run is the state of one chaos test.
type run struct {
	options     Options
	result      Result
	network     *network
	target      target
	cluster     *process.Cluster // nil with Options.Joined
	joined      *joinedRun       // nil without Options.Joined
	identity    string           // of the administrator; "" without TLS
	token       string           // of the clerks' user; "" without TLS
	pause       time.Duration    // after each step of the clients that otherwise run at full speed
	random      *rand.Rand       // chooses the faults
	victim      process.Node     // the backup that is down during a link fault, if any
	clerks      []*clerk.Clerk
	ledger      *bank.Ledger
	checker     *stalenessChecker
	registers   *registers.History
	mixed       *model.Load
	mixedClerks []*clerk.Clerk // see dialMixedClerks
	optimistic  *clerk.Clerk   // see conflictingLedger
	probe       *probe         // of the primary that is being deposed, if any
	jobs        []job
	driver      *workload.Driver
	loadSeeds   uint64 // the number of seeds given to jobs so far
	loadErr     error  // of the drivers before the current one
	directory   string
	pending     *memberChange     // the membership change in progress, if there is one
	largest     map[uint32]uint32 // the largest replica id so far, by group
	commits     atomic.Uint64
	conflicts   atomic.Uint64
	// remoteCommits counts the commits of the remote clerks.
	remoteCommits atomic.Uint64
	manager       *manage.Client // nil without Options.Moves or Joined
	moves         atomic.Int64   // that the coordinator has accepted
}

// Run runs the test in a temporary directory. At the end it removes the directory and all processes. If something
// failed, and not because ctx ended, the directory is kept and the error names it. Errors are ErrOptions, ErrVoid,
// ErrStale, ErrDiverged, ErrStuck, ErrMoves, ErrRule, bank.ErrAudit, registers.ErrNotLinearizable,
// registers.ErrUndecided, model.ErrViolation, and those of starting the cluster.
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
	if r.joined != nil {
		if err != nil && ctx.Err() == nil {
			err = r.joined.explain(ctx, err)
		}
		err = errors.Join(err, r.joined.fleet.close(err != nil && ctx.Err() == nil))
	}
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
	start, injectAll := r.start, r.runRounds
	if r.options.Joined {
		start, injectAll = r.startJoined, func(ctx context.Context) error { return r.joined.runSteps(ctx) }
	}
	if err := start(ctx, directory); err != nil {
		return err
	}
	r.startLoad(ctx)
	err := injectAll(ctx)
	r.stopLoad()
	r.result.Commits, r.result.Conflicts, r.result.Gets = r.commits.Load(), r.conflicts.Load(), int(r.checker.gets.Load())
	r.result.Fails, r.result.Registers, r.result.Mixed = r.ledger.Failures(), r.registers.Counts(), r.mixed.Counts()
	r.result.Moves = int(r.moves.Load())
	if err = errors.Join(err, r.loadErr, ctxerr.Cause(ctx)); err != nil {
		return err
	}
	return r.check(ctx)
}

// runRounds injects the requested faults for the requested number of rounds and duration.
func (r *run) runRounds(ctx context.Context) error {
	began := time.Now()
	wanted := slices.Clone(r.options.Kinds)
	for round := 0; round < r.options.Rounds || time.Since(began) < r.options.Duration; round++ {
		for _, fault := range r.faults(round) {
			wanted = append(wanted, fault.kind)
			if err := r.injectAndHeal(ctx, fault); err != nil {
				return err
			}
		}
	}
	if r.result.Partitions == PartitionsProxy {
		for _, fault := range r.requested(r.memberFaults(0)) {
			wanted = append(wanted, fault.kind)
			if err := r.injectAndHeal(ctx, fault); err != nil {
				return err
			}
		}
	}
	if kind := r.result.missingKind(wanted); kind != "" {
		return fmt.Errorf("%w: no fault of kind %s", ErrVoid, kind)
	}
	return r.awaitMinimumActivity(ctx)
}

// awaitMinimumActivity lets the load continue until the run is valid, which takes longer on a slow machine. On a
// timeout it returns nil, and check reports that the run is void.
func (r *run) awaitMinimumActivity(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, activityTimeout)
	defer cancel()
	err := operator.Poll(limited, func() error {
		done := Result{
			Commits: r.commits.Load(), Conflicts: r.conflicts.Load(), Gets: int(r.checker.gets.Load()), Registers: r.registers.Counts(),
			Mixed: r.mixed.Counts(),
		}
		return errors.Join(done.checkActivity(), r.checkMoved())
	})
	if ctx.Err() != nil {
		return err
	}
	return nil
}

// check verifies the results after the load has stopped.
func (r *run) check(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, auditTimeout)
	defer cancel()
	if err := r.target.AwaitHealthy(limited); err != nil {
		return err
	}
	if err := errors.Join(r.awaitMoves(limited), r.checkMoved(), r.checkSpilled(limited)); err != nil {
		return err
	}
	for _, j := range r.jobs {
		err := j.workload.Check(limited, j.options.Clerks[0])
		r.result.Audit = r.ledger.Audit() // also reported after a failure
		if err != nil {
			return err
		}
	}
	r.result.Mixed = r.mixed.Counts()
	if err := r.compareStates(limited); err != nil {
		return err
	}
	var times []time.Duration
	for _, fault := range r.result.Faults {
		if isProcessFault(fault.Kind) && !r.options.Joined {
			times = append(times, fault.NextCommit)
		}
	}
	if len(times) > 0 {
		r.result.Median = median(times)
	}
	return r.result.checkActivity()
}

// median returns the median of some durations, and sorts them.
func median(times []time.Duration) time.Duration {
	slices.Sort(times)
	return (times[(len(times)-1)/2] + times[len(times)/2]) / 2
}

// checkActivity returns an ErrVoid if the run did too little to prove anything.
func (r *Result) checkActivity() error {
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
		return fmt.Errorf("%w: %d reads or writes of single keys, need %d of each", ErrVoid, least, registersMin)
	}
	if least := min(r.Mixed.Updates, r.Mixed.Views, r.Mixed.Changes); least < mixedMin {
		return fmt.Errorf("%w: %d updates, views or watch events in the mixed workload, need %d of each", ErrVoid, least, mixedMin)
	}
	for _, fault := range r.Faults {
		if fault.Commits < commitsAfterFaultMin {
			return fmt.Errorf("%w: %d commits after %s, need %d", ErrVoid, fault.Commits, fault.Name, commitsAfterFaultMin)
		}
		if fault.Probed && min(fault.Probes(), fault.Gets) < probesMin {
			return fmt.Errorf("%w: %d direct requests and %d reads after %s, need %d of each", ErrVoid, fault.Probes(), fault.Gets, fault.Name, probesMin)
		}
	}
	return nil
}

func (r *run) close() error {
	var err error
	if r.mixed != nil {
		r.mixed.Close()
	}
	for _, c := range slices.Concat(r.clerks, r.mixedClerks) {
		err = errors.Join(err, c.Close())
	}
	if r.optimistic != nil {
		err = errors.Join(err, r.optimistic.Close())
	}
	if r.pending != nil {
		r.pending.cancel()
		_ = r.awaitPending(context.Background()) // the result no longer matters
	}
	if r.probe != nil {
		err = errors.Join(err, r.probe.close())
	}
	if r.manager != nil {
		err = errors.Join(err, r.manager.Close())
	}
	if r.checker != nil {
		err = errors.Join(err, r.checker.close())
	}
	if r.cluster != nil {
		err = errors.Join(err, r.cluster.Close())
	}
	if r.network != nil {
		err = errors.Join(err, r.network.close())
	}
	return err
}

// compareStates waits until all replicas with a state in each group have applied the same number of operations, and
// compares their states.
func (r *run) compareStates(ctx context.Context) error {
	err := operator.Poll(ctx, func() error { return operator.CompareStates(r.target.SurveyStates(ctx)) })
	if errors.Is(err, operator.ErrNoStateHash) {
		return fmt.Errorf("%w: %w", ErrVoid, err)
	}
	return err
}
