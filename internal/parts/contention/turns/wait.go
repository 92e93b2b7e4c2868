package turns

import "github.com/viewline/viewline/internal/base/timeouts"

const (
	// A call keeps 1/marginShare of its time for work that takes longer than usual.
	marginShare = 10
	// A gain of time is small below a quarter of the wait, and smallGainMax.
	smallGainMax = 100 * millisecond
	// silencePercent is the share of a call's time after a shard's last response for which that shard may be silent. One
	// that works responds to a blocked request within half of that time.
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
	kept += b.Work                  // rule: LeaveTimeForWork
	kept += b.Timeout / marginShare // rule: Margin
	kept = min(kept, b.Timeout*3/4) // rule: SomeTimeToWait
	return kept
}

// timeToWait returns how much longer a call with a deadline may wait for its turn. A first run expects the work of
// other calls, and a retry that of its last run.
func (c *Call) timeToWait(at Moment) int64 {
	expected := c.record.usual
	if c.record.lastRun > 0 { // rule: RetryExpectsOwnRun
		expected = work{run: c.record.lastRun, total: c.record.lastRun + 2*c.roundTrip}
	}
	if c.options.ExcludesFunction { // rule: WaitExcludesFunction
		expected.total = max(expected.total-expected.run, 0)
	}
	remaining := at.Deadline - at.Now
	return remaining - Budget{Timeout: remaining + c.record.waited, Work: expected.total}.Kept()
}

// BeginWait notes that a rejected call waits for its turn. It has no effect unless Rejection.IsGranted holds.
func (c *Call) BeginWait() (isGranted bool) {
	if c.granted {
		c.record.wait = 0
		c.updatePromise(c.heldShards())
	}
	return c.granted
}

// AfterWait continues that wait. It ends unless the step has keys, for which the requests are sent again.
func (c *Call) AfterWait(blocked Blockage, waited int64, at Moment) Step {
	c.Waited(waited)
	switch {
	case !blocked.Found():
		return Step{}
	case c.waitsAgain(blocked, at):
		return Step{Read: AllKeys}
	default:
		return Step{Refuse: true, Waited: c.record.waited}
	}
}

// Waited excludes a wait from the duration of the run and its turn.
func (c *Call) Waited(duration int64) {
	c.record.waited += duration
	c.record.wait += duration
	c.record.longestWait = max(c.record.longestWait, c.record.wait)
	c.run.began += duration   // rule: RunExcludesWaits
	if c.run.turnBegan != 0 { // rule: TurnExcludesWaits
		c.run.turnBegan += duration
	}
}

// waitsAgain reports whether blocked requests are sent again. Otherwise the call is refused.
func (c *Call) waitsAgain(blocked Blockage, at Moment) bool {
	c.refreshEstimate() // rule: RefreshEstimate
	if at.Deadline == 0 || c.isWorthWaiting(blocked.HotKey == nil, c.timeToWait(at)) {
		return true
	}
	c.record.refusedAt = blocked.Shard
	return false
}

func (c *Call) isWorthWaiting(isQueued bool, left int64) bool {
	least := millisecond
	if isQueued {
		return left >= least
	}
	// It would return ahead of the call whose turn it is.
	least = max(least, min(c.record.waited/4, smallGainMax)) // rule: SmallGainDoesNotResume
	return left >= least                                     // rule: WaitResumes
}

// ShardSilent notes for how long a shard has not responded. It returns how much longer a retry waits for that shard,
// which it may no longer need.
func (c *Call) ShardSilent(silence int64, at Moment) (left int64) {
	timeout := int64(timeouts.Unreachable)
	if at.Deadline != 0 { // rule: SilenceFollowsDeadline
		timeout = min(timeout, (at.Deadline-at.Now+silence)/100*silencePercent)
	}
	return max(timeout, 0) + c.roundTrip + millisecond - silence
}
