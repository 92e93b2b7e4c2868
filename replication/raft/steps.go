package raft

import (
	"slices"

	hraft "github.com/hashicorp/raft"
)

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

// removeFormerMembers removes servers that are not members, once all members vote.
func removeFormerMembers(s *reconcileState) step {
	for _, member := range s.members.Members {
		if server, found := s.server(memberPeer(member)); !found || server.Suffrage != hraft.Voter {
			return step{}
		}
	}
	if leavers := s.nonMembers(hraft.Voter); len(leavers) > 0 {
		return step{stepRemove, leavers[0]}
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
