package model

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/verify/recorder"
	"github.com/viewline/viewline/internal/verify/stamplog"
	"github.com/viewline/viewline/internal/verify/workload"
	"github.com/viewline/viewline/recipes/lease"
	"github.com/viewline/viewline/table"
	"github.com/viewline/viewline/tree"
	"github.com/viewline/viewline/txn"
)

// Clerks is the number of clerks that run transactions. The odd ones have a cache. The seed selects one with consistent
// reads, and a speculative one.
const Clerks = 4

const callers = 3 * Clerks

// Options configure a Workload.
type Options struct {
	Seed uint64
	// Dial connects a clerk, after it has passed its options to configure. The numbers below Clerks run the
	// transactions.
	Dial func(number int, configure func(*clerk.Options)) *clerk.Clerk
	// Pause is the longest pause of a caller between two transactions.
	Pause time.Duration
	// Libraries adds a table, a tree, a lease and a stamped log. They need correct clocks.
	Libraries bool
	// Ballast is the number of large values, of which one is overwritten every BallastPause. They make shards spill
	// and shorten their history. Ballast needs Libraries.
	Ballast      int
	BallastPause time.Duration
}

// Workload is one run. Call Start, Stop, Resolve and Check in this order.
type Workload struct {
	options Options
	load    *LoadOptions // nil unless the workload is part of a Load
	alone   bool         // see RunAlone
	// keys are the plain keys with their prefixes. ranges have all keys of the workload.
	keys     []string
	ranges   []clerk.Range
	clients  []*client
	ledger   ledger
	attempts attemptLog
	mix      atomic.Pointer[mix] // of the current phase
	// lastError is that of the latest transaction that has failed without being cancelled.
	lastError  atomic.Pointer[error]
	lastView   atomic.Pointer[record] // a snapshot to read again
	unresolved recorder.Unresolved[*record]

	began  txn.Timestamp // the table exists from then on
	stop   context.CancelFunc
	actors sync.WaitGroup
	// follower belongs to one of the actors, until they have stopped.
	follower stamplog.Follower

	mu       sync.Mutex // guards all that follows
	random   *rand.Rand
	records  []*record
	runs     []*record // the reads of the runs that must see one state
	segments []*segment
	failures []error
	counts   map[string]int
	sessions [sessionOwners]string    // the ID of the latest session of each owner
	renewals map[string][]renewal     // by session
	newest   map[string]txn.Timestamp // of the acknowledged writes, by key
	term     *heldTerm                // the latest one

	rejections []*rejection
}

// client is a clerk with its handles of the libraries.
type client struct {
	*clerk.Clerk
	tree  *tree.Tree
	table *table.Table[row]

	seesOneState, hasConsistentReads bool
}

// New returns a workload that has not started.
func New(options Options) *Workload { return newWorkload(options, nil) }

func newWorkload(options Options, load *LoadOptions) *Workload {
	w := &Workload{options: options, random: rand.New(rand.NewPCG(options.Seed, 2)), counts: map[string]int{}}
	w.ledger.transactions, w.renewals = map[txn.TxnID]*ledgerEntry{}, map[string][]renewal{}
	w.attempts.open = map[txn.Attempt]*sentAttempt{}
	w.newest = map[string]txn.Timestamp{}
	w.follower.Log = stampedLog
	w.load = load
	if load == nil {
		w.keys, w.ranges = plainKeys(""), []clerk.Range{{}}
	} else {
		for _, prefix := range load.Prefixes {
			w.keys = append(w.keys, plainKeys(prefix)...)
			w.ranges = append(w.ranges, clerk.Prefix(prefix))
		}
	}
	w.mix.Store(w.chooseMix(false))
	return w
}

// Start writes the initial data, and starts the callers.
func (w *Workload) Start(ctx context.Context) error {
	for n := range Clerks {
		c, err := w.connect(ctx, nil)
		if err != nil {
			return fmt.Errorf("clerk %d: %w", n, err)
		}
		w.clients = append(w.clients, c)
	}
	if err := w.loadBallast(ctx); err != nil {
		return err
	}
	if w.options.Libraries {
		var err error
		if w.began, err = w.clients[0].now(ctx); err != nil {
			return err
		}
	}
	ctx, w.stop = context.WithCancel(ctx)
	for caller := range callers {
		c := w.clients[caller%Clerks]
		w.actors.Go(func() {
			for w.pause(ctx, w.mix.Load().pauseMax) {
				w.transact(ctx, c, caller)
			}
		})
	}
	w.repeat(ctx, phaseMax, func() { w.beginPhase(ctx, w.clients[0]) })
	w.actors.Go(func() { w.watchKeys(ctx, w.clients[0]) })
	if w.options.Libraries {
		return w.startLibraries(ctx)
	}
	return nil
}

// startLibraries starts the calls that run transactions of their own.
func (w *Workload) startLibraries(ctx context.Context) error {
	remover := &subtreeRemover{}
	c, err := w.connect(ctx, remover.committed)
	if err != nil {
		return err
	}
	w.clients = append(w.clients, c)
	w.repeat(ctx, 4*time.Second, func() { remover.removeAll(ctx, w, c) })
	w.repeat(ctx, 400*time.Millisecond, func() { w.createNode(ctx, w.clients[0], pick(w, "/a", "/b", "/a/a"), "") })
	for owner := range sessionOwners {
		w.repeat(ctx, 300*time.Millisecond, func() { w.ownSession(ctx, w.clients[owner], owner) })
	}
	for _, c := range w.clients[:2] {
		w.repeat(ctx, time.Second, func() { w.holdLease(ctx, c) })
	}
	w.repeat(ctx, pollPauseMax, func() { w.pollLog(ctx, w.clients[0]) })
	w.repeat(ctx, 3*time.Second, func() { w.rebuildIndex(ctx, w.clients[0]) })
	if w.options.Ballast > 0 {
		w.repeat(ctx, 2*w.options.BallastPause, func() { w.writeBallast(ctx, w.clients[0], w.below(w.options.Ballast)) })
	}
	w.actors.Go(func() { w.watchTable(ctx, w.clients[1]) })
	w.actors.Go(func() { w.watchTree(ctx, w.clients[1]) })
	return nil
}

// connect dials the next clerk. committed may be nil.
func (w *Workload) connect(ctx context.Context, committed func(clerk.Committed)) (c *client, err error) {
	number := len(w.clients)
	c = &client{}
	c.Clerk = w.options.Dial(number, func(o *clerk.Options) {
		o.CacheBytes = number % 2 << 20
		o.ConsistentReads = uint64(number) == w.options.Seed%Clerks
		if uint64(number) == (w.options.Seed+1)%Clerks {
			o.Concurrency = clerk.Speculative
		}
		o.DialOptions = append(o.DialOptions, BeforeRequests(w.ledger.observe))
		o.Hooks.Committed = func(commit clerk.Committed) {
			w.ledger.commit(commit.Attempt)
			w.countLateWrites(commit)
			if committed != nil {
				committed(commit)
			}
		}
		w.observe(c, o)
	})
	if !w.options.Libraries {
		return c, nil
	}
	if c.tree, err = tree.New(c.Clerk, treeName); err != nil {
		return nil, err
	}
	definition := tableDefinition()
	if w.alone {
		definition.Version = w.below(2)
	}
	c.table, err = table.Open[row](ctx, c.Clerk, definition)
	return c, err
}

// observe adds the hooks and the interceptor that the runs of a client are judged with to its options.
func (w *Workload) observe(c *client, o *clerk.Options) {
	c.seesOneState, c.hasConsistentReads = workload.SeesOneState(*o), o.ConsistentReads
	if o.ConsistentReads || w.load != nil {
		o.Hooks.Viewed = w.viewed
	}
	o.DialOptions = append(slices.Clip(o.DialOptions), w.attempts.dialOption())
	committed := o.Hooks.Committed
	o.Hooks.Committed = func(commit clerk.Committed) {
		w.attempts.commit(commit.Attempt)
		if committed != nil {
			committed(commit)
		}
	}
}

// countLateWrites counts the writes that are acknowledged after one of the same key with a higher timestamp.
func (w *Workload) countLateWrites(commit clerk.Committed) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, write := range commit.Writes {
		if commit.Attempt.TS < w.newest[write.OID] {
			w.counts["late writes"]++
		}
		w.newest[write.OID] = max(w.newest[write.OID], commit.Attempt.TS)
	}
}

// repeat calls do after random pauses, until ctx ends.
func (w *Workload) repeat(ctx context.Context, pauseMax time.Duration, do func()) {
	w.actors.Go(func() {
		for w.pause(ctx, pauseMax) {
			do()
		}
	})
}

// pause sleeps for a random time, and reports whether ctx is still alive.
func (w *Workload) pause(ctx context.Context, most time.Duration) bool {
	return env.Pause(ctx, w.between(time.Microsecond, most))
}

// Stop ends the callers, and waits for them.
func (w *Workload) Stop() {
	if w.stop != nil {
		w.stop()
	}
	w.actors.Wait()
}

// Transact runs one more random transaction.
func (w *Workload) Transact(ctx context.Context) { w.transact(ctx, w.clients[1], 0) }

// Resolve looks up all unknown outcomes, and reads the final state.
func (w *Workload) Resolve(ctx context.Context) error {
	c := w.clients[0]
	if w.options.Libraries { // a lost term deletes its key in the background
		if err := env.Sleep(ctx, env.Machine(), 2*leaseTTLMax); err != nil {
			return err
		}
	}
	if err := w.resolveRecords(ctx, c.Clerk); err != nil {
		return err
	}
	if err := w.ledger.resolve(ctx, c.Clerk); err != nil {
		return err
	}
	if w.options.Libraries {
		if err := w.follower.CatchUp(ctx, c.Clerk); err != nil {
			return err
		}
	}
	return w.readFinalState(ctx, c.Clerk)
}

func (w *Workload) resolveRecords(ctx context.Context, c *clerk.Clerk) error {
	return w.unresolved.Resolve(ctx, c, func(r *record, outcome clerk.Outcome) {
		if outcome.Committed {
			r.ts = outcome.Attempt.TS
			w.attempts.commit(outcome.Attempt)
			w.Count("unknown outcomes that committed")
		}
	})
}

// Count counts an event, for Counts.
func (w *Workload) Count(what string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.counts[what]++
}

// Counts returns how often each event occurred. Calls count once Check has compared them with the model.
func (w *Workload) Counts() map[string]int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.counts)
}

// Tolerate makes Check fail unless err is nil, or one that faults, conflicts and timeouts may cause.
func (w *Workload) Tolerate(what string, err error) {
	if w.load != nil {
		if err != nil && !w.load.isExpected(err) {
			w.Fail(what, err)
		}
		return
	}
	if err == nil || matching(err, context.Canceled, context.DeadlineExceeded, clerk.ErrAborted, clerk.ErrCondition,
		clerk.ErrOutcomeUnknown, clerk.ErrUnavailable, clerk.ErrOverloaded, clerk.ErrSnapshotTooOld,
		lease.ErrLost) != nil {
		return
	}
	w.Fail(what, err)
}

// Fail makes Check fail with an error.
func (w *Workload) Fail(what string, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failures = append(w.failures, fmt.Errorf("%s: unexpected error: %w", what, err))
}

// matching returns the first of the targets that err matches, or nil.
func matching(err error, targets ...error) error {
	for _, target := range targets {
		if errors.Is(err, target) {
			return target
		}
	}
	return nil
}

func (w *Workload) below(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.random.IntN(n)
}

func (w *Workload) between(least, most time.Duration) time.Duration {
	return least + time.Duration(w.below(int(most-least)+1))
}

func pick[T any](w *Workload, choices ...T) T { return choices[w.below(len(choices))] }
