package clerk

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
)

// A transaction can get its timestamp at its shards: then its commit takes one message to each and its answer, and no question to the
// coordinator before that. The shards ask instead. That saves time if the coordinator is nearer to them than to the clerk.
//
// It also keeps a distant or slow writer from starving. A timestamp that the clerk fetches is a round trip old when it reaches the
// shard, and readers or watches may always have passed it by then.

const (
	// placeholderAgeMax is the age up to which a timestamp may stand for the one that a shard gives. It leaves time for the way to the shard,
	// and for another attempt: see txn.AttemptSpan.
	placeholderAgeMax = 3 * time.Second
	// The clerk asks for a timestamp every earlierPause, so that it has one, until earlierWanted after its last such commit.
	placeholderInterval    = 1500 * time.Millisecond
	placeholderIdleTimeout = time.Minute
	// shardAssignedMargin is by how much a commit has to be faster without a question, apart from an eighth. Many commits can share one question,
	// which is less work for all.
	shardAssignedMargin = 200 * time.Microsecond
	// unsupportedRetryDelay is how long a shard is not asked for timestamps after it did not know how to give one. It may be upgraded.
	unsupportedRetryDelay = 10 * time.Second
	// restartsMax limits how often one commit is restarted for a shard-assigned timestamp.
	restartsMax = 4
	// abortWait limits how long a restart waits for the shards to drop the previous attempt.
	abortWait = time.Second
)

// severalShards stands for them among the ways.
const severalShards txn.ShardID = 0

// commitLatency are the times that commits on a shard take, or on several.
type commitLatency struct {
	withTimestamp    route.MinRTT // with a timestamp, without the question for that
	shardAssigned    route.MinRTT // without one
	unsupportedSince atomic.Int64 // when the shard did not know how to give one, as UnixNano
}

func (c *Clerk) latencyOf(shard txn.ShardID) *commitLatency {
	if known, ok := c.latencies.Load(shard); ok {
		return known.(*commitLatency)
	}
	known, _ := c.latencies.LoadOrStore(shard, &commitLatency{})
	return known.(*commitLatency)
}

// shardAssignedIsFaster decides about the next commit. What was not measured lately is tried.
func (w *commitLatency) shardAssignedIsFaster(now time.Time, question time.Duration) bool {
	if w.unsupportedAt(now) {
		return false
	}
	dated, undated := w.withTimestamp.At(now), w.shardAssigned.At(now)
	return dated > 0 && (undated == 0 || undated+undated/8+shardAssignedMargin < question+dated)
}

// unsupportedAt reports whether a shard has refused lately to give a timestamp.
func (w *commitLatency) unsupportedAt(now time.Time) bool {
	return now.UnixNano()-w.unsupportedSince.Load() < int64(unsupportedRetryDelay)
}

// placeholderRefresher keeps a timestamp at hand that may stand for the one of the next commit.
type placeholderRefresher struct {
	used    atomic.Int64 // when the last one was, as UnixNano
	running atomic.Bool  // keepEarlier goes on
}

// earlier returns a timestamp that was issued before, if the transaction's shards are to get its own; or 0.
func (d *commitCall) earlier(t *Txn) txn.Timestamp {
	d.mu.Lock()
	first, shard := d.machine.Attempt().Number == 0, d.parts[0].Shard
	if len(d.parts) > 1 {
		shard = severalShards
	}
	d.mu.Unlock()
	if !first {
		return 0
	}
	d.latency, d.firstSent = d.clerk.latencyOf(shard), d.clerk.env.Now()
	prefetched := t.piggybacked != 0 || t.early.asked != (route.PendingTimestamp{}) && t.early.asked.Ready()
	if d.restarts == 0 && (prefetched || !d.latency.shardAssignedIsFaster(d.firstSent, d.clerk.router.TimestampRTT())) {
		return 0
	}
	last, since := d.clerk.router.LastTimestamp()
	if last == 0 || since > placeholderAgeMax {
		return 0
	}
	t.early.leave()
	d.shardAssigned = true
	return last
}

// needsShardTimestamp reports whether the last attempt had a newly fetched timestamp that was too old when it arrived, and the
// shards can assign a newer one.
func (d *commitCall) needsShardTimestamp() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	refusal := d.refusal
	if refusal == nil || refusal.Attempt.Number != d.machine.Attempt().Number || d.prefetched || d.lastSent.IsZero() {
		return false
	}
	late := refusal.Reason == txn.ReadByLater || refusal.Reason == txn.TooOld || refusal.Reason == txn.NeedsNewerTimestamp
	return late && d.restarts < restartsMax && !d.latency.unsupportedAt(d.clerk.env.Now())
}

// awaitAborts waits until the shards have dropped the aborted attempt, which would conflict with the restarted commit. It reports
// whether the commit may go on.
func (d *commitCall) awaitAborts(ctx context.Context) bool {
	bounded, cancel := env.WithTimeout(ctx, d.clerk.env, abortWait)
	defer cancel()
	for {
		d.mu.Lock()
		done := d.done
		d.mu.Unlock()
		if done || !d.permit.wait(bounded) {
			return ctx.Err() == nil && !d.clerk.closed.Load()
		}
	}
}

// recordLatency is called with the outcome of a commit. It notes how long that took, and keeps a timestamp that the shard has given as an earlier
// one for the next commit.
func (d *commitCall) recordLatency(attempt txn.Attempt) {
	if d.latency == nil || attempt.Number > 1 && !d.shardAssigned {
		return
	}
	c := d.clerk
	now := c.env.Now()
	if !d.shardAssigned || attempt.Number > 1 {
		d.latency.withTimestamp.Add(now, now.Sub(d.lastSent))
	}
	if !d.shardAssigned {
		return
	}
	if !d.latency.unsupportedAt(now) { // otherwise the time says nothing about a shard that was upgraded meanwhile
		d.latency.shardAssigned.Add(now, now.Sub(d.firstSent)) // with the attempts that followed, if the shards got no timestamp
	}
	c.router.ObserveTimestamp(attempt.TS, d.firstSent)
	c.placeholders.used.Store(now.UnixNano())
	if !c.placeholders.running.Swap(true) {
		c.afterDelay(uint32(placeholderInterval.Milliseconds()), c.refreshPlaceholder)
	}
}

// refreshPlaceholder asks for a timestamp, unless there is a new one or none was used for a while.
func (c *Clerk) refreshPlaceholder() {
	if c.env.Now().UnixNano()-c.placeholders.used.Load() > int64(placeholderIdleTimeout) {
		c.placeholders.running.Store(false)
		return
	}
	if _, since := c.router.LastTimestamp(); since >= placeholderInterval/2 {
		c.router.PrefetchTimestamp().Discard()
	}
	c.afterDelay(uint32(placeholderInterval.Milliseconds()), c.refreshPlaceholder)
}

// fallBackFromShardAssigned reports whether a shard has refused to give a timestamp because it is of an older release. The commit goes on with one
// of the coordinator.
func (d *commitCall) fallBackFromShardAssigned(send commit.Send, err error) bool {
	if !d.shardAssigned || !errors.Is(err, route.ErrInvalidArgument) && !errors.Is(err, route.ErrDenied) {
		return false
	}
	if !send.Undated { // the timestamp was not the reason, so others may go on without
		d.latency.unsupportedSince.Store(0)
		return false
	}
	d.latency.unsupportedSince.Store(d.clerk.env.Now().UnixNano())
	d.step(commit.Reply{Send: send, Verdict: txn.Verdict{
		Status: txn.StatusRefused, Reason: txn.NeedsNewerTimestamp, Attempt: send.Attempt, Shard: send.Shard,
	}})
	return true
}
