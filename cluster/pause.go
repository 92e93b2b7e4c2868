package cluster

import (
	"fmt"
	"net"
	"sync"
)

// Pause makes a node hang: it keeps its connections, but sends and receives nothing until Resume or Kill. After
// Resume it handles the messages that have accumulated. The node's own clocks continue, so it can notice the pause;
// package cluster/process can stop a whole process. Pausing twice has no further effect. Pause returns an error if
// the node is not running.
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
