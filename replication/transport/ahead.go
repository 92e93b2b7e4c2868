package transport

import "sync"

// priorityConn is a second connection to a peer's address, with its own queue, for frames that must not wait behind
// large ones. It is opened on first use, and only once the ordinary stream is open, so that a peer that accepts only
// one stream accepts the ordinary one. To the peer it is just another stream from this node.
type priorityConn struct {
	mu     sync.Mutex // guards the fields below
	conn   *peer      // nil: not used yet
	closed bool
}

// SendAhead is like Send, for a short payload that must not wait behind large ones, such as a heartbeat. The payload
// may overtake earlier ones, and may arrive twice until the priority connection is open.
func (g *Group) SendAhead(to uint32, payload []byte) { g.send(to, payload, true) }

// priorityPeer returns the priority connection, or p itself if there is none.
func (p *peer) priorityPeer() *peer {
	p.priority.mu.Lock()
	defer p.priority.mu.Unlock()
	if p.priority.conn == nil && !p.priority.closed && p.accepted.Load() != nil {
		p.priority.conn, _ = newPeer(p.transport, p.address) // the address was valid for the first connection
	}
	if p.priority.conn == nil {
		return p
	}
	return p.priority.conn
}

// detachPriority returns the priority connection, or nil, and prevents a new one. It is called when p is closed.
func (p *peer) detachPriority() *peer {
	p.priority.mu.Lock()
	defer p.priority.mu.Unlock()
	conn := p.priority.conn
	p.priority.conn, p.priority.closed = nil, true
	return conn
}
