package core

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
)

// The new primary chooses the longest of the logs with the largest last-normal view (VRR 4.2, step 3).
func TestChoiceOfLog(t *testing.T) {
	long, right := entries("old", 1, 1, 1), entries("new", 1, 2)
	for _, broken := range mutantModes() {
		// Replica 1 is primary of view 3, and has the long log of view 1.
		b := backup1(t, long, omitIf(broken, "core.RuleLogChoice")...)
		b.step(Message{Kind: KindStartViewChange, From: 3, View: 3})
		m := suffix(KindDoViewChange, 3, 3, right, 1)
		m.LastNormalView = 2
		started := ofKind(b.step(m), KindStartView)
		require.NotEmpty(t, started)
		require.Equal(t, broken, started[0].Hash == hashOf(long, 3))
		require.Equal(t, !broken, started[0].Hash == hashOf(right, 2))
	}
}

// A duplicate DOVIEWCHANGE is not a second vote.
func TestDoViewChangeCountsOnce(t *testing.T) {
	for _, broken := range mutantModes() {
		b := newHarness(t, 2, Restored{}, omitIf(broken, "core.RuleOneDoViewChange")...)
		b.config.Members = []ReplicaID{1, 2, 3, 4, 5}
		b.restart(Restored{})
		// View 6 is replica 2's in a group of five.
		b.step(Message{Kind: KindStartViewChange, From: 1, View: 6})
		b.step(Message{Kind: KindStartViewChange, From: 3, View: 6})
		m := Message{Kind: KindDoViewChange, From: 1, View: 6, First: 1}
		sent := append(b.step(m), b.step(m)...)
		require.Equal(t, broken, len(ofKind(sent, KindStartView)) > 0)
	}
}

// A late copy of a STARTVIEW would remove what was acknowledged since.
func TestStartViewOnce(t *testing.T) {
	log := entries("a", 1, 1)
	for _, broken := range mutantModes() {
		b := backup1(t, log[:1], omitIf(broken, "core.RuleStartViewOnce")...)
		b.step(suffix(KindPrepare, 2, 1, log, 2))
		require.Equal(t, OpNumber(2), b.Status().Op)
		b.step(suffix(KindStartView, 2, 1, log[:1], 1))
		require.Equal(t, broken, b.Status().Op == 1)
	}
}

// The receiver's entry before the suffix belongs to an abandoned branch.
func TestSuffixIsJoinedOnlyWhereItLinks(t *testing.T) {
	dead, live := entries("dead", 1, 1), entries("live", 1, 2, 2)
	for _, broken := range mutantModes() {
		b := backup1(t, dead, omitIf(broken, "core.RuleLink")...)
		sent := b.step(suffix(KindStartView, 3, 2, live, 3))
		require.Equal(t, broken, len(ofKind(sent, KindPrepareOK)) > 0, "it must not acknowledge what it does not have")
		if !broken {
			asked := ofKind(sent, KindGetState)
			require.Equal(t, OpNumber(1), asked[0].First, "from its commit-number plus one")
			require.Equal(t, OpNumber(2), b.Status().Op, "it keeps what it has")
			response := suffix(KindNewState, 3, 2, live, 1)
			response.Nonce = asked[0].Nonce
			require.Equal(t, OpNumber(3), ofKind(b.step(response), KindPrepareOK)[0].Op)
			require.Equal(t, live, b.log)
		}
	}
}

// A view-number is durable before any message of that view is sent.
func TestViewIsDurableFirst(t *testing.T) {
	for _, broken := range mutantModes() {
		b := backup1(t, nil, omitIf(broken, "core.RuleViewDurable")...)
		require.NoError(t, b.Step(Message{Kind: KindStartViewChange, From: 3, To: 1, View: 2}))
		ready := b.Ready()
		require.Equal(t, ViewNumber(2), ready.HardState.View)
		require.Equal(t, !broken, ready.MustSync)
		require.NotEmpty(t, ready.Messages)
		for _, outgoing := range ready.Messages {
			require.Equal(t, broken, outgoing.BeforePersist)
		}
	}
}

// A primary that restarts may have sent PREPAREs that it does not remember.
func TestPrimaryNeverResumesItsView(t *testing.T) {
	b := primary2(t)
	b.crash()
	require.Equal(t, StatusViewChange, b.Status().Status)
	require.Equal(t, ViewNumber(2), b.Status().View)

	if omit.Enabled {
		broken := primary2(t, "core.RuleNeverResume")
		broken.crash()
		require.Equal(t, ViewNumber(1), broken.Status().View)
		require.Equal(t, StatusNormal, broken.Status().Status)
	}
}

// A replica that restarts during a view change continues it: its promise stands.
func TestRestartKeepsThePromise(t *testing.T) {
	b := backup1(t, entries("a", 1))
	b.step(Message{Kind: KindStartViewChange, From: 3, View: 2})
	b.crash()
	require.Equal(t, StatusViewChange, b.Status().Status)
	require.Empty(t, ofKind(b.step(suffix(KindPrepare, 2, 1, entries("a", 1, 1), 2)), KindPrepareOK), "nothing of view 1 any more")
	require.Equal(t, OpNumber(1), b.Status().Op)
}

// Inherited operations are committed by PREPAREOKs of the new view, and the primary leads only then.
func TestLeadsOnlyWithEverythingInherited(t *testing.T) {
	for _, broken := range mutantModes() {
		b := newHarness(t, 2, Restored{}, omitIf(broken, "core.RuleInheritedLogCommitted")...)
		b.step(Message{Kind: KindStartViewChange, From: 1, View: 4})
		m := suffix(KindDoViewChange, 1, 4, entries("a", 1, 1), 1)
		m.LastNormalView = 1
		b.step(m)
		require.Equal(t, broken, b.leads)
		if broken {
			continue
		}
		require.Empty(t, b.committed)
		b.step(Message{Kind: KindPrepareOK, From: 1, View: 4, Op: 1})
		require.False(t, b.leads)
		b.step(Message{Kind: KindPrepareOK, From: 1, View: 4, Op: 2})
		require.True(t, b.leads)
		require.Len(t, b.committed, 2)
	}
}

// A replaced primary reports its uncommitted proposals as dropped before it adopts another log.
func TestDroppedProposals(t *testing.T) {
	b := primary2(t)
	_, err := b.Propose(1, [][]byte{[]byte("a"), []byte("b")})
	require.NoError(t, err)
	b.drain()
	b.step(suffix(KindStartView, 3, 2, entries("other", 2), 1))
	require.Equal(t, []Dropped{{First: 1, Last: 2}}, b.dropped)
	require.False(t, b.leads)
}

// If another primary has put an entry in the place of a dropped proposal, that entry is committed by a later Ready
// than the one that drops the proposal. So a driver that answers while it applies never takes the entry for the
// proposal.
func TestDroppedOpNumberIsCommittedInALaterReady(t *testing.T) {
	b := primary2(t)
	_, err := b.Propose(1, [][]byte{[]byte("a"), []byte("b")})
	require.NoError(t, err)
	b.drain()
	other := suffix(KindStartView, 3, 2, entries("other", 2), 1)
	other.Commit = 1
	require.NoError(t, b.Step(withTo(other, 2)))
	ready := b.Ready()
	require.Equal(t, []Dropped{{First: 1, Last: 2}}, ready.Dropped)
	require.Empty(t, ready.Committed)
	b.persist(&ready)
	b.Advance()
	b.drain()
	require.Equal(t, entries("other", 2), b.committed)
}

// A replica cannot start a view change alone: its timeout must be confirmed by a probe.
func TestProbeGatesTheTimer(t *testing.T) {
	b := backup1(t, nil)
	sent := b.ticks(200)
	require.NotEmpty(t, ofKind(sent, KindProbe))
	require.Empty(t, ofKind(sent, KindStartViewChange))
	require.Equal(t, ViewNumber(1), b.Status().View)
	probes := ofKind(sent, KindProbe)
	sent = b.step(Message{Kind: KindProbeOK, From: 3, View: 1, Nonce: probes[len(probes)-1].Nonce, Agree: true})
	require.NotEmpty(t, ofKind(sent, KindStartViewChange))
	require.Equal(t, ViewNumber(2), b.Status().View)

	if omit.Enabled {
		broken := backup1(t, nil, "core.RuleProbe")
		require.NotEmpty(t, ofKind(broken.ticks(200), KindStartViewChange))
	}
}

// Two replicas that lost the primary at different times do not form a majority.
func TestProbeVotesExpire(t *testing.T) {
	b := newHarness(t, 1, Restored{})
	b.config.Members = []ReplicaID{1, 2, 3, 4, 5}
	b.restart(Restored{})
	b.step(suffix(KindStartView, 2, 1, nil, 1))
	agree := func(from ReplicaID, sent []Outgoing) {
		probes := ofKind(sent, KindProbe)
		require.NotEmpty(t, probes)
		b.step(Message{Kind: KindProbeOK, From: from, View: 1, Nonce: probes[len(probes)-1].Nonce, Agree: true})
	}
	agree(4, b.ticks(b.Replica.config.ViewChangeTicksMax))
	agree(3, b.ticks(2*b.Replica.config.ViewChangeTicksMin))
	require.Equal(t, ViewNumber(1), b.Status().View)
	agree(5, b.ticks(1+b.Replica.config.ResendTicks))
	require.Equal(t, ViewNumber(2), b.Status().View, "two other replicas agree at the same time")
}

// Replica 1 has lost replica 2, the primary of view 1. Views 2 to 5 belong to replicas 3, 4, 5 and 1.
func TestViewChangeSkipsSilentSuccessors(t *testing.T) {
	type response struct {
		from  ReplicaID
		agree bool
	}
	for name, test := range map[string]struct {
		members       []ReplicaID
		responses     []response
		atOnce, later ViewNumber // later is after a tick
	}{
		"the successor agrees":         {nil, []response{{3, true}, {5, true}}, 2, 2},
		"the successor disagrees":      {nil, []response{{3, false}, {4, true}, {5, true}}, 2, 2},
		"the successor responds last":  {nil, []response{{4, true}, {5, true}, {3, false}}, 2, 2},
		"the successor is silent":      {nil, []response{{4, true}, {5, true}}, 1, 3},
		"two successors are silent":    {nil, []response{{5, true}, {2, true}}, 1, 4},
		"no majority agrees":           {nil, []response{{4, true}, {5, false}}, 1, 1},
		"only the old primary is left": {[]ReplicaID{1, 2, 3}, []response{{2, true}}, 1, 3},
	} {
		t.Run(name, func(t *testing.T) {
			b := newHarness(t, 1, Restored{})
			b.config.Members = []ReplicaID{1, 2, 3, 4, 5}
			if test.members != nil {
				b.config.Members = test.members
			}
			b.restart(Restored{})
			b.step(suffix(KindStartView, 2, 1, nil, 1))
			nonce := ofKind(b.ticks(b.timeout), KindProbe)[0].Nonce
			for _, r := range test.responses {
				b.step(Message{Kind: KindProbeOK, From: r.from, View: 1, Nonce: nonce, Agree: r.agree})
			}
			require.Equal(t, test.atOnce, b.Status().View)
			b.ticks(1)
			require.Equal(t, test.later, b.Status().View)
		})
	}
}

func TestPrimaryYieldsToABackupThatResponds(t *testing.T) {
	b := primary2(t)
	for range b.timeoutMin() {
		b.step(Message{Kind: KindPrepareOK, From: 1, View: 1})
		b.ticks(1)
	}
	b.YieldPrimary()
	require.EqualValues(t, 1, b.Status().Primary, "replica 3 would be next")
}

// A replica agrees with a probe only if it has lost contact with the primary.
func TestProbeIsAnsweredTruthfully(t *testing.T) {
	b := backup1(t, nil)
	require.False(t, ofKind(b.step(Message{Kind: KindProbe, From: 3, View: 1, Nonce: 5}), KindProbeOK)[0].Agree)
	b.ticks(b.Replica.config.ViewChangeTicksMin)
	require.True(t, ofKind(b.step(Message{Kind: KindProbe, From: 3, View: 1, Nonce: 5}), KindProbeOK)[0].Agree)
}

// Probing must not shut out a replica that has durably promised a later view, so the others follow it at
// once.
func TestALaterViewIsFollowed(t *testing.T) {
	b := backup1(t, nil)
	require.NotEmpty(t, ofKind(b.step(Message{Kind: KindStartViewChange, From: 3, View: 2}), KindStartViewChange))
	require.Equal(t, ViewNumber(2), b.Status().View)
}

// A single member cannot move the group to a view far ahead.
func TestFarViewNeedsAQuorum(t *testing.T) {
	b := backup1(t, nil)
	require.ErrorIs(t, b.Step(Message{Kind: KindStartViewChange, From: 3, To: 1, View: 1<<64 - 1}), ErrRefused)
	far := ViewNumber(1 << 40)
	b.step(Message{Kind: KindStartViewChange, From: 3, View: far})
	require.Equal(t, ViewNumber(1), b.Status().View)
	b.step(Message{Kind: KindStartViewChange, From: 2, View: 5000})
	require.Equal(t, ViewNumber(5000), b.Status().View, "two others name such views")
}

// A replica that is more than viewJumpMax views behind catches up even if another replica is down. It jumps towards the
// current view, but never while it has a primary.
func TestReplicaFarBehindCatchesUp(t *testing.T) {
	far := ViewNumber(1 + 3*2000) // replica 2's, as view 1 is
	b := backup1(t, nil)
	heartbeat := Message{Kind: KindCommit, From: 2, View: far}
	b.step(heartbeat)
	require.Equal(t, ViewNumber(1), b.Status().View, "it has a primary")
	for view := ViewNumber(1 + viewJumpMax); view < far; view += viewJumpMax {
		b.ticks(b.Replica.config.ViewChangeTicksMin)
		require.Len(t, ofKind(b.step(heartbeat), KindStartViewChange), 2, "the replicas far ahead respond to this")
		require.Equal(t, view, b.Status().View)
		require.Equal(t, view, b.hard.View)
		if view+viewJumpMax < far {
			b.step(heartbeat)
			require.Equal(t, view, b.Status().View, "not as fast as messages come")
		}
	}
	require.Equal(t, far, ofKind(b.step(heartbeat), KindGetState)[0].View)
}

func TestViewChangeStateChoosesALogFromAQuorum(t *testing.T) {
	var c viewChangeState
	c.record(&Message{From: 2, LastNormalView: 1, Op: 9, Commit: 2})
	c.record(&Message{From: 3, LastNormalView: 2, Op: 5, Commit: 4})
	c.record(&Message{From: 3, LastNormalView: 2, Op: 5, Commit: 4})
	require.Nil(t, c.chooseLog(2, 3), "a duplicate is no vote")
	require.Nil(t, c.chooseLog(1, 2), "the primary's own log is missing")
	require.EqualValues(t, 3, c.chooseLog(2, 2).From, "a later view beats a longer log")
	c.record(&Message{From: 1, LastNormalView: 2, Op: 5, Commit: 3})
	require.EqualValues(t, 1, c.chooseLog(1, 3).From, "the own log wins a tie")
	c.record(&Message{From: 4, LastNormalView: 2, Op: 6, Commit: 3})
	require.EqualValues(t, 4, c.chooseLog(1, 3).From)
	lowest, highest := c.commitRange(3)
	require.Equal(t, []OpNumber{2, 4}, []OpNumber{lowest, highest})
}

func TestProbeStateCountsOnlyCurrentVotes(t *testing.T) {
	p := newProbe(nil, 1, 1)
	require.False(t, p.vote(&Message{From: 2, Nonce: 1}, 4), "a refusal")
	require.False(t, p.vote(&Message{From: 2, Nonce: 1, Agree: true, View: 5}, 4), "a later view")
	require.True(t, p.vote(&Message{From: 2, Nonce: 1, Agree: true, View: 4}, 4))
	require.Len(t, p.agreed, 2)
	require.False(t, p.expires(2))
	require.True(t, p.expires(2))
	for nonce := range uint64(probeHistoryMax + 1) {
		p = newProbe(p, 2+nonce, 1)
	}
	require.Len(t, p.agreed, 1, "votes expire with their probe")
	require.False(t, p.vote(&Message{From: 2, Nonce: 2, Agree: true}, 4), "an earlier probe")
	require.False(t, p.isLate(&Message{Nonce: 1}), "the history is bounded")
	require.True(t, p.isLate(&Message{Nonce: 2}))
	require.False(t, p.isLate(&Message{Nonce: 3}), "only the first late response counts")
}

// A backup acknowledges a STARTVIEW only once. If that is lost, a heartbeat must let an idle primary lead.
func TestHeartbeatRepeatsALostAcknowledgement(t *testing.T) {
	log := entries("a", 1, 1)
	primary := backup1(t, log)
	backup := newHarness(t, 2, Restored{})
	primary.step(Message{Kind: KindStartViewChange, From: 2, View: 3})
	primary.step(Message{Kind: KindDoViewChange, From: 2, View: 3, First: 1})
	require.NotEmpty(t, ofKind(backup.step(suffix(KindStartView, 1, 3, log, 1)), KindPrepareOK))
	heartbeat := ofKind(primary.ticks(5), KindCommit)[0]
	require.False(t, primary.leads)
	primary.step(ofKind(backup.step(heartbeat), KindCommitOK)[0])
	require.True(t, primary.leads)
}

// The transfer may install a checkpoint that contradicts every log of the earlier view.
func TestNoLogIsChosenDuringATransferFromALaterView(t *testing.T) {
	b := backup1(t, entries("a", 1))
	b.step(Message{Kind: KindStartViewChange, From: 3, View: 3})
	request := ofKind(b.step(Message{Kind: KindCommit, From: 2, View: 4, Op: 2}), KindGetState)[0]
	require.Empty(t, ofKind(b.step(Message{Kind: KindDoViewChange, From: 3, View: 3, First: 1}), KindStartView))
	response := suffix(KindNewState, 2, 4, entries("a", 1, 4), 1)
	response.Nonce = request.Nonce
	b.step(response)
	require.EqualValues(t, 4, b.hard.LastNormalView)
}
