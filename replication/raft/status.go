package raft

import (
	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/replication"
)

// Status implements replication.Replicator. Applied includes operations that the state machine may still be
// executing.
func (r *Replica) Status() replication.Status {
	o := r.options
	_, leader := r.raft.LeaderWithID()
	members := r.Membership()
	status := replication.Status{
		Group: o.Group, Replica: o.Self, Protocol: r.protocol(replicaID(leader)),
		View: replication.ViewNumber(r.raft.CurrentTerm()), Primary: replicaID(leader),
		Op: replication.OpNumber(r.raft.LastIndex()), Commit: replication.OpNumber(r.raft.CommitIndex()), Applied: replication.OpNumber(r.raft.AppliedIndex()),
		Checkpoint: replication.OpNumber(o.Storage.snapshots.newestIndex()), Epoch: members.Epoch, Members: idsOf(members),
		Backend: "raft", Durability: o.Durability.String(), Log: o.Storage.Log(), Failure: r.failed(), Counters: r.counters.all(),
	}
	if view := replication.ViewNumber(r.leading.Load()); view != 0 {
		status.Leading, status.View, status.Primary = true, view, o.Self
	}
	if status.Primary == o.Self && status.Protocol != "stopped" {
		status.Role = replication.RolePrimary
	}
	if r.lostLog.recovering() {
		status.Reason = r.reason
	}
	status.Counters["fsyncs"] = o.Storage.Syncs()
	status.Counters["log_retained_bytes"] = r.retained()
	return status
}

// retained returns how much more of the log is kept for followers that restore a snapshot.
func (r *Replica) retained() uint64 {
	_, previous := r.options.Storage.snapshots.indexes()
	return r.guard.retention.bytes(previous)
}

// protocol returns the state of the replica, in the terms of the contract.
func (r *Replica) protocol(leader replication.ReplicaID) string {
	switch {
	case r.stopErr() != nil:
		return "stopped"
	case !r.isMember():
		return r.nonMemberProtocol() // a replica that has left does not recover
	case r.lostLog.recovering():
		return "recovering"
	case !r.isVoter():
		return "transitioning" // a member that does not vote yet
	case r.transferring.Load():
		return "transferring"
	case r.raft.State() == hraft.Candidate || leader == 0:
		return "view-change"
	default:
		return "normal"
	}
}

func idsOf(members replication.Membership) []replication.ReplicaID {
	return (&membership{Membership: members}).ids()
}
