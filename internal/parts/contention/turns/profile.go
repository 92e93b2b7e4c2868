package turns

import "math/bits"

// The clerk cannot tell one function from another: wrappers and gateways pass all of them through the same code. So it
// learns from the calls that have used the same keys.

const (
	// profileCalls is the number of calls that a profile remembers.
	profileCalls = 16
	// A clerk keeps the profiles of the profilesMax keys that it has used last, and at most twice as many.
	profilesMax = 1024
	// ProfiledKeysMax is the number of keys of one read or call that have profiles.
	ProfiledKeysMax = 64
	// A key is rarely or usually written if the share of the calls that write it is outside these limits.
	rareWritesPercent, usualWritesPercent = 30, 75
	// oftenCallsMin is the number of calls from which a key is known to be contended.
	oftenCallsMin = 4
	// allKeys is no valid key. Its profile has all contended calls of the clerk.
	allKeys = ""
)

// work describes how long a call takes.
type work struct {
	// run is the time from the start of the last run to its commit, without waits.
	run int64
	// total is the time of the whole call, with its retries, but without its longest wait.
	total int64
	// trips is the part of run in the caller's code after the first read, in round trips.
	trips int64
}

// Estimate is what the profile of a key predicts for the next call. The zero value means that nothing is known.
type Estimate struct {
	work
	calls int
	// writesPercent is the share of the calls that have written the key.
	writesPercent int
	// readsFollow is set if a call has begun with the key, and then spent most of its first run in reads.
	readsFollow bool
	// writesVary is set if any guess about the next call's write would often be wrong.
	writesVary bool
}

// IsRarelyWritten reports whether most calls are known to only read the key.
func (e Estimate) IsRarelyWritten() bool { return e.calls > 0 && e.writesPercent < rareWritesPercent }

// IsOftenWritten reports whether the key is known to be contended, and not rarely written.
func (e Estimate) IsOftenWritten() bool { return e.calls >= oftenCallsMin && !e.IsRarelyWritten() }

// Sample is how one call has used a key. Of a call that was late, only the total is known.
type Sample struct {
	work
	written, intended, followed bool
}

// profile has the last calls that have read a contended key.
type profile struct {
	Estimate
	runs, totals                durations
	written, intended, followed uint16 // a bit for each of runs
}

// durations has the latest sample first.
type durations [profileCalls]int64

func (d *durations) add(sample int64) {
	copy(d[1:], d[:])
	d[0] = sample
}

// shift adds a bit, and drops the oldest.
func shift(history uint16, set bool) uint16 {
	if set {
		return history<<1 | 1
	}
	return history << 1
}

func (p *profile) add(sample Sample) {
	p.totals.add(sample.total)
	p.total = secondLongest(&p.totals) // rule: CoverSlowFunctions
	if sample.run == 0 {
		return
	}
	p.runs.add(sample.run)
	p.run = secondLongest(&p.runs) // rule: IgnoreLongest
	p.trips = sample.trips
	p.calls = min(p.calls+1, profileCalls)
	p.written = shift(p.written, sample.written)
	p.intended = shift(p.intended, sample.intended) // rule: IntentIsNoGuess
	p.followed = shift(p.followed, sample.followed)
	p.readsFollow = p.followed != 0
	p.writesPercent = 100 * bits.OnesCount16(p.written) / p.calls
	p.writesVary = p.IsOftenWritten() && p.writesPercent <= usualWritesPercent && p.written&^p.intended != 0
}

// secondLongest covers the slowest of the functions that use a key regularly. No single call affects it.
func secondLongest(samples *durations) (second int64) {
	longest := int64(0)
	for _, sample := range samples {
		second = max(second, min(longest, sample))
		longest = max(longest, sample)
	}
	return second
}

// Profiles is the ProfileTable that the calls of a clerk share. The driver hashes the keys and serializes the accesses.
type Profiles interface {
	Estimate(key string) Estimate
	Add(key string, sample Sample)
}

// ProfileTable holds the profiles of the keys that were used last, by their hashes. The zero value is empty.
type ProfileTable struct {
	// When recent is full, it replaces older.
	recent, older map[uint64]*profile
}

// Estimate returns the prediction for a key.
func (t *ProfileTable) Estimate(hash uint64) Estimate {
	if p := t.recent[hash]; p != nil {
		return p.Estimate
	}
	if p := t.older[hash]; p != nil {
		return p.Estimate
	}
	return Estimate{}
}

// Add adds a call to the profile of a key.
func (t *ProfileTable) Add(hash uint64, sample Sample) {
	p := t.recent[hash]
	if p == nil {
		if p = t.older[hash]; p == nil {
			p = &profile{}
		}
		if t.recent == nil || len(t.recent) == profilesMax {
			t.older = t.recent
			t.recent = map[uint64]*profile{}
		}
		t.recent[hash] = p
	}
	p.add(sample)
}
