package turns

import (
	"cmp"
	"slices"

	"github.com/viewline/viewline/txn"
)

// A run that holds reservations blocks other calls, and those hold their other keys meanwhile. This file keeps such
// chains short. A run gives up its reservations, and continues as in plain OCC, in two cases:
//
//   - It takes much longer than the runs on its keys usually do.
//   - It is a first run, and would have to wait for a key before it knows what it needs: it holds another key, or the
//     calls on this one vary or go on reading. It only learns its keys and writes then, and its retry waits for all of
//     them at once.

const (
	// A turn lasts turnFactor times the usual run, plus turnSlack for the scheduler and the garbage collector.
	turnFactor = 3
	turnSlack  = 2 * millisecond
)

// Round is the decision about the requests of a read.
type Round struct {
	// Renew has the shards that need a renewal first, to withdraw the promise of Flags.LastWait.
	Renew []txn.ShardID
	// IsAwaited is set if older transactions may be waiting for the run; see Call.RequestHeld.
	IsAwaited bool
}

// BeginRound precedes the requests that read some keys at their shards.
func (c *Call) BeginRound(keys []string, shards []txn.ShardID, isIntent bool, at Moment) Round {
	c.leaveFunction(at.Now)
	c.limitAge(at.Now)
	c.record.wait = 0
	c.addKeys(keys)
	if isIntent {
		c.run.hasIntent = true
		c.run.unqueued = false // rule: IntentRejoins
		c.record.usesIntents = true
	}
	isFirst := !c.run.usesKeys && !c.run.unqueued && !c.record.usesIntents
	switch {
	case c.run.overlaps:
		c.run.mode = waitEverywhere
	case c.mustLearn(at):
		c.run.mode = learn
	case isFirst && len(shards) > 1 && c.hasTry(at): // rule: WaitWithoutKeys
		c.run.mode = try
	default:
		c.run.mode = waitEverywhere
	}
	c.run.usesKeys = true
	return c.RepeatRound(shards)
}

// Overlap precedes a BeginRound during another read. All reads of a run have one mode, and only waitEverywhere is valid
// for any of them at any step. So the run keeps that mode from now on.
func (c *Call) Overlap() { c.run.overlaps = true }

// RepeatRound is BeginRound for the further requests of a read. A try or a move may have changed its shards.
func (c *Call) RepeatRound(shards []txn.ShardID) Round {
	renew := c.updatePromise(shards)
	return Round{Renew: renew, IsAwaited: c.isAwaited()}
}

func (c *Call) leaveFunction(now int64) {
	if c.run.resumed != 0 {
		c.run.function += now - c.run.resumed
	}
	c.run.resumed = 0
}

// mustLearn reports whether the run should learn its keys and writes instead of waiting.
func (c *Call) mustLearn(at Moment) bool {
	switch {
	case c.isRetry(): // rule: RetryWaits
		return false
	case c.run.hasIntent: // rule: IntentWaits
		return false
	case len(c.held) > 0: // rule: FirstRunDoesNotWait
		return true
	case c.record.writesVary: // rule: LearnWrites
		return c.canWasteRuns(at)
	default:
		return c.record.readsFollow && c.canWasteRuns(at) // rule: LearnKeys
	}
}

// canWasteRuns reports whether the call has the time for runs that fail.
func (c *Call) canWasteRuns(at Moment) bool {
	run := max(cmp.Or(c.record.usual.run, c.record.usual.total), c.record.lastRun) + 2*c.roundTrip
	if at.Deadline != 0 && at.Deadline-at.Now <= (optimisticRuns+1)*run { // rule: WasteNeedsTime
		return false
	}
	return !c.options.IsRenewal
}

// updatePromise sets lastWait for requests to some shards. Older transactions may be waiting for a run that has made
// that promise, so before it waits elsewhere, the run withdraws it by a renewal at the returned shards.
func (c *Call) updatePromise(shards []txn.ShardID) (renew []txn.ShardID) {
	isElsewhere := func(r Reservation) bool { return !slices.Contains(shards, r.Shard) }
	c.run.atOneShard = !c.run.overlaps && len(shards) == 1 && !slices.ContainsFunc(c.held, isElsewhere)
	c.run.lastWait = c.run.atOneShard || c.run.mode == try // rule: PromiseLastWait
	switch {
	case c.run.lastWait:
		c.hasPromised = true
	case c.run.mode != learn: // rule: PromiseIsWithdrawn
		renew = slices.DeleteFunc(c.awaitedAt(), func(s txn.ShardID) bool { return slices.Contains(shards, s) })
		c.hasPromised = false
	}
	return renew
}

func (c *Call) isAwaited() bool {
	return c.hasPromised && len(c.held) > 0 // rule: HeldRunIsNotAwaited
}

func (c *Call) awaitedAt() []txn.ShardID {
	if c.hasPromised {
		return c.heldShards()
	}
	return nil
}

// RequestHeld notes that the driver holds back a request. It returns the shards that need a renewal without
// Flags.LastWait: they cannot see such a wait, and the reads ahead of it may be waiting for the run.
func (c *Call) RequestHeld() (renew []txn.ShardID) { return c.awaitedAt() }

// expectedConflict returns the key at which a first run has given up its turn, if the run should skip its commit.
//
// Such a commit would probably be rejected at one shard and prepared at another, where it aborts the runs that read its
// writes. In an overload, the calls that are later refused would waste most turns that way.
func (c *Call) expectedConflict(at Moment) string {
	isLearning := !c.isRetry() && c.run.unqueued && !c.run.isCommitting
	if isLearning && c.options.CountShards(c.record.keys) > 1 && c.canWasteRuns(at) { // rule: LearnerSkipsCommit
		return c.record.lostAt
	}
	return ""
}

// ResumeFunction notes that the caller's code continues. It returns when to call TimerFired, or 0.
func (c *Call) ResumeFunction(at Moment) (checkAt int64) {
	c.run.resumed = at.Now
	if len(c.held) == 0 {
		return 0
	}
	c.run.turnBegan = cmp.Or(c.run.turnBegan, at.Now)
	c.run.turnEnd = 0
	if c.usualWork().run > 0 { // otherwise only the timeout limits it; rule: TurnEnds
		c.run.turnEnd = c.run.turnBegan + c.turnLength(at)
	}
	return c.run.turnEnd
}

// TimerFired ends the turn if the function has outlasted it. An early, late or extra call is harmless.
func (c *Call) TimerFired(at Moment) Release {
	if c.run.resumed == 0 { // rule: TurnEndsOnlyInFunction
		return Release{}
	}
	if len(c.held) == 0 || c.run.turnEnd == 0 || at.Now < c.run.turnEnd {
		return Release{}
	}
	return c.Release(at)
}

// turnLength is at least twice the long runs of the call, so the turn grows until it covers the function.
func (c *Call) turnLength(at Moment) int64 {
	length := c.usualWork().run
	ownRun := c.record.longestRun
	if length == 0 {
		return 2 * ownRun
	}
	if !c.options.IsRemote && c.canWasteRuns(at) { // rule: OneLongRunIsAStall
		ownRun = c.record.secondLongestRun
	}
	length *= turnFactor           // rule: TurnAllowsVariation
	length += turnSlack            // rule: TurnAllowsPause
	length = max(length, 2*ownRun) // rule: TurnGrows
	return length
}
