package raft

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	hraft "github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/telemetry"
)

// heartbeatsMax bounds the waiting heartbeats; a dropped one is replaced by the next.
const heartbeatsMax = 64

// rpc implements hraft.Transport. It sends requests and responses as messages of a Transport, and matches them by call
// number. After disconnect, nothing is sent or received.
type rpc struct {
	log      *catchUpLog // set before the library runs
	options  Options
	self     peer
	reads    *readQuorum
	leases   leases
	peers    *peerTracker
	lostLog  *lostLog
	writer   *logWriter
	space    *diskSpace
	backlog  backlog
	notices  *telemetry.Notices
	counters *counters

	ctx        context.Context // canceled by disconnect
	cancel     context.CancelFunc
	running    sync.WaitGroup
	consumer   chan hraft.RPC
	busy       atomic.Bool   // the library is handling a request
	becameBusy chan struct{} // signaled when busy is set

	// leads reports whether this replica is the leader of a term; set before the library runs.
	leads func(term uint64) bool
	// checkHistory is Replica.checkHistory.
	checkHistory func(*pb.RaftMessage) error
	// appliedIndex returns the index up to which everything is applied, or about to be.
	appliedIndex func() uint64
	// onSnapshot is called for each snapshot that is sent to a follower.
	onSnapshot func(id hraft.ServerID, term, index uint64)
	// onDamagedSnapshot is called if such a snapshot cannot be read. It must not block.
	onDamagedSnapshot func(error)
	// voteTimeout is the current election timeout, in nanoseconds.
	voteTimeout atomic.Int64
	// serveRepair is Replica.serveRepair.
	serveRepair func(atLeast, index, term uint64) ([]byte, replication.ChunkReader, error)
	// onAsk and onAskResponse handle a membership request (ASK) and its response. They must not block.
	election             electionState
	onAsk, onAskResponse func(from peer, m *pb.RaftMessage)
	// readIndex returns, on a leader, the index that a read needs; it does not block.
	readIndex func(done func(index uint64, err error))

	followerTerm atomic.Uint64 // the latest term in a response to AppendEntries

	runID uint64 // random; lets peers detect a restart of this replica

	mu           sync.Mutex         // guards the fields below
	last         uint64             // the number of the last call
	peerRunIDs   map[peer]uint64    // the last runID seen from each peer
	heartbeatDue map[peer]time.Time // the first slot after the last heartbeat to each peer; see alignHeartbeat
	calls        map[uint64]*call
	offers       map[uint64]*offer
	// awaited has a channel for each unresponsive peer that a call waits for. It is closed when the peer is heard from.
	awaited map[peer]chan struct{}

	requests   *inbox
	heartbeats *inbox
}

var (
	_ hraft.Transport   = (*rpc)(nil)
	_ hraft.WithPreVote = (*rpc)(nil)
)

// call is a request in flight.
type call struct {
	number   uint64
	to       peer
	runID    uint64 // the peer's last known runID when the request was sent; 0: unknown
	kind     pb.RaftKind
	response chan *pb.RaftMessage // has room for the response
}

func newRPC(o Options, r *readQuorum, f *lostLog, n *telemetry.Notices, c *counters) *rpc {
	t := &rpc{
		options: o, self: o.self(), reads: r, peers: newPeerTracker(), runID: rand.Uint64(), becameBusy: make(chan struct{}, 1), peerRunIDs: map[peer]uint64{}, lostLog: f, notices: n, counters: c, consumer: make(chan hraft.RPC), last: rand.Uint64(),
		calls: map[uint64]*call{}, offers: map[uint64]*offer{}, awaited: map[peer]chan struct{}{}, heartbeatDue: map[peer]time.Time{},
		requests:   newInbox(o.MessagesMax, o.MessagesBytesMax),
		heartbeats: newInbox(heartbeatsMax, o.MessagesBytesMax),
	}
	t.writer = newLogWriter(nil) // until the replica sets its own
	t.space = &diskSpace{storage: o.Storage}
	t.onSnapshot, t.onDamagedSnapshot = func(hraft.ServerID, uint64, uint64) {}, func(error) {}
	t.checkHistory = func(*pb.RaftMessage) error { return nil }
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// start begins to receive. From now on hashicorp/raft reads from the consumer.
func (rpcs *rpc) start() {
	rpcs.running.Go(func() { rpcs.serve(rpcs.requests, rpcs.handle) })
	rpcs.running.Go(func() { rpcs.serve(rpcs.heartbeats, rpcs.handleHeartbeat) })
	rpcs.options.Transport.ServeCheckpoints(rpcs.openOffer)
	rpcs.options.Transport.Receive(rpcs.receive)
}

// disconnect cancels all calls and fetches, and stops sending and receiving. It does not wait.
func (rpcs *rpc) disconnect() { rpcs.cancel() }

// stop waits until all its goroutines have ended.
func (rpcs *rpc) stop() {
	rpcs.disconnect()
	rpcs.options.Transport.Receive(nil)
	rpcs.options.Transport.ServeCheckpoints(nil)
	rpcs.running.Wait()
}

// Consumer returns the requests from other replicas.
func (rpcs *rpc) Consumer() <-chan hraft.RPC { return rpcs.consumer }

// LocalAddr returns this replica's name.
func (rpcs *rpc) LocalAddr() hraft.ServerAddress { return rpcs.self.address() }

// EncodePeer is used only by the library.
func (rpcs *rpc) EncodePeer(id hraft.ServerID, _ hraft.ServerAddress) []byte { return []byte(id) }

// DecodePeer is used only by the library.
func (rpcs *rpc) DecodePeer(name []byte) hraft.ServerAddress { return hraft.ServerAddress(name) }

// SetHeartbeatHandler ignores the handler, which would be called outside the library's main loop (heartbeats.go).
func (rpcs *rpc) SetHeartbeatHandler(func(hraft.RPC)) {}

// begin registers a call and sends its request.
func (rpcs *rpc) begin(id hraft.ServerID, m *pb.RaftMessage) (*call, error) {
	if rpcs.ctx.Err() != nil {
		return nil, errDisconnected
	}
	c := rpcs.register(peerOf(id), m.GetKind())
	m.Call = c.number
	if err := rpcs.send(c.to, m); err != nil {
		rpcs.end(c)
		return nil, err
	}
	if count := len(m.GetEntries()); count > 0 {
		rpcs.writer.recordSent(m.GetIndex() + uint64(count))
	}
	return c, nil
}

func (rpcs *rpc) register(to peer, kind pb.RaftKind) *call {
	return rpcs.registerFor(make(chan *pb.RaftMessage, 1), to, kind)
}

// registerFor registers a call whose response goes to a channel, which must have room for it.
func (rpcs *rpc) registerFor(responses chan *pb.RaftMessage, to peer, kind pb.RaftKind) *call {
	c := &call{to: to, kind: kind, response: responses}
	rpcs.mu.Lock()
	defer rpcs.mu.Unlock()
	rpcs.last++
	c.number, c.runID = rpcs.last, rpcs.peerRunIDs[to]
	rpcs.calls[c.number] = c
	return c
}

func (rpcs *rpc) end(c *call) {
	rpcs.mu.Lock()
	defer rpcs.mu.Unlock()
	delete(rpcs.calls, c.number)
}

func (rpcs *rpc) send(to peer, m *pb.RaftMessage) error {
	rpcs.leases.announceRelease(m)
	m.Incarnation, m.ToIncarnation, m.Opened = rpcs.self.incarnation, to.incarnation, rpcs.runID
	if isFollowerResponse(m) {
		m.DiskFull = rpcs.space.full() != nil
	}
	payload, err := proto.Marshal(m)
	if err != nil {
		return fmt.Errorf("raft: encode: %w", err)
	}
	if rpcs.ctx.Err() != nil {
		return errDisconnected
	}
	rpcs.counters.sent.add(m, len(payload))
	rpcs.trace(to.id, m, true)
	if ahead, is := rpcs.options.Transport.(AheadSender); is && isHeartbeat(m) {
		ahead.SendAhead(to.id, payload)
	} else {
		rpcs.options.Transport.Send(to.id, payload)
	}
	return nil
}

// isFollowerResponse reports whether a message is a follower's response to its leader.
func isFollowerResponse(m *pb.RaftMessage) bool {
	kind := m.GetKind()
	return m.GetAnswer() &&
		(kind == pb.RaftKind_RAFT_KIND_APPEND_ENTRIES || kind == pb.RaftKind_RAFT_KIND_INSTALL_SNAPSHOT)
}

func responseOrError(m *pb.RaftMessage) (*pb.RaftMessage, error) {
	if m.GetError() != "" {
		return nil, errors.New(m.GetError())
	}
	return m, nil
}

func (rpcs *rpc) callWithin(id hraft.ServerID, m *pb.RaftMessage, timeout time.Duration) (*pb.RaftMessage, error) {
	c, err := rpcs.begin(id, m)
	if err != nil {
		return nil, err
	}
	defer rpcs.end(c)
	select {
	case m := <-c.response:
		return responseOrError(m)
	case <-time.After(timeout):
		return nil, errTimeout
	case <-rpcs.ctx.Done():
		return nil, errDisconnected
	}
}
