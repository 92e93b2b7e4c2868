package replicationtest

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/viewline/viewline/replication"
)

// errUnreachable means that a checkpoint cannot be fetched, because the peer is unreachable.
var errUnreachable = errors.New("replicationtest: replica unreachable")

// delayedMax bounds the delayed messages of one replica. Further ones are dropped.
const delayedMax = 1 << 14

// OpenFunc opens a checkpoint for a peer.
type OpenFunc = func(from replication.ReplicaID, request replication.CheckpointRequest) (header []byte, chunks replication.ChunkReader, err error)

// Network connects the replicas of one group within a process. It delivers, drops or delays each message.
type Network struct {
	mu    sync.Mutex // guards the fields below
	ends  map[replication.ReplicaID]*Endpoint
	cuts  map[[2]replication.ReplicaID]bool // from, to
	holds map[replication.ReplicaID][]delayedMessage
	// wrapChunks, if set, wraps the reader of each checkpoint transfer.
	wrapChunks func(chunks replication.ChunkReader) replication.ChunkReader
	sent       uint64 // messages that could be delivered
	tried      map[replication.ReplicaID]uint64
}

// delayedMessage is a message that waits for release.
type delayedMessage struct {
	from, to replication.ReplicaID
	payload  []byte
}

func newNetwork() *Network {
	return &Network{
		ends: map[replication.ReplicaID]*Endpoint{}, cuts: map[[2]replication.ReplicaID]bool{}, holds: map[replication.ReplicaID][]delayedMessage{},
		tried: map[replication.ReplicaID]uint64{},
	}
}

// join returns a new endpoint for a replica. It can reach the configured replicas until Reach is called, and every
// replica that has contacted it.
func (n *Network) join(id replication.ReplicaID, configured []replication.ReplicaID) *Endpoint {
	n.mu.Lock()
	defer n.mu.Unlock()
	e := &Endpoint{network: n, id: id, contacts: map[replication.ReplicaID]bool{}}
	for _, other := range configured {
		e.contacts[other] = true
	}
	n.ends[id] = e
	return e
}

// leave disconnects a replica's current endpoint.
func (n *Network) leave(id replication.ReplicaID) { n.join(id, nil) }

// count returns the number of messages that could be delivered.
func (n *Network) count() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.sent
}

// attempts returns how many messages a replica has tried to send.
func (n *Network) attempts(id replication.ReplicaID) uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.tried[id]
}

// delayedFrom returns the number of delayed messages from a replica.
func (n *Network) delayedFrom(id replication.ReplicaID) (count int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, messages := range n.holds {
		for _, m := range messages {
			if m.from == id {
				count++
			}
		}
	}
	return count
}

// setChunkWrapper sets the function that wraps the reader of each checkpoint transfer.
func (n *Network) setChunkWrapper(how func(chunks replication.ChunkReader) replication.ChunkReader) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.wrapChunks = how
}

// cut drops all further messages from one replica to another.
func (n *Network) cut(from, to replication.ReplicaID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts[[2]replication.ReplicaID{from, to}] = true
}

// idsMax is above every id in the suite.
const idsMax = 64

// isolate partitions the given replicas from all others, including future ones, in both directions.
func (n *Network) isolate(ids ...replication.ReplicaID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for other := range replication.ReplicaID(idsMax) {
		for _, id := range ids {
			if !slices.Contains(ids, other) {
				n.cuts[[2]replication.ReplicaID{other, id}] = true
				n.cuts[[2]replication.ReplicaID{id, other}] = true
			}
		}
	}
}

// heal ends all partitions.
func (n *Network) heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.cuts)
}

// delay delays all messages from and to a replica.
func (n *Network) delay(id replication.ReplicaID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.holds[id] = []delayedMessage{}
}

// release delivers the delayed messages in order.
func (n *Network) release(id replication.ReplicaID) {
	n.mu.Lock()
	messages := n.holds[id]
	delete(n.holds, id)
	ends := make([]*Endpoint, len(messages))
	for i, m := range messages {
		ends[i] = n.ends[m.to]
	}
	n.mu.Unlock()
	for i, m := range messages {
		ends[i].deliver(m.from, m.payload)
	}
}

// route returns the endpoint that a message would reach, or nil. A replica can always respond to one that has contacted
// it.
func (n *Network) route(from *Endpoint, to replication.ReplicaID) *Endpoint {
	n.mu.Lock()
	defer n.mu.Unlock()
	other := n.ends[to]
	n.tried[from.id]++
	if other == nil || n.ends[from.id] != from || !from.contacts[to] || n.cuts[[2]replication.ReplicaID{from.id, to}] {
		return nil
	}
	other.contacts[from.id] = true
	n.sent++
	return other
}

// fetchSource returns the endpoint from which a checkpoint is fetched, and the wrapper for its reader.
func (n *Network) fetchSource(to *Endpoint, from replication.ReplicaID) (*Endpoint, func(replication.ChunkReader) replication.ChunkReader) {
	other := n.route(to, from)
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, id := range []replication.ReplicaID{from, to.id} {
		if _, held := n.holds[id]; held {
			return nil, nil
		}
	}
	return other, n.wrapChunks
}

// queueIfDelayed queues a message if its sender or receiver is delayed, and reports whether it is.
func (n *Network) queueIfDelayed(from, to replication.ReplicaID, payload []byte) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, id := range []replication.ReplicaID{from, to} {
		if messages, is := n.holds[id]; is {
			if len(messages) < delayedMax {
				n.holds[id] = append(messages, delayedMessage{from: from, to: to, payload: payload})
			}
			return true
		}
	}
	return false
}

// Endpoint is one replica's connection to a Network. It has the methods of every backend's transport.
type Endpoint struct {
	network  *Network
	id       replication.ReplicaID
	contacts map[replication.ReplicaID]bool // the replicas that it can reach; guarded by network.mu

	mu       sync.RWMutex                                     // read-locked while receiver is called
	receiver func(from replication.ReplicaID, payload []byte) // guarded by mu
	open     OpenFunc                                         // guarded by mu
}

// Send delivers a message at once, later, or never.
func (e *Endpoint) Send(to replication.ReplicaID, payload []byte) {
	if other := e.network.route(e, to); other != nil && !e.network.queueIfDelayed(e.id, to, payload) {
		other.deliver(e.id, payload)
	}
}

func (e *Endpoint) deliver(from replication.ReplicaID, payload []byte) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if e.receiver != nil {
		e.receiver(from, payload)
	}
}

// Reach replaces the set of reachable replicas, including the configured ones.
func (e *Endpoint) Reach(members map[replication.ReplicaID]string) {
	e.network.mu.Lock()
	defer e.network.mu.Unlock()
	clear(e.contacts)
	for id := range members {
		e.contacts[id] = true
	}
}

// Receive sets the handler for incoming messages. Setting it to nil waits for running calls.
func (e *Endpoint) Receive(deliver func(from replication.ReplicaID, payload []byte)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.receiver = deliver
}

// ServeCheckpoints sets the function that opens checkpoints for others.
func (e *Endpoint) ServeCheckpoints(open OpenFunc) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.open = open
}

// FetchCheckpoint reads the checkpoint directly from the other replica.
func (e *Endpoint) FetchCheckpoint(_ context.Context, from replication.ReplicaID, request replication.CheckpointRequest) ([]byte, replication.ChunkReader, error) {
	other, tamper := e.network.fetchSource(e, from)
	if other == nil {
		return nil, nil, errUnreachable
	}
	other.mu.RLock()
	open := other.open
	other.mu.RUnlock()
	if open == nil {
		return nil, nil, errUnreachable
	}
	header, chunks, err := open(e.id, request)
	if err != nil || tamper == nil {
		return header, chunks, err
	}
	return header, tamper(chunks), nil
}
