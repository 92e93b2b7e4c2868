package turns

import (
	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/txn"
)

const (
	// A call keeps 1/marginShare of its time, and at most marginMax, for work that takes longer than usual.
	marginShare = 10
	marginMax   = 100 * millisecond
	// silencePercent is the share of a call's remaining time for which a shard may be silent. One that works responds
	// to a blocked request within half of that time.
	silencePercent = 62
)

// Budget is the time of a call with a deadline.
type Budget struct {
	// Timeout is the time from the start of a wait to the deadline.
	Timeout int64
	// Work is the time that the call expects to need after the wait.
	Work int64
}

// Kept returns how long before the deadline the wait must end. It may always take a quarter of the time, because the
// estimate of the work comes from other calls.
func (b Budget) Kept() (kept int64) {
	margin := b.Timeout
	margin /= marginShare           // rule: MarginIsAShare
	margin = min(margin, marginMax) // rule: MarginIsBounded
	kept += b.Work                  // rule: LeaveTimeForWork
	kept += margin                  // rule: Margin
	kept = min(kept, b.Timeout*3/4) // rule: SomeTimeToWait
	return kept
}

// timeToWait returns how much longer a call with a deadline may wait for its turn. A first run expects the work of
// other calls, and a retry that of its last run.
func (c *Call) timeToWait(at Moment) int64 {
	expected := c.history.usual.work
	switch {
	case c.run.commitBegan != 0 && !c.history.awaitsRetry: // rule: CommitNeedsARoundTrip
		expected = work{total: c.roundTrip}
	case c.history.lastRun > 0: // rule: RetryExpectsOwnRun
		expected = work{run: c.history.lastRun, total: c.history.lastRun + 2*c.roundTrip}
	}
	if c.options.ExcludesFunction { // rule: WaitExcludesFunction
		expected.total = max(expected.total-expected.run, 0)
	}
	remaining := at.Deadline - at.Now
	return remaining - Budget{Timeout: remaining + c.history.waited, Work: expected.total}.Kept()
}

// BeginWait notes that a retry waits for its turn before it runs.
func (c *Call) BeginWait() {
	c.history.wait = 0
	c.history.awaitsRetry = true // rule: RetryNeedsARun
	c.run.lastWait = false       // rule: RetryWaitHasNoPromise
}

// Waited excludes a wait from the duration of the run, its turn and its commit.
func (c *Call) Waited(duration int64) {
	c.history.waited += duration
	c.history.wait += duration
	c.history.longestWait = max(c.history.longestWait, c.history.wait)
	c.run.began += duration   // rule: RunExcludesWaits
	if c.run.turnBegan != 0 { // rule: TurnExcludesWaits
		c.run.turnBegan += duration
	}
	if c.run.commitBegan != 0 {
		c.run.commitBegan += duration
	}
}

// TotalWait returns the call's time in queues.
func (c *Call) TotalWait() int64 { return c.history.waited }

// WaitAction is what the driver does about a blocked round of requests.
type WaitAction uint8

// The results of CheckWait.
const (
	Repeat  WaitAction = iota // send the requests again
	Release                   // release the reservations, and continue without a turn
	Refuse                    // fail, because the call could not finish in time
)

// CheckWait decides about a round of requests that older transactions have blocked at a shard. hotKey is the key from
// whose queue the shard has removed the call, or nil if the call is still queued.
//
// Only the shard ends a wait, because a call that left on its own could hold the key until its release has arrived. A
// shard of an earlier release does not, and reports an overdue request as blocked.
func (c *Call) CheckWait(shard txn.ShardID, hotKey []byte, at Moment) WaitAction {
	if hotKey != nil && c.run.wontWait {
		c.history.lostAt = string(hotKey)
		return Release
	}
	c.refreshEstimate() // rule: RefreshEstimate
	if at.Deadline == 0 || c.waitsAgain(hotKey == nil, c.timeToWait(at)) {
		return Repeat
	}
	c.history.refusedAt = shard
	return Refuse
}

func (c *Call) waitsAgain(isQueued bool, left int64) bool {
	least := millisecond
	switch {
	case !isQueued: // it would return ahead of the call whose turn it is
		least = max(least, min(c.history.waited/4, marginMax)) // rule: SmallGainDoesNotResume
		return left >= least                                   // rule: WaitResumes
	case !c.run.isOverdue: // rule: ShardEndsWait
		return true
	default:
		return left >= least // rule: OlderShardIsLeft (true)
	}
}

// RefusedAt returns the shard at which a wait has used up the call's time, or 0.
func (c *Call) RefusedAt() txn.ShardID { return c.history.refusedAt }

// PostponesRefusal reports whether a call that was refused before its retry runs once more, because the function may no
// longer need the key. It does if a run like the last one could commit in time.
func (c *Call) PostponesRefusal(at Moment) bool {
	return at.Deadline-at.Now > c.history.lastRun+c.roundTrip // rule: RefusalIsPostponed
}

// SilenceTimeout returns how long a retry waits for a silent shard that it may no longer need.
func (c *Call) SilenceTimeout(at Moment) int64 {
	timeout := int64(timeouts.Unreachable)
	if at.Deadline != 0 { // rule: SilenceFollowsDeadline
		timeout = min(timeout, (at.Deadline-at.Now)/100*silencePercent)
	}
	return max(timeout, 0) + c.roundTrip + millisecond
}
