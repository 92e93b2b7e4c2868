package route

import (
	"sync"
	"time"
)

// connectGrowthMax limits a connect timeout to this multiple of Options.ConnectTimeout. Requests wait that long for an address that
// drops all packets, unless the map names another one.
const connectGrowthMax = 4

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
