package raft

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// overlapModel is a group of three whose replicas count queued entries as written, as hashicorp/raft does. Messages
// are delivered at once or lost. Terms and votes are durable.
type overlapModel struct {
	replicas  [3]overlapReplica
	committed overlapLog
}

type overlapReplica struct {
	log           overlapLog
	term, durable int8
	leads         bool
	matches       [3]int8
}

type overlapLog struct {
	entries [3]overlapEntry
	length  int8
}

// overlapEntry has the configuration that holds after it: the first replicas are the voters.
type overlapEntry struct{ term, voters int8 }

func (l overlapLog) last() overlapEntry { return l.entries[l.length-1] }

func (l overlapLog) prefix(length int8) overlapLog {
	clear(l.entries[length:])
	l.length = length
	return l
}

func (l overlapLog) shared(other overlapLog) (n int8) {
	for n < min(l.length, other.length) && l.entries[n] == other.entries[n] {
		n++
	}
	return n
}

// steps returns the states that replica i can cause, if one rule is omitted.
func (m overlapModel) steps(i int, omitted omit.Rule) (next []overlapModel) {
	step := func(change func(n *overlapModel, r *overlapReplica)) {
		n := m
		change(&n, &n.replicas[i])
		next = append(next, n)
	}
	step(func(_ *overlapModel, r *overlapReplica) { r.durable = min(r.durable+1, r.log.length) })
	step(func(_ *overlapModel, r *overlapReplica) { // a crash
		*r = overlapReplica{log: r.log.prefix(r.durable), term: r.term, durable: r.durable}
	})
	for j := range int(m.replicas[i].log.last().voters) {
		step(func(n *overlapModel, _ *overlapReplica) { n.elect(i, j) })
		if m.replicas[i].leads && i != j {
			step(func(n *overlapModel, _ *overlapReplica) { n.replicate(i, j, omitted) })
		}
	}
	if r := m.replicas[i]; r.leads && int(r.log.length) < len(r.log.entries) {
		step(func(_ *overlapModel, r *overlapReplica) { r.propose(i, 0, omitted) })
		if r.log == m.committed && r.log.last().term == r.term && r.log.last().voters > 1 {
			step(func(_ *overlapModel, r *overlapReplica) { r.propose(i, 1, omitted) })
		}
	}
	return next
}

func (m *overlapModel) elect(i, j int) {
	candidate, voter := &m.replicas[i], &m.replicas[j]
	own, other, term := candidate.log.last(), voter.log.last(), max(candidate.term, voter.term)+1
	behind := own.term < other.term || own.term == other.term && candidate.log.length < voter.log.length
	if term <= 2 && !behind && i < int(own.voters) && (i != j || own.voters == 1) {
		voter.term, voter.leads, voter.matches = term, false, [3]int8{}
		candidate.term, candidate.leads, candidate.matches = term, true, [3]int8{}
	}
}

func (r *overlapReplica) propose(self int, removed int8, omitted omit.Rule) {
	voters := r.log.last().voters
	r.log.entries[r.log.length] = overlapEntry{r.term, voters - removed}
	r.log.length++
	r.matches[self] = r.log.length
	if voters == 1 && omitted != "raft.RuleSoleVoterSyncs" || removed > 0 && omitted != "raft.RuleConfigurationSyncs" {
		r.durable = r.log.length
	}
}

func (m *overlapModel) replicate(i, j int, omitted omit.Rule) {
	leader, follower := &m.replicas[i], &m.replicas[j]
	if follower.term > leader.term {
		return
	}
	durable := min(follower.durable, follower.log.shared(leader.log))
	*follower = overlapReplica{log: leader.log, term: leader.term, durable: durable}
	match := leader.log.length
	if omitted != "raft.RuleFollowerSyncs" {
		match = min(match, follower.durable)
	}
	if omitted != "raft.RuleLeaderSyncs" {
		match = min(match, leader.durable)
	}
	leader.matches[j] = max(leader.matches[j], match)
}

// commit lets replica i advance the commit index. It reports whether the entries extend the committed ones, and are
// durable on a majority.
func (m *overlapModel) commit(i int) bool {
	r := m.replicas[i]
	voters := r.log.last().voters
	slices.Sort(r.matches[:voters])
	index := r.matches[(voters-1)/2]
	if !r.leads || index == 0 || r.log.entries[index-1].term != r.term || r.log.shared(m.committed) >= index {
		return true
	}
	extends, copies := r.log.shared(m.committed) == m.committed.length, int8(0)
	m.committed = r.log.prefix(index)
	for _, voter := range m.replicas[:voters] {
		if min(voter.durable, voter.log.shared(r.log)) >= index {
			copies++
		}
	}
	return extends && copies > voters/2
}

// overlapIsSafe explores every state of groups with one to three voters.
func overlapIsSafe(omitted omit.Rule) bool {
	var pending []overlapModel
	for voters := range int8(3) {
		r := overlapReplica{log: overlapLog{entries: [3]overlapEntry{{0, voters + 1}}, length: 1}, durable: 1}
		pending = append(pending, overlapModel{[3]overlapReplica{r, r, r}, r.log})
	}
	for seen := map[overlapModel]bool{}; len(pending) > 0; pending = pending[1:] {
		for i := range 3 {
			for _, next := range pending[0].steps(i, omitted) {
				if !next.commit(i) {
					return false
				}
				if !seen[next] {
					seen[next], pending = true, append(pending, next)
				}
			}
		}
	}
	return true
}

func TestModelOfOverlappedWrites(t *testing.T) {
	testutil.SkipUnlessFull(t)
	require.True(t, overlapIsSafe(""))
	for _, rule := range []omit.Rule{"raft.RuleFollowerSyncs", "raft.RuleLeaderSyncs", "raft.RuleSoleVoterSyncs", "raft.RuleConfigurationSyncs"} {
		require.False(t, overlapIsSafe(rule), "rule %s", rule)
	}
}
