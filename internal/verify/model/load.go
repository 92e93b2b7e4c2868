package model

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/verify/stamplog"
	"github.com/viewline/viewline/internal/verify/workload"
	"github.com/viewline/viewline/txn"
)

// ErrViolation means that the history of a Load differs from the model, or has an error that no fault explains.
var ErrViolation = errors.New("mixed workload: consistency violation")

const (
	// recordsMax limits the length of a history, and so its memory. Clients stop when it is reached.
	recordsMax = 500_000
	// rereadAgeMax is the age up to which a snapshot is read again. Shards retain the versions for two minutes.
	rereadAgeMax = time.Minute
	// agoSlack is how much older than requested a snapshot may be after the coordinator's primary has changed.
	agoSlack = 7 * time.Second
)

// LoadOptions configure a Load.
type LoadOptions struct {
	Seed uint64
	// Prefixes are those of the load's keys. No key may have one yet.
	Prefixes []string
	// FullDisks allows any snapshot to be too old. A shard shortens its history while a disk is nearly full, and its
	// next primary does not know that cause.
	FullDisks bool
	// NoFaults gives calls no timeouts of their own, and allows them to fail only because of other transactions.
	NoFaults bool
}

// isExpected reports whether an error can be explained by a fault or by another transaction.
func (o *LoadOptions) isExpected(err error) bool {
	limit, isLimit := errors.AsType[*txn.LimitError](err)
	switch {
	case o.NoFaults:
		return matching(err, clerk.ErrAborted, clerk.ErrCondition, clerk.ErrBounds) != nil
	case errors.Is(err, clerk.ErrSnapshotTooOld): // a shard at its memory limit may keep less than a fault lasts
		return o.FullDisks || isLimit && strings.Contains(limit.Name, "has shortened its history")
	default:
		return matching(err, clerk.ErrRefused, clerk.ErrUnfit, clerk.ErrUpgrade, clerk.ErrFutureTimestamp,
			clerk.ErrScan, clerk.ErrExpiry, clerk.ErrConcurrentUse, clerk.ErrTxnDone) == nil
	}
}

// Load runs the transactions of a Workload as a workload.Workload, on a cluster that also has other keys. It uses no
// libraries, and needs shards that keep two minutes of history. It is safe for concurrent use.
type Load struct {
	w         *Workload
	phaseEnd  atomic.Pointer[time.Time]
	following sync.Mutex // guards the follower
	watching  context.Context
	clients   map[*clerk.Clerk]*client // guarded by w.mu
}

// Middle returns the split key that divides the keys with a prefix evenly between two shards.
func Middle(prefix string) string { return prefix + "h" }

// NewLoad returns a load with an empty history. The caller must Close it.
func NewLoad(options LoadOptions) *Load {
	l := &Load{w: newWorkload(Options{Seed: options.Seed}, &options), clients: map[*clerk.Clerk]*client{}}
	l.w.follower.Log = stamplog.Log(slices.Max(options.Prefixes)) + stampedLog
	l.watching, l.w.stop = context.WithCancel(context.Background())
	l.phaseEnd.Store(&time.Time{})
	return l
}

// Dial connects a clerk for Step. Other workloads must not use it. The caller must close it.
func (l *Load) Dial(ctx context.Context, options clerk.Options) (_ *clerk.Clerk, err error) {
	c := &client{}
	l.w.observe(c, &options)
	if c.Clerk, err = clerk.Dial(ctx, options); err != nil {
		return nil, err
	}
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	l.clients[c.Clerk] = c
	return c.Clerk, nil
}

// Setup does nothing, because the keys start out absent.
func (*Load) Setup(context.Context, *clerk.Clerk) error { return nil }

// Step runs one random transaction. The first clients also change the phases and poll the log.
func (l *Load) Step(ctx context.Context, caller *workload.Client) error {
	w := l.w
	w.mu.Lock()
	c := l.clients[caller.Clerk]
	isDone := len(w.records) >= recordsMax || len(w.failures) > 0
	w.mu.Unlock()
	switch {
	case c == nil:
		return errors.New("mixed workload: the clerk is not from Load.Dial")
	case isDone:
		return workload.ErrDone
	case caller.ID == 0 && time.Now().After(*l.phaseEnd.Load()):
		l.phaseEnd.Store(new(time.Now().Add(w.between(0, phaseMax))))
		w.beginPhase(ctx, c)
	case w.below(15) == 0 && l.following.TryLock():
		defer l.following.Unlock()
		w.pollLog(ctx, c)
	default: // an idle caller of a burst would only lower the load
		m := w.mix.Load()
		w.transact(ctx, c, caller.ID%(m.fullCallers+m.blindCallers))
	}
	return nil
}

// WatchOptions configure a watcher of a Load.
type WatchOptions struct {
	Name     string
	KeysOnly bool
	// Restart is the number of events after which the watcher resumes with a new watch; 0 means never.
	Restart int
}

// Watch starts a watcher, which must survive all faults until Check or Close. ctx limits only the start.
func (l *Load) Watch(ctx context.Context, c *clerk.Clerk, options WatchOptions) error {
	now, err := (&client{Clerk: c}).now(ctx)
	if err != nil {
		return err
	}
	s := &segment{feed: keyFeed, keysOnly: options.KeysOnly}
	l.w.take(s, event{mark: now})
	l.w.Count("watchers")
	l.w.actors.Go(func() {
		var err error
		for err == nil {
			err = l.watchOnce(c, s, options.Restart)
		}
		if l.watching.Err() == nil {
			l.w.Fail(options.Name, err)
		}
	})
	return nil
}

// watchOnce continues a segment. It returns nil when a restart is due.
func (l *Load) watchOnce(c *clerk.Clerk, s *segment, restart int) error {
	before := len(s.events)
	for e, err := range c.Watch(l.watching, s.to, clerk.WatchOptions{KeysOnly: s.keysOnly, Marks: true}, l.w.ranges...) {
		if err != nil {
			return err
		}
		l.w.take(s, keyEvent(e))
		if restart > 0 && len(s.events) >= before+restart && e.Mark >= e.Timestamp { // at the end of a transaction
			break
		}
	}
	return nil
}

// Resolve looks up the unknown outcomes; see recorder.Unresolved. It may run concurrently with Step.
func (l *Load) Resolve(ctx context.Context, c *clerk.Clerk) error { return l.w.resolveRecords(ctx, c) }

// Check waits for the watchers and the follower to catch up, and compares what they and the clients have seen with the
// model. The error is an ErrViolation, or that of a request.
func (l *Load) Check(ctx context.Context, c *clerk.Clerk) error {
	if err := l.Resolve(ctx, c); err != nil {
		return err
	}
	if err := l.w.follower.CatchUp(ctx, c); err != nil {
		return err
	}
	if err := l.w.readFinalState(ctx, c); err != nil {
		return err
	}
	now, err := (&client{Clerk: c}).now(ctx)
	if err != nil {
		return err
	}
	for l.awaitsWatcher(now) {
		if !env.Pause(ctx, 10*time.Millisecond) {
			return fmt.Errorf("%w: a watcher has not reached timestamp %d: %w", ErrViolation, now, ctxerr.Cause(ctx))
		}
	}
	l.Close()
	if err := l.w.Check(); err != nil {
		return fmt.Errorf("%w: %w", ErrViolation, err)
	}
	return nil
}

func (l *Load) awaitsWatcher(ts txn.Timestamp) bool {
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	return len(l.w.failures) == 0 && slices.ContainsFunc(l.w.segments, func(s *segment) bool { return s.to < ts })
}

// Close ends the watchers.
func (l *Load) Close() { l.w.Stop() }

// Counts are the transactions and changes of a Load.
type Counts struct {
	Updates int `json:"updates"`
	Views   int `json:"views"`
	// Past counts the calls of ViewAt.
	Past int `json:"past"`
	// Scans and Sums count the calls of Scan and AddWithin that Check has compared with the model.
	Scans int `json:"scans"`
	Sums  int `json:"sums"`
	// Runs counts the runs that Check has found to have seen one state, whether or not they committed. For SawLost of
	// them, that state has a transaction that was validated and then lost.
	Runs    int `json:"runs"`
	SawLost int `json:"saw_lost"`
	// Unknown counts the updates whose outcome was unknown at first. Settled of them turned out to have committed.
	Unknown int `json:"unknown"`
	Settled int `json:"settled"`
	// Refused counts the updates that definitely had no effect, and the reads that failed.
	Refused int `json:"refused"`
	// Changes counts the events that all Watchers together received. Expired of them report an expired key.
	Watchers int `json:"watchers"`
	Changes  int `json:"changes"`
	Expired  int `json:"expired"`
}

// Counts may be called while clients run.
func (l *Load) Counts() Counts {
	n := l.w.Counts()
	sawLost := n["runs that saw a lost transaction"]
	return Counts{
		Runs: n["runs that saw one state"] + sawLost, SawLost: sawLost,
		Updates: n["updates"], Views: n["views"], Past: n["snapshots read again"], Scans: n["scan"],
		Sums: n["add within bounds"], Unknown: n["unknown outcomes"], Settled: n["unknown outcomes that committed"],
		Refused: n["failed calls"], Watchers: n["watchers"], Changes: n["changes"], Expired: n["expiries"],
	}
}
