package rafttest

import (
	"errors"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/testgroup"
	"github.com/viewline/viewline/replication/raft"
)

// ErrCut means that a snapshot cannot be fetched, because the other replica cannot be reached.
var ErrCut = errors.New("rafttest: peer is unreachable")

// Network connects the replicas of one group within a process. It delivers or drops each message immediately. Its
// methods are safe for concurrent use.
type Network struct {
	network testgroup.Network[replication.ReplicaID]
}

// NewNetwork returns a network without replicas.
func NewNetwork() *Network { return &Network{} }

// Join returns a new Transport for a replica and disconnects its previous one.
func (n *Network) Join(id replication.ReplicaID) raft.Transport {
	return transport{n.network.Join(id, ErrCut)}
}

// Cut drops all messages from one replica to another. The opposite direction is not affected.
func (n *Network) Cut(from, to replication.ReplicaID) { n.network.Cut(from, to) }

// Isolate cuts the links between a replica and all others that have joined, in both directions.
func (n *Network) Isolate(id replication.ReplicaID) { n.network.Isolate(id) }

// Heal undoes every Cut and Isolate.
func (n *Network) Heal() { n.network.Heal() }

type transport struct {
	*testgroup.Endpoint[replication.ReplicaID]
}

// Reach does nothing, because every replica that has joined is reachable.
func (transport) Reach(map[replication.ReplicaID]string) {}
