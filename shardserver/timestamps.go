package shardserver

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

const (
	// timestampBatchMax limits the commit timestamps in one request to the coordinator.
	timestampBatchMax = 4096
	// blockSize is the number of timestamps in a prefetch.
	blockSize = 64
	// blockAgeMax is how long they are used. An old timestamp makes a rejection more likely, because transactions at other
	// shards have used later ones.
	blockAgeMax = 100 * time.Millisecond
	// prefetchesMax limits the prefetches in flight.
	prefetchesMax = 32
	// prefetchWaitMax limits how long a rejection waits for one of them.
	prefetchWaitMax = 5 * time.Millisecond
	// readTimestampTimeout lets the shard decline a read before its clerk sends it again, even after two batches.
	readTimestampTimeout = timeouts.RequestMin / 3
)

// timestamps makes all of the server's requests for timestamps to the coordinator:
//
//   - awaitIssued verifies that a client's timestamp was issued.
//   - assign fetches the timestamp of a commit that arrived without one.
//   - assignRead does the same for a snapshot read (read_current.go).
//   - awaitCurrent fetches a timestamp for a read that has found a key whose TTL may have passed.
//   - prefetch and refill fetch a block of timestamps for transactions in a wait queue.
//   - fetch serves the primary's own work: floors, resolved timestamps and horizons.
//
// Invariant: a waiter joins the next request, never the one in flight. The response to that one may predate a
// transaction that finished before the waiter arrived. The uses that can have a waiter for every client request go
// through a batcher, so that they need one goroutine per batch. The others call the Router directly, which gives the
// same guarantee.
type timestamps struct {
	server  *Server
	bounds  batcher[boundWaiter]
	commits batcher[commitWaiter]
	reads   batcher[*snapshotRead]
	// waiting counts the waiters of each reason against Options.waitsMax. The batch in flight is not counted.
	waiting [waitReasonCount]int
	// awaitsProvisional is set during a call of Coordinator.Provisional, so that a hung coordinator blocks one goroutine.
	awaitsProvisional bool

	block      timestampBlock
	prefetches int // in flight
	// prefetchWaits fire when the next prefetch ends, unless they have timed out.
	prefetchWaits []*timer
}

// boundWaiter waits until the coordinator's bound has reached ts.
type boundWaiter struct {
	waiter
	ts txn.Timestamp
}

// commitWaiter waits for the timestamp of a commit.
type commitWaiter struct {
	waiter
	commit *prepareCall
}

// timestampBlock has the timestamps from next up to, but not including, end. They were issued after the time requested.
type timestampBlock struct {
	next, end txn.Timestamp
	requested time.Time
}

// replace keeps the higher of two blocks, which can arrive in any order. It was issued after both requests.
func (b *timestampBlock) replace(other timestampBlock) {
	if other.next >= b.end { // rule: HigherBlockStays
		b.next, b.end = other.next, other.end
	}
	if other.requested.After(b.requested) {
		b.requested = other.requested
	}
}

func newTimestamps(s *Server) *timestamps {
	t := &timestamps{server: s}
	t.bounds = batcher[boundWaiter]{limit: math.MaxInt, send: t.refreshBound}
	t.commits = batcher[commitWaiter]{limit: timestampBatchMax, send: t.assignBatch}
	t.reads = batcher[*snapshotRead]{limit: math.MaxInt, send: t.assignReads}
	return t
}

// fetch requests one timestamp, and calls done in a later step.
func (t *timestamps) fetch(done func(txn.Timestamp, error)) {
	s := t.server
	s.loop.Call(s.options.CallTimeout, func(ctx context.Context) func() {
		ts, err := s.options.Router.Timestamp(ctx)
		return func() { done(ts, err) }
	})
}

// charge counts a waiter against the budget of its reason, or returns an error if that is exhausted.
func (t *timestamps) charge(reason waitReason) error {
	if t.waiting[reason] >= t.server.options.waitsMax {
		return t.server.tooManyWaitsError(reason)
	}
	t.waiting[reason]++
	return nil
}

// afterFetch ends a wait for a timestamp, with the error of the request to the coordinator.
func (w *waiter) afterFetch(err error) {
	switch expired := w.checkDeadline(); {
	case expired != nil:
		w.fail(expired)
	case err != nil && w.reason == waitExpiryCheck:
		w.failf(pb.Code_CODE_UNAVAILABLE, "failed to fetch a timestamp to check whether a key has expired: %v", err)
	case err != nil:
		w.failf(pb.Code_CODE_UNAVAILABLE, "failed to fetch a commit timestamp: %v", err)
	default:
		w.resume()
	}
}

// close fails the waiters for which no request was sent.
func (t *timestamps) close() {
	t.endPrefetchWaits()
	for _, r := range t.reads.drain() {
		r.failNotServing()
	}
	for _, w := range t.bounds.drain() {
		t.waiting[w.reason]--
		w.failNotServing()
	}
	for _, w := range t.commits.drain() {
		t.waiting[w.reason]--
		w.failNotServing()
	}
}

// isIssued reports whether the coordinator is known to have issued a timestamp.
func (t *timestamps) isIssued(ts txn.Timestamp) bool {
	return ts <= t.server.options.Router.Bound() // rule: Issued (true)
}

// awaitIssued refreshes the coordinator's bound, and calls resume if that covers ts. Otherwise it fails the request. So
// an invented timestamp cannot block writes, and a valid one costs at most one round trip.
func (t *timestamps) awaitIssued(c *call, ts txn.Timestamp, resume func()) {
	w := waiter{call: c, reason: waitBound, resume: resume}
	if c.endsTxn {
		w.reason = waitBoundToEnd
	}
	if t.server.loop.Replicator() == nil {
		c.failNotServing()
		return
	}
	if err := t.charge(w.reason); err != nil {
		c.fail(err)
		return
	}
	t.bounds.add(boundWaiter{w, ts})
}

func (t *timestamps) refreshBound(batch []boundWaiter) {
	s := t.server
	t.waiting[waitBound], t.waiting[waitBoundToEnd] = 0, 0 // the batch is the whole queue
	s.counters.boundRefreshes++
	s.loop.Call(s.options.CallTimeout, func(ctx context.Context) func() {
		refreshed, err := s.options.Router.RefreshBound(ctx)
		return func() {
			for i := range batch {
				switch w, bound := &batch[i], max(refreshed, s.options.Router.Bound()); { // another call may have raised it
				case w.ts <= bound:
					w.resume()
				case err != nil:
					w.failf(pb.Code_CODE_UNAVAILABLE,
						"cannot verify that the coordinator issued the timestamp: %v", err)
				default:
					s.counters.futureTimestamps++
					w.failf(pb.Code_CODE_FUTURE_TIMESTAMP,
						"timestamp %d has not been issued; the known upper bound is %d", w.ts, bound)
				}
			}
			t.bounds.done()
		}
	})
}

// assign fetches the timestamp of a commit, and then admits the commit.
func (t *timestamps) assign(p *prepareCall) {
	w := commitWaiter{waiter{call: p.call, reason: waitTimestamp, resume: p.admit}, p}
	if t.server.servingTerm() == nil {
		p.failNotServing()
		return
	}
	if err := t.charge(w.reason); err != nil {
		p.fail(err)
		return
	}
	if p.onePhase {
		t.commits.add(w)
	} else {
		t.assignCommon(w)
	}
}

// assignBatch fetches the timestamps of single-shard commits.
func (t *timestamps) assignBatch(batch []commitWaiter) {
	s := t.server
	t.waiting[waitTimestamp] -= len(batch)
	s.loop.Call(s.options.CallTimeout, func(ctx context.Context) func() {
		first, err := s.options.Router.Timestamps(ctx, len(batch))
		for i := 0; err == nil && i < len(batch); i++ {
			batch[i].commit.setTimestamp(first + txn.Timestamp(i))
		}
		return func() {
			for i := range batch {
				batch[i].afterFetch(err)
			}
			t.commits.done()
		}
	})
}

// assignCommon fetches the timestamp of a multi-shard commit. The request names the transaction, so it cannot be
// batched. If the coordinator issues none, the shard rejects the commit, and the clerk fetches a timestamp itself.
func (t *timestamps) assignCommon(w commitWaiter) {
	s, p := t.server, w.commit
	s.loop.Call(s.options.CallTimeout, func(ctx context.Context) func() {
		ts, err := s.options.Router.CommonTimestamp(ctx, p.txn.ID, p.placeholder)
		if ts > 0 {
			p.setTimestamp(ts)
		}
		return func() { t.finishCommon(w, ts, err) }
	})
}

func (t *timestamps) finishCommon(w commitWaiter, ts txn.Timestamp, err error) {
	t.waiting[waitTimestamp]--
	unsupported := errors.Is(err, route.ErrInvalidArgument) || errors.Is(err, route.ErrDenied) // by an older coordinator
	if ts == 0 && (err == nil || unsupported) {
		w.commit.rejectWithoutTimestamp()
	} else {
		w.afterFetch(err)
	}
}

// awaitCurrent suspends a read until it has a new timestamp.
func (t *timestamps) awaitCurrent(c *call, resume func(txn.Timestamp)) {
	w := &waiter{call: c, reason: waitExpiryCheck}
	if err := t.charge(w.reason); err != nil {
		c.fail(err)
		return
	}
	t.fetch(func(ts txn.Timestamp, err error) {
		t.waiting[w.reason]--
		w.resume = func() { resume(ts) }
		w.afterFetch(err)
	})
}

// prefetch replaces the block, so that a queued transaction does not hold a hot key during a coordinator round trip.
func (t *timestamps) prefetch() {
	if t.prefetches >= prefetchesMax {
		return
	}
	t.prefetches++
	t.requestBlock(func(block timestampBlock, err error) {
		t.prefetches--
		if err == nil {
			t.block.replace(block)
		}
		t.endPrefetchWaits()
	})
}

// awaitPrefetch calls resume when the next prefetch ends, or after prefetchWaitMax. If none is in flight, it does so
// at once.
func (t *timestamps) awaitPrefetch(resume func()) {
	s := t.server
	if t.prefetches == 0 || len(t.prefetchWaits) >= s.options.waitsMax {
		resume()
		return
	}
	wait := &timer{fire: resume}
	s.setTimer(wait, s.loop.Now().Add(prefetchWaitMax))
	t.prefetchWaits = append(t.prefetchWaits, wait)
}

func (t *timestamps) endPrefetchWaits() {
	waits := t.prefetchWaits
	t.prefetchWaits = nil
	for _, wait := range waits {
		if wait.isSet() {
			t.server.stopTimer(wait)
			wait.fire()
		}
	}
}

// refill replaces a block that a transaction could not use, and passes its first timestamp to done, or 0 after an
// error. With a single timestamp, that transaction would commit above the block, and the next one would miss it too.
func (t *timestamps) refill(done func(txn.Timestamp)) {
	t.requestBlock(func(block timestampBlock, err error) {
		if err != nil {
			done(0)
			return
		}
		first := block.next
		block.next++
		t.block.replace(block)
		done(first)
	})
}

// requestBlock requests a block, and calls done in a later step.
func (t *timestamps) requestBlock(done func(timestampBlock, error)) {
	s, requested := t.server, t.server.loop.Now()
	s.loop.Call(s.options.CallTimeout, func(ctx context.Context) func() {
		first, err := s.options.Router.Timestamps(ctx, blockSize)
		block := timestampBlock{next: first, end: first + blockSize, requested: requested}
		return func() { done(block, err) }
	})
}

// takePrefetched returns the next timestamp of the block if it exceeds above and was not requested before since, and
// otherwise 0. The timestamps ascend, so they have the order of the turns.
func (t *timestamps) takePrefetched(above txn.Timestamp, since time.Time) txn.Timestamp {
	b := &t.block
	if b.requested.Before(since) { // rule: FreshPiggyback
		return 0
	}
	if b.next == b.end || b.next <= above || t.server.loop.Now().Sub(b.requested) > blockAgeMax {
		return 0
	}
	b.next++
	return b.next - 1
}

// batcher combines waiters into requests, of which at most one is in flight. A waiter joins the next request, never the
// one in flight. The batcher of package route cannot be used here, because it blocks its callers and the event loop
// must not block.
type batcher[W any] struct {
	limit    int       // of the waiters in one request
	send     func([]W) // starts a request; done must be called when it has finished
	queue    []W
	inFlight bool
}

func (b *batcher[W]) add(w W) {
	b.queue = append(b.queue, w)
	b.flush()
}

func (b *batcher[W]) done() {
	b.inFlight = false
	b.flush()
}

func (b *batcher[W]) flush() {
	if b.inFlight || len(b.queue) == 0 {
		return
	}
	batch := b.drain()
	if len(batch) > b.limit {
		batch, b.queue = batch[:b.limit], batch[b.limit:]
	}
	b.inFlight = true
	b.send(batch)
}

// drain removes and returns the waiters for which no request was sent.
func (b *batcher[W]) drain() []W {
	queue := b.queue
	b.queue = nil
	return queue
}
