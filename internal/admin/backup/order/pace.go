package order

import (
	"time"

	"github.com/viewline/viewline/txn"
)

const (
	// PaceInterval is the least time between two samples of a Pace or a Chase.
	PaceInterval = 10 * time.Second
	// setbacksMax allows for a failover, a stall of the destination, or a burst of writes.
	setbacksMax = 3
)

// Backlog is what a backup lacks of the scanned keys.
type Backlog struct {
	Lag   txn.Timestamp // the distance from Copy.UpTo to the present
	Bytes int           // Copy.PendingBytes
}

// Pace decides whether a backup that is reading pending keys can catch up. It can while its lag or its pending keys
// fall. Neither suffices: the lag rises during the work on a burst, and the pending keys stay at their limit while the
// watch waits for room.
type Pace struct{ lag, bytes trend }

// NewPace starts from a first sample.
func NewPace(first Backlog) *Pace {
	return &Pace{lag: newTrend(uint64(first.Lag)), bytes: newTrend(uint64(first.Bytes))}
}

// Sample records the current backlog.
func (p *Pace) Sample(now Backlog) {
	p.lag.sample(uint64(now.Lag))
	p.bytes.sample(uint64(now.Bytes))
}

// IsTooSlow reports whether the backup should give up.
func (p *Pace) IsTooSlow() bool { return min(p.lag.setbacks, p.bytes.setbacks) >= setbacksMax }

// trend follows a quantity that should fall.
type trend struct {
	last, lowest uint64
	setbacks     int // samples without a fall, since the lowest
}

func newTrend(first uint64) trend { return trend{last: first, lowest: first} }

func (t *trend) sample(value uint64) {
	switch {
	case value < t.lowest:
		t.lowest, t.setbacks = value, 0
	case value >= t.last:
		t.setbacks++
	}
	t.last = value
}

// Chase decides whether the scan can end. It cannot if clients add keys ahead of it faster than it reads them, as at
// the tail of a queue. The zero value is ready for use.
type Chase struct {
	// These describe the time since the last sample.
	scanned, written int
	metOldKey        bool

	setbacks int // consecutive samples
}

// Scanned records a key of the scan. isNew means that it was written after the backup began.
func (c *Chase) Scanned(isNew bool) {
	c.scanned++
	c.metOldKey = c.metOldKey || !isNew
}

// Written records that clients have written a key ahead of the scan.
func (c *Chase) Written() { c.written++ }

// Sample ends an interval. It is a setback if the scan has read only new keys, and fewer than were written ahead of it.
func (c *Chase) Sample() {
	setbacks := 0
	if c.scanned > 0 && !c.metOldKey && c.written >= c.scanned {
		setbacks = c.setbacks + 1
	}
	*c = Chase{setbacks: setbacks}
}

// IsTooSlow reports whether the backup should give up.
func (c *Chase) IsTooSlow() bool { return c.setbacks >= setbacksMax }
