package core

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
)

// withIncarnation3 returns members 1, 2 and 3, the last with the given incarnation.
func withIncarnation3(incarnation uint64) []Member {
	members := membersOf(1, 2, 3)
	members[2].Incarnation = incarnation
	return members
}

// wiped3 is replica 3 in incarnation 1, with empty storage, in a group that is in epoch 0.
func wiped3(t *testing.T, restored Restored, rules ...omit.Rule) *harness {
	b := newHarness(t, 1, Restored{}, rules...)
	b.config.Self, b.config.Joining, b.config.Incarnation = 3, true, 1
	b.hard, b.log = restored.HardState, restored.Entries
	b.restart(restored)
	return b
}

// readmitting2 is replica 2 as primary of view 1. It has proposed, at op-number 2, a RECONFIGURATION that names
// incarnation 1 of replica 3.
func readmitting2(t *testing.T, rules ...omit.Rule) *harness {
	b := primary2(t, rules...)
	_, err := b.Propose(1, [][]byte{[]byte("a")})
	require.NoError(t, err)
	b.drain()
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 1})
	b.step(Message{Kind: KindGetCommitted, From: 3, Incarnation: 1, Op: 1})
	_, err = b.Reconfigure(withIncarnation3(1), false)
	require.NoError(t, err)
	b.drain()
	return b
}

// A replica that lost its storage acts as a learner until an epoch names its new incarnation.
func TestWipedReplicaIsALearnerUntilReadmitted(t *testing.T) {
	b := wiped3(t, Restored{})
	require.Equal(t, StatusTransitioning, b.Status().Status)
	for _, outgoing := range b.ticks(40) {
		require.Equal(t, KindGetCommitted, outgoing.Message.Kind)
		require.EqualValues(t, 1, outgoing.Message.Incarnation)
	}
	before := b.Status()
	require.Empty(t, b.step(Message{Kind: KindStartViewChange, From: 1, View: 4}), "the message was for its earlier incarnation")
	require.Equal(t, before, b.Status())
	log, m := epochLog(withIncarnation3(1), []ReplicaID{1, 2, 3}, 2)
	asked := entryRequests(b.ticks(40))[0]
	response := suffix(KindNewCommitted, asked.To, 2, log, 1)
	response.Nonce, response.Commit = asked.Nonce, 3
	b.step(response)
	require.Equal(t, StatusNormal, b.Status().Status)
	require.Equal(t, m.Encode(), b.hard.Membership)
	sent := b.ticks(10)
	require.NotEmpty(t, sent, "it is the primary of the epoch's first view")
	for _, outgoing := range sent {
		require.EqualValues(t, 1, outgoing.Message.Incarnation)
		require.EqualValues(t, 1, outgoing.Message.Epoch)
	}

	if omit.Enabled {
		broken := wiped3(t, Restored{}, "core.RuleWipedNeedsIncarnation")
		require.Equal(t, StatusNormal, broken.Status().Status, "it votes as if it had promised nothing")
	}
}

// Members ignore the protocol messages of an incarnation that no epoch names yet, but track it as a learner.
func TestUnadmittedIncarnationDoesNotCount(t *testing.T) {
	promise := Message{Kind: KindPrepareOK, From: 3, To: 2, View: 1, Op: 1, Incarnation: 1}
	b := primary2(t)
	_, err := b.Propose(1, [][]byte{[]byte("a")})
	require.NoError(t, err)
	b.drain()
	require.ErrorIs(t, b.Step(promise), ErrUnknownPeer)
	b.drain()
	require.Empty(t, b.committed)
	b.step(Message{Kind: KindGetCommitted, From: 3, Incarnation: 1, Op: 1})
	report, err := b.Reconfigure(withIncarnation3(1), true)
	require.NoError(t, err)
	require.Equal(t, MemberReport{ID: 3, Incarnation: 1, Was: true, Will: true, Raised: true, Heard: true, Op: 1, Ready: true}, report[2])
	_, err = b.Reconfigure(withIncarnation3(2), true)
	require.ErrorIs(t, err, ErrNewcomer, "the learner has another incarnation")

	if omit.Enabled {
		broken := primary2(t, "core.RuleWipedNeedsIncarnation")
		_, err = broken.Propose(1, [][]byte{[]byte("a")})
		require.NoError(t, err)
		broken.drain()
		broken.step(promise)
		require.Len(t, broken.committed, 1)
	}
}

// Once the new incarnation is a member, messages from the earlier one are refused, and it is notified.
func TestEarlierIncarnationIsRefused(t *testing.T) {
	old := Message{Kind: KindStartViewChange, Epoch: 1, From: 3, To: 2, View: 7}
	learn := Message{Kind: KindGetCommitted, Epoch: 1, From: 3, To: 2, First: 1, Op: 100}
	b := readmitting2(t)
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2})
	require.Equal(t, EpochNumber(1), b.Status().Epoch)
	require.Equal(t, "epoch 1 from 2 on: [1 2 3(incarnation 1)]", b.hard.Membership.String())
	before := b.Status()
	for _, m := range []Message{old, learn, {Kind: KindPrepare, From: 3, To: 2, View: 2}} {
		err := b.Step(m)
		require.ErrorIs(t, err, ErrRefused)
		require.ErrorIs(t, err, ErrIncarnation)
	}
	require.Equal(t, before, b.Status())
	require.Len(t, ofKind(b.drain(), KindStartEpoch), 1, "it is told, once in ResendTicks")
	require.Equal(t, learnerSet{{id: 3, incarnation: 1, op: 1}}, b.learners)

	if omit.Enabled {
		broken := readmitting2(t, "core.RuleIncarnation")
		broken.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2})
		broken.step(old)
		require.Equal(t, ViewNumber(7), broken.Status().View)
	}
}

// A replica that hears of a later incarnation of itself has left, in any state, and remains so after a
// restart.
func TestSupersededIncarnationLeaves(t *testing.T) {
	_, m := epochLog(withIncarnation3(1), []ReplicaID{1, 2, 3}, 2)
	tell := Message{Kind: KindStartEpoch, Epoch: 1, From: 1, View: 2, Membership: m.Encode()}
	b := newHarness(t, 3, Restored{})
	b.step(suffix(KindStartView, 2, 1, entries("a", 1), 1))
	b.step(tell)
	require.Equal(t, StatusLeft, b.Status().Status)
	require.Empty(t, b.ticks(100))
	require.Empty(t, b.step(Message{Kind: KindStartViewChange, Epoch: 1, From: 1, View: 5}), "the message is for its later incarnation")
	b.crash()
	require.Equal(t, StatusLeft, b.Status().Status)
	require.Equal(t, EpochNumber(1), b.Status().Epoch)
	require.Empty(t, b.ticks(100))

	if omit.Enabled {
		broken := newHarness(t, 3, Restored{}, "core.RuleIncarnation")
		broken.step(suffix(KindStartView, 2, 1, entries("a", 1), 1))
		broken.step(tell)
		require.NotEqual(t, StatusLeft, broken.Status().Status)
	}
	// A learner is superseded too.
	late := wiped3(t, Restored{})
	later := m
	later.Members = withIncarnation3(2)
	tell.Membership = later.Encode()
	late.step(tell)
	require.Equal(t, StatusLeft, late.Status().Status)
}

// Entries above the commit-number in an old copy of a storage may be an abandoned branch. They are not reported, and
// are replaced.
func TestNewIncarnationKeepsOnlyCommittedEntries(t *testing.T) {
	log, m := epochLog(withIncarnation3(1), []ReplicaID{1, 2, 3}, 3)
	old := append(log[:1:1], Chained(log[0].Hash, 2, 1, []byte("dead")))
	b := wiped3(t, Restored{HardState: HardState{View: 5, LastNormalView: 5, Commit: 1}, Entries: old})
	require.Equal(t, StatusTransitioning, b.Status().Status)
	asked := ofKind(b.drain(), KindGetCommitted)[0]
	require.Equal(t, OpNumber(1), asked.Op)
	require.Equal(t, OpNumber(2), asked.First)
	response := suffix(KindNewCommitted, asked.To, 1, log, 2)
	response.Nonce, response.Commit = asked.Nonce, 4
	b.step(response)
	require.Equal(t, log, b.log)
	require.Equal(t, m.View, b.Status().View)
	require.Equal(t, StatusNormal, b.Status().Status)
}

// An incarnation never decreases, and a running incarnation cannot be replaced.
func TestIncarnationsNeverDecrease(t *testing.T) {
	b := primary2(t)
	b.step(Message{Kind: KindGetCommitted, From: 1, Incarnation: 5})
	next := membersOf(1, 2, 3)
	next[0].Incarnation = 5
	_, err := b.Reconfigure(next, true)
	require.ErrorIs(t, err, ErrNewcomer, "replica 1 is still running")
	next = membersOf(1, 2, 3)
	next[1].Incarnation = 5
	_, err = b.Reconfigure(next, true)
	require.ErrorIs(t, err, ErrNewcomer, "replica 2 is the primary itself")

	b = readmitting2(t)
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2})
	require.ErrorIs(t, newMembershipChange(&b.membership, membersOf(1, 2, 3)).validate(), ErrMembership)
	same := withIncarnation3(1)
	same[0].Witness = true
	require.ErrorIs(t, newMembershipChange(&b.membership, same).validate(), ErrMembership, "an incarnation cannot become a witness")
	same[2].Witness, same[0].Witness, same[2].Incarnation = true, false, 2
	require.NoError(t, newMembershipChange(&b.membership, same).validate())
}

// The only member of a group cannot rejoin, because no other replica has its log.
func TestOnlyMemberCannotRejoin(t *testing.T) {
	alone := Membership{Members: membersOf(3), LargestID: 3}
	config := Config{Self: 3, Incarnation: 1, Joining: true, Members: []ReplicaID{1, 2}, Rand: func() uint64 { return 1 }}
	old := Restored{HardState: HardState{Membership: alone.Encode()}}
	b, err := New(config, old)
	require.NoError(t, err, "the group has grown since then")
	require.Equal(t, []ReplicaID{1, 2}, b.learnSources())
	config.Members = []ReplicaID{3}
	config.Joining = false
	_, err = New(config, old)
	require.ErrorIs(t, err, ErrConfig)
	_, err = New(config, Restored{})
	require.ErrorIs(t, err, ErrConfig)
}

// Two directories for one new id are two incarnations, and the RECONFIGURATION names one. An earlier incarnation
// leaves; a later one stays a learner until it is named.
func TestOnlyTheNamedIncarnationJoins(t *testing.T) {
	for _, c := range []struct {
		own, named uint64
		status     Status
	}{{5, 5, StatusNormal}, {5, 6, StatusLeft}, {5, 4, StatusTransitioning}} {
		b := newHarness(t, 1, Restored{})
		b.config.Self, b.config.Joining, b.config.Incarnation = 4, true, c.own
		b.restart(Restored{})
		members := membersOf(1, 2, 4)
		members[2].Incarnation = c.named
		log, _ := epochLog(members, []ReplicaID{1, 2, 3}, 2)
		asked := entryRequests(b.ticks(40))[0]
		response := suffix(KindNewCommitted, asked.To, 2, log, 1)
		response.Nonce, response.Commit = asked.Nonce, 3
		b.step(response)
		require.Equal(t, c.status, b.Status().Status, "named %d", c.named)
		require.EqualValues(t, 1, b.Status().Epoch)
		if c.status == StatusNormal {
			continue
		}
		for range 2 { // and after a restart
			require.False(t, b.Status().Member)
			sent := append(b.step(Message{Kind: KindStartViewChange, Epoch: 1, From: 1, View: 5}), b.ticks(200)...)
			for _, outgoing := range sent {
				require.Equal(t, KindGetCommitted, outgoing.Message.Kind)
				require.Equal(t, StatusTransitioning, c.status)
			}
			_, err := b.Propose(2, [][]byte{[]byte("x")})
			require.ErrorIs(t, err, ErrNotPrimary)
			b.crash()
			require.Equal(t, c.status, b.Status().Status)
		}
	}
}
