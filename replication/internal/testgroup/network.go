package testgroup

import (
	"context"
	"sync"

	"github.com/viewline/viewline/replication"
)

// Network delivers each message synchronously or drops it. ID is the type of replica IDs in the backend's transport. The zero
// value has no replicas. It is safe for concurrent use.
type Network[ID ~uint32] struct {
	mu        sync.Mutex // guards the fields below
	endpoints map[ID]*Endpoint[ID]
	cuts      map[[2]ID]bool // from, to
}

// Join returns a new endpoint for a replica and disconnects the previous one. errCut is the error of FetchCheckpoint for an
// unreachable peer.
func (n *Network[ID]) Join(id ID, errCut error) *Endpoint[ID] {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.endpoints == nil {
		n.endpoints = map[ID]*Endpoint[ID]{}
	}
	n.endpoints[id] = &Endpoint[ID]{network: n, id: id, errCut: errCut}
	return n.endpoints[id]
}

// Cut drops all messages in one direction between two replicas.
func (n *Network[ID]) Cut(from, to ID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut(from, to)
}

// Isolate cuts all links of a replica, in both directions.
func (n *Network[ID]) Isolate(id ID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for other := range n.endpoints {
		n.cut(other, id)
		n.cut(id, other)
	}
}

func (n *Network[ID]) cut(from, to ID) {
	if n.cuts == nil {
		n.cuts = map[[2]ID]bool{}
	}
	n.cuts[[2]ID{from, to}] = true
}

// Heal restores all links.
func (n *Network[ID]) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.cuts)
}

// Endpoint implements the methods that the transports of both backends have in common.
type Endpoint[ID ~uint32] struct {
	network *Network[ID]
	id      ID
	errCut  error

	mu      sync.RWMutex // guards the fields below; read-locked while deliver runs
	deliver func(from ID, payload []byte)
	open    func(ID, replication.CheckpointRequest) ([]byte, replication.ChunkReader, error)
}

// peer returns the endpoint of another replica, or nil if that replica is unreachable or e has been disconnected.
func (e *Endpoint[ID]) peer(id ID) *Endpoint[ID] {
	n := e.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.endpoints[e.id] != e || n.cuts[[2]ID{e.id, id}] {
		return nil
	}
	return n.endpoints[id]
}

// Connected reports whether a message sent now would reach another replica.
func (e *Endpoint[ID]) Connected(to ID) bool { return e.peer(to) != nil }

// Send delivers a message before it returns, or drops it.
func (e *Endpoint[ID]) Send(to ID, payload []byte) {
	peer := e.peer(to)
	if peer == nil {
		return
	}
	peer.mu.RLock()
	defer peer.mu.RUnlock()
	if peer.deliver != nil {
		peer.deliver(e.id, payload)
	}
}

// Receive sets the message handler. It waits for running calls of the previous handler.
func (e *Endpoint[ID]) Receive(deliver func(from ID, payload []byte)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.deliver = deliver
}

// ServeCheckpoints sets the function that opens checkpoints for peers.
func (e *Endpoint[ID]) ServeCheckpoints(open func(ID, replication.CheckpointRequest) ([]byte, replication.ChunkReader, error)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.open = open
}

// FetchCheckpoint reads a checkpoint directly from a peer.
func (e *Endpoint[ID]) FetchCheckpoint(_ context.Context, from ID, request replication.CheckpointRequest) ([]byte, replication.ChunkReader, error) {
	peer := e.peer(from)
	if peer == nil {
		return nil, nil, e.errCut
	}
	peer.mu.RLock()
	open := peer.open
	peer.mu.RUnlock()
	if open == nil {
		return nil, nil, e.errCut
	}
	return open(e.id, request)
}
