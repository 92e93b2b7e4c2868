package raft

import (
	"context"
	"errors"
	"time"

	hraft "github.com/hashicorp/raft"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// AppendEntries sends entries or a heartbeat. It records the send time and the response for waiting reads.
func (rpcs *rpc) AppendEntries(id hraft.ServerID, _ hraft.ServerAddress, a *hraft.AppendEntriesRequest, response *hraft.AppendEntriesResponse) error {
	if isHeartbeatRequest(a) {
		rpcs.alignHeartbeat(peerOf(id))
	}
	if err := rpcs.log.fill(a, rpcs.options.BatchBytesMax); err != nil {
		return err
	}
	limitAppend(a, rpcs.options.BatchBytesMax)
	sent := rpcs.reads.now()
	request := encodeAppend(a)
	request.LastCommand = rpcs.log.lastCommand(a.PrevLogEntry)
	request.DiskFull = rpcs.space.needsReserve(a)
	if isHeartbeatRequest(a) {
		request.HeartbeatCommit = rpcs.appliedIndex()
	}
	leaseStart := rpcs.leases.request(request)
	c, err := rpcs.begin(id, request)
	if err != nil {
		return err
	}
	m, err := rpcs.awaitAppend(rpcs.ctx, c, a)
	if err != nil && !isHeartbeatRequest(a) && !errors.Is(err, errTimeout) {
		rpcs.awaitSpace(peerOf(id), a.Term, func() bool { return rpcs.space.needsReserve(a) })
	}
	if err != nil {
		return err
	}
	rpcs.leases.recordGrant(id, leaseStart, m)
	rpcs.handleAppendResponse(id, a, m, sent, response)
	return rpcs.awaitOwnCopy(a)
}

// awaitAppend waits for the response to an AppendEntries request. Only a heartbeat simply times out: if a request that
// is still on a slow link were sent again, no copy would ever arrive in time. So a small probe follows it through the
// same queues, and the request counts as lost if the probe is answered first.
func (rpcs *rpc) awaitAppend(ctx context.Context, c *call, a *hraft.AppendEntriesRequest) (*pb.RaftMessage, error) {
	defer rpcs.end(c)
	timer := time.NewTimer(rpcs.options.RequestTimeout)
	defer timer.Stop()
	var (
		probe  *call
		probed chan *pb.RaftMessage
	)
	defer func() {
		if probe != nil {
			rpcs.end(probe)
		}
	}()
	for ; ; timer.Reset(rpcs.options.RequestTimeout) {
		select {
		case m := <-c.response:
			return responseOrError(m)
		case <-probed:
			if len(c.response) == 0 {
				return nil, errTimeout
			}
		case <-ctx.Done():
			return nil, errDisconnected
		case <-timer.C:
			if isHeartbeatRequest(a) || !rpcs.awaitContact(ctx, c.to, a.Term) {
				return nil, errTimeout
			}
			if probe == nil {
				probe = rpcs.register(c.to, c.kind)
				probed = probe.response
			}
			_ = rpcs.send(c.to, encodeProbe(a, probe.number)) // it is repeated
		}
	}
}

// encodeProbe returns an empty request that continues a. Without a commit index, it changes no log or state.
func encodeProbe(a *hraft.AppendEntriesRequest, call uint64) *pb.RaftMessage {
	m := &pb.RaftMessage{
		Kind: pb.RaftKind_RAFT_KIND_APPEND_ENTRIES, Call: call, Term: a.Term, Index: a.PrevLogEntry, IndexTerm: a.PrevLogTerm,
	}
	if n := len(a.Entries); n > 0 {
		m.Index, m.IndexTerm = a.Entries[n-1].Index, a.Entries[n-1].Term
	}
	return m
}

// awaitOwnCopy waits until the entries of a request are durable here, since the library counts them in the majority.
func (rpcs *rpc) awaitOwnCopy(a *hraft.AppendEntriesRequest) error {
	if len(a.Entries) == 0 { // rule: LeaderSyncs (true)
		return nil
	}
	return rpcs.writer.await(a.Entries[len(a.Entries)-1].Index)
}

// isHeartbeatRequest reports whether a is a heartbeat. Heartbeats are sent even to an unresponsive replica.
func isHeartbeatRequest(a *hraft.AppendEntriesRequest) bool {
	return a.PrevLogEntry == 0 && a.PrevLogTerm == 0 && len(a.Entries) == 0 && a.LeaderCommitIndex == 0
}

// awaitContact blocks until an unresponsive replica is heard from again; heartbeats continue meanwhile. This avoids the
// library's exponential backoff, with which a replica would get no entries for 10 seconds after a long outage. It returns
// false if the term or ctx ends first.
func (rpcs *rpc) awaitContact(ctx context.Context, from peer, term uint64) bool {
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
			return true
		case <-poll.C:
		case <-ctx.Done():
			return false
		}
	}
	return false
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
		RPCHeader: header(peerOf(id)), Term: m.GetTerm(), LastLog: rpcs.log.lastPossibleMatch(m),
		Success: m.GetAgree(), NoRetryBackoff: m.GetNoRetryBackoff(),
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

// callForVote makes a call whose response may wait for the voter's disk; see adaptElectionTimeout.
func (rpcs *rpc) callForVote(id hraft.ServerID, m *pb.RaftMessage) (*pb.RaftMessage, error) {
	return rpcs.callWithin(id, m, max(rpcs.options.RequestTimeout, time.Duration(rpcs.voteTimeout.Load())))
}

// RequestVote requests a vote. A replica that is recovering a lost log requests none.
func (rpcs *rpc) RequestVote(id hraft.ServerID, _ hraft.ServerAddress, v *hraft.RequestVoteRequest, response *hraft.RequestVoteResponse) error {
	if rpcs.lostLog.recovering() {
		return ErrLogLost
	}
	m, err := rpcs.callForVote(id, &pb.RaftMessage{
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
	m, err := rpcs.callForVote(id, &pb.RaftMessage{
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
