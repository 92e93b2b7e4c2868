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
	// earlierMax is the age up to which a timestamp may stand for the one that a shard gives. It leaves time for the way to the shard,
	// and for another attempt: see txn.AttemptSpan.
	earlierMax = 3 * time.Second
	// The clerk asks for a timestamp every earlierPause, so that it has one, until earlierWanted after its last such commit.
	earlierPause  = 1500 * time.Millisecond
	earlierWanted = time.Minute
	// fasterBy is by how much a commit has to be faster without a question, apart from an eighth. Many commits can share one question,
	// which is less work for all.
	fasterBy = 200 * time.Microsecond
	// undatedPause is how long a shard is not asked for timestamps after it did not know how to give one. It may be upgraded.
	undatedPause = 10 * time.Second
	// restartsMax limits how often one commit is restarted for a shard-assigned timestamp.
	restartsMax = 4
	// abortWait limits how long a restart waits for the shards to drop the previous attempt.
	abortWait = time.Second
)

// severalShards stands for them among the ways.
const severalShards txn.ShardID = 0

// ways are the times that commits on a shard take, or on several.
type ways struct {
	dated   route.Shortest // with a timestamp, without the question for that
	undated route.Shortest // without one
	refused atomic.Int64   // when the shard did not know how to give one, as UnixNano
}

func (c *Clerk) waysTo(shard txn.ShardID) *ways {
	if known, ok := c.ways.Load(shard); ok {
		return known.(*ways)
	}
	known, _ := c.ways.LoadOrStore(shard, &ways{})
	return known.(*ways)
}

// undatedIsFaster decides about the next commit. What was not measured lately is tried.
func (w *ways) undatedIsFaster(now time.Time, question time.Duration) bool {
	if w.refusedAt(now) {
		return false
	}
	dated, undated := w.dated.At(now), w.undated.At(now)
	return dated > 0 && (undated == 0 || undated+undated/8+fasterBy < question+dated)
}

// refusedAt reports whether a shard has refused lately to give a timestamp.
func (w *ways) refusedAt(now time.Time) bool {
	return now.UnixNano()-w.refused.Load() < int64(undatedPause)
}

// earlierStamps keeps a timestamp at hand that may stand for the one of the next commit.
type earlierStamps struct {
	used    atomic.Int64 // when the last one was, as UnixNano
	keeping atomic.Bool  // keepEarlier goes on
}

// earlier returns a timestamp that was issued before, if the transaction's shards are to get its own; or 0.
func (d *committing) earlier(t *Txn) txn.Timestamp {
	d.mu.Lock()
	first, shard := d.machine.Attempt().Number == 0, d.parts[0].Shard
	if len(d.parts) > 1 {
		shard = severalShards
	}
	d.mu.Unlock()
	if !first {
		return 0
	}
	d.ways, d.first = d.clerk.waysTo(shard), d.clerk.env.Now()
	prefetched := t.given != 0 || t.early.asked != (route.Asked{}) && t.early.asked.Ready()
	if d.restarts == 0 && (prefetched || !d.ways.undatedIsFaster(d.first, d.clerk.router.Question())) {
		return 0
	}
	last, since := d.clerk.router.LastTimestamp()
	if last == 0 || since > earlierMax {
		return 0
	}
	t.early.leave()
	d.undated = true
	return last
}

// needsShardTimestamp reports whether the last attempt had a newly fetched timestamp that was too old when it arrived, and the
// shards can assign a newer one.
func (d *committing) needsShardTimestamp() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	refusal := d.refusal
	if refusal == nil || refusal.Attempt.Number != d.machine.Attempt().Number || d.prefetched || d.sent.IsZero() {
		return false
	}
	late := refusal.Reason == txn.ReadByLater || refusal.Reason == txn.TooOld || refusal.Reason == txn.NeedsNewerTimestamp
	return late && d.restarts < restartsMax && !d.ways.refusedAt(d.clerk.env.Now())
}

// awaitAborts waits until the shards have dropped the aborted attempt, which would conflict with the restarted commit. It reports
// whether the commit may go on.
func (d *committing) awaitAborts(ctx context.Context) bool {
	bounded, cancel := env.WithTimeout(ctx, d.clerk.env, abortWait)
	defer cancel()
	for {
		d.mu.Lock()
		done := d.done
		d.mu.Unlock()
		if done || !d.stay.wait(bounded) {
			return ctx.Err() == nil && !d.clerk.closed.Load()
		}
	}
}

// learn is called with the outcome of a commit. It notes how long that took, and keeps a timestamp that the shard has given as an earlier
// one for the next commit.
func (d *committing) learn(attempt txn.Attempt) {
	if d.ways == nil || attempt.Number > 1 && !d.undated {
		return
	}
	c := d.clerk
	now := c.env.Now()
	if !d.undated || attempt.Number > 1 {
		d.ways.dated.Add(now, now.Sub(d.sent))
	}
	if !d.undated {
		return
	}
	if !d.ways.refusedAt(now) { // otherwise the time says nothing about a shard that was upgraded meanwhile
		d.ways.undated.Add(now, now.Sub(d.first)) // with the attempts that followed, if the shards got no timestamp
	}
	c.router.Issued(attempt.TS, d.first)
	c.earlier.used.Store(now.UnixNano())
	if !c.earlier.keeping.Swap(true) {
		c.after(uint32(earlierPause.Milliseconds()), c.keepEarlier)
	}
}

// keepEarlier asks for a timestamp, unless there is a new one or none was used for a while.
func (c *Clerk) keepEarlier() {
	if c.env.Now().UnixNano()-c.earlier.used.Load() > int64(earlierWanted) {
		c.earlier.keeping.Store(false)
		return
	}
	if _, since := c.router.LastTimestamp(); since >= earlierPause/2 {
		c.router.AskTimestamp().Leave()
	}
	c.after(uint32(earlierPause.Milliseconds()), c.keepEarlier)
}

// refusesUndated reports whether a shard has refused to give a timestamp because it is of an older release. The commit goes on with one
// of the coordinator.
func (d *committing) refusesUndated(send commit.Send, err error) bool {
	if !d.undated || !errors.Is(err, route.ErrInvalidArgument) && !errors.Is(err, route.ErrDenied) {
		return false
	}
	if !send.Undated { // the timestamp was not the reason, so others may go on without
		d.ways.refused.Store(0)
		return false
	}
	d.ways.refused.Store(d.clerk.env.Now().UnixNano())
	d.step(commit.Reply{Send: send, Verdict: txn.Verdict{
		Status: txn.StatusRefused, Reason: txn.NeedsNewerTimestamp, Attempt: send.Attempt, Shard: send.Shard,
	}})
	return true
}
