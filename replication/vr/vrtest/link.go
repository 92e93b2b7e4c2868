package vrtest

import (
	"sync"
	"time"

	"github.com/viewline/viewline/replication/vr/core"
)

// linkBytesMax bounds the queue of one link, as replication/transport does. Further messages are dropped.
const linkBytesMax = 64 << 20

// Link is the speed of messages between two replicas, the same in each direction. Within testing/synctest the time is
// virtual, so a test of a group over slow links takes hardly any real time.
type Link struct {
	// Delay is the latency of a message.
	Delay time.Duration
	// BytesPerSecond is the bandwidth of the link, which carries one message at a time; 0: no limit.
	BytesPerSecond int
}

// SetLinks sets the speed of all links from now on. The zero value, with which a Network begins, delivers at once.
func (n *Network) SetLinks(speed Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.speed, n.links = speed, map[linkKey]*link{}
}

// linkKey identifies one direction between two replicas. Messages of SendAhead have their own link, so that they can
// overtake the others.
type linkKey struct {
	from, to core.ReplicaID
	ahead    bool
}

// link returns the link for a key, or nil if messages have no delay.
func (n *Network) link(name linkKey) *link {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.speed == (Link{}) {
		return nil
	}
	if n.links[name] == nil {
		n.links[name] = &link{speed: n.speed}
	}
	return n.links[name]
}

// link delivers messages in one direction, in order.
type link struct {
	speed Link

	mu      sync.Mutex // guards what follows
	free    time.Time  // when the last queued message will have been transmitted
	waiting int        // bytes
	queue   []func()

	arriving sync.Mutex // held while messages are delivered, to keep their order
}

func (l *link) send(bytes int, arrive func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waiting > 0 && l.waiting+bytes > linkBytesMax {
		return
	}
	now := time.Now()
	if l.free.Before(now) {
		l.free = now
	}
	l.free = l.free.Add(l.speed.transmitTime(bytes))
	l.waiting += bytes
	l.queue = append(l.queue, arrive)
	time.AfterFunc(l.free.Add(l.speed.Delay).Sub(now), func() { l.deliver(bytes) })
}

// transmitTime returns the time that the link needs for this many bytes.
func (l Link) transmitTime(bytes int) time.Duration {
	if l.BytesPerSecond == 0 {
		return 0
	}
	return time.Duration(bytes) * time.Second / time.Duration(l.BytesPerSecond)
}

// deliver delivers the oldest message.
func (l *link) deliver(bytes int) {
	l.arriving.Lock()
	defer l.arriving.Unlock()
	l.mu.Lock()
	arrive := l.queue[0]
	l.queue, l.waiting = l.queue[1:], l.waiting-bytes
	l.mu.Unlock()
	arrive()
}
