package state

import (
	"math"
	"slices"

	"github.com/viewline/viewline/txn"
)

// In microseconds, like all times in this file.
const (
	// skewToleranceMicros is a harmless difference. The primary's own clock is used if it is this close to the range that the
	// other clocks allow. Timestamps that are ahead of the clock by this much stand still until it catches up.
	skewToleranceMicros = 10_000_000
	// stepMicrosMin is the smallest step of Time, so that rounding errors do not matter.
	stepMicrosMin = 1000
	// slower: Time runs slower by 1/slower while it is further ahead than nearby.
	slowdownRatio = 8
)

// Reading is a set of clock readings.
type Reading struct {
	// Steady is a monotonic time with any origin; changes of the machine's clock do not affect it.
	Steady int64
	// Own is the machine's clock: microseconds since the Unix epoch.
	Own int64
	// Earliest and Latest are confirmed by a majority of the members' clocks: a majority has reached Earliest, and a
	// majority has not passed Latest.
	Earliest, Latest int64
}

// Read returns a Reading. others are the known clocks of other members, in a group with this number of members.
func Read(steady, own int64, others []int64, members int) Reading {
	r := Reading{Steady: steady, Own: own, Earliest: math.MinInt64, Latest: math.MaxInt64}
	clocks := append([]int64{own}, others...)
	majority := max(members, len(clocks))/2 + 1
	if len(clocks) >= majority {
		slices.Sort(clocks)
		r.Earliest, r.Latest = clocks[len(clocks)-majority], clocks[majority-1]
	}
	return r
}

// Time is the time that timestamps follow while a replica leads. It never goes back. The package comment has the
// rules.
type Time struct {
	now, steady int64
	// markReachedAt is the steady time at which the clock reaches the inherited mark.
	markReachedAt int64
}

// Begin starts from the inherited mark, or from the clocks if there is no mark yet.
func (t *Time) Begin(mark txn.Timestamp, r Reading) {
	clock := max(min(max(r.Own, r.Earliest), r.Latest), 0)
	t.now, t.steady = int64(mark.Millis())*1000, r.Steady
	if mark == 0 {
		t.now = clock
	}
	t.markReachedAt = r.Steady + min(t.now-clock, headroomMillisMax*1000)
}

// Early returns for how many more microseconds the inherited mark is in the future. Until then the primary must not issue a
// timestamp, which would expire keys early, nor raise the mark, which would lengthen the wait of its successor. A mark that is
// further ahead than any primary sets it comes from a wrong clock, and is not waited for in full.
func (t *Time) Early(r Reading) int64 { return max(t.markReachedAt-r.Steady, 0) }

// Millis returns the time in milliseconds since the Unix epoch.
func (t *Time) Millis(r Reading) uint64 {
	if elapsed := r.Steady - t.steady; elapsed >= stepMicrosMin {
		t.steady = r.Steady
		t.advance(elapsed, r)
	}
	return uint64(t.now) / 1000
}

func (t *Time) advance(elapsed int64, r Reading) {
	expected := t.now + elapsed
	clock := min(max(expected, r.Earliest), r.Latest)
	if r.Own-clock <= skewToleranceMicros && clock-r.Own <= skewToleranceMicros {
		clock = r.Own
	}
	switch {
	case clock >= t.now:
		t.now = clock
	case t.now-clock > skewToleranceMicros:
		t.now = expected - elapsed/slowdownRatio
	default: // the clock catches up soon
	}
}
