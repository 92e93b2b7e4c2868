package vr

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr/core"
)

// staleRead is a pending call of ReadStale.
type staleRead struct {
	atMost time.Duration
	token  uint64           // assigned by the event loop
	done   chan staleResult // buffered for the result
}

type staleResult struct {
	staleness replication.Staleness
	err       error
}

// staleWork asks the event loop to start or cancel a stale read.
type staleWork struct {
	*staleRead
	cancel bool
}

func (m *mailbox) putStale(work staleWork) error {
	return m.put(func() error {
		// A cancellation is exempt from the limit: each caller sends at most one.
		if m.stale >= m.limits.ReadsMax && !work.cancel {
			return replication.ErrOverloaded
		}
		if !work.cancel {
			m.stale++
		}
		m.work.stale = append(m.work.stale, work)
		return nil
	})
}

// releaseStale subtracts a stale read from the count.
func (m *mailbox) releaseStale() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stale--
}

// clockMargin is by how much this replica's clock may be slower than another one.
func (o Options) clockMargin() core.ClockMargin { return core.ClockMargin(10 * o.LeaseMarginPercent) }

// elapsed returns the time since the moment that the state is as of, by this replica's clock; false: not known.
func (r *Replica) elapsed() (uint64, bool) {
	asOf := r.asOf.Load()
	if asOf == nil {
		return 0, false
	}
	now := r.clock()
	return now - min(*asOf, now), true
}

// age returns an upper bound on the age of the state, by any clock of the group; false: not known.
func (r *Replica) age() (time.Duration, bool) {
	elapsed, known := r.elapsed()
	return r.longest(elapsed), known
}

func (r *Replica) longest(elapsed uint64) time.Duration {
	return time.Duration(min(r.options.clockMargin().Longest(elapsed), math.MaxInt64))
}

// ReadStale implements replication.StaleReader. For most calls the last published age is enough, and they return
// without waiting.
func (r *Replica) ReadStale(ctx context.Context, atMost time.Duration) (replication.Staleness, error) {
	if r.options.isWitness() {
		return replication.Staleness{}, ErrWitness
	}
	atMost = max(atMost, 0)
	if elapsed, known := r.elapsed(); known && r.options.clockMargin().Within(elapsed, uint64(atMost)) {
		r.counters.staleAtOnce.Add(1)
		return replication.Staleness{Age: r.longest(elapsed)}, nil
	}
	call := &staleRead{atMost: atMost, done: make(chan staleResult, 1)}
	if err := r.mailbox.putStale(staleWork{staleRead: call}); err != nil {
		r.countRefusal(err)
		return replication.Staleness{}, err
	}
	if result, ok := env.Receive(ctx, r.env, call.done); ok {
		if result.err == nil {
			r.counters.staleWaited.Add(1)
		}
		return result.staleness, result.err
	}
	// If the mailbox is closed, there is no need to cancel: the event loop fails every caller when it ends.
	_ = r.mailbox.putStale(staleWork{staleRead: call, cancel: true})
	r.counters.staleTooOld.Add(1)
	age, _ := r.age()
	return replication.Staleness{}, fmt.Errorf("%w: %w", &replication.TooStaleError{Age: age, Primary: r.Status().Primary}, ctxerr.Cause(ctx))
}

// startStaleReads passes stale reads and cancellations to the core.
func (l *eventLoop) startStaleReads(calls []staleWork) {
	for _, work := range calls {
		if work.cancel {
			l.core.CancelReadStale(work.token)
			continue
		}
		l.token++
		work.token = l.token
		if err := l.core.ReadStale(work.token, uint64(work.atMost)); err != nil {
			refusal := l.translate(err)
			l.countRefusal(refusal)
			l.finishStale(work.staleRead, staleResult{err: refusal})
			continue
		}
		l.stale[work.token] = work.staleRead
	}
}

// completeStaleReads delivers the core's results. Cancelled reads get none.
func (l *eventLoop) completeStaleReads(results []core.StaleRead) {
	for _, result := range results {
		call := l.stale[result.Token]
		delete(l.stale, result.Token)
		if !result.OK {
			l.mailbox.releaseStale()
			continue
		}
		age := time.Duration(result.Age)
		l.executor.after(func() { l.finishStale(call, staleResult{staleness: replication.Staleness{Age: age}}) },
			func(err error) { l.finishStale(call, staleResult{err: stoppedBy(err)}) })
	}
}

// finishStale completes a stale read and frees its queue slot. Until then the read counts, even if its caller has
// cancelled.
func (r *Replica) finishStale(call *staleRead, result staleResult) {
	r.mailbox.releaseStale()
	call.done <- result
}

// publishAge publishes the age of the state once everything that the core treats as applied really is applied.
func (l *eventLoop) publishAge() {
	if asOf, known := l.core.AsOf(); known && asOf != l.publishedAsOf {
		l.publishedAsOf = asOf
		l.executor.after(func() { l.asOf.Store(&asOf) }, nil)
	}
}

// refuseStale fails the queued stale reads when the event loop ends.
func (l *eventLoop) refuseStale(rest []staleWork, refusal error) {
	for _, work := range rest {
		if !work.cancel {
			work.done <- staleResult{err: refusal}
		}
	}
}
