package raft

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/base/env"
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
	interval := r.options.ViewChangeTimeout / reconcilesPerTimeout
	tick := time.NewTimer(untilSlot(time.Now(), interval)) // all groups of a process wake together
	defer tick.Stop()
	var reached map[replication.ReplicaID]string
	var incarnations map[replication.ReplicaID]uint64
	for {
		select {
		case <-tick.C:
			tick.Reset(untilSlot(time.Now(), interval))
			r.requestMembership()
			r.sendInvitations()
		case <-r.reconcileDue:
		case <-r.stopping:
			return
		}
		if contacts := r.contacts(); !maps.Equal(contacts, reached) {
			r.options.Transport.Reach(contacts)
			reached = contacts
		}
		incarnations = r.publishIncarnations(incarnations)
		r.watchSpace()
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
	r.signalStatus()
	env.Notify(r.reconcileDue)
}

// contacts returns the replicas that the transport has to reach, with their addresses where known.
func (r *Replica) contacts() map[replication.ReplicaID]string {
	contacts := map[replication.ReplicaID]string{}
	for _, id := range r.options.Members {
		contacts[id] = ""
	}
	applied, newest := r.machine.members.Load(), r.newestMembers()
	for _, members := range [][]replication.Member{r.invited(), applied.Members, newest.Members} {
		for _, member := range members {
			contacts[member.ID] = member.Address
		}
	}
	if r.raft != nil {
		for _, server := range r.raft.GetConfiguration().Configuration().Servers {
			id := replicaID(server.ID)
			address, index := r.guard.epochs.address(id)
			if contacts[id] == "" || index > max(r.machine.applied.Load(), newest.index) {
				contacts[id] = cmp.Or(address, contacts[id])
			}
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
		heardAt:  peers.heardTimes(),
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
		// The library sends the entry before it counts the new voter, and loses an acknowledgement that comes in between.
		// Only a further entry is acknowledged again, and a leader that is no longer a member proposes none.
		further := time.AfterFunc(r.options.ViewChangeTimeout, func() { r.raft.Barrier(wait) })
		defer further.Stop()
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
func (k stepKind) String() string {
	return [...]string{"none", "hand over", "add", "promote", "remove"}[k]
}

// stepKind is a kind of change by which the leader moves hashicorp/raft's configuration towards the membership.
type stepKind int

const (
	stepNone stepKind = iota
	// stepHandOver transfers leadership, because the leader is no longer a member.
	stepHandOver
	stepAdd     // as a non-voting server
	stepPromote // make it a voter
	stepRemove
)

// step is one change and the server that it affects.
type step struct {
	kind   stepKind
	server peer
}

// reconcileState is the input of nextStep.
type reconcileState struct {
	self          peer
	members       *membership
	configuration hraft.Configuration
	heardAt       map[peer]time.Time
	learners      []peer          // live replicas that request to join
	heard         func(peer) bool // the peer was heard from recently
	caughtUp      func(peer) bool // the peer is live and has almost the whole log
}

// nextStep is a pure function that selects the next step. Each step changes one server, and so is safe by itself (Raft
// dissertation, 4.1 and 4.2.1); the order of the steps keeps the group available. Voters that are dead or replaced by a
// later incarnation are removed first, which shrinks the quorum. New members catch up before they vote. Other former
// members are removed when all members vote. A leader that is no longer a member transfers leadership as soon as a
// member has caught up.
func nextStep(s *reconcileState) step {
	for _, next := range []func(*reconcileState) step{removeDeadVoter, handOver, admitMembers, removeFormerMembers, syncLearners} {
		if found := next(s); found.kind != stepNone {
			return found
		}
	}
	return step{}
}

func (s *reconcileState) server(p peer) (hraft.Server, bool) {
	at := slices.IndexFunc(s.configuration.Servers, func(server hraft.Server) bool { return server.ID == p.server() })
	if at < 0 {
		return hraft.Server{}, false
	}
	return s.configuration.Servers[at], true
}

// nonMembers returns the servers that are not members.
func (s *reconcileState) nonMembers(suffrage hraft.ServerSuffrage) []peer {
	var found []peer
	for _, server := range s.configuration.Servers {
		if p := peerOf(server.ID); server.Suffrage == suffrage && !s.members.has(p) && p != s.self {
			found = append(found, p)
		}
	}
	return found
}

// removeDeadVoter removes a voter that was replaced by a later incarnation, or that is no longer a member and not heard
// from.
func removeDeadVoter(s *reconcileState) step {
	for _, p := range s.nonMembers(hraft.Voter) {
		if _, again := s.members.member(p.id); again || !s.heard(p) {
			return step{stepRemove, p}
		}
	}
	return step{}
}

// handOver hands the leadership to a member.
func handOver(s *reconcileState) step {
	if s.members.has(s.self) {
		return step{}
	}
	for _, member := range s.members.Members {
		p := memberPeer(member)
		if server, found := s.server(p); found && server.Suffrage == hraft.Voter && s.caughtUp(p) {
			return step{stepHandOver, p}
		}
	}
	return step{}
}

// admitMembers adds and promotes members.
func admitMembers(s *reconcileState) step {
	for _, member := range s.members.Members {
		p := memberPeer(member)
		switch server, found := s.server(p); {
		case !found:
			return step{stepAdd, p}
		case server.Suffrage != hraft.Voter && s.caughtUp(p):
			return step{stepPromote, p}
		}
	}
	return step{}
}

// removeFormerMembers removes servers that are not members, once all members vote. The one that has been silent
// longest is first: it may just have crashed, and then the quorum needs the others.
func removeFormerMembers(s *reconcileState) step {
	for _, member := range s.members.Members {
		if server, found := s.server(memberPeer(member)); !found || server.Suffrage != hraft.Voter {
			return step{}
		}
	}
	if leavers := s.nonMembers(hraft.Voter); len(leavers) > 0 {
		byLastHeard := func(a, b peer) int { return s.heardAt[a].Compare(s.heardAt[b]) }
		return step{stepRemove, slices.MinFunc(leavers, byLastHeard)}
	}
	return step{}
}

// syncLearners adds replicas that request to join as non-voting servers, and removes non-voters whose requests have
// stopped.
func syncLearners(s *reconcileState) step {
	for _, p := range s.nonMembers(hraft.Nonvoter) {
		if !slices.Contains(s.learners, p) {
			return step{stepRemove, p}
		}
	}
	for _, p := range s.learners {
		if _, found := s.server(p); !found && s.members.admits(p) {
			return step{stepAdd, p}
		}
	}
	return step{}
}

// votersAre reports whether the configuration's voters are exactly the members.
func votersAre(members *membership, configuration hraft.Configuration) bool {
	ids := voters(configuration)
	if len(ids) != len(members.Members) {
		return false
	}
	for _, id := range ids {
		if !members.has(peerOf(id)) {
			return false
		}
	}
	return true
}
