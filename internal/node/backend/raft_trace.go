package backend

import (
	"fmt"
	"sync/atomic"

	"github.com/viewline/viewline/internal/parts/trace"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/raft"
)

// raftTap connects a Raft replica to a trace.Probe.
type raftTap struct {
	probe    *trace.Probe
	view     atomic.Uint64 // of the last status
	election atomic.Pointer[election]
	// hadLeader is set once a status has named a leader.
	hadLeader bool
}

// election is the latest election that a replica has heard of.
type election struct {
	term      uint64
	candidate uint32
	handover  bool
}

// raftHook returns the function for raft.Options.Trace, or nil if p is nil.
func raftHook(p *trace.Probe) func(raft.TraceEvent) {
	if p == nil {
		return nil
	}
	t := &raftTap{probe: p}
	return func(e raft.TraceEvent) {
		if e.Status != nil {
			t.status(e.Status)
			return
		}
		from, to := uint32(e.Peer), p.Replica()
		if e.Sent {
			from, to = to, from
		}
		switch m := e.Message; {
		case m.GetKind() == pb.RaftKind_RAFT_KIND_APPEND_ENTRIES, m.GetAnswer():
		case m.GetKind() == pb.RaftKind_RAFT_KIND_TIMEOUT_NOW:
			t.election.Store(&election{t.view.Load() + 1, to, true})
		case m.GetKind() == pb.RaftKind_RAFT_KIND_PRE_VOTE, m.GetKind() == pb.RaftKind_RAFT_KIND_REQUEST_VOTE:
			t.election.Store(&election{m.GetTerm(), from, m.GetTransfer()})
		}
		if p.Active() {
			p.Message(t.message(e.Message, from, to, e.Sent))
		}
	}
}

func (t *raftTap) message(m *pb.RaftMessage, from, to uint32, sent bool) trace.Message {
	names := [...]string{"Unknown", "AppendEntries", "RequestVote", "PreVote", "InstallSnapshot", "TimeoutNow", "Membership", "ReadIndex"}
	described := trace.Message{Type: names[0], Sent: sent, From: from, To: to, View: m.GetTerm(), Op: m.GetIndex(), Commit: m.GetCommit()}
	if kind := int(m.GetKind()); kind < len(names) {
		described.Type = names[kind]
	}
	if entries := m.GetEntries(); len(entries) > 0 {
		described.FirstOp, described.Op = m.GetIndex()+1, m.GetIndex()+uint64(len(entries))
		for _, entry := range entries {
			described.Bytes += len(entry.GetData())
		}
	}
	appends := m.GetKind() == pb.RaftKind_RAFT_KIND_APPEND_ENTRIES
	if m.GetAnswer() {
		described.Type += "Response"
		described.Heartbeat = appends && t.probe.Repeats(from, to, m.GetIndex()) && m.GetAgree()
	} else {
		described.Heartbeat = appends && t.probe.Repeats(from, to, m.GetCommit()) && described.FirstOp == 0
	}
	return described
}

func (t *raftTap) status(s *replication.Status) {
	state := trace.ReplicaState{
		Status: s.Protocol, Epoch: s.Epoch, View: uint64(s.View), Primary: uint32(s.Primary), Op: uint64(s.Op), Commit: uint64(s.Commit),
		Checkpoint: uint64(s.Checkpoint),
	}
	for _, member := range s.Members {
		state.Members = append(state.Members, uint32(member))
	}
	if before := t.view.Swap(state.View); before != 0 && before != state.View {
		state.Reason = t.reason(&state)
	}
	t.hadLeader = t.hadLeader || state.Primary != 0
	t.probe.Change(state)
}

// reason explains a new term.
func (t *raftTap) reason(state *trace.ReplicaState) string {
	switch e := t.election.Load(); {
	case len(state.Members) == 1:
		return "The group's only member elected itself."
	case e == nil || e.term != state.View:
		return "Another replica was already in this term."
	case e.handover:
		return fmt.Sprintf("The leader handed over its role to replica %d.", e.candidate)
	case !t.hadLeader:
		return fmt.Sprintf("There was no leader yet, so replica %d started an election.", e.candidate)
	default:
		return fmt.Sprintf("Replica %d heard from no leader within the election timeout, and started an election.", e.candidate)
	}
}
