// Package streams implements vr.Transport on the gRPC streams of replication/transport, for replicas on different
// machines.
//
//	addresses := map[uint32]string{1: "10.0.0.1:7000", 2: "10.0.0.2:7000", 3: "10.0.0.3:7000"} // by replica
//	options := transport.Options{Cluster: [16]byte{1}} // any id, the same in all processes; set Identity for TLS
//	node, err := transport.New(options)
//	server := grpc.NewServer(options.ServerOptions()...) // includes the TLS credentials, if any
//	node.RegisterServer(server)
//	listener, err := net.Listen("tcp", addresses[2])
//	go server.Serve(listener)
//	group, err := node.Group(transport.Local{Group: 1, Replica: 2}, addresses)
//	replica, err := vr.Open(vr.Options{Self: 2, Transport: streams.Of(group), ...})
//
// Close them in reverse order: replica.Close, node.Close, server.Stop. One transport.Transport serves all groups of a
// process, with one stream to each other process.
package streams

import (
	"context"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/transport"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// Of adapts a transport.Group to vr.Transport. The caller must close the group after the replica.
func Of(group *transport.Group) vr.Transport { return groupTransport{group} }

type groupTransport struct{ group *transport.Group }

var _ interface {
	vr.AheadSender
	Flush()
} = groupTransport{}

// Send queues a message.
func (t groupTransport) Send(to core.ReplicaID, payload []byte) { t.group.Send(uint32(to), payload) }

// SendAhead sends a short message ahead of large ones.
func (t groupTransport) SendAhead(to core.ReplicaID, payload []byte) {
	t.group.SendAhead(uint32(to), payload)
}

// Flush waits until the queued messages are written to their sockets.
func (t groupTransport) Flush() { t.group.Flush() }

// Reach sets the peers, with their addresses and incarnations.
func (t groupTransport) Reach(members []core.Member) {
	addresses, incarnations := make(map[uint32]string, len(members)), make(map[uint32]uint64, len(members))
	for _, member := range members {
		addresses[uint32(member.ID)], incarnations[uint32(member.ID)] = member.Address, member.Incarnation
	}
	t.group.Reach(addresses)
	t.group.SetIncarnations(incarnations)
}

// Receive sets the handler for incoming messages.
func (t groupTransport) Receive(deliver func(from core.ReplicaID, payload []byte)) {
	if deliver == nil {
		t.group.Receive(nil)
		return
	}
	t.group.Receive(func(from uint32, payload []byte) { deliver(core.ReplicaID(from), payload) })
}

// ServeCheckpoints sets the function that opens checkpoints for peers.
func (t groupTransport) ServeCheckpoints(open vr.OpenFunc) {
	if open == nil {
		t.group.ServeCheckpoints(nil)
		return
	}
	t.group.ServeCheckpoints(func(from uint32, request replication.CheckpointRequest) ([]byte, replication.ChunkReader, error) {
		return open(core.ReplicaID(from), request)
	})
}

// FetchCheckpoint asks a peer for a checkpoint.
func (t groupTransport) FetchCheckpoint(ctx context.Context, from core.ReplicaID, request replication.CheckpointRequest) ([]byte, replication.ChunkReader, error) {
	return t.group.FetchCheckpoint(ctx, uint32(from), request)
}
