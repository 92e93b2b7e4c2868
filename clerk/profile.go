package clerk

import (
	"hash/maphash"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/txn"
)

// The clerk cannot tell one function from another: wrappers and gateways pass all of them through the same code. So it
// learns from the calls that have used the same keys. A wrong estimate costs a retry or a refusal, never a wrong result.

const (
	// profileCalls is the number of calls that a profile remembers.
	profileCalls = 16
	// A clerk keeps the profiles of the profilesMax keys that it has used last, and at most twice as many.
	profilesMax = 1024
	// profiledKeysMax is the number of keys of one read or call that have profiles.
	profiledKeysMax = 64
	// A key is rarely written if fewer than rareWritesPercent of at least rareWritesCallsMin calls have written it.
	rareWritesPercent, rareWritesCallsMin = 30, 4
	// A first run expects to read more hot keys if followedMin of the calls that began with its key have done so.
	followedMin = 2
)

// work describes how long a call takes.
type work struct {
	// run is the time from the start of the last run to its commit, without waits.
	run time.Duration
	// total is the time of the whole call, with its retries, but without its longest wait.
	total time.Duration
}

// estimate is what the profile of a key predicts for the next call. The zero value means that nothing is known.
type estimate struct {
	work
	calls int
	// writesPercent is the share of the calls that have written the key.
	writesPercent int
	// followedByHotKeys counts those that have begun with it, and then read a key that isHot.
	followedByHotKeys int
	// isHot is set if a call has lost its turn at the key.
	isHot bool
	// writesVary is set if some calls have only read it, and others have written it without a write intent.
	writesVary bool
}

// keyAccess is how one call has used a key.
type keyAccess struct{ written, intended, lost, followed bool }

func (e estimate) isRarelyWritten() bool {
	return e.calls >= rareWritesCallsMin && e.writesPercent < rareWritesPercent
}

// or returns the estimate that says more about a call that reads both keys. That is the one of the key that is written
// more often: unrelated functions share the keys that they only read.
func (e estimate) or(other estimate) estimate {
	if e.total == 0 || other.total > 0 && other.writesPercent > e.writesPercent ||
		other.writesPercent == e.writesPercent && other.total > e.total {
		return other
	}
	return e
}

// profile has the last calls that have read a contended key.
type profile struct {
	estimate
	runs, totals                      [profileCalls]time.Duration
	written, intended, lost, followed uint16 // a bit for each call
	next                              int
}

// shift adds a bit, and drops the oldest.
func shift(history uint16, set bool) uint16 {
	if set {
		return history<<1 | 1
	}
	return history << 1
}

func (p *profile) add(call work, use keyAccess) {
	p.runs[p.next], p.totals[p.next], p.next = call.run, call.total, (p.next+1)%profileCalls
	p.written, p.lost = shift(p.written, use.written), shift(p.lost, use.lost)
	p.intended, p.followed = shift(p.intended, use.intended), shift(p.followed, use.followed)
	p.calls = min(p.calls+1, profileCalls)
	runs := p.runs
	if p.calls >= profileCalls/2 { // rule: IgnoreTwoStalls
		runs[slices.Index(runs[:], slices.Max(runs[:]))] = 0
	}
	p.run, p.total = secondLongest(&runs), secondLongest(&p.totals) // rule: IgnoreLongest, CoverSlowFunctions
	p.writesPercent = 100 * bits.OnesCount16(p.written) / p.calls
	p.writesVary = p.writesPercent < 100 && p.written&^p.intended != 0 // rule: IntentIsNoGuess
	p.followedByHotKeys, p.isHot = bits.OnesCount16(p.followed), p.lost != 0
}

// secondLongest covers the slowest of the functions that use a key regularly. No single call affects it.
func secondLongest(samples *[profileCalls]time.Duration) (second time.Duration) {
	longest := time.Duration(0)
	for _, sample := range samples {
		longest, second = max(longest, sample), max(second, min(longest, sample))
	}
	return second
}

// profileTable holds the profiles of a clerk, by the hash of their key. It is safe for concurrent use.
type profileTable struct {
	seed maphash.Seed
	mu   sync.Mutex
	// When recent is full, it replaces older.
	recent, older map[uint64]*profile
}

func newProfileTable() *profileTable {
	return &profileTable{seed: maphash.MakeSeed(), recent: map[uint64]*profile{}}
}

func (t *profileTable) estimateFor(key string) estimate {
	hash := maphash.String(t.seed, key)
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.recent[hash]; p != nil {
		return p.estimate
	}
	if p := t.older[hash]; p != nil {
		return p.estimate
	}
	return estimate{}
}

func (t *profileTable) add(key string, call work, use keyAccess) {
	hash := maphash.String(t.seed, key)
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.recent[hash]
	if p == nil {
		if p = t.older[hash]; p == nil {
			p = &profile{}
		}
		if len(t.recent) == profilesMax {
			t.older, t.recent = t.recent, map[uint64]*profile{}
		}
		t.recent[hash] = p
	}
	p.add(call, use)
}

// roundsAverage is the moving average of the rounds of reads in the calls that begin at a shard. It is at least 1. It
// is safe for concurrent use, but may then lose a sample.
type roundsAverage struct{ extraThousandths atomic.Int64 }

func (c *Clerk) roundsAt(shard txn.ShardID) *roundsAverage {
	return &c.rounds[int(shard)%len(c.rounds)]
}

func (a *roundsAverage) get() int { return 1 + int(a.extraThousandths.Load()+500)/1000 }

// add counts at most twice the average, so that a single long call does not delay the others.
func (a *roundsAverage) add(rounds int) {
	old := 1000 + a.extraThousandths.Load()
	if step := (min(1000*int64(rounds), 2*old) - old) / 8; step != 0 { // rule: RoundsAreCapped
		a.extraThousandths.Store(old - 1000 + step)
	}
}
