package route

import "time"

// A paused primary keeps its connections open without responding, and an overloaded one responds late. The request
// timeout therefore adapts to the group's response times, like TCP's retransmission timer (RFC 6298). With a fixed
// timeout, a slow group would receive endless retries and its responses would always arrive too late.
const (
	timeoutMin = 500 * time.Millisecond
	timeoutMax = 16 * time.Second
	// timeoutPerMiB is added for the size of a request, which is encoded, sent and synced several times. It adapts to
	// the connection's throughput, up to timeoutPerMiBMax; otherwise a large request on a slow link would be retried
	// forever.
	timeoutPerMiB    = 250 * time.Millisecond
	timeoutPerMiBMax = 2 * time.Second
	// sampleBytesMax is the size of the largest request whose response time is an RTT sample.
	sampleBytesMax = 64 << 10
)

// rttEstimator derives a group's request timeout from its response times. It has no clock.
type rttEstimator struct {
	smoothed, jitter time.Duration // of the response times; 0 before the first
	current          time.Duration // lower values count as timeoutMin
	raised           int64         // when current was last doubled
	perMiB           time.Duration // lower values count as timeoutPerMiB
}

// timeout returns the timeout for a request of this size.
func (p *rttEstimator) timeout(bytes int) time.Duration {
	return max(p.current, timeoutMin) + time.Duration(bytes)*max(p.perMiB, timeoutPerMiB)/(1<<20)
}

// observe adds a response time.
func (p *rttEstimator) observe(took time.Duration, bytes int) {
	if bytes > sampleBytesMax {
		p.perMiB = min(2*took*(1<<20)/time.Duration(bytes), timeoutPerMiBMax)
		return
	}
	if p.smoothed == 0 {
		p.smoothed, p.jitter = took, took/2
	} else {
		p.jitter += ((p.smoothed - took).Abs() - p.jitter) / 4
		p.smoothed += (took - p.smoothed) / 8
	}
	p.current = min(p.smoothed+4*p.jitter, timeoutMax)
}

// backOff doubles the timeout after a request has timed out. Requests sent before the last doubling say nothing about
// the new timeout.
func (p *rttEstimator) backOff(asked, now int64, bytes int) {
	if p.raised != 0 && asked <= p.raised {
		return
	}
	p.current, p.raised = min(2*max(p.current, timeoutMin), timeoutMax), now
	if bytes > sampleBytesMax {
		p.perMiB = min(2*max(p.perMiB, timeoutPerMiB), timeoutPerMiBMax)
	}
}
