package clerk

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/txn"
)

// callRecord is what a call of Update has measured about itself, and what the profiles of its keys predict.
type callRecord struct {
	// keys are the first keys that the call has read, and usual their estimate.
	keys  []string
	usual estimate
	// firstRound counts those of the keys that the first read has asked for.
	firstRound int
	// lostAt is the key at which the call has last lost its turn: in its first run by giving up, or later by a conflict.
	lostAt string
	// writesVary is set if only some calls write one of the keys, and hotKeysFollow if its calls go on to other hot keys.
	writesVary, hotKeysFollow bool
	// usesIntents is set once a run has had a write intent.
	usesIntents bool
	// endedEarly is set if a run has returned an error, so that it has not shown its writes.
	endedEarly bool
	// contended is set once the call has had a reservation. Only such a call adds to the profiles.
	contended bool

	// waited is the call's total time in queues, and wait that of its current or last wait.
	waited, wait, longestWait time.Duration
	// awaitsRetry is set during a wait that follows a rejected commit.
	awaitsRetry bool
	// refusedAt is the shard at which a wait has used up the call's time, or 0.
	refusedAt txn.ShardID

	// lastRun is the duration of the last run that has reached its commit, and writes are those of that run.
	lastRun    time.Duration
	writes     []txn.WriteEntry
	longestRun time.Duration // of the runs that a timeout could cover
	turnMin    time.Duration // twice the longest run of all

	firstKeys [2]string // the initial storage of keys
}

func (c *callRecord) addKeys(profiles *profileTable, oids []string) {
	if c.keys == nil {
		c.keys = c.firstKeys[:0]
	}
	for _, oid := range oids {
		if len(c.keys) == profiledKeysMax {
			return
		}
		if !slices.Contains(c.keys, oid) {
			next := profiles.estimateFor(oid)
			c.keys, c.usual = append(c.keys, oid), c.usual.or(next) // rule: PreferWrittenKey
			c.writesVary = c.writesVary || next.writesVary
			c.hotKeysFollow = c.hotKeysFollow || next.followedByHotKeys >= followedMin
		}
	}
}

// refresh takes the calls into account that have ended during a wait.
func (c *callRecord) refresh(profiles *profileTable) {
	c.usual = estimate{}
	for _, key := range c.keys {
		c.usual = c.usual.or(profiles.estimateFor(key)) // rule: PreferLongerWork
	}
}

func (c *callRecord) addWait(waited time.Duration) {
	c.waited, c.wait = c.waited+waited, c.wait+waited
	c.longestWait = max(c.longestWait, c.wait)
}

// addRun adds a run that has reached its commit.
func (c *callRecord) addRun(took time.Duration, all content) {
	c.lastRun, c.writes, c.awaitsRetry = max(took, 1), all.writes, false
	c.coverRun(took)
}

// coverRun makes the call's later turns long enough for a run. One that is longer than any timeout would block other
// calls in vain.
func (c *callRecord) coverRun(took time.Duration) {
	c.longestRun, c.turnMin = max(c.longestRun, took), max(c.turnMin, 2*took)
	if c.longestRun > timeouts.ReservationMax { // rule: TimeoutIgnoresHopelessRun
		c.longestRun = 0
	}
}

// readsHotKeyLater reports whether the call has read a key, after its first read, at which a call has lost its turn.
func (c *callRecord) readsHotKeyLater(profiles *profileTable) bool {
	return slices.ContainsFunc(c.keys[c.firstRound:], func(key string) bool {
		return key == c.lostAt || profiles.estimateFor(key).isHot // rule: OnlyHotKeysAreLearned
	})
}

// recordEarlyEnd is called before the reads of a function that has failed are validated.
func (r *reservations) recordEarlyEnd() {
	if r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.history.endedEarly = true
	}
}

// beginWait is called before a retry waits for its turn.
func (r *reservations) beginWait() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history.wait, r.history.awaitsRetry, r.run.lastWait = 0, true, false // rule: RetryWaitHasNoPromise
}

// recordAdmission notes the shard at which the call begins.
func (r *reservations) recordAdmission(shard txn.ShardID) {
	if r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.run.firstShard = shard
	}
}

// recordCall adds a call that has ended to the profiles of its keys.
func (r *reservations) recordCall(ctx context.Context, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := &r.history
	if _, refused := errors.AsType[refusalError](err); refused && c.refusedAt != 0 {
		r.clerk.router.CountRefusal(uint32(c.refusedAt))
	}
	if !c.contended || errors.Is(ctx.Err(), context.Canceled) { // rule: SkipUncontended, SkipCancelled
		return
	}
	call := work{total: r.clerk.env.Now().Sub(r.began) - c.longestWait} // rule: TotalExcludesWait
	// rule: OnlyCommittedRuns, OnlyCoverableRuns
	if err == nil && c.lastRun <= timeouts.ReservationMax { // a function that waits for its own turn never commits
		call.run = c.lastRun
	}
	if ranOutOfTime(ctx, err) {
		if c.refusedAt != 0 && c.wait == c.longestWait { // it never had its turn; rule: SkipRefused
			return
		}
		call.total *= 2 // it needed more than it had left, by an unknown amount; rule: LateCallDoubles
	}
	followed := c.readsHotKeyLater(r.clerk.profiles)
	writesAreUnknown := c.lastRun == 0 || c.endedEarly && err != nil && r.isRemote()
	for i, key := range c.keys {
		access := keyAccess{intended: c.usesIntents, lost: key == c.lostAt, followed: followed && i < c.firstRound}
		_, access.written = slices.BinarySearchFunc(c.writes, key, func(w txn.WriteEntry, key string) int {
			return strings.Compare(w.OID, key)
		})
		if writesAreUnknown { // the call then confirms the estimate; rule: UnknownWritesAreNoReads
			access.written = !r.clerk.profiles.estimateFor(key).isRarelyWritten()
		}
		r.clerk.profiles.add(key, call, access)
	}
}
