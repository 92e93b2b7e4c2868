package raft

import (
	hraft "github.com/hashicorp/raft"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// hashicorp/raft expects transports to deliver heartbeats outside its main loop, which may block on the disk or a
// snapshot for a long time. But its heartbeat handler races with the main loop. A race with a timeout leaves a
// candidate that believes in a leader, and so never votes again. A race with a vote may overwrite the vote's term with
// the heartbeat's earlier one. So all heartbeats go through the main loop here. While the loop is busy with a request,
// rpc itself responds to heartbeats from the current leader. That is safe, since the response only confirms that the
// leader's term is current.

// setBusy records that the library has started or finished handling a request.
func (t *rpc) setBusy(with *pb.RaftMessage, busy bool) {
	switch with.GetKind() {
	case pb.RaftKind_RAFT_KIND_APPEND_ENTRIES, pb.RaftKind_RAFT_KIND_INSTALL_SNAPSHOT:
	default:
		return
	}
	t.busy.Store(busy)
	if busy {
		select {
		case t.becameBusy <- struct{}{}:
		default: // already signaled
		}
	}
}

// handleHeartbeat passes a heartbeat to the library, or responds directly while the library is busy.
func (t *rpc) handleHeartbeat(in incoming) {
	command, err := command(in.from, in.message)
	if err != nil {
		t.refuse(in.from.id, err)
		return
	}
	for {
		if t.busy.Load() && t.election.follows(in.from, in.message.GetTerm()) {
			response := &hraft.AppendEntriesResponse{Term: in.message.GetTerm(), Success: true}
			_ = t.send(in.from, encodeResponse(in.message, response, nil)) // the next heartbeat will follow
			return
		}
		responses := make(chan hraft.RPCResponse, 1)
		select {
		case t.consumer <- hraft.RPC{Command: command, RespChan: responses}:
			t.sendResponse(in, responses)
			return
		case <-t.becameBusy: // check again
		case <-t.ctx.Done():
			return
		}
	}
}

// sendResponse waits for the library's response and sends it.
func (t *rpc) sendResponse(in incoming, responses <-chan hraft.RPCResponse) {
	select {
	case response := <-responses:
		_ = t.send(in.from, encodeResponse(in.message, response.Response, response.Error)) // the caller has a timeout
	case <-t.ctx.Done():
	}
}

// follows implements electionState. The term is read last, because a vote in a later term is granted only after the
// term has changed.
func (r *Replica) follows(p peer, term uint64) bool {
	_, leader := r.raft.LeaderWithID()
	return r.raft.State() == hraft.Follower && leader == p.server() && r.raft.CurrentTerm() == term
}
