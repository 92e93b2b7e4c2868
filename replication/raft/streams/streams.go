// Package streams is the raft.Transport for replicas on different machines: it uses the gRPC streams of
// replication/transport.
//
//	options := transport.Options{Cluster: id, Identity: directory} // with the certificate of this node
//	server := grpc.NewServer(options.ServerOptions()...) // with those of options.Identity, if it is set
//	node, err := transport.New(options)
//	node.RegisterServer(server)
//	group, err := node.Group(transport.Local{Group: 1, Replica: 2, Backend: streams.Backend}, addresses)
//	replica, err := raft.Open(raft.Options{Self: 2, Transport: streams.Of(group), ...})
//
// One transport.Transport serves all groups of a process, with any backend. It has two streams to each other process,
// one of them for heartbeats.
package streams

import (
	"context"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/raft"
	"github.com/viewline/viewline/replication/transport"
)

// Backend is the name of this backend in handshakes; replicas of a group with another backend do not receive each
// other's messages.
const Backend = "raft"

// Of returns a raft.Transport for a replica. You still have to close the group, after the replica.
func Of(group *transport.Group) raft.Transport { return adapter{group} }

type adapter struct{ group *transport.Group }

var (
	_ raft.AheadSender        = adapter{}
	_ raft.IncarnationTracker = adapter{}
)

// Send queues a message.
func (a adapter) Send(to replication.ReplicaID, payload []byte) { a.group.Send(uint32(to), payload) }

// SendAhead sends a short message ahead of large ones.
func (a adapter) SendAhead(to replication.ReplicaID, payload []byte) {
	a.group.SendAhead(uint32(to), payload)
}

// Flush waits until the queued messages are written to their sockets.
func (a adapter) Flush() { a.group.Flush() }

// Reach sets the replicas to be reached, and their addresses.
func (a adapter) Reach(members map[replication.ReplicaID]string) {
	addresses := make(map[uint32]string, len(members))
	for id, address := range members {
		addresses[uint32(id)] = address
	}
	a.group.Reach(addresses)
}

// Lives sets the members' incarnations.
func (a adapter) Lives(members map[replication.ReplicaID]uint64) {
	incarnations := make(map[uint32]uint64, len(members))
	for id, incarnation := range members {
		incarnations[uint32(id)] = incarnation
	}
	a.group.SetIncarnations(incarnations)
}

// Receive sets the receiver.
func (a adapter) Receive(deliver func(from replication.ReplicaID, payload []byte)) {
	if deliver == nil {
		a.group.Receive(nil)
		return
	}
	a.group.Receive(func(from uint32, payload []byte) { deliver(replication.ReplicaID(from), payload) })
}

// ServeCheckpoints sets the function that opens snapshots for peers.
func (a adapter) ServeCheckpoints(open raft.OpenFunc) {
	if open == nil {
		a.group.ServeCheckpoints(nil)
		return
	}
	a.group.ServeCheckpoints(func(from uint32, request replication.CheckpointRequest) ([]byte, replication.ChunkReader, error) {
		return open(replication.ReplicaID(from), request)
	})
}

// FetchCheckpoint asks a peer for a snapshot.
func (a adapter) FetchCheckpoint(ctx context.Context, from replication.ReplicaID, request replication.CheckpointRequest) ([]byte, replication.ChunkReader, error) {
	return a.group.FetchCheckpoint(ctx, uint32(from), request)
}
