package waitqueue

import "time"

// TimePerConflict is the waiting time that counts as one more conflict when hot keys are ranked. Without it, a key with
// a few long waits would rank below keys with many harmless ones.
const TimePerConflict = 100 * time.Millisecond

// WaitTime measures one wait of a transaction for its turn, which can span several blockers and requests.
type WaitTime struct {
	Began, Ended time.Time
	// Key is the key that blocked the transaction for the longest interval.
	Key     string
	longest time.Duration
}

// Extend adds an interval in which a key blocked the transaction.
func (w *WaitTime) Extend(key string, from, to time.Time) {
	w.Ended = to
	if interval := to.Sub(from); interval > w.longest {
		w.Key, w.longest = key, interval
	}
}
