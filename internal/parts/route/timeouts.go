package route

import (
	"sync"
	"time"

	"github.com/viewline/viewline/internal/base/timeouts"
)

// A paused primary keeps its connections open without responding, and an overloaded one responds late. The request
// timeout therefore adapts to the group's response times, like TCP's retransmission timer (RFC 6298). With a fixed
// timeout, a slow group would receive endless retries and its responses would always arrive too late.
const (
	timeoutMax = 16 * time.Second
	// timeoutPerMiB is added for the work of a group on a large request, which it replicates and syncs.
	timeoutPerMiB = 250 * time.Millisecond
	// sampleBytesMax is the size of the largest request whose response time is an RTT sample.
	sampleBytesMax = 64 << 10
)

// rttEstimator derives a group's request timeout from its response times. It has no clock.
type rttEstimator struct {
	smoothed, jitter time.Duration // of the response times; 0 before the first
	current          time.Duration // lower values count as timeouts.RequestMin
	raised           int64         // when current was last doubled
	heldUntil        int64         // responses do not lower current before then
}

// timeout returns the timeout for a request of this size.
func (e *rttEstimator) timeout(bytes int) time.Duration {
	return max(e.current, timeouts.RequestMin) + time.Duration(bytes)*timeoutPerMiB/(1<<20)
}

// observe adds the time of a response that has arrived now.
func (e *rttEstimator) observe(took time.Duration, now int64) {
	if e.smoothed == 0 {
		e.smoothed, e.jitter = took, took/2
	} else {
		e.jitter += ((e.smoothed - took).Abs() - e.jitter) / 4
		e.smoothed += (took - e.smoothed) / 8
	}
	estimate := min(e.smoothed+4*e.jitter, timeoutMax)
	if now >= e.heldUntil {
		e.current = estimate
		return
	}
	e.current = max(e.current, estimate)
	if took > e.current/4 { // the long timeout is still needed
		e.hold(now)
	}
}

// hold keeps the timeout long enough for a request to be sent and answered. A primary with a slow disk answers reads
// quickly. They would undo each backOff before a write could succeed and show its response time.
func (e *rttEstimator) hold(now int64) { e.heldUntil = now + 2*int64(e.current) }

// backOff doubles the timeout after a request has timed out. Requests sent before the last doubling say nothing about
// the new timeout.
func (e *rttEstimator) backOff(asked, now int64) {
	if e.raised != 0 && asked <= e.raised {
		return
	}
	e.current, e.raised = min(2*max(e.current, timeouts.RequestMin), timeoutMax), now
}

// minRTTWindow is how long a sample counts at least; it counts for at most twice as long.
const minRTTWindow = time.Minute

// MinRTT is a windowed minimum of round-trip times. It estimates network distance, since most samples also include
// queueing. The zero value is ready, and it is safe for concurrent use.
type MinRTT struct {
	mu                sync.Mutex
	since             time.Time
	previous, current time.Duration // the minimum of each window, or 0
}

// Add adds a sample.
func (r *MinRTT) Add(now time.Time, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rotate(now)
	if took = max(took, 1); r.current == 0 || took < r.current {
		r.current = took
	}
}

// At returns the recent minimum, or 0 if there is no recent sample.
func (r *MinRTT) At(now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rotate(now)
	if r.previous == 0 || r.current == 0 {
		return max(r.previous, r.current)
	}
	return min(r.previous, r.current)
}

// rotate starts a new window when the current one has ended. The caller holds the lock.
func (r *MinRTT) rotate(now time.Time) {
	passed := now.Sub(r.since)
	if passed < minRTTWindow {
		return
	}
	r.previous = r.current
	if passed >= 2*minRTTWindow {
		r.previous = 0
	}
	r.since, r.current = now, 0
}

// connectGrowthMax limits a connect timeout to this multiple of Options.ConnectTimeout. Requests wait that long for an address that
// drops all packets, unless the map names another one. The default allows a lookup that takes 5 s, which is how long a
// resolver waits before it asks its second name server.
const connectGrowthMax = 8

// connectTimeouts adapts the connect timeout to the network. Connecting takes four round trips with TLS, so a timeout that detects
// a dead node quickly on a local network is too short for a distant client. An address's timeout doubles whenever it expires, and
// after a success is twice the time that connecting took.
type connectTimeouts struct {
	base time.Duration

	mu        sync.Mutex
	byAddress map[string]time.Duration
	// initial is the timeout of addresses without history. It follows the last success; before the first, every expiry.
	initial   time.Duration
	connected bool
}

func newConnectTimeouts(base time.Duration) *connectTimeouts {
	return &connectTimeouts{base: base, initial: base, byAddress: map[string]time.Duration{}}
}

// of returns the timeout of the next attempt.
func (c *connectTimeouts) of(address string) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if timeout, known := c.byAddress[address]; known {
		return timeout
	}
	return c.initial
}

// observe records an attempt that succeeded or timed out after this time.
func (c *connectTimeouts) observe(address string, elapsed time.Duration, succeeded bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := max(c.base, min(2*elapsed, connectGrowthMax*c.base))
	c.byAddress[address] = next
	if succeeded || !c.connected {
		c.initial, c.connected = next, succeeded
	}
}
