package route

import (
	"time"

	"github.com/viewline/viewline/txn"
)

// clockReading is the clock of a coordinator replica, or 0, and when it was received.
type clockReading struct {
	millis   uint64
	received time.Time
}

// EstimateTimestamp returns the timestamp of a point in time by the clock of a coordinator replica, which need not have a primary.
// The estimate may not have been issued. It is 0 if no clock is known, or if it would exceed Bound.
func (r *Router) EstimateTimestamp(at time.Time) txn.Timestamp {
	clock := r.clock.Load()
	if clock == nil || clock.millis == 0 {
		return 0
	}
	millis := max(int64(clock.millis)+at.Sub(clock.received).Milliseconds(), 1)
	if uint64(millis) > r.Bound().Millis() {
		return 0
	}
	return txn.TimestampAt(uint64(millis))
}
