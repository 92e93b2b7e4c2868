package order

import "time"

const (
	// idleSampleInterval is how long a scan runs without a limit before it looks for clients again.
	idleSampleInterval = 50 * time.Millisecond
	// busySampleInterval is how long the limit applies after a client has been seen. A client that sends a request at
	// least this often never meets a scan without the limit.
	busySampleInterval = time.Second
)

// Throttle decides when a scan may continue. Its rate applies unless the last sample has found the cluster idle.
//
// There is no pace in between. Each page delays the requests that arrive while it is read, so a faster scan delays a
// larger share of them, however few they are.
type Throttle struct {
	rate       int64     // in bytes per second; 0 is no limit
	due        time.Time // when the bytes so far are paid for
	isIdle     bool
	nextSample time.Time
}

// NewThrottle returns a Throttle that applies a rate, in bytes per second, until its first sample. 0 is no limit.
func NewThrottle(rate int64) *Throttle { return &Throttle{rate: rate} }

// Resume records that the scan continues. The time in which it has not run earns no burst.
func (t *Throttle) Resume(now time.Time) {
	if t.due.Before(now) {
		t.due = now
	}
}

// NeedsSample reports whether Sample is due before the next Charge.
func (t *Throttle) NeedsSample(now time.Time) bool { return !now.Before(t.nextSample) }

// Sample records whether the cluster has been idle since the last sample.
func (t *Throttle) Sample(now time.Time, isIdle bool) {
	t.isIdle = isIdle
	t.nextSample = now.Add(busySampleInterval)
	if isIdle {
		t.nextSample = now.Add(idleSampleInterval)
	}
}

// Charge records that the scan has read some bytes, and returns how long it must pause.
func (t *Throttle) Charge(now time.Time, bytes int) time.Duration {
	if t.isIdle || t.rate == 0 {
		t.due = now
		return 0
	}
	t.due = t.due.Add(time.Duration(float64(bytes) / float64(t.rate) * float64(time.Second)))
	return max(t.due.Sub(now), 0)
}
