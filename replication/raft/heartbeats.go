package raft

import (
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/base/env"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// hashicorp/raft expects transports to deliver heartbeats outside its main loop, which may block on the disk or a
// snapshot for a long time. But its heartbeat handler races with the main loop. A race with a timeout leaves a
// candidate that believes in a leader, and so never votes again. A race with a vote may overwrite the vote's term with
// the heartbeat's earlier one. So all heartbeats go through the main loop here. While the loop is busy with a request,
// rpc itself responds to heartbeats from the current leader. That is safe, since the response only confirms that the
// leader's term is current.

// heartbeatsPerTimeout is the number of heartbeats per ViewChangeTimeout, unless reads need more.
const heartbeatsPerTimeout = 4

// alignHeartbeat delays a heartbeat until the first slot after the previous one, or until a read waits. The library
// sends heartbeats at random times. Slots are multiples of the interval on the wall clock, so the heartbeats of all
// groups to one node share a network write and a wakeup. The delay never makes the gap between two heartbeats longer
// than the interval.
func (rpcs *rpc) alignHeartbeat(to peer) {
	interval := rpcs.options.ViewChangeTimeout / heartbeatsPerTimeout
	needed := rpcs.reads.roundNeeded()
	rpcs.mu.Lock()
	wait := time.Until(rpcs.heartbeatDue[to])
	rpcs.mu.Unlock()
	if wait > 0 {
		timer := time.NewTimer(wait)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-needed:
		case <-rpcs.ctx.Done():
		}
	}
	now := time.Now()
	rpcs.mu.Lock()
	defer rpcs.mu.Unlock()
	if len(rpcs.heartbeatDue) >= trackedPeersMax {
		clear(rpcs.heartbeatDue)
	}
	rpcs.heartbeatDue[to] = now.Add(untilSlot(now, interval)) // keeps the monotonic reading
}

// untilSlot returns the time until the next multiple of interval on the wall clock.
func untilSlot(now time.Time, interval time.Duration) time.Duration {
	return interval - time.Duration(now.UnixNano()%int64(interval))
}

// sendHeartbeats sends a heartbeat to each follower immediately.
func (r *Replica) sendHeartbeats() {
	r.rpc.mu.Lock()
	clear(r.rpc.heartbeatDue)
	r.rpc.mu.Unlock()
	r.reads.requestRound()
	r.raft.VerifyLeader() // the result is ignored
}

// setBusy records that the library has started or finished handling a request.
func (rpcs *rpc) setBusy(with *pb.RaftMessage, busy bool) {
	switch with.GetKind() {
	case pb.RaftKind_RAFT_KIND_APPEND_ENTRIES, pb.RaftKind_RAFT_KIND_INSTALL_SNAPSHOT:
	default:
		return
	}
	rpcs.busy.Store(busy)
	if busy {
		env.Notify(rpcs.becameBusy)
	}
}

// handleHeartbeat passes a heartbeat to the library, or responds directly while the library is busy.
func (rpcs *rpc) handleHeartbeat(in incoming) {
	command, err := command(in.from, in.message)
	if err != nil {
		rpcs.refuse(in.from.id, err)
		return
	}
	for {
		if rpcs.busy.Load() && rpcs.confirmLeader(in) {
			return
		}
		responses := make(chan hraft.RPCResponse, 1)
		select {
		case rpcs.consumer <- hraft.RPC{Command: command, RespChan: responses}:
			rpcs.sendResponse(in, responses)
			return
		case <-rpcs.becameBusy: // check again
		case <-rpcs.ctx.Done():
			return
		}
	}
}

// confirmLeader responds to a heartbeat without the library, if it comes from the current leader, and reports whether
// it did. It does not block.
func (rpcs *rpc) confirmLeader(in incoming) bool {
	if !rpcs.election.follows(in.from, in.message.GetTerm()) { // rule: ConfirmCurrentLeader
		return false
	}
	response := &hraft.AppendEntriesResponse{Term: in.message.GetTerm(), Success: true}
	rpcs.respond(in, encodeResponse(in.message, response, nil))
	return true
}

// sendResponse waits for the library's response and sends it. A response about the log is sent once that is durable.
func (rpcs *rpc) sendResponse(in incoming, responses <-chan hraft.RPCResponse) {
	select {
	case response := <-responses:
		m := encodeResponse(in.message, response.Response, response.Error)
		rpcs.log.addRepairHint(in.message, m)
		if isFollowerResponse(m) && !isHeartbeat(in.message) { // rule: FollowerSyncs
			rpcs.writer.whenDurable(func() { rpcs.respond(in, m) })
		} else {
			rpcs.respond(in, m)
		}
	case <-rpcs.ctx.Done():
	}
}

// respond sends a response, with a lease if the request asks for one.
func (rpcs *rpc) respond(in incoming, response *pb.RaftMessage) {
	rpcs.leases.grant(in.message, response)
	if response.GetLease() > 0 {
		rpcs.counters.leasesGranted.Add(1)
	}
	_ = rpcs.send(in.from, response) // the caller has a timeout
}

// follows implements electionState. The term is read last, because a vote in a later term is granted only after the
// term has changed.
func (r *Replica) follows(p peer, term uint64) bool {
	_, leader := r.raft.LeaderWithID()
	return r.raft.State() == hraft.Follower && leader == p.server() && r.raft.CurrentTerm() == term
}
