package raft

import (
	"context"
	"encoding/binary"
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
	options  Options
	self     peer
	reads    *readQuorum
	peers    *peerTracker
	lostLog  *lostLog
	space    *diskSpace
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
	// appliedIndex returns the index up to which everything is applied, or about to be.
	appliedIndex func() uint64
	// onSnapshot is called for each snapshot that is sent to a follower.
	onSnapshot func(id hraft.ServerID, term, index uint64)
	// onDamagedSnapshot is called if such a snapshot cannot be read. It must not block.
	onDamagedSnapshot func(error)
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
	number       uint64
	to           peer
	runID        uint64 // the peer's last known runID when the request was sent; 0: unknown
	kind         pb.RaftKind
	extraTimeout time.Duration        // proportional to the size of the request
	response     chan *pb.RaftMessage // has a buffer of one
}

func newRPC(o Options, r *readQuorum, f *lostLog, n *telemetry.Notices, c *counters) *rpc {
	t := &rpc{
		options: o, self: o.self(), reads: r, peers: newPeerTracker(), runID: rand.Uint64(), becameBusy: make(chan struct{}, 1), peerRunIDs: map[peer]uint64{}, lostLog: f, notices: n, counters: c, consumer: make(chan hraft.RPC), last: rand.Uint64(),
		calls: map[uint64]*call{}, offers: map[uint64]*offer{}, awaited: map[peer]chan struct{}{}, heartbeatDue: map[peer]time.Time{},
		requests:   newInbox(o.MessagesMax, o.MessagesBytesMax),
		heartbeats: newInbox(heartbeatsMax, o.MessagesBytesMax),
	}
	t.space = &diskSpace{storage: o.Storage}
	t.onSnapshot, t.onDamagedSnapshot = func(hraft.ServerID, uint64, uint64) {}, func(error) {}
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
	c := &call{to: peerOf(id), kind: m.GetKind(), response: make(chan *pb.RaftMessage, 1)}
	c.extraTimeout = time.Duration(proto.Size(m)) * time.Second >> 20
	rpcs.mu.Lock()
	rpcs.last++
	c.number, m.Call, c.runID = rpcs.last, rpcs.last, rpcs.peerRunIDs[c.to]
	rpcs.calls[c.number] = c
	rpcs.mu.Unlock()
	if err := rpcs.send(c.to, m); err != nil {
		rpcs.end(c)
		return nil, err
	}
	return c, nil
}

func (rpcs *rpc) end(c *call) {
	rpcs.mu.Lock()
	defer rpcs.mu.Unlock()
	delete(rpcs.calls, c.number)
}

func (rpcs *rpc) send(to peer, m *pb.RaftMessage) error {
	m.Incarnation, m.ToIncarnation, m.Opened = rpcs.self.incarnation, to.incarnation, rpcs.runID
	if reportsSpace(m) {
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

// reportsSpace reports whether a message is a follower's response to its leader.
func reportsSpace(m *pb.RaftMessage) bool {
	kind := m.GetKind()
	return m.GetAnswer() &&
		(kind == pb.RaftKind_RAFT_KIND_APPEND_ENTRIES || kind == pb.RaftKind_RAFT_KIND_INSTALL_SNAPSHOT)
}

// await waits for the response to a call, at most for timeout plus one second per MiB of the request. ctx must be
// rpcs.ctx or derived from it.
func (rpcs *rpc) await(ctx context.Context, c *call, timeout time.Duration) (*pb.RaftMessage, error) {
	defer rpcs.end(c)
	timer := time.NewTimer(timeout + c.extraTimeout)
	defer timer.Stop()
	select {
	case m := <-c.response:
		if m.GetError() != "" {
			return nil, errors.New(m.GetError())
		}
		return m, nil
	case <-timer.C:
		return nil, errTimeout
	case <-ctx.Done():
		return nil, errDisconnected
	}
}

func (rpcs *rpc) call(id hraft.ServerID, m *pb.RaftMessage) (*pb.RaftMessage, error) {
	return rpcs.callWithin(id, m, rpcs.options.RequestTimeout)
}

func (rpcs *rpc) callWithin(id hraft.ServerID, m *pb.RaftMessage, timeout time.Duration) (*pb.RaftMessage, error) {
	c, err := rpcs.begin(id, m)
	if err != nil {
		return nil, err
	}
	return rpcs.await(rpcs.ctx, c, timeout)
}

// AppendEntries sends entries or a heartbeat. It records the send time and the response for waiting reads.
func (rpcs *rpc) AppendEntries(id hraft.ServerID, _ hraft.ServerAddress, a *hraft.AppendEntriesRequest, response *hraft.AppendEntriesResponse) error {
	if isHeartbeatRequest(a) {
		rpcs.alignHeartbeat(peerOf(id))
	}
	limitAppend(a, rpcs.options.BatchBytesMax)
	sent := rpcs.reads.now()
	request := encodeAppend(a)
	request.DiskFull = rpcs.space.needsReserve(a)
	m, err := rpcs.call(id, request)
	switch {
	case err == nil || isHeartbeatRequest(a):
	case errors.Is(err, errTimeout):
		rpcs.awaitContact(peerOf(id), a.Term)
	default:
		rpcs.awaitSpace(peerOf(id), a.Term, func() bool { return rpcs.space.needsReserve(a) })
	}
	if err != nil {
		return err
	}
	rpcs.handleAppendResponse(id, a, m, sent, response)
	return nil
}

// isHeartbeatRequest reports whether a is a heartbeat. Heartbeats are sent even to an unresponsive replica.
func isHeartbeatRequest(a *hraft.AppendEntriesRequest) bool {
	return a.PrevLogEntry == 0 && a.PrevLogTerm == 0 && len(a.Entries) == 0 && a.LeaderCommitIndex == 0
}

// awaitContact blocks until an unresponsive replica is heard from again; heartbeats continue meanwhile. This avoids the
// library's exponential backoff, with which a replica would get no entries for 10 seconds after a long outage.
func (rpcs *rpc) awaitContact(from peer, term uint64) {
	rpcs.mu.Lock()
	contact := rpcs.awaited[from]
	if contact == nil {
		contact = make(chan struct{})
		rpcs.awaited[from] = contact
	}
	rpcs.mu.Unlock()
	poll := time.NewTicker(rpcs.options.ViewChangeTimeout)
	defer poll.Stop()
	for rpcs.leads(term) {
		select {
		case <-contact:
			return
		case <-poll.C:
		case <-rpcs.ctx.Done():
			return
		}
	}
}

// heardFrom wakes the calls that wait in awaitContact for a replica. If the replica has restarted, it also fails the
// calls to its previous run.
func (rpcs *rpc) heardFrom(from peer, runID uint64) {
	rpcs.mu.Lock()
	defer rpcs.mu.Unlock()
	if before, known := rpcs.peerRunIDs[from]; !known || before != runID {
		rpcs.recordRestart(from, runID)
	}
	if contact := rpcs.awaited[from]; contact != nil {
		close(contact)
		delete(rpcs.awaited, from)
	}
}

// runIDOf returns the last runID seen from a peer; 0: unknown.
func (rpcs *rpc) runIDOf(p peer) uint64 {
	rpcs.mu.Lock()
	defer rpcs.mu.Unlock()
	return rpcs.peerRunIDs[p]
}

// recordRestart records a restart of a replica. The caller holds mu.
func (rpcs *rpc) recordRestart(from peer, runID uint64) {
	if len(rpcs.peerRunIDs) >= trackedPeersMax {
		clear(rpcs.peerRunIDs)
	}
	rpcs.peerRunIDs[from] = runID
	for number, c := range rpcs.calls {
		switch {
		case c.to != from:
		case c.runID == 0:
			c.runID = runID
		case c.runID != runID:
			delete(rpcs.calls, number)
			delete(rpcs.offers, number)
			c.response <- &pb.RaftMessage{Error: "raft: peer restarted"}
		}
	}
}

func (rpcs *rpc) handleAppendResponse(id hraft.ServerID, a *hraft.AppendEntriesRequest, m *pb.RaftMessage, sent uint64, response *hraft.AppendEntriesResponse) {
	*response = hraft.AppendEntriesResponse{
		RPCHeader: header(peerOf(id)), Term: m.GetTerm(), LastLog: m.GetIndex(), Success: m.GetAgree(), NoRetryBackoff: m.GetNoRetryBackoff(),
	}
	storeMax(&rpcs.followerTerm, m.GetTerm())
	if m.GetTerm() == a.Term {
		rpcs.reads.acknowledged(id, a.Term, sent)
		switch {
		case !isHeartbeatRequest(a):
			if m.GetAgree() {
				rpcs.peers.recordMatch(id, a.Term, a.PrevLogEntry+uint64(len(a.Entries)))
			}
		case m.GetIndex() == 0: // the follower's rpc responded, not its library (heartbeats.go)
			rpcs.peers.recordBusy(id)
		}
	}
}

// RequestVote requests a vote. A replica that is recovering a lost log requests none.
func (rpcs *rpc) RequestVote(id hraft.ServerID, _ hraft.ServerAddress, v *hraft.RequestVoteRequest, response *hraft.RequestVoteResponse) error {
	if rpcs.lostLog.recovering() {
		return ErrLogLost
	}
	m, err := rpcs.call(id, &pb.RaftMessage{
		Kind: pb.RaftKind_RAFT_KIND_REQUEST_VOTE, Term: v.Term, Index: v.LastLogIndex, IndexTerm: v.LastLogTerm, Transfer: v.LeadershipTransfer,
		Epoch: rpcs.election.epoch(),
	})
	if err == nil {
		*response = hraft.RequestVoteResponse{RPCHeader: header(peerOf(id)), Term: m.GetTerm(), Granted: m.GetAgree()}
	}
	return err
}

// RequestPreVote requests a pre-vote.
func (rpcs *rpc) RequestPreVote(id hraft.ServerID, _ hraft.ServerAddress, v *hraft.RequestPreVoteRequest, response *hraft.RequestPreVoteResponse) error {
	if rpcs.lostLog.recovering() {
		return ErrLogLost
	}
	m, err := rpcs.call(id, &pb.RaftMessage{
		Kind: pb.RaftKind_RAFT_KIND_PRE_VOTE, Term: v.Term, Index: v.LastLogIndex, IndexTerm: v.LastLogTerm, Epoch: rpcs.election.epoch(),
	})
	if err == nil {
		*response = hraft.RequestPreVoteResponse{RPCHeader: header(peerOf(id)), Term: m.GetTerm(), Granted: m.GetAgree()}
	}
	return err
}

// requestReadIndex requests a read index from the leader. After a timeout the caller retries, possibly at another
// replica.
func (rpcs *rpc) requestReadIndex(leader hraft.ServerID) (uint64, error) {
	m, err := rpcs.callWithin(leader, &pb.RaftMessage{Kind: pb.RaftKind_RAFT_KIND_READ}, rpcs.options.ViewChangeTimeout)
	return m.GetIndex(), err
}

// TimeoutNow asks a replica to start an election. If the response is late, the replica may already be a candidate. No
// operations, whose outcome would become unknown, are accepted during the call, so it may take as long as an election.
func (rpcs *rpc) TimeoutNow(id hraft.ServerID, _ hraft.ServerAddress, _ *hraft.TimeoutNowRequest, response *hraft.TimeoutNowResponse) error {
	timeout := max(rpcs.options.RequestTimeout, rpcs.options.ViewChangeTimeout)
	_, err := rpcs.callWithin(id, &pb.RaftMessage{Kind: pb.RaftKind_RAFT_KIND_TIMEOUT_NOW}, timeout)
	if err == nil {
		*response = hraft.TimeoutNowResponse{RPCHeader: header(peerOf(id))}
	}
	return err
}

// receive handles a message, on any goroutine of the transport.
func (rpcs *rpc) receive(from replication.ReplicaID, payload []byte) {
	if rpcs.ctx.Err() != nil {
		return
	}
	m, err := decode(payload)
	rpcs.counters.received.add(m, len(payload))
	if err != nil {
		rpcs.refuse(from, err)
		return
	}
	rpcs.trace(from, m, false)
	sender := peer{from, m.GetIncarnation()}
	switch {
	case m.GetKind() == pb.RaftKind_RAFT_KIND_ASK:
		rpcs.handleAsk(sender, m)
		return
	case m.GetToIncarnation() != rpcs.self.incarnation:
		rpcs.refuse(from, errIncarnation)
		return
	}
	rpcs.heardFrom(sender, m.GetOpened())
	rpcs.peers.recordContact(sender)
	rpcs.counters.recordMessage(m)
	if reportsSpace(m) {
		rpcs.peers.recordSpace(sender, m.GetDiskFull())
	}
	if m.GetAnswer() {
		rpcs.deliverResponse(sender, m)
		return
	}
	if m.GetKind() == pb.RaftKind_RAFT_KIND_READ {
		rpcs.readIndex(func(index uint64, err error) {
			_ = rpcs.send(sender, encodeResponse(m, index, err)) // the caller has a timeout
		})
		return
	}
	box := rpcs.requests
	if isHeartbeat(m) {
		box = rpcs.heartbeats
	}
	if !box.put(incoming{from: sender, message: m, bytes: len(payload)}) {
		rpcs.counters.messagesDropped.Add(1)
	}
}

// handleAsk dispatches a membership request (ASK) or its response.
func (rpcs *rpc) handleAsk(from peer, m *pb.RaftMessage) {
	switch {
	case !m.GetAnswer():
		rpcs.peers.recordContact(from)
		rpcs.onAsk(from, m)
	case m.GetToIncarnation() == rpcs.self.incarnation:
		rpcs.onAskResponse(from, m)
	}
}

func (rpcs *rpc) refuse(from replication.ReplicaID, err error) {
	rpcs.notices.Warn("message refused", fmt.Sprint(from), "from", from, "error", err)
	if errors.Is(err, errIncarnation) {
		rpcs.counters.refusedIncarnation.Add(1)
	} else {
		rpcs.counters.refusedMalformed.Add(1)
	}
}

// deliverResponse passes a response to the waiting call. Late responses are dropped.
func (rpcs *rpc) deliverResponse(from peer, m *pb.RaftMessage) {
	rpcs.mu.Lock()
	defer rpcs.mu.Unlock()
	c := rpcs.calls[m.GetCall()]
	if c == nil || c.to != from || c.kind != m.GetKind() {
		return
	}
	delete(rpcs.calls, c.number)
	c.response <- m
}

// serve handles the requests in an inbox serially.
func (rpcs *rpc) serve(box *inbox, handle func(incoming)) {
	for {
		in, ok := box.take(rpcs.ctx)
		if !ok {
			return
		}
		handle(in)
	}
}

// handle passes a request to hashicorp/raft and sends the response.
func (rpcs *rpc) handle(in incoming) {
	if response := rpcs.handlePreVote(in); response != nil {
		_ = rpcs.send(in.from, response) // the caller has a timeout
		return
	}
	call, end, err := rpcs.prepare(in)
	if err != nil {
		_ = rpcs.send(in.from, encodeResponse(in.message, nil, err)) // the caller has a timeout
		return
	}
	defer end()
	responses := make(chan hraft.RPCResponse, 1)
	call.RespChan = responses
	select {
	case rpcs.consumer <- call:
	case <-rpcs.ctx.Done():
		return
	}
	rpcs.setBusy(in.message, true)
	defer rpcs.setBusy(in.message, false)
	rpcs.sendResponse(in, responses)
}

// prepare converts a message to a request for the library. end releases the request's resources.
func (rpcs *rpc) prepare(in incoming) (call hraft.RPC, end func(), err error) {
	if call.Command, err = command(in.from, in.message); err != nil {
		rpcs.refuse(in.from.id, err)
		return call, nil, err
	}
	store := rpcs.options.Storage.snapshots
	switch in.message.GetKind() {
	case pb.RaftKind_RAFT_KIND_APPEND_ENTRIES:
		if err := rpcs.space.admitEntries(in); err != nil {
			return call, nil, err
		}
		store.trimAppend(call.Command)
	case pb.RaftKind_RAFT_KIND_REQUEST_VOTE, pb.RaftKind_RAFT_KIND_PRE_VOTE, pb.RaftKind_RAFT_KIND_TIMEOUT_NOW:
		if rpcs.lostLog.recovering() {
			return call, nil, ErrLogLost
		}
		rpcs.allowUnknownCandidate(in, call.Command)
	case pb.RaftKind_RAFT_KIND_INSTALL_SNAPSHOT:
		rpcs.follow(in)
		if in.message.GetIndex() <= max(store.newestIndex(), rpcs.appliedIndex()) {
			call.Command = emptyAppend(in.from, in.message)
			return call, func() {}, nil
		}
		if err := rpcs.space.admitSnapshot(in.message); err != nil {
			return call, nil, err
		}
		fetch, err := rpcs.fetch(in.from.id, in.message)
		if err != nil {
			return call, nil, err
		}
		call.Reader = fetch
		return call, fetch.close, nil
	default:
	}
	return call, func() {}, nil
}

// follow makes the library follow the sender of a snapshot before the applied index is checked, because a deposed
// leader may continue to commit until it learns of the later term. The sender gets a heartbeat response. If it
// addressed an earlier incarnation of this replica, it then abandons the call before the snapshot is fetched.
func (rpcs *rpc) follow(in incoming) {
	responses := make(chan hraft.RPCResponse, 1)
	select {
	case rpcs.consumer <- hraft.RPC{Command: emptyAppend(in.from, in.message), RespChan: responses}:
	case <-rpcs.ctx.Done():
		return
	}
	rpcs.sendResponse(incoming{from: in.from, message: &pb.RaftMessage{Kind: pb.RaftKind_RAFT_KIND_APPEND_ENTRIES}}, responses)
}

// callToken identifies a call when its snapshot is fetched.
func callToken(number uint64) []byte { return binary.LittleEndian.AppendUint64(nil, number) }

// incoming is a request from another replica.
type incoming struct {
	from    peer
	message *pb.RaftMessage
	bytes   int
}

// inbox is a bounded queue of requests with one reader.
type inbox struct {
	max, bytesMax int
	wake          chan struct{} // signaled when the queue is not empty

	mu      sync.Mutex // guards the fields below
	waiting []incoming
	bytes   int
}

func newInbox(maximum, bytesMax int) *inbox {
	return &inbox{max: maximum, bytesMax: bytesMax, wake: make(chan struct{}, 1)}
}

// put adds a request. It returns false if the inbox is full.
func (i *inbox) put(in incoming) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	if len(i.waiting) >= i.max || i.bytes > 0 && i.bytes+in.bytes > i.bytesMax {
		return false
	}
	i.waiting = append(i.waiting, in)
	i.bytes += in.bytes
	select {
	case i.wake <- struct{}{}:
	default: // already signaled
	}
	return true
}

// load returns the number and total size of the queued requests.
func (i *inbox) load() (calls, bytes uint64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	return uint64(len(i.waiting)), uint64(i.bytes)
}

// take waits for the oldest request. It returns false if ctx is done.
func (i *inbox) take(ctx context.Context) (incoming, bool) {
	for {
		if in, ok := i.pop(); ok {
			return in, ctx.Err() == nil
		}
		select {
		case <-i.wake:
		case <-ctx.Done():
			return incoming{}, false
		}
	}
}

func (i *inbox) pop() (incoming, bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if len(i.waiting) == 0 {
		return incoming{}, false
	}
	in := i.waiting[0]
	i.waiting[0] = incoming{}
	if i.waiting = i.waiting[1:]; len(i.waiting) == 0 {
		i.waiting = nil
	}
	i.bytes -= in.bytes
	return in, true
}

// pipeline sends entries to one follower without waiting for earlier responses. It closes when a request times out. The
// library learns that from the next AppendEntries, and falls back to one request at a time. Completing the future with
// an error would be wrong, because the library counts that as contact with the follower.
type pipeline struct {
	rpc      *rpc
	id       hraft.ServerID
	ctx      context.Context
	cancel   context.CancelFunc
	inFlight chan *appendFuture
	done     chan hraft.AppendFuture
	ended    sync.WaitGroup
	reported appendPosition // by the last request
}

// appendPosition is what a follower knows after it has accepted an AppendEntries request. It forgets the commit index
// when it restarts.
type appendPosition struct{ runID, last, commit uint64 }

// appendFuture implements hraft.AppendFuture for an in-flight request.
type appendFuture struct {
	call     *call
	sent     uint64
	start    time.Time
	request  *hraft.AppendEntriesRequest
	response *hraft.AppendEntriesResponse
}

func (f *appendFuture) Error() error                           { return nil }
func (f *appendFuture) Start() time.Time                       { return f.start }
func (f *appendFuture) Request() *hraft.AppendEntriesRequest   { return f.request }
func (f *appendFuture) Response() *hraft.AppendEntriesResponse { return f.response }

// AppendEntriesPipeline begins a pipeline.
func (rpcs *rpc) AppendEntriesPipeline(id hraft.ServerID, _ hraft.ServerAddress) (hraft.AppendPipeline, error) {
	p := &pipeline{
		rpc: rpcs, id: id, inFlight: make(chan *appendFuture, rpcs.options.InFlightMax-2), done: make(chan hraft.AppendFuture, rpcs.options.InFlightMax),
	}
	p.ctx, p.cancel = context.WithCancel(rpcs.ctx)
	p.ended.Go(p.receiveResponses)
	return p, nil
}

// AppendEntries sends entries. It blocks while too many requests are in flight.
//
// An idle leader repeats its commit index every CommitInterval. A request that tells the follower nothing new is not
// sent, since the pipeline closes unless the previous one succeeds. It is sent if a follower is in a later term, because
// the library ignores the term in the response to a heartbeat. The library does not use the returned future.
func (p *pipeline) AppendEntries(request *hraft.AppendEntriesRequest, response *hraft.AppendEntriesResponse) (hraft.AppendFuture, error) {
	if p.ctx.Err() != nil {
		return nil, hraft.ErrPipelineShutdown
	}
	limitAppend(request, p.rpc.options.BatchBytesMax)
	f := &appendFuture{sent: p.rpc.reads.now(), start: time.Now(), request: request, response: response}
	position := appendPosition{p.rpc.runIDOf(peerOf(p.id)), request.PrevLogEntry + uint64(len(request.Entries)), request.LeaderCommitIndex}
	if len(request.Entries) == 0 && position == p.reported && p.rpc.followerTerm.Load() <= request.Term {
		return f, nil
	}
	p.reported = position
	var err error
	if f.call, err = p.rpc.begin(p.id, encodeAppend(request)); err != nil {
		return nil, err
	}
	select {
	case p.inFlight <- f:
		return f, nil
	case <-p.ctx.Done():
		p.rpc.end(f.call)
		return nil, hraft.ErrPipelineShutdown
	}
}

// receiveResponses handles responses in request order.
func (p *pipeline) receiveResponses() {
	defer p.cancel()
	for {
		select {
		case f := <-p.inFlight:
			m, err := p.rpc.await(p.ctx, f.call, p.rpc.options.RequestTimeout)
			if err != nil {
				return
			}
			p.rpc.handleAppendResponse(p.id, f.request, m, f.sent, f.response)
			select {
			case p.done <- f:
			case <-p.ctx.Done():
				return
			}
		case <-p.ctx.Done():
			return
		}
	}
}

// Consumer returns the completed futures.
func (p *pipeline) Consumer() <-chan hraft.AppendFuture { return p.done }

// Close closes the pipeline and abandons the requests in flight.
func (p *pipeline) Close() error {
	p.cancel()
	p.ended.Wait()
	for {
		select {
		case f := <-p.inFlight:
			p.rpc.end(f.call)
		default:
			return nil
		}
	}
}
