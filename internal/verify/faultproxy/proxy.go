package faultproxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
)

// ErrOptions means that a required option is missing.
var ErrOptions = errors.New("faultproxy: bad options")

// Options describe a link.
type Options struct {
	// Listener accepts the connections. The Proxy owns it if Start succeeds.
	Listener net.Listener
	// Dial connects to the target. Its context ends with the Proxy.
	Dial func(ctx context.Context) (net.Conn, error)
	// Seed determines the jitter and the altered bytes.
	Seed uint64
}

// Counts are totals since Start.
type Counts struct {
	// Connections is the number of connections. For Failed of them, the target could not be reached.
	Connections, Failed uint64
	// Cut connections were reset by Conditions.Cut, and Damaged ones because their data was lost or altered.
	Cut, Damaged uint64
	// Forward and Backward count transmitted bytes, Discarded and Corrupted the bytes that were dropped or changed.
	Forward, Backward, Discarded, Corrupted uint64
	// Held and Delayed count the chunks of up to 8 KiB that Hold or Delay affected.
	Held, Delayed uint64
	// HalfClosed counts the connections that HalfClose affected.
	HalfClosed uint64
}

// Plus returns the sum with the counts of another link.
func (c Counts) Plus(other Counts) Counts {
	return Counts{
		Connections: c.Connections + other.Connections, Failed: c.Failed + other.Failed, Cut: c.Cut + other.Cut, Damaged: c.Damaged + other.Damaged,
		Forward: c.Forward + other.Forward, Backward: c.Backward + other.Backward,
		Discarded: c.Discarded + other.Discarded, Corrupted: c.Corrupted + other.Corrupted,
		Held: c.Held + other.Held, Delayed: c.Delayed + other.Delayed, HalfClosed: c.HalfClosed + other.HalfClosed,
	}
}

// Proxy is one link. Create it with Start and release it with Close.
type Proxy struct {
	options Options
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	counts  counts

	mu          sync.Mutex
	conditions  Conditions             // guarded by mu
	changed     chan struct{}          // closed when conditions change; guarded by mu
	connections map[*connPair]struct{} // guarded by mu
	made        uint64                 // connections so far; guarded by mu
	closed      bool                   // guarded by mu
}

type counts struct {
	connections, failed, cut, damaged, forward, backward, discarded, corrupted, held, delayed, halfClosed atomic.Uint64
}

// Start starts a link.
func Start(options Options) (*Proxy, error) {
	if options.Listener == nil || options.Dial == nil {
		return nil, fmt.Errorf("%w: Listener and Dial are required", ErrOptions)
	}
	p := &Proxy{options: options, changed: make(chan struct{}), connections: map[*connPair]struct{}{}}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.running.Go(p.accept)
	return p, nil
}

// Set changes the conditions, also for existing connections.
func (p *Proxy) Set(conditions Conditions) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before := p.conditions
	p.conditions = conditions
	close(p.changed)
	p.changed = make(chan struct{})
	for c := range p.connections {
		switch {
		case conditions.Cut && c.reset():
			p.counts.cut.Add(1)
		case c.damagedBefore(before, conditions) && c.reset():
			p.counts.damaged.Add(1)
		}
	}
}

// HalfClose closes the forward direction of all existing connections, as if the clients had finished sending. Responses
// are still transmitted.
func (p *Proxy) HalfClose() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.connections {
		if c.halfClose() {
			p.counts.halfClosed.Add(1)
		}
	}
}

// Counts returns the totals.
func (p *Proxy) Counts() Counts {
	c := &p.counts
	return Counts{
		Connections: c.connections.Load(), Failed: c.failed.Load(), Cut: c.cut.Load(), Damaged: c.damaged.Load(),
		Forward: c.forward.Load(), Backward: c.backward.Load(), Discarded: c.discarded.Load(), Corrupted: c.corrupted.Load(),
		Held: c.held.Load(), Delayed: c.delayed.Load(), HalfClosed: c.halfClosed.Load(),
	}
}

// Close closes all connections and returns when all goroutines have ended. Closing twice is harmless.
func (p *Proxy) Close() error {
	p.mu.Lock()
	closed := p.closed
	p.closed = true
	for c := range p.connections {
		c.reset()
	}
	p.mu.Unlock()
	p.cancel()
	var err error
	if !closed {
		err = p.options.Listener.Close()
	}
	p.running.Wait()
	if err != nil {
		return fmt.Errorf("faultproxy: %w", err)
	}
	return nil
}

// currentConditions returns the conditions, and a channel that is closed when they change.
func (p *Proxy) currentConditions() (Conditions, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.conditions, p.changed
}

func (p *Proxy) accept() {
	for {
		client, err := p.options.Listener.Accept()
		if err != nil {
			return // closed
		}
		p.running.Go(func() { p.connect(client) })
	}
}

// connect transmits one connection until it ends.
func (p *Proxy) connect(client net.Conn) {
	p.counts.connections.Add(1)
	if conditions, _ := p.currentConditions(); conditions.Cut {
		p.counts.cut.Add(1)
		reset(client)
		return
	}
	target, err := p.options.Dial(p.ctx)
	if err != nil {
		p.counts.failed.Add(1)
		reset(client)
		return
	}
	c := newPair(p, client, target)
	if !p.add(c) {
		p.counts.cut.Add(1)
		c.reset()
		return
	}
	c.run()
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.connections, c)
}

// add registers a connection, and returns false if the link is cut or closed.
func (p *Proxy) add(c *connPair) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || p.conditions.Cut {
		return false
	}
	p.made++
	c.seed = p.made
	p.connections[c] = struct{}{}
	return true
}

// reset closes a connection in such a way that the other end sees an error and not a normal end.
func reset(c net.Conn) {
	if tcp, ok := c.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // best effort
	}
	_ = c.Close() // the connection is closed in any case
}
