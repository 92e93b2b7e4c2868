package raft

import (
	"context"
	"maps"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/replication"
)

// reconcilesPerTimeout is the number of reconciliations per ViewChangeTimeout. It also sets the rate of a non-member's
// membership requests, which must be high enough for the leader to consider it live.
const reconcilesPerTimeout = 4

// learnerExpiryTimeouts is the number of ViewChangeTimeouts after its last join request for which a learner still
// receives the log.
const learnerExpiryTimeouts = 10

// retentionExpiryTimeouts is the number of ViewChangeTimeouts for which the log is retained for a follower that
// restores a snapshot and is not heard from.
const retentionExpiryTimeouts = 100

// reconcileLoop keeps the transport's peers up to date and, on the leader, reconciles hashicorp/raft's configuration
// with the membership.
func (r *Replica) reconcileLoop() {
	tick := time.NewTicker(r.options.ViewChangeTimeout / reconcilesPerTimeout)
	defer tick.Stop()
	reached, incarnations := r.contacts(), map[replication.ReplicaID]uint64(nil)
	for {
		select {
		case <-tick.C:
			r.requestMembership()
		case <-r.reconcileDue:
		case <-r.stopping:
			return
		}
		if contacts := r.contacts(); !maps.Equal(contacts, reached) {
			r.options.Transport.Reach(contacts)
			reached = contacts
		}
		incarnations = r.publishIncarnations(incarnations)
		for r.stopErr() == nil && r.reconcileOnce() {
		}
	}
}

// publishIncarnations passes the members' incarnations to the transport if they have changed, and returns them.
func (r *Replica) publishIncarnations(before map[replication.ReplicaID]uint64) map[replication.ReplicaID]uint64 {
	tracker, is := r.options.Transport.(IncarnationTracker)
	if !is {
		return nil
	}
	incarnations := map[replication.ReplicaID]uint64{}
	for _, members := range []*membership{r.machine.members.Load(), r.newestMembers()} {
		for _, member := range members.Members {
			incarnations[member.ID] = member.Incarnation
		}
	}
	if !maps.Equal(incarnations, before) {
		tracker.Lives(incarnations)
	}
	return incarnations
}

// triggerReconcile wakes reconcileLoop without blocking.
func (r *Replica) triggerReconcile() {
	select {
	case r.reconcileDue <- struct{}{}:
	default: // already signaled
	}
}

// contacts returns the replicas that the transport has to reach, with their addresses where known.
func (r *Replica) contacts() map[replication.ReplicaID]string {
	contacts := map[replication.ReplicaID]string{}
	for _, id := range r.options.Members {
		contacts[id] = ""
	}
	if r.raft != nil {
		for _, server := range r.raft.GetConfiguration().Configuration().Servers {
			contacts[replicaID(server.ID)] = ""
		}
	}
	for _, members := range []*membership{r.machine.members.Load(), r.newestMembers()} {
		for _, member := range members.Members {
			contacts[member.ID] = member.Address
		}
	}
	delete(contacts, r.options.Self)
	return contacts
}

// reconcileOnce applies the next step, and reports whether it applied one.
func (r *Replica) reconcileOnce() bool {
	term := r.raft.CurrentTerm()
	if r.raft.State() != hraft.Leader || r.barrierTerm.Load() != term || r.transferring.Load() {
		return false // during a handover the log does not grow
	}
	s := r.reconcileState(term)
	r.rpc.peers.retainOnly(s.configuration.Servers)
	next := nextStep(s)
	if next.kind == stepNone {
		return false
	}
	err := r.applyStep(next)
	r.options.Logger.Info("configuration", "group", r.options.Group, "replica", r.options.Self, "deed", next.kind.String(),
		"server", string(next.server.server()), "error", err)
	return err == nil
}

// reconcileState returns the input of nextStep for the leader of a term.
func (r *Replica) reconcileState(term uint64) *reconcileState {
	o, peers := r.options, r.rpc.peers
	members := r.machine.members.Load()
	return &reconcileState{
		self: o.self(), members: members, configuration: r.raft.GetConfiguration().Configuration(),
		learners: peers.learners(learnerExpiryTimeouts*o.ViewChangeTimeout, members.admits),
		heard:    func(p peer) bool { return peers.heardWithin(p, o.ViewChangeTimeout) },
		caughtUp: func(p peer) bool {
			return peers.heardWithin(p, o.ViewChangeTimeout) && r.lag(p, term) <= o.inFlightEntriesMax() && peers.match(p.server(), term) > 0
		},
	}
}

// applyStep applies a step, and waits until it is committed.
func (r *Replica) applyStep(next step) error {
	p, wait := next.server, r.options.RequestTimeout
	switch next.kind {
	case stepAdd:
		return r.raft.AddNonvoter(p.server(), p.address(), 0, wait).Error()
	case stepPromote:
		return r.raft.AddVoter(p.server(), p.address(), 0, wait).Error()
	case stepRemove:
		return r.raft.RemoveServer(p.server(), 0, wait).Error()
	default:
		return r.stepDownFor(p)
	}
}

// stepDownFor transfers leadership to another member.
func (r *Replica) stepDownFor(successor peer) error {
	if !r.transferring.CompareAndSwap(false, true) {
		return replication.ErrTransferUnderWay
	}
	defer r.transferring.Store(false)
	_, err := r.handOverTo(context.Background(), func() peer { return successor })
	return err
}

// String returns the step's name for the log.
func (d stepKind) String() string {
	return [...]string{"none", "hand over", "add", "promote", "remove"}[d]
}
