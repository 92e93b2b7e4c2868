package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/measure/hostload"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/verify/workload"
)

// Target is the cluster that a run measures.
type Target struct {
	// Name optionally describes the cluster in the result.
	Name string
	// Dial connects a new clerk with these hooks.
	Dial func(ctx context.Context, hooks clerk.Hooks) (*clerk.Clerk, error)
	// Meter returns the cluster's resource usage so far.
	Meter func(ctx context.Context) (Cost, error)
	// Inflict injects a fault, and returns it with the number of the affected replica. Repair undoes all faults and
	// waits until the cluster is healthy. Both are nil unless the cluster was started for the run.
	Inflict func(ctx context.Context, fault Fault) (Fault, error)
	Repair  func(ctx context.Context) error
	// Memory returns the resident set size of each node in bytes, by name. It is called often, and may be nil.
	Memory func() map[string]uint64

	clock   env.Env              // of the clerks; nil except in tests of clock offsets
	cpuTime func() time.Duration // of the nodes so far, without a request to them; nil except for a Cluster

	rejoin func(context.Context, *Result) error // for Options.MissedBytes; nil unless the cluster allows it
}

// operationTimeout bounds a transaction that loads keys, and the wait for operations in flight at the end of a run.
const operationTimeout = 30 * time.Second

// run is the state of a run.
type run struct {
	options  Options
	workload runWorkload
	callers  []*caller     // by client ID; nil before the client's first step
	stopped  chan struct{} // closed when the callers must stop
	measured *Result       // Check adds the verdict
	clerks   []*clerk.Clerk
	loader   *clerk.Clerk // for Setup and Check
	recorder *Recorder
	verifier *verifier
	timeline *timeline
	pace     pace

	firstCaller int // the number of callers in the client processes before this one

	// cutShort is closed when the run must end early, after cutReason is set.
	cutShort  chan struct{}
	cutReason string
	cutOnce   sync.Once

	// For Options.Operations: the operations started and completed during the measurement. counted is closed when all
	// are complete.
	begun, ended atomic.Int64
	counted      chan struct{}

	offering sync.WaitGroup // waits for offer
	failures atomic.Uint64
	mu       sync.Mutex
	failure  error  // the first; guarded by mu
	mostRuns uint64 // the most attempts of one transaction
	events   []Event
}

// Run measures a workload and verifies its history. It returns ErrVoid if nothing committed or an operation failed, and
// ErrNotSerializable if the history is not strictly serializable or the workload's invariant is violated. The result
// is valid with either error. The calls that Result.Calls counts are not failures.
func Run(ctx context.Context, target Target, options Options) (*Result, error) {
	r, err := newRun(ctx, target, options)
	if err != nil {
		return nil, err
	}
	defer r.close()
	if w, ok := r.workload.(builtInWorkload); ok && r.options.suitsSparseReplay() {
		r.verifier.replayWith(newSparseReplay(w).apply)
	}
	// The run uses new keys, so that its history starts empty.
	if err := r.Setup(ctx, r.loader); err != nil {
		return nil, err
	}
	if err := r.wait(ctx, r.options.staleness()); err != nil { // until stale snapshots contain the keys
		return nil, err
	}
	if r.measured, err = r.measure(ctx, target); err != nil {
		return nil, err
	}
	if len(options.Faults) > 0 {
		if err := target.Repair(ctx); err != nil {
			return nil, fmt.Errorf("bench: after the faults: %w", err)
		}
	}
	if err := r.Check(ctx, r.loader); err != nil || options.MissedBytes == 0 {
		return r.measured, err
	}
	if err := target.rejoin(ctx, r.measured); err != nil {
		return r.measured, fmt.Errorf("bench: %w", err)
	}
	return r.measured, nil
}

// newRun validates the options, connects the clerks and creates the workload.
func newRun(ctx context.Context, target Target, options Options) (_ *run, err error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	if len(options.Faults) > 0 && target.Inflict == nil {
		return nil, fmt.Errorf("%w: faults need a cluster that is started for the run", ErrOptions)
	}
	if options.MissedBytes > 0 && target.rejoin == nil {
		return nil, fmt.Errorf("%w: MissedBytes needs a temporary cluster with three replicas or more, and without "+
			"Together, TLS, Regions, Cuttable and Ranged", ErrOptions)
	}
	r := &run{options: options.WithDefaults(), counted: make(chan struct{}), cutShort: make(chan struct{})}
	r.options.Prefix = cmp.Or(r.options.Prefix, NewPrefix())
	r.recorder = newRecorder(r.options.RecordMax, target.clock)
	r.verifier = newVerifier(r.recorder.history, r.options.Callers)
	r.verifier.staleness = r.options.staleness()
	r.timeline = newTimeline(r.options.Duration)
	r.timeline.isOpenLoop = r.options.Rate+r.options.Offered > 0
	defer func() {
		if err != nil {
			r.close()
		}
	}()
	if err := r.connect(ctx, target); err != nil {
		return nil, err
	}
	r.workload, err = newRunWorkload(r.options, r.clerks)
	return r, err
}

// connect dials the callers' clerks. If those use locks, which do not support every transaction, the keys are loaded
// and checked by another.
func (r *run) connect(ctx context.Context, target Target) (err error) {
	hooks := r.timeline.withTiming(r.recorder.Hooks())
	dial := benchload.WithOptions(target.Dial, r.options.clerkOptions())
	for range r.options.Clerks {
		c, err := dial(ctx, hooks)
		if err != nil {
			return err
		}
		r.clerks = append(r.clerks, c)
	}
	r.loader = r.clerks[0]
	if r.options.Concurrency.UsesLocks() {
		r.loader, err = target.Dial(ctx, hooks)
	}
	return err
}

func (r *run) close() {
	for _, c := range r.clerks {
		_ = c.Close()
	}
	if r.loader != nil {
		_ = r.loader.Close()
	}
}

// measure starts the callers, and measures them after the warm-up.
func (r *run) measure(ctx context.Context, target Target) (*Result, error) {
	if seat := alternate.SeatOf(ctx); seat != nil {
		return r.measureInTurns(ctx, target, seat)
	}
	limited, cancel := context.WithTimeout(ctx, r.options.WarmUp+r.options.Duration+r.options.Deadline+operationTimeout)
	defer cancel()
	defer r.startVerifier(limited)()
	driver := workload.NewDriver(limited)
	r.callers, r.stopped = make([]*caller, r.options.Callers), make(chan struct{})
	stop := sync.OnceFunc(func() { r.stopCallers(driver) })
	defer stop()
	start := sync.OnceFunc(func() { r.startCallers(limited, driver) })
	if r.options.WarmUp > 0 { // otherwise no operation may precede the measurement
		start()
	}
	if err := r.wait(limited, r.options.WarmUp); err != nil {
		return nil, err
	}
	host := hostload.Read()
	before, errBefore := r.readMeters(limited, target)
	if errBefore != nil && (r.options.Clients == 0 || !errors.Is(errBefore, ErrUnmeasured)) {
		return nil, errBefore
	}
	began := time.Now()
	r.timeline.begin(began)
	start()
	if err := r.watch(limited, target, began); err != nil {
		return nil, err
	}
	ended := time.Now()
	r.timeline.end(ended)
	cutReason := r.reasonToEnd()
	after, err := r.readMeters(limited, target)
	err = cmp.Or(err, errBefore)
	unmeasured := ""
	if errors.Is(err, ErrUnmeasured) { // the history can still be verified
		unmeasured = strings.TrimPrefix(err.Error(), ErrUnmeasured.Error()+": ")
		before.cost, after.cost, err = Cost{}, Cost{}, nil
	}
	if err != nil {
		return nil, err
	}
	stop()
	if ctx.Err() != nil {
		return nil, ctxerr.Cause(ctx)
	}
	r.timeline.recordBacklog(r.pace, r.options.Deadline > 0)
	result := r.result(ended.Sub(began), before, after)
	result.TargetName, result.Unmeasured, result.EndedEarly = target.Name, unmeasured, cutReason
	result.Time, result.Interference = r.timeline.breakdown.mean(), target.interferenceSince(host)
	if r.options.Kind == Queue && result.Time != nil {
		result.Time.addItemWait()
	}
	return result, nil
}

// startVerifier verifies the history in the background until stop is called.
func (r *run) startVerifier(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var verifying sync.WaitGroup
	verifying.Go(func() {
		if reason := r.verifier.watch(ctx); reason != "" {
			r.endEarly(reason)
		}
	})
	return func() {
		cancel()
		verifying.Wait()
	}
}

// endEarly ends the run. The first reason counts.
func (r *run) endEarly(reason string) {
	r.cutOnce.Do(func() {
		r.cutReason = reason
		close(r.cutShort)
	})
}

// reasonToEnd returns why the run must end early, or "".
func (r *run) reasonToEnd() string {
	select {
	case <-r.cutShort:
		return r.cutReason
	default:
		return ""
	}
}

// meters are counters that grow during a run.
type meters struct {
	cost      Cost
	aborts    map[string]uint64
	recording time.Duration
	checking  time.Duration
}

func (r *run) readMeters(ctx context.Context, target Target) (m meters, err error) {
	m.aborts, m.recording, m.checking = r.recorder.abortsByReason(), r.recorder.cost(), r.verifier.cost()
	if len(r.options.Faults) == 0 {
		m.cost, err = target.Meter(ctx)
	}
	return m, err
}

// wait returns after the duration, when the run is cut short, after the last operation, or when ctx is done.
func (r *run) wait(ctx context.Context, duration time.Duration) error {
	timer := time.NewTimer(duration)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-r.cutShort:
		return nil
	case <-r.counted:
		return nil
	case <-ctx.Done():
		return ctxerr.Cause(ctx)
	}
}

// watch injects the faults, samples memory and reports progress until the measurement ends.
func (r *run) watch(parent context.Context, target Target, began time.Time) error {
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	var background sync.WaitGroup
	defer background.Wait()
	background.Go(func() {
		if err := r.injectFaults(ctx, target, began); err != nil {
			cancel(err)
		}
	})
	if target.Memory != nil {
		sampling, stop := context.WithCancel(ctx)
		defer stop()
		background.Go(func() { r.sampleMemory(sampling, target.Memory) })
	}
	aborts := r.recorder.aborts()
	for number := 1; ; number++ {
		next := min(time.Duration(number)*time.Second, r.options.Duration)
		if r.wait(ctx, time.Until(began.Add(next))) != nil {
			return ctxerr.OwnCause(ctx, parent)
		}
		if r.options.Progress != nil {
			second := r.timeline.takeRecent()
			second.Number, second.Aborts = number, r.recorder.aborts()-aborts
			aborts += second.Aborts
			r.options.Progress(second)
		}
		if next == r.options.Duration || r.reasonToEnd() != "" || r.ended.Load() > 0 && r.ended.Load() == int64(r.options.Operations) {
			return nil
		}
	}
}

// injectFaults injects each fault at its time, and records it as an event.
func (r *run) injectFaults(ctx context.Context, target Target, began time.Time) error {
	for _, fault := range r.options.Faults {
		if err := r.wait(ctx, time.Until(began.Add(fault.At))); err != nil || r.reasonToEnd() != "" {
			return nil //nolint:nilerr // the run is over
		}
		at := time.Since(began)
		happened, err := target.Inflict(ctx, fault)
		if err != nil {
			return fmt.Errorf("bench: %v: %w", fault, err)
		}
		r.events = append(r.events, Event{At: at, What: happened.String()})
	}
	return nil
}

func (r *run) result(elapsed time.Duration, before, after meters) *Result {
	commits := r.timeline.commits // the callers have stopped
	each := float64(max(commits, 1))
	result := &Result{
		Options: r.options, Commits: commits, Seconds: elapsed.Seconds(), CommitsPerSecond: float64(commits) / elapsed.Seconds(),
		Aborts: map[string]uint64{}, Series: r.timeline.series(elapsed), Events: r.events, Starved: r.starvedShare(elapsed),
		FsyncsPerCommit:      float64(after.cost.Fsyncs-before.cost.Fsyncs) / each,
		FramesPerCommit:      float64(after.cost.Frames-before.cost.Frames) / each,
		CPUPerThousand:       (after.cost.CPUSeconds - before.cost.CPUSeconds) / each * 1000,
		RecordingPerThousand: (after.recording - before.recording).Seconds() / each * 1000,
		CheckingPerThousand:  (after.checking - before.checking).Seconds() / each * 1000,
		LeaseReads:           max(after.cost.LeaseReads, before.cost.LeaseReads) - before.cost.LeaseReads,
		RoundReads:           max(after.cost.RoundReads, before.cost.RoundReads) - before.cost.RoundReads,
		MostRuns:             r.mostRuns,
		Failures:             r.failures.Load(),
	}
	result.setLatency(r.timeline.latency)
	result.Types = r.timeline.types.stats(result.Seconds)
	result.Trend, result.PeakRSS = result.Series.trend(elapsed), result.Series.peakRSS()
	if r.options.Staleness != nil {
		result.Reads = r.timeline.readStats()
	}
	if w, ok := r.workload.(builtInWorkload); ok {
		result.HottestKey = w.keys.hottestShare()
	}
	if r.options.Deadline > 0 {
		result.Calls = new(r.timeline.calls)
	}
	for reason, count := range after.aborts {
		if more := count - before.aborts[reason]; more > 0 {
			result.Aborts[reason] = more
			result.AbortsPerCommit += float64(more) / each
		}
	}
	return result
}

// startCallers starts the load. The callers of a closed loop or a fixed rate run in the driver.
func (r *run) startCallers(ctx context.Context, driver *workload.Driver) {
	seed := r.options.Seed + uint64(r.firstCaller)<<32
	if r.options.Offered > 0 {
		r.offering.Go(func() { r.offer(ctx, seed) })
		return
	}
	r.pace = newPace(r.options.Rate, time.Now())
	driver.Start(r.Step, workload.Options{Clerks: r.clerks, Clients: r.options.Callers, Seed: seed})
}

// stopCallers waits for the operations in flight and merges the callers' statistics.
func (r *run) stopCallers(driver *workload.Driver) {
	close(r.stopped)
	r.offering.Wait()
	if err := driver.Finish(); err != nil {
		r.fail(err)
	}
	for _, c := range r.callers {
		if c != nil {
			r.mostRuns = max(r.mostRuns, c.runs)
		}
	}
}

func (r *run) fail(err error) {
	r.failures.Add(1)
	if errors.Is(err, clerk.ErrUpgrade) || errors.Is(err, callopt.ErrUnlockable) {
		r.endEarly("the cluster or the concurrency mode does not support the workload")
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failure == nil {
		r.failure = err
	}
}
