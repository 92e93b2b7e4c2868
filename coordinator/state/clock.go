package state

import (
	"math"
	"slices"

	"github.com/viewline/viewline/txn"
)

// In microseconds, like all times in this file.
const (
	// skewToleranceMicros is the clock skew that is harmless. The primary uses its own clock if that is this close to
	// the range that the majority confirms. Timestamps that are at most this far ahead pause until the clock catches
	// up.
	skewToleranceMicros = 10_000_000
	// stepMicrosMin is the smallest step of Time, so that rounding errors do not matter.
	stepMicrosMin = 1000
	// Time runs slower by 1/slowdownRatio while it is further ahead than skewToleranceMicros.
	slowdownRatio = 8
)

// Reading is a set of clock readings.
type Reading struct {
	// steady is a monotonic time with any origin; changes of the machine's clock do not affect it.
	steady int64
	// Own is the machine's clock: microseconds since the Unix epoch.
	Own int64
	// Earliest and Latest are confirmed by a majority of the members' clocks: a majority has reached Earliest, and a
	// majority has not passed Latest.
	Earliest, Latest int64
}

// Read returns the Reading for a group with this number of members. others are the other members' clocks, as far as
// they are known.
func Read(steady, own int64, others []int64, members int) Reading {
	r := Reading{steady: steady, Own: own, Earliest: math.MinInt64, Latest: math.MaxInt64}
	clocks := append([]int64{own}, others...)
	majority := max(members, len(clocks))/2 + 1
	if len(clocks) >= majority {
		slices.Sort(clocks)
		r.Earliest, r.Latest = clocks[len(clocks)-majority], clocks[majority-1]
	}
	return r
}

// Time is the clock that timestamps follow while a replica is the primary. It never goes back. The package comment
// describes how it follows the members' clocks.
type Time struct {
	now, steady int64
	// markReachedAt is the monotonic time at which the clock reaches the inherited high-water mark.
	markReachedAt int64
}

// Begin starts from the inherited high-water mark, or from the clocks if there is none yet.
func (t *Time) Begin(mark txn.Timestamp, r Reading) {
	clock := max(min(max(r.Own, r.Earliest), r.Latest), 0)
	t.now, t.steady = int64(mark.Millis())*1000, r.steady
	if mark == 0 {
		t.now = clock
	}
	t.markReachedAt = r.steady + min(t.now-clock, headroomMillisMax*1000)
	t.advance(0, r)
}

// Resume is Begin from a timestamp that has been issued. Continuing there expires no key early, so it needs no wait.
func (t *Time) Resume(last txn.Timestamp, r Reading) {
	t.Begin(last, r)
	t.markReachedAt = r.steady
}

// MicrosToMark returns the microseconds until the clock reaches the inherited high-water mark. Until then the primary must
// neither issue a timestamp, which would expire keys early, nor raise the mark, which would lengthen its successor's
// wait. The wait is capped at the largest headroom: a mark further ahead comes from a wrong clock.
func (t *Time) MicrosToMark(r Reading) int64 { return max(t.markReachedAt-r.steady, 0) }

// Millis returns the time in milliseconds since the Unix epoch.
func (t *Time) Millis(r Reading) uint64 {
	if elapsed := r.steady - t.steady; elapsed >= stepMicrosMin {
		t.steady = r.steady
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
