package raft

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// leaseModel runs leaseState in a model of Raft, in random schedules. The model allows more than the library does: a
// server may campaign and vote at any time, which covers every outcome of timeouts, pre-votes and election.go. Each
// message, and each step between the library and the network, may be delayed without bound, which covers loss and
// paused processes.
type leaseModel struct {
	random      *rand.Rand
	omitted     omit.Set
	now         time.Duration
	servers     []*modelServer
	events      []modelEvent
	electedTerm uint64 // the latest term that has had a leader
	leaseReads  int
}

type modelEvent struct {
	due time.Duration
	run func()
}

// modelLog stands for a log: its last entry and its latest configuration.
type modelLog struct {
	term, index uint64
	voters      []hraft.ServerID
}

type modelServer struct {
	id           hraft.ServerID
	clockPercent time.Duration // the rate of its clock
	term         uint64
	votedFor     *modelServer
	log          modelLog
	*modelRun
}

// modelRun is the state that a restart loses.
type modelRun struct {
	started, duration time.Duration
	oldRelease        bool // it ignores everything about leases
	lease             leaseState
	leaderTerm        uint64
	primaryTerm       uint64 // it has committed an entry of this term
	committed         uint64
}

const modelLease = 100 * time.Millisecond

func newLeaseModel(seed uint64, omitted omit.Set) *leaseModel {
	m := &leaseModel{random: rand.New(rand.NewPCG(seed, 0)), omitted: omitted}
	ids := []hraft.ServerID{"1", "2", "3", "4", "5"}[:3+m.random.IntN(3)]
	for _, id := range ids {
		s := &modelServer{id: id, term: 1, log: modelLog{1, 1, ids[:3]}, modelRun: &modelRun{}}
		s.clockPercent = time.Duration(100 + clockMarginPercent*m.random.IntN(2))
		m.restart(s)
		m.servers = append(m.servers, s)
	}
	return m
}

func (m *leaseModel) oneIn(n int) bool { return m.random.IntN(n) == 0 }

func (m *leaseModel) clock(s *modelServer) time.Duration {
	return (m.now - s.started) * s.clockPercent / 100
}

// restart may change the settings and the release, within the rules that Options.Leases states: the timeout is reduced,
// or an older release started, only when the server's grants have expired.
func (m *leaseModel) restart(s *modelServer) {
	run := &modelRun{started: m.now, duration: modelLease << m.random.IntN(3), oldRelease: m.oneIn(8)}
	if m.clock(s) < s.lease.promisedUntil {
		run.duration, run.oldRelease = max(run.duration, s.duration), false
	}
	m.omitted.Apply(&run.lease)
	run.lease.start(s.term, run.duration, !run.oldRelease && !m.oneIn(8))
	s.modelRun = run
}

func (m *leaseModel) send(deliver func()) { m.events = append(m.events, modelEvent{m.now, deliver}) }

// after schedules a step of a server's current run, after a delay on its clock.
func (m *leaseModel) after(s *modelServer, delay time.Duration, step func()) {
	run := s.modelRun
	m.events = append(m.events, modelEvent{m.now + (delay*100+s.clockPercent-1)/s.clockPercent, func() {
		if s.modelRun == run {
			step()
		}
	}})
}

// accepts moves to a later term, and reports whether term is the current one.
func (s *modelServer) accepts(term uint64) bool {
	if term > s.term {
		s.term, s.votedFor = term, nil
	}
	return term == s.term
}

// releasedTerm returns the released term in the server's messages.
func (s *modelServer) releasedTerm() uint64 {
	if s.oldRelease {
		return 0
	}
	return s.lease.releasedTerm
}

// quorum returns a function that counts a server, and reports whether that completes a majority.
func (l modelLog) quorum() func(*modelServer) bool {
	count := 0
	return func(s *modelServer) bool {
		if !slices.Contains(l.voters, s.id) {
			return false
		}
		count++
		return count == len(l.voters)/2+1
	}
}

// broadcast sends a message to most of the other servers.
func (m *leaseModel) broadcast(from *modelServer, deliver func(to *modelServer)) {
	for _, to := range m.servers {
		if to != from && !m.oneIn(4) {
			m.send(func() { deliver(to) })
		}
	}
}

func (m *leaseModel) vote(s *modelServer, term uint64, cast func()) {
	m.after(s, 0, func() {
		if delay := s.lease.vote(m.clock(s), term); delay > 0 && !s.oldRelease {
			m.after(s, delay, cast)
		} else {
			cast()
		}
	})
}

func (m *leaseModel) campaign(s *modelServer) {
	s.term, s.votedFor = s.term+1, s
	term, log, run, completes := s.term, s.log, s.modelRun, s.log.quorum()
	count := func(voter *modelServer) {
		if completes(voter) && s.term == term && s.modelRun == run {
			s.leaderTerm, m.electedTerm = term, max(m.electedTerm, term)
			s.log = modelLog{term, log.index + 1, log.voters}
			m.replicate(s)
		}
	}
	m.vote(s, term, func() { count(s) })
	released := s.releasedTerm()
	m.broadcast(s, func(voter *modelServer) {
		voter.lease.release(released)
		if voter.accepts(term) && voter.votedFor == nil && !voter.log.newerThan(log) {
			voter.votedFor = s
			m.vote(voter, term, func() { m.send(func() { count(voter) }) })
		}
	})
}

func (l modelLog) newerThan(other modelLog) bool {
	return l.term > other.term || l.term == other.term && l.index > other.index
}

func (m *leaseModel) replicate(s *modelServer) {
	log, run, completes := s.log, s.modelRun, s.log.quorum()
	count := func(follower *modelServer) {
		if completes(follower) && s.term == log.term {
			run.primaryTerm, run.committed = log.term, max(run.committed, log.index)
		}
	}
	count(s)
	m.broadcast(s, func(follower *modelServer) {
		if follower.accepts(log.term) {
			if log.newerThan(follower.log) {
				follower.log = log
			}
			m.send(func() { count(follower) })
		}
	})
}

func (m *leaseModel) heartbeat(s *modelServer) {
	term, sent, lease := s.term, m.clock(s), &s.lease
	m.broadcast(s, func(follower *modelServer) {
		if !follower.accepts(term) || lease.duration == 0 {
			return
		}
		m.after(follower, 0, func() {
			if granted := follower.lease.grant(m.clock(follower), term, lease.duration); granted > 0 {
				m.send(func() { lease.recordGrant(follower.id, term, sent, granted) })
			}
		})
	})
}

// handOver leaves the leader in its term, as a handover that fails does.
func (m *leaseModel) handOver(s, successor *modelServer) {
	s.lease.release(s.term)
	released := s.releasedTerm()
	m.send(func() {
		successor.lease.release(released)
		m.campaign(successor)
	})
}

// reconfigure adds or removes a voter.
func (m *leaseModel) reconfigure(s, other *modelServer) {
	if slices.Equal(s.log.voters, []hraft.ServerID{other.id}) || s.primaryTerm != s.term || s.committed != s.log.index {
		return
	}
	voters := slices.DeleteFunc(slices.Clone(s.log.voters), func(id hraft.ServerID) bool { return id == other.id })
	if len(voters) == len(s.log.voters) {
		voters = append(voters, other.id)
	}
	s.log = modelLog{s.term, s.log.index + 1, voters}
	m.replicate(s)
}

// deliver runs a random event, or postpones it.
func (m *leaseModel) deliver() {
	at := m.random.IntN(len(m.events))
	switch event := m.events[at]; {
	case event.due > m.now:
	case m.oneIn(20):
		m.events[at].due = m.now + modelLease>>m.random.IntN(5)
	default:
		m.events = slices.Delete(m.events, at, at+1)
		event.run()
	}
}

func (m *leaseModel) step() {
	if len(m.events) > 0 && !m.oneIn(5) {
		m.deliver()
		return
	}
	s, other := m.servers[m.random.IntN(len(m.servers))], m.servers[m.random.IntN(len(m.servers))]
	switch choice := m.random.IntN(32); {
	case choice < 6:
		m.now += modelLease >> m.random.IntN(6)
	case choice < 8:
		m.campaign(s)
	case choice < 10:
		m.restart(s)
	case s.leaderTerm != s.term:
	case choice < 13:
		m.handOver(s, other)
	case choice < 16:
		m.reconfigure(s, other)
	case choice < 20:
		m.replicate(s)
	default:
		m.heartbeat(s)
	}
}

// readEverywhere tries a read at each server that has been a primary, and still has the configuration of that term.
func (m *leaseModel) readEverywhere() error {
	for _, s := range m.servers {
		if s.log.term != s.primaryTerm || !s.lease.holds(m.clock(s), s.primaryTerm, s.id, s.log.voters) {
			continue
		}
		if m.leaseReads++; s.primaryTerm < m.electedTerm {
			return fmt.Errorf("%s has a lease in term %d, but term %d has a leader", s.id, s.primaryTerm, m.electedTerm)
		}
	}
	return nil
}

// exploreLeases returns the number of reads under a lease, or the first violation.
func exploreLeases(seeds uint64, omitted omit.Set) (reads int, err error) {
	for seed := range seeds {
		m := newLeaseModel(seed, omitted)
		for range 1000 {
			m.step()
			if err := m.readEverywhere(); err != nil {
				return 0, fmt.Errorf("seed %d: %w", seed, err)
			}
		}
		reads += m.leaseReads
	}
	return reads, nil
}

const leaseModelSeeds = 20_000

func TestNoLeaderIsElectedDuringALease(t *testing.T) {
	t.Parallel()
	seeds := uint64(leaseModelSeeds)
	if !testutil.Full() {
		seeds /= 20
	}
	reads, err := exploreLeases(seeds, "")
	require.NoError(t, err)
	require.Greater(t, reads, int(seeds), "the schedules must exercise leases")
}

func TestLeaseModelNeedsEachRule(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	for _, rule := range []omit.Rule{
		"raft.RuleLeaseAfterStart", "raft.RuleLeaseLongest", "raft.RuleLeaseAfterVote", "raft.RuleLeaseReleasedTerm", "raft.RuleLeaseMargin",
		"raft.RuleLeaseTerm", "raft.RuleLeaseDropped", "raft.RuleLeaseReleased", "raft.RuleLeaseVoters", "raft.RuleLeaseQuorum",
	} {
		_, err := exploreLeases(leaseModelSeeds, omit.Of(rule))
		require.Error(t, err, "rule %s", rule)
		t.Logf("rule %s: %v", rule, err)
	}
}
