package raft

import (
	"encoding/binary"
	"errors"
	"fmt"

	hraft "github.com/hashicorp/raft"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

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
	rpcs.leases.release(m.GetReleasedTerm())
	if isFollowerResponse(m) {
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
	in, box := incoming{from: sender, message: m, bytes: len(payload)}, rpcs.requests
	if isConfirmationRequest(m) && rpcs.confirmLeader(in) {
		return
	}
	if isHeartbeat(m) {
		box = rpcs.heartbeats
	}
	if !box.put(in) {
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
		if err := rpcs.checkHistory(in.message); err != nil {
			return call, nil, err
		}
		if err := rpcs.space.admitEntries(in); err != nil {
			return call, nil, err
		}
		if request, ok := call.Command.(*hraft.AppendEntriesRequest); ok && len(request.Entries) > 0 {
			entries := request.Entries
			rpcs.backlog.admit(rpcs.ctx, entries[0].Index, entries[len(entries)-1].Index, in.bytes)
		}
		store.trimAppend(call.Command)
	case pb.RaftKind_RAFT_KIND_REQUEST_VOTE, pb.RaftKind_RAFT_KIND_PRE_VOTE, pb.RaftKind_RAFT_KIND_TIMEOUT_NOW:
		if rpcs.lostLog.recovering() {
			return call, nil, ErrLogLost
		}
		rpcs.allowUnknownCandidate(in, call.Command)
	case pb.RaftKind_RAFT_KIND_INSTALL_SNAPSHOT:
		rpcs.follow(in)
		if err := rpcs.checkHistory(in.message); err != nil {
			return call, nil, err
		}
		if in.message.GetIndex() <= max(store.newestIndex(), rpcs.appliedIndex()) {
			call.Command = emptyAppend(in.from, in.message)
			return call, func() {}, nil
		}
		if err := rpcs.space.admitSnapshot(in.message); err != nil {
			return call, nil, err
		}
		storeMax(&rpcs.counters.snapshotOffered, in.message.GetIndex())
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
