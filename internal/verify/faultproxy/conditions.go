package faultproxy

import (
	"math/rand/v2"
	"time"
)

// Conditions are the conditions of a link. The zero value transmits everything immediately.
type Conditions struct {
	// Cut: all connections are reset, including new ones.
	Cut bool
	// Forward is the direction from the client to the target, and Backward the opposite one.
	Forward, Backward Condition
}

// Condition is the condition of one direction of a link.
type Condition struct {
	// Delay applies to all data. Jitter is the largest additional delay, which is chosen for each chunk. The order of
	// the data is preserved.
	Delay, Jitter time.Duration
	// BytesPerSecond limits the rate of each connection; 0 means no limit.
	BytesPerSecond int
	// Hold buffers the data until the condition ends.
	Hold bool
	// Discard drops the data without the sender noticing. The connection is reset when this condition ends.
	Discard bool
	// CorruptEvery is the average number of bytes after which one is altered; 0 means none. The connection is reset
	// when this condition ends.
	CorruptEvery int
}

// damages reports whether data on a connection may be lost or altered.
func (c Condition) damages() bool { return c.Discard || c.CorruptEvery > 0 }

// The ranges of Slow. A protocol with timeouts of about one second still works with them.
const (
	slowDelayMax     = 60 * time.Millisecond
	slowJitterMax    = 40 * time.Millisecond
	slowBytesMin     = 64 << 10
	slowBytesMax     = 1 << 20
	corruptEveryMin  = 256
	corruptEveryMax  = 16 << 10
	slowOneWayChance = 3 // one link in this many is slow in one direction only
)

// Slow returns random conditions of a slow link, sometimes slow in one direction only.
func Slow(random *rand.Rand) Conditions {
	draw := func() Condition {
		return Condition{
			Delay:          time.Millisecond + time.Duration(random.Int64N(int64(slowDelayMax))),
			Jitter:         time.Duration(random.Int64N(int64(slowJitterMax))),
			BytesPerSecond: slowBytesMin + random.IntN(slowBytesMax-slowBytesMin),
		}
	}
	if random.IntN(slowOneWayChance) == 0 {
		return Conditions{Forward: draw()}
	}
	return Conditions{Forward: draw(), Backward: draw()}
}

// Corrupting returns random conditions of a link that occasionally alters a byte, in both directions.
func Corrupting(random *rand.Rand) Conditions {
	draw := func() Condition {
		return Condition{CorruptEvery: corruptEveryMin + random.IntN(corruptEveryMax-corruptEveryMin)}
	}
	return Conditions{Forward: draw(), Backward: draw()}
}
