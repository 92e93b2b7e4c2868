package core

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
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
		b := reconfiguring2(t, membersOf(1, 2), omitIf(broken, "core.RuleReconfigurationIsLast")...)
		_, err := b.Propose(1, [][]byte{[]byte("b")})
		require.Equal(t, !broken, err != nil)
		if !broken {
			require.ErrorIs(t, err, ErrNotPrimary)
			view, primary := b.Redirect()
			require.Equal(t, ViewNumber(1), view)
			require.Zero(t, primary, "no replica accepts operations now")
			require.NoError(t, b.ReadBarrier(1, 5), "reads are still served")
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
		b = reconfiguring2(t, membersOf(1, 2), "core.RuleOneReconfiguration")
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
	responses := ofKind(sent, KindCommit)[0]
	require.Equal(t, Message{Kind: KindCommit, From: 2, To: 1, View: 1, Op: 2, Commit: 2, Past: DurableState{View: 1, Normal: 1, Op: 2}}, responses, "the old members are notified in their own epoch")
	if omit.Enabled {
		broken := reconfiguring2(t, membersOf(2, 3, 4), "core.RuleEpochIsCommitted")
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
		broken := primary2(t, "core.RuleLearnersReady")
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
		broken := primary2(t, "core.RuleNextQuorum")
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
		b := reconfiguring2(t, membersOf(1, 2, 4), omitIf(broken, "core.RuleIDsAreNew")...)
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

// epochLog returns a log that ends with a RECONFIGURATION of view 1 into epoch 1, and the resulting membership.
func epochLog(next []Member, previous []ReplicaID, operations int) ([]Entry, Membership) {
	views := make([]ViewNumber, operations)
	for i := range views {
		views[i] = 1
	}
	log := entries("a", views...)
	m := Membership{Epoch: 1, Members: next, Previous: previous, LargestID: 4}
	e := Entry{Op: OpNumber(operations + 1), View: 1, Kind: EntryReconfiguration, Payload: m.payload()}
	e.Hash = chain(hashOf(log, e.Op-1), e.Op, e.View, e.Kind, e.Payload)
	m.Op, m.View, m.Hash = e.Op, 2, e.Hash
	return append(log, e), m
}

// learner4 is replica 4, joining a group of replicas 1, 2 and 3.
func learner4(t *testing.T, restored Restored, rules ...omit.Rule) *harness {
	b := newHarness(t, 1, Restored{}, rules...)
	b.config.Self, b.config.Joining = 4, true
	b.hard, b.log = restored.HardState, restored.Entries
	b.restart(restored)
	return b
}

// A learner acknowledges and promises nothing. It only fetches entries and reports its progress.
func TestLearnerDoesNotParticipate(t *testing.T) {
	b := learner4(t, Restored{})
	require.Equal(t, StatusTransitioning, b.Status().Status)
	asked := ofKind(b.drain(), KindGetCommitted)
	require.Len(t, asked, 3)
	log, m := epochLog(membersOf(1, 2, 4), []ReplicaID{1, 2, 3}, 2)
	require.ErrorIs(t, b.Step(withTo(suffix(KindPrepare, 2, 1, log, 1), 4)), ErrRefused)
	response := suffix(KindNewCommitted, asked[0].To, 1, log, 1)
	response.Nonce, response.Commit, response.Entries = asked[0].Nonce, 2, log[:2]
	sent := b.step(response)
	require.Len(t, b.committed, 2)
	require.Empty(t, ofKind(sent, KindPrepareOK))
	b.crash()
	require.Equal(t, OpNumber(2), b.Status().Commit)
	require.Equal(t, StatusTransitioning, b.Status().Status)
	sent = b.ticks(20)
	for _, outgoing := range sent {
		require.Equal(t, KindGetCommitted, outgoing.Message.Kind)
	}
	// At the start of its epoch it becomes an ordinary member, and ignores later entries in a NEWCOMMITTED.
	beyond := append(log[:3:3], Chained(log[2].Hash, 4, 3, []byte("x")))
	asked = entryRequests(sent)
	last := asked[len(asked)-1]
	response = suffix(KindNewCommitted, last.To, 3, beyond, 3)
	response.Epoch, response.Nonce, response.Commit = 1, last.Nonce, 4
	sent = b.step(response)
	require.Equal(t, m.IDs(), b.Status().Members)
	require.Equal(t, StatusNormal, b.Status().Status)
	require.Equal(t, OpNumber(3), b.Status().Op)
	require.Len(t, ofKind(sent, KindEpochStarted), 1, "replica 3 was removed")
}

// entryRequests returns the GETCOMMITTEDs that request entries; the others only report progress.
func entryRequests(sent []Outgoing) []Message {
	return slices.DeleteFunc(ofKind(sent, KindGetCommitted), func(m Message) bool { return m.First == 0 })
}

// A message of an earlier epoch is ignored, and its sender is notified of the current epoch (VRR 7.1, 7.2).
func TestMessagesOfAnotherEpochAreIgnored(t *testing.T) {
	b := reconfiguring2(t, membersOf(1, 2, 4))
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2})
	before := b.Status()
	sent := b.step(Message{Kind: KindStartViewChange, From: 1, View: 9})
	require.Equal(t, before, b.Status())
	require.Len(t, ofKind(sent, KindStartEpoch), 1)
	require.Empty(t, b.step(Message{Kind: KindStartViewChange, From: 1, View: 9}), "once in ResendTicks")
	sent = b.step(Message{Kind: KindStartViewChange, Epoch: 2, From: 4, View: 9})
	require.Equal(t, before, b.Status())
	require.Equal(t, Message{Kind: KindGetCommitted, From: 2, To: 4, Epoch: 1, View: 2, Op: 2}, ofKind(sent, KindGetCommitted)[0])

	if omit.Enabled {
		broken := reconfiguring2(t, membersOf(1, 2, 4), "core.RuleEpochOfMessage")
		broken.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2})
		broken.step(Message{Kind: KindStartViewChange, From: 1, View: 9})
		require.Equal(t, ViewNumber(9), broken.Status().View)
	}
}

// An epoch is durable before any of its messages is sent, and survives a restart.
func TestAnEpochIsDurableFirst(t *testing.T) {
	for _, broken := range mutantModes() {
		rules := omitIf(broken, "core.RuleEpochDurable")
		b := reconfiguring2(t, membersOf(1, 2), rules...)
		require.NoError(t, b.Step(Message{Kind: KindPrepareOK, From: 1, To: 2, View: 1, Op: 2}))
		ready := b.Ready()
		require.NotNil(t, ready.HardState)
		require.True(t, ready.MustSync)
		for _, outgoing := range ready.Messages {
			require.False(t, outgoing.BeforePersist)
		}
		b.persist(&ready)
		b.Advance()
		b.crash()
		require.Equal(t, !broken, b.Status().Epoch == 1)
	}
}

// Removed members stay until f'+1 new members have sent EPOCHSTARTED (VRR 7.1.2).
func TestRemovedMembersStayUntilTheEpochStarts(t *testing.T) {
	b := reconfiguring2(t, membersOf(1, 3, 4))
	sent := b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2})
	require.Equal(t, StatusLeaving, b.Status().Status)
	require.Len(t, ofKind(sent, KindStartEpoch), 3)
	require.Len(t, ofKind(b.step(Message{Kind: KindGetCommitted, From: 4, First: 2, Nonce: 7}), KindNewCommitted)[0].Entries, 1)
	b.step(Message{Kind: KindEpochStarted, Epoch: 1, From: 1})
	b.step(Message{Kind: KindEpochStarted, Epoch: 1, From: 1})
	b.step(Message{Kind: KindEpochStarted, Epoch: 1, From: 9})
	require.Equal(t, StatusLeaving, b.Status().Status, "each of the new members counts once")
	require.Len(t, ofKind(b.ticks(10), KindStartEpoch), 2, "STARTEPOCH is resent to the others")
	b.crash()
	require.Equal(t, StatusLeaving, b.Status().Status)
	require.Len(t, ofKind(b.drain(), KindStartEpoch), 3)
	b.step(Message{Kind: KindEpochStarted, Epoch: 1, From: 1})
	b.step(Message{Kind: KindEpochStarted, Epoch: 1, From: 4})
	require.Equal(t, StatusLeft, b.Status().Status)
	require.Empty(t, b.ticks(40))
	require.Len(t, ofKind(b.step(Message{Kind: KindProbe, From: 3, View: 1}), KindStartEpoch), 1, "a replica in the old epoch is notified")

	if omit.Enabled {
		broken := reconfiguring2(t, membersOf(1, 3, 4), "core.RuleOldMembersStay")
		broken.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2})
		require.Equal(t, StatusLeft, broken.Status().Status)
	}
}

// A replica that is not a member is given only what is committed.
func TestLearnersGetOnlyCommittedEntries(t *testing.T) {
	ask := Message{Kind: KindGetCommitted, From: 4, First: 1, Nonce: 7}
	log := entries("a", 1, 1, 1)
	for _, broken := range mutantModes() {
		given := 1
		if broken {
			given = 3
		}
		b := backup1(t, log, omitIf(broken, "core.RuleLearnCommitted")...)
		b.step(Message{Kind: KindCommit, From: 2, View: 1, Op: 3, Commit: 1})
		response := ofKind(b.step(ask), KindNewCommitted)[0]
		require.Len(t, response.Entries, given)
		require.Equal(t, OpNumber(given), response.Commit)
	}
	b := backup1(t, log)
	require.Empty(t, ofKind(b.step(ask), KindNewCommitted)[0].Entries)
}

// A member that missed an epoch keeps its log until all entries up to the RECONFIGURATION have arrived, and then enters
// the epoch atomically.
func TestLaggingMemberEntersAnEpochAtomically(t *testing.T) {
	log, m := epochLog(membersOf(1, 3, 4), []ReplicaID{1, 2, 3}, 4)
	dead := append(log[:1:1], Chained(log[0].Hash, 2, 1, []byte("dead")))
	b := backup1(t, dead)
	sent := b.step(Message{Kind: KindStartEpoch, From: 3, Epoch: 1, View: 2, Membership: m.Encode()})
	asked := ofKind(sent, KindGetCommitted)[0]
	require.Equal(t, OpNumber(1), asked.First)
	response := suffix(KindNewCommitted, 3, 2, log, 1)
	response.Epoch, response.Nonce, response.Commit, response.Entries = 1, asked.Nonce, 5, log[:3]
	sent = b.step(response)
	require.Equal(t, dead, b.log, "nothing is removed before all entries have arrived")
	require.Zero(t, b.Status().Epoch)
	asked = ofKind(sent, KindGetCommitted)[0]
	require.Equal(t, OpNumber(4), asked.First)
	response = suffix(KindNewCommitted, 3, 2, log, 4)
	response.Epoch, response.Nonce, response.Commit = 1, asked.Nonce, 5
	sent = b.step(response)
	require.Equal(t, log, b.log)
	require.Equal(t, HardState{View: 2, LastNormalView: 2, Commit: 5, Membership: m.Encode()}, b.hard)
	require.Len(t, b.committed, 5)
	require.Equal(t, OpNumber(5), ofKind(sent, KindPrepareOK)[0].Op)
	require.Equal(t, ReplicaID(4), ofKind(sent, KindPrepareOK)[0].To)
}

// A replica that has the RECONFIGURATION already only needs to hear that it is committed.
func TestStartEpochCommitsTheLogThatHasIt(t *testing.T) {
	log, m := epochLog(membersOf(1, 3, 4), []ReplicaID{1, 2, 3}, 2)
	b := backup1(t, log)
	b.step(Message{Kind: KindStartEpoch, From: 4, Epoch: 1, View: 2, Membership: m.Encode()})
	require.Equal(t, EpochNumber(1), b.Status().Epoch)
	require.Len(t, b.committed, 3)
}

// A member that has lost its log must not send EPOCHSTARTED: a removed member may have the last copy of the entries
// that it needs.
func TestRecoveringMemberSendsNoEpochStarted(t *testing.T) {
	log, m := epochLog(membersOf(1, 3, 4), []ReplicaID{1, 2, 3}, 2)
	hard := HardState{View: 2, LastNormalView: 2, Membership: m.Encode()}
	b := newHarness(t, 1, Restored{HardState: hard, Entries: log[:1], Recover: true})
	b.drain()
	tell := Message{Kind: KindStartEpoch, From: 2, Epoch: 1, View: 2, Membership: m.Encode()}
	require.Equal(t, StatusRecovering, b.Status().Status)
	require.Empty(t, ofKind(b.step(tell), KindEpochStarted))
	whole := newHarness(t, 1, Restored{HardState: hard, Entries: log})
	require.Len(t, ofKind(whole.step(tell), KindEpochStarted), 1)
}

// A leaving replica keeps its damaged log until it has fetched all entries up to the RECONFIGURATION. Otherwise a
// restart would find an intact log that lacks acknowledged entries.
func TestLeavingReplicaKeepsItsDamagedLog(t *testing.T) {
	log, m := epochLog(membersOf(2, 3, 4), []ReplicaID{1, 2, 3}, 2)
	b := newHarness(t, 1, Restored{
		HardState: HardState{View: 2, LastNormalView: 2, Commit: 3, Membership: m.Encode()}, Entries: log[:1], Damaged: true,
	})
	b.drain()
	asked := ofKind(b.ticks(1), KindGetCommitted)
	require.Equal(t, StatusLeaving, b.Status().Status)
	require.Len(t, asked, 1)
	require.Empty(t, b.replaced)
	response := suffix(KindNewCommitted, asked[0].To, 2, log, asked[0].First)
	response.Epoch, response.Nonce, response.Commit = 1, asked[0].Nonce, 3
	b.step(response)
	require.Equal(t, []CheckpointMeta{{}}, b.replaced)
	require.Equal(t, log, b.log)
	require.Equal(t, StatusLeaving, b.Status().Status)
}

// A replica that recovers in a past epoch has promised nothing in the next, and enters it like any lagging member.
func TestARecoveringReplicaEntersALaterEpoch(t *testing.T) {
	log, m := epochLog(membersOf(1, 3, 4), []ReplicaID{1, 2, 3}, 2)
	b := newHarness(t, 1, Restored{HardState: HardState{View: 1, LastNormalView: 1}, Entries: log[:1], Recover: true})
	b.drain()
	require.Equal(t, StatusRecovering, b.Status().Status)
	asked := ofKind(b.step(Message{Kind: KindStartEpoch, From: 3, Epoch: 1, View: 2, Membership: m.Encode()}), KindGetCommitted)[0]
	response := suffix(KindNewCommitted, 3, 2, log, 1)
	response.Epoch, response.Nonce, response.Commit = 1, asked.Nonce, 3
	b.step(response)
	require.Equal(t, StatusNormal, b.Status().Status)
	require.Equal(t, EpochNumber(1), b.Status().Epoch)
}

// A checkpoint of a later epoch moves the replica into that epoch, on installation or at the next start.
func TestCheckpointCarriesItsEpoch(t *testing.T) {
	_, m := epochLog(membersOf(1, 3, 4), []ReplicaID{1, 2, 3}, 2)
	meta := CheckpointMeta{Op: 9, View: 3, Hash: 77, Membership: m.Encode()}
	b := backup1(t, entries("a", 1))
	b.CheckpointInstalled(meta)
	b.drain()
	require.Equal(t, EpochNumber(1), b.Status().Epoch)
	require.Equal(t, ViewNumber(2), b.Status().View)
	require.Equal(t, m.Encode(), b.hard.Membership)

	restarted := newHarness(t, 1, Restored{HardState: HardState{View: 1, LastNormalView: 1, Commit: 1}, Checkpoint: meta})
	require.Equal(t, EpochNumber(1), restarted.Status().Epoch)
	require.Equal(t, StatusNormal, restarted.Status().Status)
	// It has acknowledged nothing in that epoch, so it need not recover.
	restarted = newHarness(t, 1, Restored{HardState: HardState{View: 1, LastNormalView: 1, Commit: 1}, Checkpoint: meta, Recover: true})
	require.Equal(t, StatusNormal, restarted.Status().Status)
	restarted = newHarness(t, 1, Restored{HardState: HardState{View: 2, LastNormalView: 2, Membership: m.Encode()}, Checkpoint: meta, Recover: true})
	require.Equal(t, StatusRecovering, restarted.Status().Status)
	later := m
	later.Epoch, later.Op, later.View = 2, 12, 7
	restarted = newHarness(t, 1, Restored{HardState: HardState{View: 8, LastNormalView: 7, Membership: later.Encode()}, Checkpoint: meta})
	require.Equal(t, EpochNumber(2), restarted.Status().Epoch)
	require.Equal(t, ViewNumber(8), restarted.Status().View)
	// A checkpoint of the same epoch does not undo a promised view.
	restarted = newHarness(t, 1, Restored{HardState: HardState{View: 8, LastNormalView: 7, Membership: m.Encode()}, Checkpoint: meta})
	require.Equal(t, EpochNumber(1), restarted.Status().Epoch)
	require.Equal(t, ViewNumber(8), restarted.Status().View)
	restarted.drain()
	require.Equal(t, m.Encode(), restarted.hard.Membership)
}

// The stored membership takes precedence over a changed configuration.
func TestStoredMembershipOverridesTheConfig(t *testing.T) {
	b := backup1(t, nil)
	b.config.Members = []ReplicaID{1, 5, 6}
	b.crash()
	require.Equal(t, []ReplicaID{1, 2, 3}, b.Status().Members)
}

func TestJoiningNeedsANewID(t *testing.T) {
	config := Config{Self: 2, Members: []ReplicaID{1, 3}, Joining: true, Rand: func() uint64 { return 1 }}
	_, err := New(config, Restored{})
	require.ErrorIs(t, err, ErrConfig, "its id lies below another's, and may have been used")
	config.Self = 4
	b, err := New(config, Restored{})
	require.NoError(t, err)
	require.Equal(t, StatusTransitioning, b.Status().Status)
	config.Joining = false
	_, err = New(config, Restored{})
	require.ErrorIs(t, err, ErrConfig)
}

// contactIDs returns the ids of a replica's contacts.
func contactIDs(b *harness) []ReplicaID {
	var ids []ReplicaID
	for _, m := range b.Contacts() {
		ids = append(ids, m.ID)
	}
	return ids
}

// Removed members stay contacts while they may be waiting for EPOCHSTARTED: for a fixed time after their last
// STARTEPOCH.
func TestRemovedMembersStayContactsForAWhile(t *testing.T) {
	next := membersOf(1, 2, 4)
	next[2].Address = "host-4:1"
	b := reconfiguring2(t, next)
	require.Equal(t, []ReplicaID{1, 3}, contactIDs(b))
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2})
	require.EqualValues(t, 1, b.Status().Epoch)
	require.Equal(t, []Member{{ID: 1}, {ID: 4, Address: "host-4:1"}, {ID: 3}}, b.Contacts())
	ticks := b.contacts.oldTicks
	for range ticks - 1 {
		b.Tick()
		b.drain()
	}
	require.Equal(t, []ReplicaID{1, 4, 3}, contactIDs(b))
	b.step(Message{Kind: KindStartEpoch, From: 3, Epoch: 1, View: 2, Membership: b.encodedMembership}) // replica 3 has missed the responses
	for range ticks - 1 {
		b.Tick()
		b.drain()
	}
	require.Equal(t, []ReplicaID{1, 4, 3}, contactIDs(b))
	b.Tick()
	require.True(t, b.contacts.changed)
	b.broadcast(Message{Kind: KindProbe, View: 2})
	require.Equal(t, []Member{{ID: 1}, {ID: 4, Address: "host-4:1"}}, b.Ready().Contacts)
	b.Advance()
	require.Nil(t, b.Ready().Contacts, "contacts are reported once")
}

// A replica that hears of an epoch can reach the members that have the entries it needs.
func TestMembersOfANewerEpochAreContacts(t *testing.T) {
	b := newHarness(t, 1, Restored{})
	responses := Membership{
		Epoch: 2, Op: 9, View: 5, Hash: 7, Members: []Member{{ID: 1}, {ID: 2, Address: "moved:1"}, {ID: 7, Address: "host-7:1"}},
		Previous: []ReplicaID{2, 5}, LargestID: 7,
	}
	b.step(Message{Kind: KindStartEpoch, From: 7, Epoch: 2, View: 5, Membership: responses.Encode()})
	require.Zero(t, b.Status().Epoch)
	require.Equal(t, []Member{{ID: 2, Address: "moved:1"}, {ID: 7, Address: "host-7:1"}, {ID: 3}, {ID: 5}}, b.Contacts())
}

// Learners are notified of a new epoch, because their configured sources may no longer be members.
func TestLearnersAreNotifiedOfANewEpoch(t *testing.T) {
	b := reconfiguring2(t, membersOf(1, 2))
	sent := ofKind(b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2}), KindStartEpoch)
	require.Len(t, sent, 1)
	require.EqualValues(t, 4, sent[0].To)
	require.Equal(t, b.encodedMembership, sent[0].Membership)
}

// A learner passes through every epoch, and the addresses in earlier epochs may be out of date. It is therefore sent
// the newest epoch before any entries.
func TestRequestFromAnEarlierEpochGetsTheNewestMembership(t *testing.T) {
	b := reconfiguring2(t, membersOf(1, 2))
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2})
	require.EqualValues(t, 1, b.Status().Epoch)
	for range 2 { // the first may be lost
		sent := b.step(Message{Kind: KindGetCommitted, From: 4, First: 1, Nonce: 9})
		require.Len(t, sent, 2)
		require.Equal(t, []Kind{KindStartEpoch, KindNewCommitted}, []Kind{sent[0].Message.Kind, sent[1].Message.Kind})
		require.Equal(t, b.encodedMembership, sent[0].Message.Membership)
	}
	sent := b.step(Message{Kind: KindGetCommitted, From: 4, Epoch: 1, View: 2, First: 1, Nonce: 9})
	require.Len(t, sent, 1, "the sender already knows the epoch")
}

// The epoch number detects a concurrent membership change.
func TestExpectNextDetectsAConcurrentChange(t *testing.T) {
	b := primary2(t)
	require.NoError(t, b.ExpectNext(1))
	require.ErrorIs(t, b.ExpectNext(0), ErrMembership)
	require.ErrorIs(t, b.ExpectNext(2), ErrMembership)
	require.NoError(t, backup1(t, nil).ExpectNext(2), "a backup leaves the refusal to Reconfigure")
}

func TestNoticeLimiterAllowsOneMessagePerReplicaAndInterval(t *testing.T) {
	var l noticeLimiter
	require.True(t, l.allow(1))
	l.tick(2)
	require.False(t, l.allow(1))
	l.tick(2)
	for id := range ReplicaID(2 * MembersMax) {
		require.True(t, l.allow(1+id))
	}
	require.False(t, l.allow(1000), "the number of replicas is bounded")
}

func TestContactStateReportsWhenOldMembersComeAndGo(t *testing.T) {
	var c contactState
	c.retainOld(1)
	require.True(t, c.changed)
	c.changed = false
	c.tick()
	c.retainOld(1)
	for range oldContactTimeouts {
		require.False(t, c.changed)
		c.tick()
	}
	require.True(t, c.changed)
}

func TestDepartureWaitsForTheActiveMembers(t *testing.T) {
	members := &Membership{Epoch: 2, Members: []Member{{ID: 1}, {ID: 2, Incarnation: 1}, {ID: 3, Witness: true}}}
	d := departure{started: map[ReplicaID]bool{}}
	require.False(t, d.onEpochStarted(&Message{From: 1, Epoch: 2}, members))
	require.False(t, d.onEpochStarted(&Message{From: 3, Epoch: 2}, members), "a quorum with only one active member")
	require.False(t, d.onEpochStarted(&Message{From: 2, Epoch: 2}, members), "another incarnation")
	require.False(t, d.onEpochStarted(&Message{From: 2, Epoch: 1, Incarnation: 1}, members), "an earlier epoch")
	require.True(t, d.onEpochStarted(&Message{From: 9, Epoch: 3}, members), "a later epoch")
	require.True(t, d.onEpochStarted(&Message{From: 2, Epoch: 2, Incarnation: 1}, members))
}
