package turns

import (
	"cmp"
	"slices"
	"strings"

	"github.com/viewline/viewline/txn"
)

// callRecord is what a call has measured about itself, and what the profiles of its keys predict.
type callRecord struct {
	// keys are the first keys that the call has read, and usual the estimate of the first that has one.
	keys  []string
	usual work
	// firstRound counts those of the keys that the first read has asked for. laterReads is the time of the other reads
	// of the first run, and readsAreLong is set if a retry, which needs one round, would take less than half as long.
	firstRound   int
	laterReads   int64
	readsAreLong bool
	// lostAt is the key at which the first run has given up its turn.
	lostAt string
	// writesVary and readsFollow are set if they hold for the Estimate of any key.
	writesVary, readsFollow bool
	// usesIntents is set once a run has had a write intent.
	usesIntents bool
	// endedEarly is set if a run has returned an error, so that it has not shown its writes.
	endedEarly bool
	// contended is set once the call has had a reservation. Only such a call adds to the profiles.
	contended bool

	// waited is the call's total time in queues, and wait that of its current or last wait.
	waited, wait, longestWait int64
	// refusedAt is the shard at which a wait has used up the call's time, or 0.
	refusedAt txn.ShardID

	// lastRun is the duration of the last run that has reached its commit. lastTrips and writes belong to it too.
	lastRun, lastTrips           int64
	writes                       []txn.WriteEntry
	longestRun, secondLongestRun int64
	// transit is the longest time that a commit has needed to reach a shard.
	transit int64
	// readTrip is the time of the last read, without its wait.
	readTrip int64
	// clerkWork is the estimate of allKeys, if the call's own keys have none.
	clerkWork work

	firstKeys [2]string // the initial storage of keys
}

func (c *Call) addKeys(keys []string) {
	h := &c.record
	for _, key := range keys {
		if len(h.keys) == ProfiledKeysMax {
			break
		}
		if !slices.Contains(h.keys, key) {
			next := c.options.Profiles.Estimate(key)
			h.keys = append(h.keys, key)
			h.usual = cmp.Or(h.usual, next.work)
			h.writesVary = h.writesVary || next.writesVary
			h.readsFollow = h.readsFollow || next.readsFollow
		}
	}
	h.firstRound = cmp.Or(h.firstRound, len(h.keys))
	if h.usual.run == 0 { // rule: NewKeyHasClerksRun
		h.clerkWork = c.options.Profiles.Estimate(allKeys).work
	}
}

// refreshEstimate takes the calls into account that have ended during a wait.
func (c *Call) refreshEstimate() {
	c.record.usual = work{}
	for _, key := range c.record.keys {
		c.record.usual = cmp.Or(c.record.usual, c.options.Profiles.Estimate(key).work)
	}
}

// usualWork returns the estimate that limits turns and tries. It does not limit a wait, because the calls on other keys
// must not cause a refusal.
func (c *Call) usualWork() work {
	if c.record.usual.run == 0 {
		return c.record.clerkWork
	}
	return c.record.usual
}

// addRun adds a run that has reached its commit.
func (c *Call) addRun(took int64, writes []txn.WriteEntry) {
	if !c.isRetry() {
		c.record.readsAreLong = 2*c.record.laterReads > took+2*c.record.readTrip
	}
	c.record.lastRun = max(took, 1)
	c.record.lastTrips = c.run.function / max(c.record.readTrip, c.roundTrip, 1)
	c.record.writes = writes
	c.coverRun(took)
}

// coverRun makes the call's later turns long enough for a run. One that is longer than any timeout would block other
// calls in vain.
func (c *Call) coverRun(took int64) {
	if took > reservationMax { // rule: TurnIgnoresHopelessRun
		return
	}
	c.record.secondLongestRun = max(c.record.secondLongestRun, min(c.record.longestRun, took))
	c.record.longestRun = max(c.record.longestRun, took)
}

// CommitArrived notes how long a slow link has delayed a commit. The call's reservations must outlast that too, unless
// no timeout could.
func (c *Call) CommitArrived(transit int64) {
	if transit < reservationMax {
		c.record.transit = max(c.record.transit, transit)
	}
}

// FunctionFailed notes that a run has returned an error, before its reads are validated.
func (c *Call) FunctionFailed() { c.record.endedEarly = true }

// Outcome is how a call has ended.
type Outcome uint8

// The outcomes of a call.
const (
	Succeeded Outcome = iota
	OutOfTime         // it was refused, or has missed its deadline
	Failed
)

// End ends the call. It returns the shard at which a wait has used up the call's time, or 0.
func (c *Call) End(outcome Outcome, now int64) (refusedAt txn.ShardID) {
	if c.record.contended { // rule: SkipUncontended (true)
		c.addToProfiles(outcome, now)
	}
	return c.record.refusedAt
}

func (c *Call) addToProfiles(outcome Outcome, now int64) {
	h := &c.record
	sample := Sample{work: work{total: now - c.options.Began}, intended: h.usesIntents}
	sample.total -= h.longestWait // rule: TotalExcludesWait
	hadTurn := h.refusedAt == 0 || h.wait < h.longestWait
	switch {
	case outcome == OutOfTime && hadTurn: // rule: LateCallDoubles
		sample.total *= 2 // it needed more than it had left, by an unknown amount
	case outcome != Succeeded: // rule: OnlyCommittedRuns
		return
	default:
		sample.run = h.lastRun
		sample.trips = h.lastTrips
	}
	c.options.Profiles.Add(allKeys, sample)
	for i, key := range h.keys {
		sample.followed = h.readsAreLong && i < h.firstRound
		_, sample.written = slices.BinarySearchFunc(h.writes, key, func(w txn.WriteEntry, key string) int {
			return strings.Compare(w.OID, key)
		})
		c.options.Profiles.Add(key, sample)
	}
}
