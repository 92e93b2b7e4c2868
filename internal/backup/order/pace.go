package order

import (
	"time"

	"github.com/viewline/viewline/txn"
)

const (
	// PaceInterval is the least time between two samples of a Pace.
	PaceInterval = 10 * time.Second
	// setbacksMax allows for a failover, a stall of the destination, or a burst of writes.
	setbacksMax = 3
)

// Pace decides whether a backup that is reading pending keys can catch up. Its lag is the distance from Copy.UpTo to
// the present. The oldest changes are read first, so the lag falls whenever the backup is faster than the changes.
type Pace struct {
	last, lowest txn.Timestamp // lags
	setbacks     int           // samples without a fall, since the lowest lag
}

// NewPace starts from a first sample.
func NewPace(lag txn.Timestamp) *Pace { return &Pace{last: lag, lowest: lag} }

// Sample records the current lag.
func (p *Pace) Sample(lag txn.Timestamp) {
	switch {
	case lag < p.lowest:
		p.lowest, p.setbacks = lag, 0
	case lag >= p.last:
		p.setbacks++
	}
	p.last = lag
}

// IsTooSlow reports whether the backup should give up.
func (p *Pace) IsTooSlow() bool { return p.setbacks >= setbacksMax }
