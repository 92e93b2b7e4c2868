package raft

import (
	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/replication"
)

// watchLeadership tracks whether this replica is the primary. A leader becomes the primary when it has committed and
// applied an entry of its own term, and therefore all entries of earlier terms.
func (r *Replica) watchLeadership() {
	for {
		select {
		case leader := <-r.raft.LeaderCh():
			r.stopLeading()
			if leader {
				r.beginLeading()
			}
		case <-r.maybeRemoved:
			if !r.isMember() {
				r.stopLeading()
			}
		case <-r.stopping:
			r.stopLeading()
			return
		}
	}
}

// beginLeading makes this replica the primary of the current term, if it is still the leader after a barrier. Terms
// only increase, so if the term is the same before and after the barrier, the barrier was committed in that term. The
// library signals each new term separately.
func (r *Replica) beginLeading() {
	term := r.raft.CurrentTerm()
	if err := r.raft.Barrier(0).Error(); err != nil {
		return
	}
	if r.raft.State() != hraft.Leader || r.raft.CurrentTerm() != term || r.machine.haltReason() != nil {
		return
	}
	r.barrierTerm.Store(term)
	r.triggerReconcile()
	if !r.isMember() {
		return // reconcileLoop transfers leadership to a member instead
	}
	r.setLeading(replication.ViewNumber(term))
	r.options.Logger.Info("became primary", "group", r.options.Group, "replica", r.options.Self, "view", term)
}

// setLeading publishes the view in which this replica is the primary; 0 means none.
func (r *Replica) setLeading(view replication.ViewNumber) {
	before := replication.ViewNumber(r.leading.Swap(uint64(view)))
	if before == view {
		return
	}
	event := replication.Event{Leading: view != 0, View: view}
	if view == 0 {
		event.View = max(before, replication.ViewNumber(r.raft.CurrentTerm()))
	}
	select {
	case <-r.events: // only the newest one is kept
	default:
	}
	r.events <- event
}

// stopLeading publishes that this replica is no longer the primary, and fails the waiting reads.
func (r *Replica) stopLeading() {
	before := replication.ViewNumber(r.leading.Load())
	r.setLeading(0)
	r.failReads(r.reads.take(before+1), r.lostLeadershipError(before))
}

// checkLeading returns nil if this replica is the primary of view, and otherwise the error for the caller.
func (r *Replica) checkLeading(view replication.ViewNumber) error {
	if view != 0 && replication.ViewNumber(r.leading.Load()) == view {
		return nil
	}
	if err := r.stopErr(); err != nil {
		return err
	}
	return r.notPrimary()
}

// notPrimary returns an error that names the primary, as far as it is known, or says that this replica is not a
// member.
func (r *Replica) notPrimary() error {
	refusal := r.leaderHint()
	if r.isMember() {
		return refusal
	}
	return &replication.NotMemberError{NotPrimaryError: *refusal, Membership: r.Membership()}
}

// leaderHint returns the current view and primary, as far as they are known. It names no primary if this replica is the
// library's leader but is not, or no longer, the primary.
func (r *Replica) leaderHint() *replication.NotPrimaryError {
	_, id := r.raft.LeaderWithID()
	primary := replicaID(id)
	if primary == r.options.Self {
		primary = 0
		if view := r.leading.Load(); view != 0 {
			return &replication.NotPrimaryError{View: replication.ViewNumber(view), Primary: r.options.Self}
		}
	}
	return &replication.NotPrimaryError{View: replication.ViewNumber(r.raft.CurrentTerm()), Primary: primary}
}
