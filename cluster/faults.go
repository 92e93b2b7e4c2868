package cluster

import (
	"fmt"
	"net"
	"sync"
)

// link is one direction of the connection between two replicas of a group.
type link struct{ group, from, to uint32 }

// endpoint identifies a replica of a group.
type endpoint struct{ group, replica uint32 }

// faults holds the links on which no messages are delivered.
type faults struct {
	mu     sync.RWMutex
	cut    map[link]struct{}
	paused map[endpoint]struct{} // no messages from or to these replicas are delivered
}

func newFaults() faults { return faults{cut: map[link]struct{}{}, paused: map[endpoint]struct{}{}} }

func (f *faults) pass(group, from, to uint32) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	_, cut := f.cut[link{group, from, to}]
	_, fromPaused := f.paused[endpoint{group, from}]
	_, toPaused := f.paused[endpoint{group, to}]
	return !cut && !fromPaused && !toPaused
}

func (f *faults) pause(replica endpoint, paused bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if paused {
		f.paused[replica] = struct{}{}
		return
	}
	delete(f.paused, replica)
}

func (f *faults) add(links ...link) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, l := range links {
		f.cut[l] = struct{}{}
	}
}

func (f *faults) heal() {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.cut)
}

// Cut drops the messages from one replica of a group to another, in that direction only. Clerks can still reach both.
func (c *Cluster) Cut(group, from, to uint32) { c.faults.add(link{group, from, to}) }

// Partition drops the messages between two replicas of a group, in both directions.
func (c *Cluster) Partition(group, one, other uint32) {
	c.faults.add(link{group, one, other}, link{group, other, one})
}

// Isolate partitions a replica from the rest of its group. Clerks can still reach it.
func (c *Cluster) Isolate(group, replica uint32) {
	for _, other := range c.replicas(group) {
		if other != replica {
			c.Partition(group, replica, other)
		}
	}
}

// Heal undoes every Cut, Partition and Isolate. Paused nodes stay paused.
func (c *Cluster) Heal() { c.faults.heal() }

// Pause makes a node hang: it keeps its connections, but sends and receives nothing until Resume or Kill. After
// Resume it handles the messages that have accumulated. The node's own clocks continue, so it can notice the pause;
// package internal/verify/process can stop a whole process. Pausing twice has no further effect. Pause returns an error
// if the node is not running.
func (c *Cluster) Pause(group, replica uint32) error {
	return c.setPaused(group, replica, true)
}

// Resume ends a Pause. It has no effect on a node that is not paused. It returns an error if the node is not
// running.
func (c *Cluster) Resume(group, replica uint32) error {
	return c.setPaused(group, replica, false)
}

func (c *Cluster) setPaused(group, replica uint32, paused bool) error {
	name := NodeName(group, replica)
	c.mu.Lock()
	defer c.mu.Unlock()
	node := c.nodes[name]
	if node == nil {
		return fmt.Errorf("cluster: %s is not running", name)
	}
	c.faults.pause(endpoint{group, replica}, paused)
	node.gate.set(paused)
	return nil
}

// gate blocks the data on a node's connections while it is shut.
type gate struct {
	mu   sync.Mutex
	open chan struct{} // closed while the gate is open
}

func newGate() *gate {
	g := &gate{open: make(chan struct{})}
	close(g.open)
	return g
}

func (g *gate) set(shut bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	select {
	case <-g.open:
		if shut {
			g.open = make(chan struct{})
		}
	default:
		if !shut {
			close(g.open)
		}
	}
}

// wait waits until the gate is open or ended is closed.
func (g *gate) wait(ended <-chan struct{}) error {
	g.mu.Lock()
	open := g.open
	g.mu.Unlock()
	select {
	case <-open:
		return nil
	case <-ended:
		return net.ErrClosed
	}
}

// gatedListener puts every connection behind a gate. It still accepts new connections, as the operating system does
// for a stopped process.
type gatedListener struct {
	net.Listener
	gate *gate
}

// Accept returns the next connection, wrapped in the gate.
func (l *gatedListener) Accept() (net.Conn, error) {
	connection, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &gatedConn{Conn: connection, gate: l.gate, closed: make(chan struct{})}, nil
}

// gatedConn is a connection behind a gate. Its deadlines are suspended while the gate is shut.
type gatedConn struct {
	net.Conn
	gate   *gate
	once   sync.Once
	closed chan struct{} // closed by Close
}

// Read returns data that arrived while the gate was shut only after it opens.
func (c *gatedConn) Read(into []byte) (int, error) {
	n, err := c.Conn.Read(into)
	if shut := c.gate.wait(c.closed); shut != nil {
		return 0, shut
	}
	return n, err
}

// Write waits until the gate is open.
func (c *gatedConn) Write(from []byte) (int, error) {
	if err := c.gate.wait(c.closed); err != nil {
		return 0, err
	}
	return c.Conn.Write(from)
}

// Close closes the connection and ends calls that wait at the gate.
func (c *gatedConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}
