package memnet

import "time"

const (
	// A link carries packets of at least packetBytes. On a fast link they last packetTime, which saves timers.
	packetBytes = 1460
	packetTime  = 5 * time.Millisecond
)

// link is one direction of an endpoint's limited bandwidth. The network's mutex guards it.
type link struct {
	bitsPerSecond int
	senders       []*conn // those with an outbox, in the order of their turns
	carried       int
}

// SetBandwidth limits each direction of an endpoint that has no connections yet. Its connections share the bandwidth
// equally. Write still accepts megabytes at once, like the buffers of a kernel or a proxy.
func (n *Network) SetBandwidth(endpoint string, bitsPerSecond int) {
	n.change(func() {
		n.uplinks[endpoint] = &link{bitsPerSecond: bitsPerSecond}
		n.downlinks[endpoint] = &link{bitsPerSecond: bitsPerSecond}
	})
}

// Carried returns the bytes that an endpoint has sent and received since SetBandwidth.
func (n *Network) Carried(endpoint string) (sent, received int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.uplinks[endpoint].carried, n.downlinks[endpoint].carried
}

// enqueue adds data to the outbox of a connection.
func (l *link) enqueue(c *conn, data []byte) {
	c.outbox = append(c.outbox, data)
	if len(c.outbox) > 1 {
		return
	}
	l.senders = append(l.senders, c)
	if len(l.senders) == 1 {
		l.transmit()
	}
}

// transmit carries a packet of the first sender, and then continues with the next.
func (l *link) transmit() {
	c := l.senders[0]
	data := c.outbox[0]
	size := min(len(data), max(packetBytes, l.bitsPerSecond/8/int(time.Second/packetTime)))
	time.AfterFunc(time.Duration(8*size)*time.Second/time.Duration(l.bitsPerSecond), func() {
		c.network.mu.Lock()
		defer c.network.mu.Unlock()
		c.deliver(data[:size], time.Now())
		l.carried += size
		c.outbox[0] = data[size:]
		if size == len(data) {
			c.outbox = c.outbox[1:]
		}
		l.senders = l.senders[1:]
		if len(c.outbox) > 0 {
			l.senders = append(l.senders, c)
		}
		if len(l.senders) > 0 {
			l.transmit()
		}
	})
}
