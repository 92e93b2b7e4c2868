package vrtest

import (
	"errors"
	"sync"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/testgroup"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// ErrCut means that a checkpoint cannot be fetched, because the other replica cannot be reached.
var ErrCut = errors.New("vrtest: peer is unreachable")

// Network connects the replicas of one group within a process. It delivers or drops each message immediately, unless
// SetLinks has configured a delay. Its methods are safe for concurrent use.
type Network struct {
	network testgroup.Network[core.ReplicaID]

	mu    sync.Mutex // guards the fields below
	speed Link
	links map[linkKey]*link // created on first use, unless speed is zero
}

// NewNetwork returns a network without replicas.
func NewNetwork() *Network { return &Network{} }

// Join returns a new Transport for a replica and disconnects its previous one.
func (n *Network) Join(id replication.ReplicaID) vr.Transport {
	return transport{Endpoint: n.network.Join(core.ReplicaID(id), ErrCut), network: n, id: core.ReplicaID(id)}
}

// Cut drops all messages from one replica to another. The opposite direction is not affected.
func (n *Network) Cut(from, to replication.ReplicaID) {
	n.network.Cut(core.ReplicaID(from), core.ReplicaID(to))
}

// Isolate cuts the links between a replica and all others that have joined, in both directions.
func (n *Network) Isolate(id replication.ReplicaID) { n.network.Isolate(core.ReplicaID(id)) }

// Heal undoes every Cut and Isolate.
func (n *Network) Heal() { n.network.Heal() }

// transport adds the delays of links to an endpoint.
type transport struct {
	*testgroup.Endpoint[core.ReplicaID]
	network *Network
	id      core.ReplicaID
}

// Send delivers a message after the delay of its link.
func (t transport) Send(to core.ReplicaID, payload []byte) { t.send(to, payload, false) }

// SendAhead is like Send, but bypasses the messages that Send has queued.
func (t transport) SendAhead(to core.ReplicaID, payload []byte) { t.send(to, payload, true) }

// send delivers a delayed message only if the replicas are connected both when it is sent and when it arrives.
func (t transport) send(to core.ReplicaID, payload []byte, ahead bool) {
	if l := t.network.link(linkKey{t.id, to, ahead}); l == nil {
		t.Endpoint.Send(to, payload)
	} else if t.Connected(to) {
		l.send(len(payload), func() { t.Endpoint.Send(to, payload) })
	}
}

// Reach does nothing, because every replica that has joined is reachable.
func (transport) Reach([]core.Member) {}
