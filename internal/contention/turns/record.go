package turns

import (
	"cmp"
	"slices"
	"strings"

	"github.com/viewline/viewline/txn"
)

// callRecord is what a call has measured about itself, and what the profiles of its keys predict.
type callRecord struct {
	// keys are the first keys that the call has read, and usual their estimate.
	keys  []string
	usual Estimate
	// firstRound counts those of the keys that the first read has asked for.
	firstRound int
	// lostAt is the key at which the call has last lost its turn: in its first run by giving up, or later by a
	// conflict.
	lostAt string
	// writesVary is set if only some calls write one of the keys, and hotKeysFollow if its calls go on to other hot
	// keys.
	writesVary, hotKeysFollow bool
	// usesIntents is set once a run has had a write intent.
	usesIntents bool
	// endedEarly is set if a run has returned an error, so that it has not shown its writes.
	endedEarly bool
	// contended is set once the call has had a reservation. Only such a call adds to the profiles.
	contended bool

	// waited is the call's total time in queues, and wait that of its current or last wait.
	waited, wait, longestWait int64
	// awaitsRetry is set during a wait that follows a rejected commit.
	awaitsRetry bool
	// refusedAt is the shard at which a wait has used up the call's time, or 0.
	refusedAt txn.ShardID

	// lastRun is the duration of the last run that has reached its commit, and writes are those of that run.
	lastRun    int64
	writes     []txn.WriteEntry
	longestRun int64 // of the runs that a timeout could cover
	turnMin    int64 // twice the longest run of all

	firstKeys [2]string // the initial storage of keys
}

// Keys returns the first keys that the call has read, up to ProfiledKeysMax.
func (c *Call) Keys() []string { return c.history.keys }

func (c *Call) addKeys(keys []string) {
	h := &c.history
	for _, key := range keys {
		if len(h.keys) == ProfiledKeysMax {
			break
		}
		if !slices.Contains(h.keys, key) {
			next := c.options.Profiles.Estimate(key)
			h.keys = append(h.keys, key)
			h.usual = h.usual.or(next)
			h.writesVary = h.writesVary || next.writesVary
			h.hotKeysFollow = h.hotKeysFollow || next.followedByHotKeys >= followedMin
		}
	}
	h.firstRound = cmp.Or(h.firstRound, len(h.keys))
}

// refreshEstimate takes the calls into account that have ended during a wait.
func (c *Call) refreshEstimate() {
	c.history.usual = Estimate{}
	for _, key := range c.history.keys {
		c.history.usual = c.history.usual.or(c.options.Profiles.Estimate(key))
	}
}

// addRun adds a run that has reached its commit.
func (c *Call) addRun(took int64, writes []txn.WriteEntry) {
	c.history.lastRun = max(took, 1)
	c.history.writes = writes
	c.history.awaitsRetry = false
	c.coverRun(took)
}

// coverRun makes the call's later turns long enough for a run. One that is longer than any timeout would block other
// calls in vain.
func (c *Call) coverRun(took int64) {
	c.history.turnMin = max(c.history.turnMin, 2*took)
	c.history.longestRun = max(c.history.longestRun, took)
	if c.history.longestRun > reservationMax { // rule: TimeoutIgnoresHopelessRun
		c.history.longestRun = 0
	}
}

// FunctionFailed notes that a run has returned an error, before its reads are validated.
func (c *Call) FunctionFailed() { c.history.endedEarly = true }

// IsContended reports whether the call has had a reservation. End has no effect otherwise.
func (c *Call) IsContended() bool {
	return c.history.contended // rule: SkipUncontended (true)
}

// Outcome is how a call has ended. The zero value is a commit.
type Outcome struct {
	Failed bool
	// Canceled is set if the caller has canceled it, and OutOfTime if it was refused or has missed its deadline.
	Canceled, OutOfTime bool
}

// End adds the call to the profiles of its keys.
func (c *Call) End(outcome Outcome, now int64) {
	h := &c.history
	switch {
	case !c.IsContended():
		return
	case outcome.Canceled: // rule: SkipCancelled
		return
	case outcome.OutOfTime && h.refusedAt != 0 && h.wait == h.longestWait: // it never had its turn; rule: SkipRefused
		return
	}
	sample := Sample{work: c.measure(outcome, now), intended: h.usesIntents}
	followed := slices.ContainsFunc(h.keys[h.firstRound:], c.isHot)
	writesAreUnknown := h.lastRun == 0 || (h.endedEarly && outcome.Failed && c.options.IsRemote)
	for i, key := range h.keys {
		sample.lost = key == h.lostAt
		sample.followed = followed && i < h.firstRound
		_, sample.written = slices.BinarySearchFunc(h.writes, key, func(w txn.WriteEntry, key string) int {
			return strings.Compare(w.OID, key)
		})
		if writesAreUnknown { // the call then confirms the estimate; rule: UnknownWritesAreNoReads
			sample.written = !c.options.Profiles.Estimate(key).IsRarelyWritten()
		}
		c.options.Profiles.Add(key, sample)
	}
}

// measure returns the work of a call that has ended.
func (c *Call) measure(outcome Outcome, now int64) work {
	measured := work{total: now - c.options.Began}
	measured.total -= c.history.longestWait // rule: TotalExcludesWait
	if outcome.OutOfTime {
		measured.total *= 2 // it needed more than it had left, by an unknown amount; rule: LateCallDoubles
	}
	switch {
	case outcome.Failed: // a function that waits for its own turn never commits; rule: OnlyCommittedRuns
	case c.history.lastRun > reservationMax: // rule: OnlyCoverableRuns
	default:
		measured.run = c.history.lastRun
	}
	return measured
}

// isHot reports whether this call or a recent one has lost its turn at a key.
func (c *Call) isHot(key string) bool {
	return key == c.history.lostAt || c.options.Profiles.Estimate(key).isHot // rule: OnlyHotKeysAreLearned (true)
}
