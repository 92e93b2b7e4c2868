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

// prefetchAgeMax is the age up to which a prefetched timestamp is used.
const prefetchAgeMax = 100 * time.Millisecond

// early is the timestamp that a transaction asks for together with its first read, so that the commit need not wait for it. It
// must not be older: a transaction that begins after another has ended needs the higher timestamp.
type early struct {
	asked route.PendingTimestamp
	used  bool // the first attempt has it
}

// leave gives up a timestamp that was not taken.
func (e *early) leave() {
	e.asked.Discard()
	e.asked = route.PendingTimestamp{}
}

// ask asks for an early timestamp before the transaction's first read, unless the objects are contended.
func (t *Txn) ask(oids []string) {
	if len(t.reads) == 0 && t.early == (early{}) && !t.clerk.closed.Load() && t.clerk.contention.sample(oids, t.clerk.env) {
		t.early.asked = t.clerk.router.PrefetchTimestamp()
	}
}

// dropUnusable gives up the prefetched timestamps that the commit cannot use.
//
// Such a timestamp is older than the call of Commit. The shards refuse it if a later transaction has written one of the keys that
// this one reads or writes, so the caller cannot tell the difference. That check covers neither expiry nor scans, conditions and
// snapshots, so a transaction with one of these needs a new timestamp.
func (t *Txn) dropUnusable() {
	if t.piggybacked == 0 && t.early.asked == (route.PendingTimestamp{}) {
		return
	}
	now, plain := t.clerk.env.Now(), len(t.scans)+len(t.conditions) == 0 && !t.snapshotted && !t.expires()
	if !plain || now.Sub(t.began) > prefetchAgeMax {
		t.early.leave()
	}
	if !plain || now.Sub(t.piggybackedAt) > prefetchAgeMax || !t.readBelow(t.piggybacked) {
		t.piggybacked = 0
	}
}

// expires reports whether the transaction reads or writes a value that expires.
func (t *Txn) expires() bool {
	for _, read := range t.reads {
		if read.expires != 0 {
			return true
		}
	}
	for _, write := range t.writes {
		if write.Lasts != 0 || write.Until != 0 {
			return true
		}
	}
	return false
}

// timestamp returns the timestamp for the next attempt, and whether it was issued before Commit was called. Only the first attempt
// can use such a timestamp.
func (t *Txn) timestamp(ctx context.Context) (timestamp txn.Timestamp, prefetched bool, err error) {
	if given := t.piggybacked; given != 0 {
		t.piggybacked = 0
		if t.early.asked != (route.PendingTimestamp{}) {
			t.early.leave()
			t.clerk.contention.raiseAll(t.reads)
		}
		return given, true, nil
	}
	if asked := t.early.asked; asked != (route.PendingTimestamp{}) {
		t.early = early{used: true}
		timestamp, err = asked.Wait(ctx)
		if err == nil && t.readBelow(timestamp) || ctx.Err() != nil {
			return timestamp, true, err
		}
	}
	if t.early.used {
		t.early.used = false
		t.clerk.contention.raiseAll(t.reads)
	}
	timestamp, err = t.clerk.router.Timestamp(ctx)
	return timestamp, false, err
}

// readBelow reports whether all versions that were read are older than a timestamp. A shard would refuse it otherwise.
func (t *Txn) readBelow(timestamp txn.Timestamp) bool {
	for _, read := range t.reads {
		if read.entry.Version >= timestamp {
			return false
		}
	}
	return true
}

// contentionLevels says how often the early timestamps of transactions over an object had to be replaced, because others used the
// object meanwhile. An early timestamp is older when it arrives, so that happens to it more often. At level n, one of 2^n
// transactions asks early. A level rises by 4 with each timestamp that was of no use, and falls by 1 with each that was: so
// where more than every fifth is of no use, nearly all ask late. Objects share the places.
type contentionLevels [1024]atomic.Uint32

const contentionLevelMax = 7

func (c *contentionLevels) slot(oid string) *atomic.Uint32 {
	hash := uint32(2166136261) // FNV-1a
	for i := range len(oid) {
		hash = (hash ^ uint32(oid[i])) * 16777619
	}
	return &c[hash%uint32(len(c))]
}

// sample decides whether a transaction that reads these objects asks early.
func (c *contentionLevels) sample(oids []string, e env.Env) bool {
	level := uint32(0)
	for _, oid := range oids {
		level = max(level, c.slot(oid).Load())
	}
	return level == 0 || e.Uint64()%(1<<level) == 0
}

func (c *contentionLevels) raiseAll(reads map[string]readValue) {
	for oid := range reads {
		c.raise(oid)
	}
}

func (c *contentionLevels) lowerAll(reads map[string]readValue) {
	for oid := range reads {
		c.lower(oid)
	}
}

func (c *contentionLevels) raise(oid string) {
	place := c.slot(oid)
	place.Store(min(place.Load()+4, contentionLevelMax))
}

func (c *contentionLevels) lower(oid string) {
	place := c.slot(oid)
	if level := place.Load(); level > 0 {
		place.Store(level - 1)
	}
}
