package vr_test

import (
	"context"
	"errors"
	"maps"
	"sync"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

var errCut = errors.New("network: no way there")

// network joins the replicas of one group within a process. A message is delivered while it is sent, or lost.
type network struct {
	mu   sync.Mutex // guards what follows
	ends map[core.ReplicaID]*endpoint
	cuts map[[2]core.ReplicaID]bool
	// tamper, if set, may modify a checkpoint in flight.
	tamper func(header []byte, chunks replication.ChunkReader) ([]byte, replication.ChunkReader, error)
}

func newNetwork() *network {
	return &network{ends: map[core.ReplicaID]*endpoint{}, cuts: map[[2]core.ReplicaID]bool{}}
}

// join returns a new endpoint for a replica, so that a restarted replica has no old receiver.
func (n *network) join(id core.ReplicaID) *endpoint {
	n.mu.Lock()
	defer n.mu.Unlock()
	e := &endpoint{network: n, id: id}
	n.ends[id] = e
	return e
}

// cut partitions a replica in one or both directions. heal removes all partitions.
func (n *network) cut(id core.ReplicaID, in, out bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for other := range n.ends {
		n.cuts[[2]core.ReplicaID{other, id}] = in
		n.cuts[[2]core.ReplicaID{id, other}] = out
	}
}

// lose drops all messages in one direction between two replicas.
func (n *network) lose(from, to core.ReplicaID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts[[2]core.ReplicaID{from, to}] = true
}

func (n *network) heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.cuts)
}

// route returns the receiving endpoint, or nil if it is unreachable.
func (n *network) route(from, to core.ReplicaID) *endpoint {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cuts[[2]core.ReplicaID{from, to}] {
		return nil
	}
	return n.ends[to]
}

// endpoint is one replica's vr.Transport. It sends only to the replicas passed to Reach, and to those that have
// contacted it since, which may be unknown peers.
type endpoint struct {
	network *network
	id      core.ReplicaID

	mu      sync.RWMutex // held for reading while deliver is being called
	deliver func(from core.ReplicaID, payload []byte)
	open    vr.OpenFunc

	contacts map[core.ReplicaID]string // guarded by network.mu; the replicas that it reaches
}

var _ vr.Transport = (*endpoint)(nil)

func (e *endpoint) Send(to core.ReplicaID, payload []byte) {
	if other := e.network.route(e.id, to); other != nil && e.network.meet(e, other) {
		other.receive(e.id, payload)
	}
}

// Reach replaces the set of replicas to be reached.
func (e *endpoint) Reach(members []core.Member) {
	e.network.mu.Lock()
	defer e.network.mu.Unlock()
	e.contacts = map[core.ReplicaID]string{}
	for _, m := range members {
		e.contacts[m.ID] = m.Address
	}
}

// contactsOf returns the replicas that a replica reaches now.
func (n *network) contactsOf(id core.ReplicaID) map[core.ReplicaID]string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return maps.Clone(n.ends[id].contacts)
}

// meet reports whether one endpoint may send to another, and then allows the reply.
func (n *network) meet(from, to *endpoint) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, known := from.contacts[to.id]; !known {
		return false
	}
	if _, known := to.contacts[from.id]; !known && to.contacts != nil {
		to.contacts[from.id] = "stranger"
	}
	return true
}

func (e *endpoint) receive(from core.ReplicaID, payload []byte) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if e.deliver != nil {
		e.deliver(from, payload)
	}
}

func (e *endpoint) Receive(deliver func(from core.ReplicaID, payload []byte)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.deliver = deliver
}

func (e *endpoint) ServeCheckpoints(open vr.OpenFunc) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.open = open
}

func (e *endpoint) FetchCheckpoint(_ context.Context, from core.ReplicaID, request replication.CheckpointRequest) ([]byte, replication.ChunkReader, error) {
	other := e.network.route(e.id, from)
	if other == nil {
		return nil, nil, errCut
	}
	other.mu.RLock()
	open := other.open
	other.mu.RUnlock()
	if open == nil {
		return nil, nil, errCut
	}
	header, chunks, err := open(e.id, request)
	if err != nil {
		return nil, nil, err
	}
	e.network.mu.Lock()
	tamper := e.network.tamper
	e.network.mu.Unlock()
	if tamper == nil {
		return header, chunks, nil
	}
	return tamper(header, chunks)
}
