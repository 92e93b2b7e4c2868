package raft

import (
	"time"

	hraft "github.com/hashicorp/raft"
)

// leaseState makes one replica's decisions about read leases. It is a pure state machine: times are arguments, measured
// on the replica's clock since its start.
//
// The invariant is that no later leader has been elected while a leader holds a lease. A follower grants a lease by
// promising not to vote in a later term for some time. Every majority that could elect the next leader includes such a
// follower, or the leader, whose lease ends when it votes. That also holds during a membership change, because the next
// leader's configuration differs from this leader's by at most one server.
type leaseState struct {
	duration time.Duration // of the leases that this replica requests and grants; 0: none

	votedTerm    uint64 // the latest term in which this run has voted
	releasedTerm uint64 // no leader of this term or an earlier one will use a lease again

	promisedTerm  uint64 // the latest term in which this replica may have granted a lease
	promisedUntil time.Duration

	grantsTerm uint64
	grants     map[hraft.ServerID]time.Duration // by follower: when its grant in grantsTerm expires
}

// leaseDuration returns the length of a lease. It is shorter than the election timeout, so it delays no failover.
func leaseDuration(viewChangeTimeout time.Duration) time.Duration { return viewChangeTimeout * 2 / 3 }

// start initializes the state of a replica that starts in a term. Grants are not stored, so the replica assumes that it
// has just made one, even if leases are now disabled.
func (s *leaseState) start(term uint64, duration time.Duration, enabled bool) {
	if enabled {
		s.duration = duration
	}
	s.grants = map[hraft.ServerID]time.Duration{}
	s.releasedTerm = 1 // the term in which the log begins has no leader

	s.promisedTerm, s.promisedUntil = term, duration // rule: LeaseAfterStart
}

// grant returns the duration of the lease that a follower grants to the leader of a term, or 0.
func (s *leaseState) grant(now time.Duration, term uint64, requested time.Duration) time.Duration {
	if term < s.votedTerm { // rule: LeaseAfterVote
		return 0
	}
	s.release(max(term, 1) - 1) // by the invariant, this leader's election has ended all earlier leases

	granted := min(requested, s.duration) // rule: LeaseLongest
	if granted > 0 {
		s.promisedTerm, s.promisedUntil = max(s.promisedTerm, term), max(s.promisedUntil, now+granted)
	}
	return granted
}

// vote records a vote in a term, for this replica or another, and returns how long it must be withheld.
func (s *leaseState) vote(now time.Duration, term uint64) time.Duration {
	s.votedTerm = max(s.votedTerm, term)
	if min(s.promisedTerm, term-1) <= s.releasedTerm { // rule: LeaseReleasedTerm
		return 0
	}
	return max(s.promisedUntil-now, 0)
}

// release records that the leases up to a term have ended. A leader releases its own before a handover. That is final
// even if the handover fails, because the request to start an election may still arrive.
func (s *leaseState) release(term uint64) { s.releasedTerm = max(s.releasedTerm, term) }

// recordGrant records a follower's response to a request that the leader of a term sent at a time.
func (s *leaseState) recordGrant(from hraft.ServerID, term uint64, sent, granted time.Duration) {
	if term > s.grantsTerm {
		s.grantsTerm = term
		clear(s.grants)
	}
	granted -= (granted*clockMarginPercent + 99) / 100 // rule: LeaseMargin
	if term == s.grantsTerm {
		s.grants[from] = max(s.grants[from], sent+granted)
	}
}

// holds reports whether self, the leader of a term, holds a lease. It must have committed an entry in that term, and
// voters must be those of its latest configuration.
func (s *leaseState) holds(now time.Duration, term uint64, self hraft.ServerID, voters []hraft.ServerID) bool {
	switch {
	case term != s.grantsTerm: // rule: LeaseTerm
		return false
	case term < s.votedTerm: // rule: LeaseDropped
		return false
	case term <= s.releasedTerm: // rule: LeaseReleased
		return false
	}
	valid := 0
	for _, id := range voters { // rule: LeaseVoters
		if id == self || now < s.grants[id] {
			valid++
		}
	}
	return valid > len(voters)/2 // rule: LeaseQuorum
}
