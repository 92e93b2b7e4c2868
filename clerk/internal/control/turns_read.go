package control

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/clerk/internal/link"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/parts/contention/turns"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// ExpectsConflict holds for the keys that will be written or are hot. A snapshot should delay no writer, so its reads
// take turns only in a strict call.
func (t *Turns) ExpectsConflict(oids []string, intent Intent) bool {
	if intent == ToConsult {
		t.mu.Lock()
		defer t.mu.Unlock()
		return t.isStrict
	}
	return intent == ToWrite || (len(oids) <= turns.ProfiledKeysMax && slices.ContainsFunc(oids, func(oid string) bool {
		return t.profiles.Estimate(oid).IsOftenWritten() // rule: HotKeysTakeTurns
	}))
}

// Read repeats its requests until the call has had its turn at the keys, or has given that up.
func (t *Turns) Read(ctx context.Context, run *Run, oids []string, intent Intent) (err error) {
	prefetches := !run.Offer.expect(oids, t.Link) // an offer has its own timestamps
	if prefetches {
		run.PrefetchTimestamp(t.Link)
	}
	next := t.beginRound(oids, intent)
	defer t.endRound()
	for {
		t.Observe(Event{Kind: Reading})
		var result readResult
		if result, err = t.readOnce(ctx, run, next, intent); err == nil {
			next, err = t.continueRound(ctx, oids, result)
		}
		if err != nil {
			for _, part := range t.Split(oids).Parts { // a read that was abandoned may have reserved its keys
				t.Observe(Event{Kind: Responded, Shard: part.Shard})
			}
		}
		if err != nil || next.requests == nil {
			return err
		}
		run.Piggybacked = 0 // the timestamps would be too old
		if prefetches {
			run.Prefetch.Request(t.Link)
		}
	}
}

// nextRead has the next requests of a read. The zero value has none.
type nextRead struct {
	requests  *link.Round
	isAwaited bool        // see turns.Round
	blockedAt txn.ShardID // a shard at which the call is still in a queue, or 0
}

func (t *Turns) beginRound(oids []string, intent Intent) nextRead {
	requests := t.Split(oids)
	shards := requests.Shards(make([]txn.ShardID, 0, 4))
	t.mu.Lock()
	defer t.mu.Unlock()
	t.reading++
	if t.reading == 1 {
		t.rounds++
	} else {
		t.call.Overlap()
	}
	round := t.call.BeginRound(oids, shards, intent == ToWrite, t.moment())
	t.renew(round.Renew, 0)
	return nextRead{requests: requests, isAwaited: round.IsAwaited}
}

func (t *Turns) endRound() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.reading--
	if t.reading == 0 {
		t.resumeFunction()
	}
}

// countWait returns the part of a wait that has just ended which no other goroutine has counted. The caller holds the
// lock.
func (t *Turns) countWait(waited time.Duration, now int64) int64 {
	counted := min(int64(waited), now-t.waitEnded)
	if counted > 0 {
		t.waitEnded = now
	}
	return counted
}

// continueRound follows the responses to a read of some keys. It returns those that must be read next, or an
// ErrOverloaded if the call has no time left to wait.
func (t *Turns) continueRound(ctx context.Context, oids []string, result readResult) (nextRead, error) {
	current := t.Router.Map()
	t.mu.Lock()
	defer t.mu.Unlock()
	at := t.moment()
	step := t.call.AfterRead(result.Blockage, t.countWait(result.waited, at.Now), int64(result.roundTrip), at)
	if step.Refuse {
		return nextRead{}, t.ReadError(ctx, result.refusal(step))
	}
	if step.Release {
		t.release(t.call.Release(at))
	}
	if step.Read == turns.NoKeys {
		return nextRead{}, nil
	}
	next := slices.DeleteFunc(slices.Clone(oids), func(oid string) bool { return !step.Reads(current.Locate(oid)) })
	if len(next) == 0 { // the keys have moved
		next = oids
	}
	requests := t.Split(next)
	round := t.call.RepeatRound(requests.Shards(make([]txn.ShardID, 0, 4)))
	t.renew(round.Renew, 0)
	return nextRead{requests: requests, isAwaited: round.IsAwaited, blockedAt: result.queuedAt()}, nil
}

// readResult describes the responses of readOnce.
type readResult struct {
	blockage
	// waited is the time in queues, and roundTrip the rest.
	waited, roundTrip time.Duration
}

// readOnce sends one read to each shard of the keys.
func (t *Turns) readOnce(ctx context.Context, run *Run, next nextRead, intent Intent) (result readResult, err error) {
	sent := t.Env.Now()
	piggybacked := run.Piggybacked
	usesKeys := run.hasValues() || run.knowsValues
	var longestWait time.Duration
	err = t.ReadRound(ctx, next.requests, func(part *link.Part) *pb.Request {
		request := run.readRequest(part.OIDs, intent)
		t.addHints(ctx, request.GetRead(), part.OIDs, run.Local.Previous.writes)
		run.Offer.ask(request.GetRead(), part, t.Link)
		t.Annotate(request)
		part.Waits = part.Shard == next.blockedAt
		if next.isAwaited && usesKeys {
			part.OnHeld = t
		}
		return request
	}, func(part *link.Part) error {
		t.Observe(Event{Kind: Responded, Shard: part.Shard, Response: part.Response})
		result.add(part)
		longestWait = max(longestWait, part.Queued())
		if part.Response.GetBlocked() {
			return nil
		}
		run.Offer.accept(part)
		return t.addValues(run, part)
	})
	took := env.Since(t.Env, sent)
	longestWait = min(longestWait, took) // the shard measures it with another clock
	result.roundTrip = took - longestWait
	if run.Piggybacked != piggybacked || result.Found() {
		// It has read nothing, or the shard has not reported a wait.
		if result.Queued || (longestWait == 0 && !run.Offer.IsMade()) {
			longestWait = took
		}
		result.waited = longestWait
	}
	run.Watch.RecordQueued(longestWait)
	return result, err
}

// addHints tells a shard which keys of a read will be written, because it would otherwise tend to expect a write. A
// retry expects those that the previous run has written. The keys of callopt.WithReadOnly are only read, unless they
// are among those. In a first run, so are the keys that are rarely written.
func (t *Turns) addHints(ctx context.Context, read *pb.ReadRequest, oids []string, written map[string]bool) {
	if written != nil { // rule: RetryExpectsItsWrites
		read.ExpectedWrites = bitmapOf(oids, func(oid string) bool { return written[oid] })
	}
	prefix := callopt.ReadOnly(ctx)
	guesses := written == nil && !read.GetWriteIntent() && len(oids) <= turns.ProfiledKeysMax
	isReadOnly := func(oid string) bool {
		if prefix != "" && strings.HasPrefix(oid, prefix) && !written[oid] {
			return true
		}
		return guesses && t.profiles.Estimate(oid).IsRarelyWritten() // rule: RarelyWrittenIsShared
	}
	if slices.ContainsFunc(oids, isReadOnly) {
		read.ReadOnly = bitmapOf(oids, isReadOnly)
	}
}

func bitmapOf(oids []string, isSet func(oid string) bool) []byte {
	bits := make([]byte, (len(oids)+7)/8)
	for i, oid := range oids {
		if isSet(oid) {
			bits[i/8] |= 1 << (i % 8)
		}
	}
	return bits
}

// blockage says whether older transactions have blocked a round of requests until its end.
type blockage struct{ turns.Blockage }

func (b *blockage) add(p *link.Part) {
	b.Queued = b.Queued || p.Response.GetBlocked()
	if b.HotKey == nil && (p.Response.GetBlocked() || len(p.Response.GetHotKey()) > 0) {
		b.Shard = p.Shard
		b.HotKey = p.Response.GetHotKey()
	}
}

// queuedAt returns a shard whose response was blocked, or 0.
func (b *blockage) queuedAt() txn.ShardID {
	if !b.Queued {
		return 0
	}
	return b.Shard
}

func (b *blockage) refusal(step turns.Step) error {
	key := "a hot key"
	if b.HotKey != nil {
		key = "the hot key " + keytext.Quote(string(b.HotKey))
	}
	return link.RefusalError{HotKey: string(b.HotKey), Reason: fmt.Errorf(
		"the call waited %v for its turn at %s of shard %d, and could not finish in time",
		time.Duration(step.Waited).Round(time.Millisecond), key, b.Shard)}
}

// resumeFunction is called when the caller's code continues. It starts the timer that ends the turn. The caller
// holds the lock.
func (t *Turns) resumeFunction() {
	at := t.moment()
	if checkAt := t.call.ResumeFunction(at); checkAt != 0 {
		if t.timer == nil {
			t.timer = t.takeTimer(t)
		}
		t.timer.Reset(time.Duration(checkAt - at.Now))
	}
}

// idleTurnTimersMax limits the timers that a clerk keeps for reuse.
const idleTurnTimersMax = 256

// turnTimer ends the turn of a function that outlasts it. Most calls on a busy cluster need one, so the clerk reuses
// them. It may fire late, or once too often.
type turnTimer struct {
	env.Timer
	owner atomic.Pointer[Turns]
}

func (s *Shared) takeTimer(owner *Turns) *turnTimer {
	var timer *turnTimer
	select {
	case timer = <-s.timers:
	default:
		timer = &turnTimer{}
		timer.Timer = s.Env.AfterFunc(timeouts.ReservationMax, timer.fire)
	}
	timer.owner.Store(owner)
	return timer
}

func (timer *turnTimer) fire() {
	if t := timer.owner.Load(); t != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.release(t.call.TimerFired(t.moment()))
	}
}

func (s *Shared) returnTimer(timer *turnTimer) {
	timer.Stop()
	timer.owner.Store(nil)
	select {
	case s.timers <- timer:
	default:
	}
}
