package core

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/omit"
)

func membersOf(ids ...ReplicaID) []Member {
	members := make([]Member, len(ids))
	for i, id := range ids {
		members[i].ID = id
	}
	return members
}

// reportLearner sends the primary a message from a joining replica.
func reportLearner(b *harness, id ReplicaID, op OpNumber) {
	b.step(Message{Kind: KindGetCommitted, From: id, Op: op})
}

// reconfiguring2 is replica 2 as primary of view 1, with one committed operation followed by a RECONFIGURATION.
func reconfiguring2(t *testing.T, next []Member, rules ...omit.Rule) *harness {
	b := primary2(t, rules...)
	_, err := b.Propose(1, [][]byte{[]byte("a")})
	require.NoError(t, err)
	b.drain()
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 1})
	reportLearner(b, 4, 1)
	_, err = b.Reconfigure(next, false)
	require.NoError(t, err)
	b.drain()
	require.Equal(t, EntryReconfiguration, b.log[1].Kind)
	return b
}

// The primary accepts no operation after a RECONFIGURATION (VRR 7.1).
func TestNothingFollowsAReconfiguration(t *testing.T) {
	for _, broken := range mutantModes() {
		b := reconfiguring2(t, membersOf(1, 2), omitIf(broken, RuleReconfigurationIsLast)...)
		_, err := b.Propose(1, [][]byte{[]byte("b")})
		require.Equal(t, !broken, err != nil)
		if !broken {
			require.ErrorIs(t, err, ErrNotPrimary)
			view, primary := b.Redirect()
			require.Equal(t, ViewNumber(1), view)
			require.Zero(t, primary, "no replica accepts operations now")
			require.NoError(t, b.ReadBarrier(1, 5), "reads go on")
		}
	}
}

// A later view that inherits a RECONFIGURATION appends nothing after it: its first commit ends the epoch.
func TestAnInheritedReconfigurationEndsTheEpoch(t *testing.T) {
	next := Membership{Epoch: 1, Members: membersOf(1, 2), Previous: []ReplicaID{1, 2, 3}, LargestID: 3}
	log := entries("a", 1)
	e := Entry{Op: 2, View: 1, Kind: EntryReconfiguration, Payload: next.payload()}
	e.Hash = chain(log[0].Hash, e.Op, e.View, e.Kind, e.Payload)
	log = append(log, e)
	b := newHarness(t, 1, Restored{HardState: HardState{View: 1, LastNormalView: 1}, Entries: log})
	b.step(Message{Kind: KindStartViewChange, From: 2, View: 3})
	b.step(Message{Kind: KindDoViewChange, From: 2, View: 3, LastNormalView: 1, Op: 1, Hash: log[0].Hash, First: 2, PreviousHash: log[0].Hash})
	require.Equal(t, StatusNormal, b.Status().Status)
	require.Equal(t, OpNumber(2), b.Status().Op)
	b.step(Message{Kind: KindPrepareOK, From: 2, View: 3, Op: 2})
	status := b.Status()
	require.Equal(t, EpochNumber(1), status.Epoch)
	require.Equal(t, ViewNumber(2), status.View, "the first view of an epoch is one above that of its RECONFIGURATION")
	require.False(t, b.leads, "view 3 of epoch 0 never led: everything it inherited is committed by its end")
	require.Len(t, b.committed, 2)
}

func TestOneReconfigurationAtATime(t *testing.T) {
	b := reconfiguring2(t, membersOf(1, 2))
	_, err := b.Reconfigure(membersOf(1, 3), false)
	require.ErrorIs(t, err, ErrReconfiguring)
	require.ErrorIs(t, b.HandOver(1), ErrReconfiguring)
	if omit.Enabled {
		b = reconfiguring2(t, membersOf(1, 2), RuleOneReconfiguration)
		_, err = b.Reconfigure(membersOf(1, 2, 3, 4), false)
		require.NoError(t, err)
		b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 3})
		require.ErrorContains(t, b.Failure(), "ends at op-number")
	}
}

// An epoch begins when f+1 of the old group have its RECONFIGURATION, and not before.
func TestAnEpochBeginsWhenTheOldGroupHasCommittedIt(t *testing.T) {
	b := reconfiguring2(t, membersOf(2, 3, 4))
	require.Zero(t, b.Status().Epoch)
	sent := b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2})
	require.Equal(t, EpochNumber(1), b.Status().Epoch)
	require.Equal(t, []ReplicaID{2, 3, 4}, b.Status().Members)
	told := ofKind(sent, KindCommit)[0]
	require.Equal(t, Message{Kind: KindCommit, From: 2, To: 1, View: 1, Op: 2, Commit: 2, Past: Past{View: 1, Normal: 1, Op: 2}}, told, "the old group hears of it in its own epoch")
	if omit.Enabled {
		broken := reconfiguring2(t, membersOf(2, 3, 4), RuleEpochIsCommitted)
		require.Equal(t, EpochNumber(1), broken.Status().Epoch)
	}
}

func TestLearnersMustCatchUpFirst(t *testing.T) {
	b := primary2(t)
	_, err := b.Reconfigure(membersOf(1, 2, 3, 4), false)
	require.ErrorIs(t, err, ErrNewcomer, "the learner has never been in contact")
	reportLearner(b, 4, 0)
	_, err = b.Propose(1, [][]byte{[]byte("a"), []byte("b")})
	require.NoError(t, err)
	b.drain()
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2})
	meta, _ := b.MetaAt(2)
	b.CheckpointCreated(meta)
	b.drain()
	report, err := b.Reconfigure(membersOf(1, 2, 3, 4), true)
	require.ErrorIs(t, err, ErrNewcomer, "it lacks the newest checkpoint")
	require.Equal(t, MemberReport{ID: 4, Will: true, Heard: true}, report[3])
	require.Equal(t, MemberReport{ID: 1, Was: true, Will: true, Heard: true, Op: 2, Ready: true}, report[0])
	require.Equal(t, MemberReport{ID: 3, Was: true, Will: true}, report[2])
	reportLearner(b, 4, 2)
	_, err = b.Reconfigure(membersOf(1, 2, 3, 4), true)
	require.NoError(t, err)
	require.Equal(t, OpNumber(2), b.Status().Op, "a dry run proposes nothing")
	b.ticks(30)
	require.Equal(t, 30, b.learners[0].idleTicks)
	b.step(Message{Kind: KindCommitOK, From: 1, View: 1, Op: 2})
	_, err = b.Reconfigure(membersOf(1, 2, 4), false)
	require.ErrorIs(t, err, ErrNotPrimary, "the primary has lost its quorum by now")

	if omit.Enabled {
		broken := primary2(t, RuleNewcomersReady)
		_, err = broken.Reconfigure(membersOf(1, 2, 3, 4), false)
		require.NotErrorIs(t, err, ErrNewcomer)
	}
}

func TestTheNextEpochHasAQuorum(t *testing.T) {
	b := primary2(t) // replica 3 is not in the view
	_, err := b.Reconfigure(membersOf(2, 3), false)
	require.ErrorIs(t, err, ErrQuorum)
	_, err = b.Reconfigure(membersOf(3), false)
	require.ErrorIs(t, err, ErrQuorum)
	_, err = b.Reconfigure(membersOf(1, 2), true)
	require.NoError(t, err)
	if omit.Enabled {
		broken := primary2(t, RuleNextQuorum)
		_, err = broken.Reconfigure(membersOf(2, 3), false)
		require.NoError(t, err)
	}
}

func TestInvalidMembersAreRefused(t *testing.T) {
	b := primary2(t)
	reportLearner(b, 4, 0)
	for _, members := range [][]Member{
		nil,
		membersOf(0),
		membersOf(2, 1),
		membersOf(1, 1),
		membersOf(1, 2, 3),
		{{ID: 1, Address: string(make([]byte, 256))}},
		make([]Member, MembersMax+1),
		{{ID: 1, Incarnation: incarnationMax + 1}, {ID: 2}},
		{{ID: 1, Witness: true}, {ID: 2, Witness: true}},
	} {
		_, err := b.Reconfigure(members, false)
		require.ErrorIs(t, err, ErrMembership, "%v", members)
	}
	moved := membersOf(1, 2, 3)
	moved[0].Address = "elsewhere"
	_, err := b.Reconfigure(moved, true)
	require.NoError(t, err, "another address is a change")
	_, err = backup1(t, nil).Reconfigure(membersOf(1, 2), false)
	require.ErrorIs(t, err, ErrNotPrimary)
}

// An id is never reused, because messages from its first owner could count for the second.
func TestNoIDIsUsedTwice(t *testing.T) {
	for _, broken := range mutantModes() {
		b := reconfiguring2(t, membersOf(1, 2, 4), omitIf(broken, RuleIDsAreNew)...)
		b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2})
		require.Equal(t, EpochNumber(1), b.Status().Epoch)
		b.step(Message{Kind: KindStartViewChange, Epoch: 1, From: 1, View: 4})
		b.step(Message{Kind: KindDoViewChange, Epoch: 1, From: 1, View: 4, LastNormalView: 2, Op: 2, Commit: 2, Hash: hashOf(b.log, 2), First: 3, PreviousHash: hashOf(b.log, 2)})
		b.step(Message{Kind: KindPrepareOK, Epoch: 1, From: 1, View: 4, Op: 2})
		require.True(t, b.leads)
		_, err := b.Reconfigure(membersOf(1, 2, 3), true)
		if broken {
			require.NotErrorIs(t, err, ErrMembership)
		} else {
			require.ErrorIs(t, err, ErrMembership)
		}
	}
}

// The proposer learns that the change is done, will never happen, or has an unknown outcome.
func TestOutcomesOfAReconfiguration(t *testing.T) {
	outcome := func(b *harness) *Reconfiguration {
		if !b.HasReady() {
			return nil
		}
		ready := b.Ready()
		b.persist(&ready)
		b.committed = append(b.committed, ready.Committed...)
		b.Advance()
		return ready.Reconfiguration
	}
	done := reconfiguring2(t, membersOf(1, 2))
	require.NoError(t, done.Step(Message{Kind: KindPrepareOK, From: 1, To: 2, View: 1, Op: 2}))
	require.Equal(t, &Reconfiguration{Outcome: ReconfigurationDone, Epoch: 1}, outcome(done))

	overtaken := reconfiguring2(t, membersOf(1, 2))
	other := append(entries("a", 1)[:0:0], overtaken.log[0], Chained(overtaken.log[0].Hash, 2, 2, []byte("other")))
	start := suffix(KindStartView, 3, 2, other, 2)
	start.To, start.Commit = 2, 2
	require.NoError(t, overtaken.Step(start))
	require.Equal(t, &Reconfiguration{Outcome: ReconfigurationOvertaken, Epoch: 1}, outcome(overtaken))

	unknown := reconfiguring2(t, membersOf(1, 2))
	unknown.fail("something")
	require.Equal(t, &Reconfiguration{Outcome: ReconfigurationUnknown, Epoch: 1}, outcome(unknown))
}
