package raft

import (
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"

	"github.com/viewline/viewline/internal/base/omit"
)

// assertLeaseRules runs each schedule on a replica that has just started in term 2, with leases of a second.
func assertLeaseRules(t *testing.T, schedules map[omit.Rule]func(*leaseState) (safe bool)) {
	t.Helper()
	started := func(omitted omit.Set) *leaseState {
		s := &leaseState{}
		omitted.Apply(s)
		s.start(2, time.Second, true)
		return s
	}
	for rule, isSafe := range schedules {
		assert.True(t, isSafe(started("")), "with rule %s", rule)
		if omit.Enabled {
			assert.False(t, isSafe(started(omit.Of(rule))), "without rule %s", rule)
		}
	}
}

func TestLeaseRulesOfAFollower(t *testing.T) {
	assertLeaseRules(t, map[omit.Rule]func(*leaseState) bool{
		"raft.RuleLeaseAfterStart": func(s *leaseState) bool { return s.vote(0, 3) == time.Second },
		"raft.RuleLeaseLongest":    func(s *leaseState) bool { return s.grant(0, 2, time.Minute) == time.Second },
		"raft.RuleLeaseAfterVote": func(s *leaseState) bool {
			s.vote(time.Minute, 3)
			return s.grant(time.Minute, 2, time.Second) == 0
		},
		"raft.RuleLeaseReleasedTerm": func(s *leaseState) bool {
			s.grant(time.Minute, 3, time.Second)
			s.release(2)
			return s.vote(time.Minute, 4) == time.Second
		},
	})
}

func TestLeaseRulesOfALeader(t *testing.T) {
	voters := []hraft.ServerID{"a", "b", "c"}
	acquire := func(s *leaseState) *leaseState {
		s.recordGrant("b", 2, 0, time.Second)
		assert.True(t, s.holds(0, 2, "a", voters))
		return s
	}
	holdsAmong := func(s *leaseState, voters ...hraft.ServerID) bool { return s.holds(0, 2, "a", voters) }
	assertLeaseRules(t, map[omit.Rule]func(*leaseState) bool{
		"raft.RuleLeaseMargin": func(s *leaseState) bool { return !acquire(s).holds(time.Second-1, 2, "a", voters) },
		"raft.RuleLeaseTerm":   func(s *leaseState) bool { return !acquire(s).holds(0, 4, "a", voters) },
		"raft.RuleLeaseVoters": func(s *leaseState) bool { return !holdsAmong(acquire(s), "a", "c") },
		"raft.RuleLeaseQuorum": func(s *leaseState) bool { return !holdsAmong(acquire(s), "a", "b", "c", "d") },
		"raft.RuleLeaseDropped": func(s *leaseState) bool {
			acquire(s).vote(0, 3)
			return !holdsAmong(s, voters...)
		},
	})
}
