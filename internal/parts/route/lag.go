package route

import (
	"time"

	"github.com/viewline/viewline/internal/base/pace"
	"github.com/viewline/viewline/txn"
)

// Lag returns how far timestamps have fallen behind real time, as of the newest one that a server has sent.
func (r *Router) Lag() pace.Lag {
	if lag := r.lag.Load(); lag != nil {
		return *lag
	}
	return pace.Lag{}
}

// recordLag records the lag in a response. asOf is the timestamp that the coordinator has issued with it, or 0.
// Responses arrive in any order, so only one from after the known lag may replace that.
func (r *Router) recordLag(lag pace.Lag, asOf txn.Timestamp) {
	for {
		stored := r.lag.Load()
		var known pace.Lag
		if stored != nil {
			known = *stored
		}
		next := lag
		if asOf <= known.Until {
			next = lag.Union(known)
		}
		if next == known || r.lag.CompareAndSwap(stored, new(next)) {
			return
		}
	}
}

// PastTimestamp returns a timestamp that is at or above all that had been issued at a time, and not above the last one
// that is known. It returns 0 if no known timestamp was requested since that time.
func (r *Router) PastTimestamp(at time.Time) txn.Timestamp {
	last := r.last.Load()
	if last == nil || last.requested.Before(at) {
		return 0
	}
	elapsed := max(last.requested.Sub(at)-pace.Resolution, 0)
	past := pace.EndOfMillisecond(last.timestamp.Before(uint64(elapsed.Milliseconds())))
	return min(last.lag.Correct(past), last.timestamp)
}
