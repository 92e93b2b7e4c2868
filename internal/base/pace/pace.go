// Package pace finds the timestamp of a past moment.
//
// Subtracting an age from a timestamp works only if timestamps have kept pace with real time since. They do not while
// they are ahead of the coordinator's clocks. The coordinator's primary measures that with a Tracker, and sends the
// resulting Lag with each timestamp. Only monotonic clocks are involved.
package pace

import (
	"math"
	"slices"
	"time"

	"github.com/viewline/viewline/txn"
)

const (
	// Resolution is the largest delay that a Lag leaves out. It covers the rounding of the coordinator's time.
	Resolution = 2 * time.Millisecond
	// Unknown is the Lag.Millis of a delay that was not measured.
	Unknown = math.MaxUint32
	// forgetAfter exceeds the longest history of a shard, so no snapshot is affected by an older delay.
	forgetAfter = 25 * time.Hour
	// periodsMax bounds the memory of a Tracker.
	periodsMax = 16
)

// Lag says that timestamps have fallen behind real time by at most Millis, and have kept pace since they passed Until.
// The zero value means that they have always kept pace.
type Lag struct {
	Until  txn.Timestamp
	Millis uint32
}

// Correct takes a past timestamp that was computed by subtraction. It returns one that is at or above all that had been
// issued at that moment.
func (l Lag) Correct(past txn.Timestamp) txn.Timestamp {
	if past >= l.Until {
		return past
	}
	return past + min(l.Until-past, txn.TimestampAt(uint64(l.Millis)))
}

// Union returns a Lag that corrects at least as much as both.
func (l Lag) Union(other Lag) Lag {
	return Lag{Until: max(l.Until, other.Until), Millis: max(l.Millis, other.Millis)}
}

// EndOfMillisecond returns the last timestamp with the same milliseconds.
func EndOfMillisecond(ts txn.Timestamp) txn.Timestamp { return ts | (txn.TimestampAt(1) - 1) }

// Tracker compares the timestamps of one primary with its monotonic clock.
type Tracker struct {
	inherited Lag
	// periods are in the order of time, and their offsets descend. Invariant: no observation has a higher offset or a
	// higher timestamp than its period.
	periods []period
}

// period is a time in which timestamps kept pace.
type period struct {
	offset int64 // of the timestamps from the monotonic clock, in microseconds
	until  txn.Timestamp
}

// NewTracker returns a Tracker that continues from the Lag of earlier primaries.
func NewTracker(inherited Lag) *Tracker { return &Tracker{inherited: inherited} }

// Observe records that timestamps have reached ts at a monotonic time, and returns the Lag as of then.
func (t *Tracker) Observe(ts txn.Timestamp, steadyMicros int64) Lag {
	current := period{offset: int64(ts.Millis())*1000 - steadyMicros, until: EndOfMillisecond(ts)}
	if len(t.periods) == 0 && t.inherited != (Lag{}) {
		offset := current.offset + int64(t.inherited.Millis)*1000
		t.periods = append(t.periods, period{offset: offset, until: t.inherited.Until})
	}
	t.add(current)
	for t.periods[0].until < ts.Before(uint64(forgetAfter.Milliseconds())) {
		t.periods = slices.Delete(t.periods, 0, 1)
	}
	last := len(t.periods) - 1
	if last == 0 {
		return Lag{}
	}
	millis := (t.periods[0].offset - t.periods[last].offset + 999) / 1000
	return Lag{Until: t.periods[last-1].until, Millis: uint32(min(millis, Unknown))}
}

// add appends a period. It absorbs those that it is not behind, so a delay that was made up leaves no trace.
func (t *Tracker) add(current period) {
	if len(t.periods) > 0 {
		current.until = max(current.until, t.periods[len(t.periods)-1].until)
	}
	reached := current.offset + Resolution.Microseconds()
	for len(t.periods) > 0 && t.periods[len(t.periods)-1].offset <= reached {
		current.offset = max(current.offset, t.periods[len(t.periods)-1].offset)
		t.periods = t.periods[:len(t.periods)-1]
	}
	t.periods = append(t.periods, current)
	if len(t.periods) > periodsMax {
		t.periods[1].offset = t.periods[0].offset
		t.periods = slices.Delete(t.periods, 0, 1)
	}
}
