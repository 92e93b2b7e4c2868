package route

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/pace"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Timestamp returns a unique timestamp that the coordinator issues after the call. Concurrent callers share one
// request. It retries until ctx ends. Errors are ErrClosed, the context's error, and non-retryable server errors.
func (r *Router) Timestamp(ctx context.Context) (txn.Timestamp, error) {
	return r.Timestamps(ctx, 1)
}

// Timestamps is Timestamp for count consecutive timestamps. It returns the first.
func (r *Router) Timestamps(ctx context.Context, count int) (first txn.Timestamp, err error) {
	answer, place, err := r.timestamps.do(ctx, count)
	if err != nil {
		return 0, err
	}
	return txn.Timestamp(answer + uint64(place)), nil
}

// CommonTimestamp returns the shard-assigned timestamp that all shards of a transaction share, or 0 if the coordinator
// assigns none. earlier is the transaction's placeholder timestamp. Errors are those of Do.
func (r *Router) CommonTimestamp(ctx context.Context, id txn.TxnID, earlier txn.Timestamp) (txn.Timestamp, error) {
	response, err := r.Do(ctx, Call{Group: CoordinatorGroup, Resend: true, Paced: true, Request: &pb.Request{
		Body: &pb.Request_CommonTimestamp{CommonTimestamp: &pb.CommonTimestampRequest{Id: wire.ID(id), Earlier: uint64(earlier)}},
	}})
	if err != nil {
		return 0, err
	}
	common := txn.Timestamp(response.GetTimestamps().GetFirst())
	r.raiseBound(common)
	r.recordLag(wire.ParseLag(response.GetLag()), 0)
	return common, nil
}

// issued is a timestamp, the times of its request and its response, and the lag as of then.
type issued struct {
	timestamp txn.Timestamp
	requested time.Time
	received  time.Time
	lag       pace.Lag
}

// LastTimestamp returns the highest timestamp known to have been issued and an upper bound on its age, or 0 if there is
// none.
func (r *Router) LastTimestamp() (timestamp txn.Timestamp, since time.Duration) {
	last := r.last.Load()
	if last == nil {
		return 0, 0
	}
	return last.timestamp, env.Since(r.env, last.requested)
}

// ClusterTime converts a local time to a timestamp, relative to the last one that the coordinator issued. The counter
// holds the fraction of the millisecond. If no timestamp is known, it falls back to the local clock and reports that.
//
// It counts from the receipt of that timestamp, so it is not ahead of the cluster. Counted from the request, a call
// that began during an outage would seem younger than all calls that began within as long again.
func (r *Router) ClusterTime(at time.Time) (ts txn.Timestamp, fallback bool) {
	last := r.last.Load()
	if last != nil {
		at = time.UnixMilli(int64(last.timestamp.Millis())).Add(at.Sub(last.received))
	}
	micros := uint64(max(at.UnixMicro(), 1))
	return txn.TimestampAt(micros/1000) + txn.Timestamp(micros%1000), last == nil
}

// PendingTimestamp is a timestamp that has been requested. Wait or Discard must be called once. The zero value
// represents no request.
type PendingTimestamp struct {
	batcher *batcher
	batch   *batch
}

// TimestampRTT returns the recent minimum round-trip time of a timestamp request, or 0.
func (r *Router) TimestampRTT() time.Duration { return r.timestampRTT.At(r.env.Now()) }

// ObserveTimestamp records a timestamp that was issued after the given time.
func (r *Router) ObserveTimestamp(timestamp txn.Timestamp, since time.Time) {
	next := &issued{timestamp: timestamp, requested: since, received: r.env.Now(), lag: r.Lag()}
	for {
		last := r.last.Load()
		if last != nil && last.timestamp >= timestamp || r.last.CompareAndSwap(last, next) {
			return
		}
	}
}

// PrefetchTimestamp requests a timestamp without waiting for it. It returns the zero value if too many callers are
// waiting.
func (r *Router) PrefetchTimestamp() PendingTimestamp {
	round, err := r.timestamps.join(1)
	if err != nil {
		return PendingTimestamp{}
	}
	return PendingTimestamp{batcher: r.timestamps, batch: round}
}

// Wait returns the timestamp, which was issued after PrefetchTimestamp was called. Errors are those of Timestamp.
func (t PendingTimestamp) Wait(ctx context.Context) (txn.Timestamp, error) {
	answer, place, err := t.batcher.wait(ctx, t.batch, 1)
	if err != nil {
		return 0, err
	}
	return txn.Timestamp(answer + uint64(place)), nil
}

// Ready reports whether Wait would return without blocking.
func (t PendingTimestamp) Ready() bool {
	select {
	case <-t.batch.ready:
		return true
	default:
		return false
	}
}

// Discard abandons the timestamp. If its batch has not been written, it is removed from the batch.
func (t PendingTimestamp) Discard() {
	if t.batch == nil {
		return
	}
	t.batcher.leave(t.batch, 1)
}

// Bound returns the highest known upper bound on issued timestamps. It holds until the coordinator raises it.
func (r *Router) Bound() txn.Timestamp { return txn.Timestamp(r.bound.Load()) }

// RefreshBound returns a bound at or above every timestamp issued before the call. Concurrent callers share one
// request, which is sent after their calls. Errors are those of Timestamp.
func (r *Router) RefreshBound(ctx context.Context) (txn.Timestamp, error) {
	answer, _, err := r.bounds.do(ctx, 1)
	return txn.Timestamp(answer), err
}

// Contact describes the recent requests to the coordinator.
type Contact struct {
	Primary string // the last known address, or ""
	// Silence is the time since the last response, and Steady for how long that primary had been responding.
	Silence, Steady time.Duration
	// Unanswered is the time since the first request after that response, or 0.
	Unanswered time.Duration
}

// CoordinatorContact returns how the coordinator has been responding.
func (r *Router) CoordinatorContact() Contact {
	r.mu.Lock()
	defer r.mu.Unlock()
	g, now := r.groups[CoordinatorGroup], r.now()
	contact := Contact{
		Primary: g.primary.Address, Silence: time.Duration(now - g.servedAt), Steady: time.Duration(g.servedAt - g.servedSince),
	}
	if g.silentSince != 0 {
		contact.Unanswered = time.Duration(now - g.silentSince)
	}
	return contact
}

// errWaiting is the error of a caller that stops waiting for a response.
var errWaiting = errors.New("route: no response yet")

// sentBatchesMax bounds the requests of a batcher that have no response yet.
const sentBatchesMax = 4

// batcher combines concurrent calls into one request to the coordinator. A batch stays open until its request is first
// written, so a burst of calls needs only one. It is sent when all earlier ones are complete, or by shareFrame.
//
// Invariant: no caller joins a request that has been written, because the result must be from after its call.
type batcher struct {
	router *Router
	// request returns a new message, and prepare completes it when it is first written. parse validates the response
	// and returns its value.
	request func() *pb.Request
	prepare func(request *pb.Request, mine *batch)
	parse   func(response *pb.Response, mine *batch) (uint64, error)

	mu   sync.Mutex // is taken before the Router's lock
	sent []*batch   // whose requests are queued or in flight, oldest first

	openMu sync.Mutex // is taken after the Router's lock; guards open and its callers
	open   *batch
}

// batch is one request and its result.
type batch struct {
	batcher *batcher
	callers int           // the number of values requested
	ready   chan struct{} // closed when result and err are set
	result  uint64
	err     error
	taken   int // the number of values handed out
	request Sent
	// written is when a request for timestamps was first written, and highest the highest one received by then.
	written time.Time
	highest uint64
}

// do returns the result of a request that is sent after the call, and the first of count offsets that are unique within
// its batch.
func (b *batcher) do(ctx context.Context, count int) (answer uint64, place int, err error) {
	if err := ctxerr.Cause(ctx); err != nil {
		return 0, 0, err
	}
	mine, err := b.join(count)
	if err != nil {
		return 0, 0, err
	}
	return b.wait(ctx, mine, count)
}

// wait waits for the result of a batch that the caller has joined.
func (b *batcher) wait(ctx context.Context, mine *batch, count int) (answer uint64, place int, err error) {
	env.Receive(ctx, b.router.env, mine.ready)
	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case <-mine.ready:
		mine.taken += count
		return mine.result, mine.taken - count, mine.err
	default:
	}
	b.leave(mine, count)
	return 0, 0, fmt.Errorf("%w: %w", ctxerr.Cause(ctx), b.sent[0].request.pendingError())
}

// leave removes a caller from a batch that is still open. Any other just has unused values.
func (b *batcher) leave(mine *batch, count int) {
	b.openMu.Lock()
	defer b.openMu.Unlock()
	if b.open == mine {
		mine.callers -= count
	}
}

// join adds a caller that needs count values to the open batch.
func (b *batcher) join(count int) (*batch, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	mine, err := b.add(count)
	if err == nil && len(b.sent) == 0 {
		b.send(mine)
	}
	return mine, err
}

func (b *batcher) add(count int) (*batch, error) {
	b.openMu.Lock()
	defer b.openMu.Unlock()
	if b.open == nil {
		b.open = &batch{batcher: b, ready: make(chan struct{})}
	}
	if b.open.callers+count > txn.TimestampsMax {
		return nil, fmt.Errorf("%w: %d timestamp requests are pending", ErrOverloaded, b.open.callers)
	}
	b.open.callers += count
	return b.open, nil
}

// waiting returns the open batch if it has callers, or else nil.
func (b *batcher) waiting() *batch {
	b.openMu.Lock()
	defer b.openMu.Unlock()
	if b.open == nil || b.open.callers == 0 {
		return nil
	}
	return b.open
}

// close ends the time in which callers can join or leave a batch. It reports whether the batch was still open.
func (b *batcher) close(mine *batch) bool {
	b.openMu.Lock()
	defer b.openMu.Unlock()
	if b.open != mine {
		return false
	}
	b.open = nil
	mine.callers = max(mine.callers, 1) // all may have left
	return true
}

// send queues the request of the open batch. Retries are safe, because the result of a lost attempt is never used. The
// caller holds mu.
func (b *batcher) send(mine *batch) {
	mine.request = b.router.Start(Call{Group: CoordinatorGroup, Request: b.request(), Resend: true, Paced: true}, mine)
	b.sent = append(b.sent, mine)
}

// shareFrame sends the open batch at once if the coordinator's primary is about to get a frame for a shard, so that it
// costs no message. A timestamp that is prefetched with a read would otherwise arrive a round trip after that read,
// and the shard would get its commits in smaller batches.
func (b *batcher) shareFrame(n *node) {
	b.mu.Lock()
	defer b.mu.Unlock()
	next := b.waiting()
	if next != nil && len(b.sent) < sentBatchesMax && !slices.Contains(b.sent, next) && b.router.hasSharedFrame(n) {
		b.send(next)
	}
}

// hasSharedFrame reports whether a node has the coordinator's primary, and queued requests for a shard.
func (r *Router) hasSharedFrame(n *node) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	coordinator := r.groups[CoordinatorGroup]
	return coordinator.hasPrimary() && coordinator.primary.Address == n.address &&
		slices.ContainsFunc(n.groups, func(g *group) bool { return g != coordinator })
}

// beforeWrite implements writeObserver.
func (mine *batch) beforeWrite(request *pb.Request) {
	if b := mine.batcher; b.close(mine) {
		b.prepare(request, mine)
	}
}

// Complete implements Receiver.
func (mine *batch) Complete(response *pb.Response, err error) {
	b := mine.batcher
	b.mu.Lock()
	defer b.mu.Unlock()
	b.close(mine) // it may have failed before it was written
	mine.err = err
	if err == nil {
		mine.result, mine.err = b.parse(response, mine)
	}
	close(mine.ready)
	b.sent = slices.DeleteFunc(b.sent, func(other *batch) bool { return other == mine })
	if next := b.waiting(); next != nil && len(b.sent) == 0 {
		b.send(next)
	}
}

// newTimestampBatcher batches timestamp requests. It checks that the timestamps are above all that were received before
// their request was written; concurrent requests may be served in any order.
func newTimestampBatcher(r *Router) *batcher {
	var highest atomic.Uint64 // written under the batcher's lock
	return &batcher{router: r, request: func() *pb.Request {
		return &pb.Request{Body: &pb.Request_Timestamps{Timestamps: &pb.TimestampsRequest{}}}
	}, prepare: func(request *pb.Request, mine *batch) {
		mine.written, mine.highest = r.env.Now(), highest.Load()
		request.GetTimestamps().Count = uint32(mine.callers)
	}, parse: func(response *pb.Response, mine *batch) (uint64, error) {
		body, callers := response.GetTimestamps(), mine.callers
		first, last := body.GetFirst(), body.GetFirst()+uint64(callers)-1
		switch {
		case first == 0 || body.GetCount() != uint32(callers) || last < first:
			return 0, malformed("asked for %d timestamps and got %d from %d on", callers, body.GetCount(), first)
		case first <= mine.highest:
			return 0, malformed("timestamp %d is not above %d, which was issued earlier", first, mine.highest)
		}
		highest.Store(max(highest.Load(), last))
		r.raiseBound(txn.Timestamp(last))
		r.recordLag(wire.ParseLag(response.GetLag()), txn.Timestamp(last))
		r.ObserveTimestamp(txn.Timestamp(last), mine.written)
		r.timestampRTT.Add(r.env.Now(), r.env.Now().Sub(mine.written))
		return first, nil
	}}
}

// newBoundBatcher batches requests for the bound.
func newBoundBatcher(r *Router) *batcher {
	return &batcher{router: r, prepare: func(*pb.Request, *batch) {}, request: func() *pb.Request {
		return &pb.Request{Body: &pb.Request_Bound{Bound: &pb.BoundRequest{}}}
	}, parse: func(response *pb.Response, _ *batch) (uint64, error) {
		if response.GetBound() == nil {
			return 0, malformed("the response to a bound request has no bound")
		}
		r.raiseBound(txn.Timestamp(response.GetBound().GetBound()))
		return response.GetBound().GetBound(), nil
	}}
}

// malformed returns the error for an invalid response.
func malformed(format string, arguments ...any) error {
	return &Error{Code: pb.Code_CODE_INTERNAL, Message: fmt.Sprintf(format, arguments...)}
}

// clockDriftRatio is the time in which two clocks are assumed to drift apart by at most one unit.
const clockDriftRatio = 1000

// clockReading is the clock of a coordinator replica, or 0, and the local time at which it is taken to have been read.
type clockReading struct {
	millis uint64
	read   time.Time
	lag    pace.Lag // that the replica has reported
}

func (c clockReading) millisAt(at time.Time) int64 {
	return int64(c.millis) + at.Sub(c.read).Milliseconds()
}

// streamClock follows a replica's clock through the updates of one stream. An update can be delayed in the network, or while
// this process is paused, and a clock that seemed slow would make a stale read too old. So readings are backdated by the
// round trip of the first one, and one that has evidently taken longer than its predecessor is ignored.
type streamClock struct {
	opened    time.Time
	roundTrip time.Duration
	best      clockReading
}

func (s *streamClock) observe(millis uint64, received time.Time) clockReading {
	if s.best.read.IsZero() {
		s.roundTrip = received.Sub(s.opened)
	}
	next := clockReading{millis: millis, read: received.Add(-s.roundTrip)}
	drift := next.read.Sub(s.best.read).Milliseconds() / clockDriftRatio
	if millis == 0 || s.best.millis == 0 || int64(millis) >= s.best.millisAt(next.read)-drift {
		s.best = next
	}
	return s.best
}

// EstimateTimestamp returns the timestamp of a point in time by the clock of a coordinator replica, which need not have a primary.
// The estimate may not have been issued. It is 0 if no clock is known, or if that clock has passed Bound.
func (r *Router) EstimateTimestamp(at time.Time) txn.Timestamp {
	clock := r.clock.Load()
	if clock == nil || clock.millis == 0 {
		return 0
	}
	millis := max(clock.millisAt(at), 1)
	if uint64(millis) > r.Bound().Millis() {
		return 0
	}
	return clock.lag.Correct(txn.TimestampAt(uint64(millis)))
}
