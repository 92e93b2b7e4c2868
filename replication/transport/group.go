package transport

import (
	"hash/crc32"
	"sync"
	"sync/atomic"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// castagnoli is the table of CRC-32C; it is never changed.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum covers the whole frame. If it covered only the payload, one corrupt byte could deliver an intact message to
// another group, which may well have replicas with the same ids: for example a PREPAREOK for entries that no replica
// there has.
func checksum(f *pb.PeerFrame) uint32 {
	sum := updateChecksum(0, uint64(f.GetGroup()), 4)
	sum = updateChecksum(sum, uint64(f.GetFrom()), 4)
	sum = updateChecksum(sum, uint64(f.GetTo()), 4)
	sum = updateChecksum(sum, f.GetIncarnation(), 8)
	return crc32.Update(sum, castagnoli, f.GetPayload())
}

// updateChecksum is crc32.Update for a number in little-endian order. crc32.Update itself would need the bytes in memory,
// which costs an allocation for each frame.
func updateChecksum(sum uint32, value uint64, bytes int) uint32 {
	sum = ^sum
	for range bytes {
		sum = castagnoli[byte(sum)^byte(value)] ^ sum>>8
		value >>= 8
	}
	return ^sum
}

// OpenCheckpoint opens a checkpoint for the replica from, and returns the backend's header for it and its chunks.
type OpenCheckpoint = func(from uint32, request replication.CheckpointRequest) (header []byte, chunks replication.ChunkReader, err error)

// Group is a local replica's handle on the transport.
type Group struct {
	transport *Transport
	local     Local
	// configured are the addresses with which the replica was registered; never changed.
	configured map[uint32]string

	// peers are the open connections. The map is copy-on-write, as are members, incarnations and rejoined.
	peers atomic.Pointer[map[uint32]*peer]
	// members has the contacts' addresses as their group knows them or as Locate has set them, ignoring Local.Detours.
	members  atomic.Pointer[map[uint32]string]
	routesMu sync.Mutex // guards routes, and serializes updates of the copy-on-write maps
	routes   routeTable
	located  atomic.Bool // Locate has been called
	// incarnations has the contacts' incarnations, and rejoined their later ones; see rejoinedPeer.
	incarnations atomic.Pointer[map[uint32]uint64]
	rejoined     atomic.Pointer[map[uint32]*rejoinedPeer]

	mu          sync.RWMutex                      // read-locked while receiver is called
	receiver    func(from uint32, payload []byte) // guarded by mu
	checkpoints OpenCheckpoint                    // guarded by mu
}

// Send queues a payload for a replica and returns at once. It drops the payload if it has no address for the replica,
// or if the replica is unreachable or too slow for the queue. The payload must not be changed afterwards.
func (g *Group) Send(to uint32, payload []byte) { g.send(to, payload, false) }

func (g *Group) send(to uint32, payload []byte, ahead bool) {
	t, p := g.transport, g.route(to)
	switch {
	case p == nil:
		t.counters.drop(dropNotMember, 1)
		return
	case len(payload) > t.options.PayloadBytesMax:
		t.counters.drop(dropOversized, 1)
		t.notices.warn("a frame is too large to send", "group", g.local.Group, "bytes", len(payload))
		return
	case !t.options.Pass(g.local.Group, g.local.Replica, to):
		t.counters.drop(dropFault, 1)
		return
	}
	frame := &pb.PeerFrame{
		Group: g.local.Group, From: g.local.Replica, To: to, Incarnation: g.local.Incarnation, Payload: payload,
	}
	frame.Checksum = checksum(frame)
	if later := (*g.rejoined.Load())[to]; later != nil && later.conn != p && !later.conn.put(frame) {
		t.counters.drop(dropQueueFull, 1)
	}
	if ahead {
		if first := p.priorityPeer(); first != p && first.put(frame) && first.accepted.Load() != nil {
			return
		}
		// The priority connection is not open, or the peer accepts only one stream: send on the ordinary one too.
	}
	if !p.put(frame) {
		t.counters.drop(dropQueueFull, 1)
	}
}

// Receive sets the callback for incoming payloads. It may be called concurrently and may keep the payload. It must not
// block or call Receive. Receive(nil) stops delivery, and returns when no callback is running.
func (g *Group) Receive(deliver func(from uint32, payload []byte)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.receiver = deliver
}

// deliver calls the receiver, and reports whether there is one.
func (g *Group) deliver(from uint32, payload []byte) bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if g.receiver == nil {
		return false
	}
	g.receiver(from, payload)
	return true
}

// ServeCheckpoints sets the function that opens this replica's checkpoints for peers. nil stops the service; a
// checkpoint that is being sent is sent to its end.
func (g *Group) ServeCheckpoints(open OpenCheckpoint) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.checkpoints = open
}

func (g *Group) opener() OpenCheckpoint {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.checkpoints
}

// Close removes the replica from the transport. Peers learn this from the next handshake. Frames to and from the
// replica are dropped. Close returns when the receiver is not running. It is idempotent.
func (g *Group) Close() {
	g.transport.unregister(g)
	g.Receive(nil)
	g.ServeCheckpoints(nil)
	g.Reach(nil)
}
