package raft

import (
	"slices"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// reportedMembership is the membership that a peer has reported to a non-member: a learner, a replica that is being
// removed, or one that was removed while it was unreachable. The non-member's own log may be stale, since it may no
// longer receive entries.
type reportedMembership struct {
	members *membership
	// removed: this replica is no longer in the library's configuration either, so no peer waits for it.
	removed bool
}

// newestMembers returns the newest membership that this replica knows.
func (r *Replica) newestMembers() *membership {
	members := r.machine.members.Load()
	if reported := r.reported.Load(); reported != nil && reported.members.Epoch > members.Epoch || reported != nil && !members.known() {
		return reported.members
	}
	return members
}

// Membership implements replication.Reconfigurer.
func (r *Replica) Membership() replication.Membership { return r.newestMembers().describe() }

// isMember reports whether this incarnation of the replica is one of the newest members that it knows.
func (r *Replica) isMember() bool { return r.newestMembers().has(r.options.self()) }

// nonMemberProtocol returns the state, for Status, of a replica that is not a member.
func (r *Replica) nonMemberProtocol() string {
	members := r.newestMembers()
	reported := r.reported.Load()
	switch {
	case !members.known(), members.admits(r.options.self()):
		return "transitioning"
	case reported != nil && reported.removed && reported.members.Epoch >= members.Epoch:
		return "left"
	default:
		return "leaving"
	}
}

// isVoter reports whether this replica is a voter in the library's newest configuration.
func (r *Replica) isVoter() bool {
	return slices.Contains(voters(r.raft.GetConfiguration().Configuration()), r.options.self().server())
}

// Settled reports whether the voters are exactly the members. This takes a while after a membership change; until then
// former members may vote, and briefly lead.
func (r *Replica) Settled() bool {
	return votersAre(r.machine.members.Load(), r.raft.GetConfiguration().Configuration())
}

// requestMembership requests the membership from other replicas, unless this replica is a voting member according to
// its log. The request also serves as a learner's join request, and the response tells a removed replica when it may be
// closed.
func (r *Replica) requestMembership() {
	if r.isMember() && r.isVoter() {
		return
	}
	contacts := map[replication.ReplicaID]uint64{}
	for _, id := range r.options.Members {
		contacts[id] = 0
	}
	for _, member := range r.newestMembers().Members {
		contacts[member.ID] = member.Incarnation
	}
	delete(contacts, r.options.Self)
	for id, incarnation := range contacts {
		_ = r.rpc.send(peer{id, incarnation}, &pb.RaftMessage{Kind: pb.RaftKind_RAFT_KIND_ASK}) // the request is retried
	}
}

// handleMembershipRequest responds with the membership, and records the join request of a learner. The response reports
// the sender as removed if the newest applied configuration lacks it.
func (r *Replica) handleMembershipRequest(from peer, m *pb.RaftMessage) {
	applied := r.machine.applied.Load() // read first, so that the response is at least as new
	members := r.machine.members.Load()
	configuration := r.machine.configuration.Load()
	if !members.known() || configuration == nil {
		return
	}
	if m.GetKind() == pb.RaftKind_RAFT_KIND_ASK && members.admits(from) {
		r.rpc.peers.recordJoinRequest(from)
		r.triggerReconcile()
	}
	removed := true
	for _, server := range configuration.Servers {
		removed = removed && server.ID != from.server()
	}
	_ = r.rpc.send(from, &pb.RaftMessage{
		Kind: pb.RaftKind_RAFT_KIND_ASK, Answer: true, Membership: members.message(), Agree: removed, Index: applied,
	}) // the request is retried
}

// handleMembershipResponse records a reported membership. A voter ignores a response from a peer that is not ahead of
// the voter's own log: the voter may have been admitted since.
func (r *Replica) handleMembershipResponse(from peer, m *pb.RaftMessage) {
	members, err := membershipOf(m.GetMembership())
	if err != nil {
		r.rpc.refuse(from.id, err)
		return
	}
	if m.GetIndex() <= r.raft.LastIndex() && r.isVoter() {
		return
	}
	reported := &reportedMembership{members: members, removed: m.GetAgree()}
	for {
		before := r.reported.Load()
		switch {
		case !members.known(), members.Epoch < r.machine.members.Load().Epoch:
			return
		case before == nil, before.members.Epoch < members.Epoch, before.members.Epoch == members.Epoch && !before.removed:
		default:
			return
		}
		if r.reported.CompareAndSwap(before, reported) {
			r.membersChanged()
			return
		}
	}
}

// membersChanged is called when the members may have changed. It does not block.
func (r *Replica) membersChanged() {
	r.triggerReconcile()
	select {
	case r.maybeRemoved <- struct{}{}:
	default: // already signaled
	}
}
