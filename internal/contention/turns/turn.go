package turns

import (
	"cmp"
	"slices"

	"github.com/viewline/viewline/txn"
)

// A run that holds reservations blocks other calls, and those hold their other keys meanwhile. This file keeps such
// chains short. A run gives up its reservations, and continues as in plain OCC, in two cases:
//
//   - It takes much longer than the runs on its keys usually do, or its deadline has passed.
//   - It is a first run, and would have to wait for a key before it knows what it needs: it holds another key, or the
//     calls on this one vary. It only learns its keys and writes then, and its retry waits for all of them at once.

const (
	// A turn lasts turnFactor times the usual run, plus turnSlack for the scheduler and the garbage collector.
	turnFactor = 3
	turnSlack  = 2 * millisecond
	// After promptRetriesMax retries, a call pauses for 1/pauseShare of its age, and at most pauseMax.
	promptRetriesMax = 8
	pauseShare       = 4
	pauseMax         = 1000 * millisecond
)

// BeginRound precedes the requests that read some keys at their shards. It returns a shard that needs a renewal
// first, to withdraw the promise of Flags.LastWait, or 0.
func (c *Call) BeginRound(keys []string, shards []txn.ShardID, isIntent bool, at Moment) (renew txn.ShardID) {
	c.run.inFunction = false
	c.history.wait = 0
	c.addKeys(keys)
	if isIntent {
		c.run.hasIntent = true
		c.run.unqueued = false // rule: IntentRejoins
		c.history.usesIntents = true
	}
	c.run.wontWait = c.mustLearn(at)
	return c.updatePromise(shards)
}

// RepeatRound is BeginRound for a blocked read that is sent again. A move may have spread its keys over several shards.
func (c *Call) RepeatRound(shards []txn.ShardID) (renew txn.ShardID) {
	if c.run.lastWait { // rule: PromiseFollowsMoves
		return c.updatePromise(shards)
	}
	return 0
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
	case !c.canWasteRuns(at):
		return false
	case c.history.writesVary: // rule: LearnWrites
		return true
	case c.options.IsRemote: // rule: RemoteCallKeepsFirstTurn
		return false
	default:
		return c.history.hotKeysFollow // rule: LearnKeys
	}
}

// canWasteRuns reports whether the call has the time for runs that fail.
func (c *Call) canWasteRuns(at Moment) bool {
	run := max(cmp.Or(c.history.usual.run, c.history.usual.total), c.history.lastRun) + 2*c.roundTrip
	if at.Deadline != 0 && at.Deadline-at.Now <= (optimisticRuns+1)*run { // rule: WasteNeedsTime
		return false
	}
	return !c.options.IsRenewal
}

// updatePromise sets lastWait for a read of some shards. Older transactions may be waiting for a run that has made that
// promise, so the run withdraws it before it waits elsewhere.
func (c *Call) updatePromise(shards []txn.ShardID) (renew txn.ShardID) {
	isElsewhere := func(r Reservation) bool { return r.Shard != shards[0] }
	c.run.lastWait = len(shards) == 1 && !slices.ContainsFunc(c.held, isElsewhere) // rule: PromiseLastWait
	switch {
	case c.run.lastWait:
		c.promisedTo = shards[0]
	case !c.run.wontWait && !slices.Contains(shards, c.promisedTo): // rule: PromiseIsWithdrawn
		renew = c.promisedTo
		c.promisedTo = 0
	}
	return renew
}

// AwaitedAt returns the shard at which older transactions may be waiting for the run, or 0. If the driver holds back
// a request, it must send that shard a renewal without Flags.LastWait. The shard cannot see such a wait, and the reads
// ahead of the request may be waiting for the run.
func (c *Call) AwaitedAt() txn.ShardID {
	if len(c.held) > 0 { // rule: HeldRunIsNotAwaited
		return c.promisedTo
	}
	return 0
}

// IsLearning reports whether a first run has given up its turn, and has not begun to commit.
func (c *Call) IsLearning() bool { return !c.isRetry() && c.run.unqueued && c.run.commitBegan == 0 }

// ExpectedConflict returns the key at which a learning run has given up its turn, if the run should skip its commit.
// Otherwise it returns "". shards is the number of shards of Keys.
//
// Such a commit would probably be rejected at one shard and prepared at another, where it aborts the runs that read its
// writes. In an overload, the calls that are later refused would waste most turns that way.
func (c *Call) ExpectedConflict(shards int, at Moment) string {
	if c.IsLearning() && shards > 1 && c.canWasteRuns(at) { // rule: LearnerSkipsCommit
		return c.history.lostAt
	}
	return ""
}

// SkippedCommit follows the BeginCommit of such a run. Its retry waits in the queues instead of backing off.
func (c *Call) SkippedCommit() { c.granted = true }

// PauseAfterLosses returns how long a call should leave the queues before its retry, if that is positive. Older calls
// that wait for another key arrive one by one, and each would waste one of its runs. The call keeps its priority, which
// a shard accepts again only while it is recent.
func (c *Call) PauseAfterLosses(at Moment) int64 {
	age := at.Now - c.PriorityTime()
	if !c.granted || c.retries < promptRetriesMax || age > ageMax || !c.canWasteRuns(at) { // rule: LoserPauses (true)
		return 0
	}
	if at.Deadline != 0 {
		age = min(age, c.timeToWait(at))
	}
	return min(age/pauseShare, pauseMax)
}

// ResumeFunction notes that the caller's code continues. It returns when to call CheckTurn, or 0. It ignores the
// Moment if the call holds no reservation.
func (c *Call) ResumeFunction(at Moment) (checkAt int64) {
	c.run.inFunction = true
	if len(c.held) == 0 {
		return 0
	}
	c.run.turnBegan = cmp.Or(c.run.turnBegan, at.Now)
	return c.turnEnd(at.Deadline)
}

// CheckTurn reports whether the function has outlasted its turn, so that the driver must release the reservations.
// Otherwise it returns when to check again, or 0. A late or extra call is harmless.
func (c *Call) CheckTurn(at Moment) (release bool, checkAt int64) {
	switch end := c.turnEnd(at.Deadline); {
	case !c.run.inFunction: // rule: TurnEndsOnlyInFunction
	case c.run.turnBegan == 0, end == 0:
	case at.Now >= end:
		release = true
	default:
		checkAt = end // the deadline has moved; rule: TurnFollowsDeadline
	}
	return release, checkAt
}

// turnEnd returns 0 if only the reservation's timeout limits the turn. Each retry gets twice the longest run so far,
// so the turn grows until it covers the function.
func (c *Call) turnEnd(deadline int64) (end int64) {
	length := c.history.usual.run
	if length == 0 { // rule: OwnRunLimitsTurn
		length = c.history.lastRun
	}
	if length > 0 { // rule: TurnEnds
		length *= turnFactor                    // rule: TurnAllowsVariation
		length += turnSlack                     // rule: TurnAllowsPause
		length = max(length, c.history.turnMin) // rule: TurnGrows
		end = c.run.turnBegan + length
	}
	if c.options.ExcludesFunction { // rule: TurnOutlastsExtendedDeadline
		return end
	}
	if deadline != 0 && (end == 0 || deadline < end) { // rule: TurnEndsAtDeadline
		return deadline
	}
	return end
}
