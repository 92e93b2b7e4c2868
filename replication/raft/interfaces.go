package raft

import (
	"context"

	"github.com/viewline/viewline/replication"
)

// Transport carries a group's messages between its replicas. It may lose, repeat, reorder and delay messages, but
// must not deliver changed ones. It has to authenticate the sender.
//
// If it has a method Flush(), a replica calls that between sending messages and syncing its log, concurrently with the
// other methods. Flush should return when the queued messages have left, and must not wait for a slow peer.
type Transport interface {
	// Send queues a message and returns at once; it drops the message if the bounded queue is full. The payload must
	// not be changed afterwards.
	Send(to replication.ReplicaID, payload []byte)

	// Reach sets the replicas that messages can be sent to, with their addresses; empty: the transport uses its own
	// configuration. It does not block.
	Reach(members map[replication.ReplicaID]string)

	// Receive sets the callback for incoming messages. It may be called concurrently, and must not block. Receive(nil)
	// stops delivery, and returns when no callback is running.
	Receive(deliver func(from replication.ReplicaID, payload []byte))

	// ServeCheckpoints sets the function that opens a snapshot for a peer. nil stops the service.
	ServeCheckpoints(open OpenFunc)

	// FetchCheckpoint requests a snapshot from a peer. chunks returns io.EOF only after the peer has confirmed the last
	// chunk, and an error when ctx is done.
	FetchCheckpoint(ctx context.Context, from replication.ReplicaID, request replication.CheckpointRequest) (header []byte, chunks replication.ChunkReader, err error)
}

// AheadSender is a Transport that can also send a message ahead of its queue: on a slow link, a heartbeat behind an
// operation of several megabytes would arrive too late. streams.Of returns one. With any other Transport,
// ViewChangeTimeout must be longer than the transmission of the largest operation.
type AheadSender interface {
	// SendAhead is Send for a message of at most a few hundred bytes, which may overtake earlier messages.
	SendAhead(to replication.ReplicaID, payload []byte)
}

// IncarnationTracker is a Transport that distinguishes the incarnations of a replica. A replica that has lost its disk
// may rejoin at another address; with any other Transport, it is reachable there only after the group has made it a
// member. streams.Of returns an IncarnationTracker.
type IncarnationTracker interface {
	// Lives sets the members' incarnations. It is called after Reach. Messages are also sent to later incarnations, at
	// the addresses that they advertise.
	Lives(members map[replication.ReplicaID]uint64)
}

// OpenFunc opens a snapshot for a peer. Its error is replication.ErrCheckpointGone.
type OpenFunc = func(from replication.ReplicaID, request replication.CheckpointRequest) (header []byte, chunks replication.ChunkReader, err error)

// noTransport is the Transport of a group of one.
type noTransport struct{}

func (noTransport) Send(replication.ReplicaID, []byte)          {}
func (noTransport) Reach(map[replication.ReplicaID]string)      {}
func (noTransport) Receive(func(replication.ReplicaID, []byte)) {}
func (noTransport) ServeCheckpoints(OpenFunc)                   {}
func (noTransport) FetchCheckpoint(context.Context, replication.ReplicaID, replication.CheckpointRequest) ([]byte, replication.ChunkReader, error) {
	return nil, nil, replication.ErrCheckpointGone
}
