package core

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
)

// recovering1 is replica 1 of three, a backup of view 1, after a crash that left it a part of its log.
func recovering1(t *testing.T, left []Entry, commit OpNumber, rules ...omit.Rule) (b *harness, asked Message) {
	t.Helper()
	b = newHarness(t, 1, Restored{
		HardState: HardState{View: 1, LastNormalView: 1, Commit: commit}, Entries: left, Recover: true,
	}, rules...)
	sent := ofKind(b.drain(), KindRecovery)
	require.Len(t, sent, 2)
	return b, sent[0]
}

// recoveryResponse answers a RECOVERY as the primary of a view with that log, or as a backup when log is nil.
func recoveryResponse(from ReplicaID, view ViewNumber, nonce uint64, log []Entry) Message {
	m := Message{Kind: KindRecoveryResponse, From: from, View: view, LastNormalView: view, Nonce: nonce}
	m.Op = OpNumber(len(log))
	m.Hash = hashOf(log, m.Op)
	return m
}

// Recovery needs responses from f+1 other replicas, with the current nonce (VRR 4.3, step 3).
func TestRecoveryNeedsAQuorumOfResponses(t *testing.T) {
	log := entries("a", 1, 1)
	for _, broken := range mutantModes() {
		rules := omitIf(broken, "core.RuleRecoveryQuorum")
		b, asked := recovering1(t, nil, 0, rules...)
		sent := b.step(recoveryResponse(2, 1, asked.Nonce, log))
		sent = append(sent, b.step(recoveryResponse(2, 1, asked.Nonce, log))...)
		require.Equal(t, broken, len(ofKind(sent, KindGetState)) > 0, "one member twice is no quorum")
		if !broken {
			require.NotEmpty(t, ofKind(b.step(recoveryResponse(3, 1, asked.Nonce, nil)), KindGetState))
		}
	}
}

// One response must come from the primary of the latest reported view (VRR 4.3, step 3).
func TestRecoveryComesFromThePrimary(t *testing.T) {
	log := entries("a", 1, 1)
	b, asked := recovering1(t, nil, 0)
	sent := b.step(recoveryResponse(2, 1, asked.Nonce, log))
	sent = append(sent, b.step(recoveryResponse(3, 4, asked.Nonce, nil))...)
	require.Empty(t, ofKind(sent, KindGetState), "view 4 is the latest, and replica 2, its primary, has not answered in it")
	sent = b.step(recoveryResponse(2, 4, asked.Nonce, log))
	require.Equal(t, ViewNumber(4), ofKind(sent, KindGetState)[0].View)

	if omit.Enabled {
		// Without the rule, a backup's log is accepted although it may lack acknowledged entries.
		broken, asked := recovering1(t, nil, 0, "core.RuleRecoveryPrimary")
		broken.step(recoveryResponse(3, 1, asked.Nonce, log[:1]))
		backup := newHarness(t, 3, Restored{HardState: HardState{View: 1, LastNormalView: 1}, Entries: log}, "core.RuleRecoveryPrimary")
		require.Equal(t, OpNumber(2), ofKind(backup.step(asked), KindRecoveryResponse)[0].Op)
	}
	backup := newHarness(t, 3, Restored{HardState: HardState{View: 1, LastNormalView: 1}, Entries: log})
	require.Zero(t, ofKind(backup.step(asked), KindRecoveryResponse)[0].Op)
}

// A replica never recovers into a view below one that it promised. The others must reach that view.
func TestRecoveryNamesTheLeastView(t *testing.T) {
	log := entries("a", 1, 1)
	for _, broken := range mutantModes() {
		rules := omitIf(broken, "core.RuleRecoveryLeastView")
		b := newHarness(t, 1, Restored{HardState: HardState{View: 2, LastNormalView: 1}, Recover: true}, rules...)
		asked := ofKind(b.drain(), KindRecovery)[0]
		require.Equal(t, ViewNumber(2), asked.View)
		b.step(recoveryResponse(3, 1, asked.Nonce, nil))
		sent := b.step(recoveryResponse(2, 1, asked.Nonce, log))
		require.Equal(t, broken, len(ofKind(sent, KindGetState)) > 0)

		other := newHarness(t, 2, Restored{HardState: HardState{View: 1, LastNormalView: 1}, Entries: log}, rules...)
		if !broken {
			require.Empty(t, ofKind(other.step(asked), KindRecoveryResponse))
			require.Equal(t, ViewNumber(2), other.Status().View, "it goes to the view that the other has promised")
		}
	}
}

// Each attempt has a new nonce, because a response to an earlier attempt may predate the replica's later
// acknowledgements (VRR 4.3, step 1).
func TestRecoveryIgnoresResponsesToEarlierAttempts(t *testing.T) {
	for _, broken := range mutantModes() {
		rules := omitIf(broken, "core.RuleRecoveryNonce")
		b, asked := recovering1(t, nil, 0, rules...)
		b.restart(Restored{HardState: b.hard, Recover: true})
		again := ofKind(b.drain(), KindRecovery)[0]
		require.NotEqual(t, asked.Nonce, again.Nonce)
		b.step(recoveryResponse(2, 1, asked.Nonce, nil))
		b.step(recoveryResponse(3, 1, asked.Nonce, nil))
		require.Equal(t, broken, b.Status().Status == StatusNormal)
	}
}

// Any member of the view may send the entries, but they must match the whole log of the primary.
func TestRecoveredLogIsThePrimarys(t *testing.T) {
	log := entries("a", 1, 1, 1)
	for _, broken := range mutantModes() {
		rules := omitIf(broken, "core.RuleRecoveryHash")
		b, asked := recovering1(t, log[:1], 1, rules...)
		b.step(recoveryResponse(3, 1, asked.Nonce, nil))
		sent := b.step(recoveryResponse(2, 1, asked.Nonce, log))
		require.Equal(t, OpNumber(2), ofKind(sent, KindGetState)[0].First, "only the missing entries are requested")
		b.step(newStateFor(t, sent, log[:2]))
		require.Equal(t, broken, b.Status().Status == StatusNormal, "a backup's log may be shorter")

		b, asked = recovering1(t, log[:1], 1, rules...)
		b.step(recoveryResponse(3, 1, asked.Nonce, nil))
		sent = b.step(recoveryResponse(2, 1, asked.Nonce, log))
		other := Chained(log[1].Hash, 3, 1, []byte("other"))
		b.step(newStateFor(t, sent, []Entry{log[0], log[1], other}))
		require.Equal(t, broken, b.Status().Status == StatusNormal, "another operation in the last place")
	}
}

// The surviving log is kept until its replacement is complete, and is then replaced in one durable write.
func TestRecoveryIsAtomic(t *testing.T) {
	left, log := entries("dead", 1, 1, 1), entries("live", 1, 1)
	b, asked := recovering1(t, left, 0)
	b.step(recoveryResponse(3, 4, asked.Nonce, nil))
	sent := b.step(recoveryResponse(2, 4, asked.Nonce, log))
	require.Equal(t, left, b.log)
	require.Equal(t, ViewNumber(1), b.hard.View)
	sent = b.step(newStateFor(t, sent, log))
	require.Equal(t, log, b.log)
	require.Equal(t, HardState{View: 4, LastNormalView: 4, Membership: b.encodedMembership}, b.hard)
	require.Equal(t, OpNumber(2), ofKind(sent, KindPrepareOK)[0].Op)
	require.Equal(t, StatusNormal, b.Status().Status)
}

// A recovering replica sends no response and joins no view change, whatever it receives.
func TestRecoveringReplicaDoesNotParticipate(t *testing.T) {
	log := entries("a", 1, 1)
	messages := []Message{
		suffix(KindPrepare, 2, 1, log, 1), suffix(KindPrepare, 3, 2, log, 1), suffix(KindStartView, 2, 1, log, 1),
		suffix(KindStartView, 3, 2, log, 1), suffix(KindNewState, 2, 1, log, 1), suffix(KindDoViewChange, 2, 3, log, 1),
		{Kind: KindPrepareOK, From: 3, View: 1},
		{Kind: KindCommit, From: 2, View: 1, Op: 2, Commit: 2},
		{Kind: KindCommitOK, From: 3, View: 1},
		{Kind: KindStartViewChange, From: 2, View: 2},
		{Kind: KindGetState, From: 2, View: 1, First: 1},
		{Kind: KindProbe, From: 2, View: 1},
		{Kind: KindProbeOK, From: 2, View: 1, Agree: true},
		{Kind: KindRecovery, From: 2, View: 1, Nonce: 7, First: 1},
		{Kind: KindRecovery, From: 2, View: 4, Nonce: 7, First: 1},
	}
	b, _ := recovering1(t, log[:1], 1)
	require.Len(t, b.committed, 1, "what it knows to be committed it may apply")
	before := b.Status()
	for _, m := range messages {
		require.Empty(t, b.step(m), "%v", m.Kind)
		require.Equal(t, before, b.Status(), "%v", m.Kind)
	}
	for _, sent := range b.ticks(500) {
		require.Equal(t, KindRecovery, sent.Message.Kind)
	}
	require.Equal(t, before, b.Status())
	_, err := b.Propose(1, [][]byte{[]byte("x")})
	require.ErrorIs(t, err, ErrNotPrimary)

	if omit.Enabled {
		broken, _ := recovering1(t, log[:1], 1, "core.RuleRecoveringTakesNoPart")
		require.NotEmpty(t, ofKind(broken.step(Message{Kind: KindStartViewChange, From: 2, View: 2}), KindStartViewChange))
	}
}

// RECOVERY is resent to replicas that have not responded, and a stalled attempt is restarted.
func TestRecoveryRequestsAreResent(t *testing.T) {
	b, asked := recovering1(t, nil, 0)
	resend := b.Replica.config.ResendTicks
	b.step(recoveryResponse(3, 1, asked.Nonce, nil))
	again := ofKind(b.ticks(resend), KindRecovery)
	require.Len(t, again, 1)
	require.Equal(t, asked.Nonce, again[0].Nonce)
	require.Equal(t, ReplicaID(2), again[0].To)
	anew := ofKind(b.ticks((recoveryTimeoutResends-1)*resend), KindRecovery)
	require.NotEqual(t, asked.Nonce, anew[len(anew)-1].Nonce)
	require.Empty(t, b.step(recoveryResponse(2, 1, asked.Nonce, nil)), "too late")

	// The transfer stalls because the view is over. The next attempt starts after twice the time.
	nonce := b.recovery.nonce
	b.step(recoveryResponse(3, 1, nonce, nil))
	require.NotEmpty(t, ofKind(b.step(recoveryResponse(2, 1, nonce, entries("a", 1))), KindGetState))
	require.Empty(t, ofKind(b.ticks(2*recoveryTimeoutResends*resend-1), KindRecovery))
	require.NotEmpty(t, ofKind(b.ticks(1), KindRecovery))
	require.NotEqual(t, nonce, b.recovery.nonce)
}

// If the primary's log ends below this replica's commit-number, the replica stops with an error.
func TestRecoveryNeverDropsCommittedEntries(t *testing.T) {
	for _, left := range [][]Entry{entries("a", 1, 1), nil} {
		b, asked := recovering1(t, left, 2)
		b.step(recoveryResponse(3, 1, asked.Nonce, nil))
		require.NoError(t, b.Step(withTo(recoveryResponse(2, 1, asked.Nonce, entries("a", 1)), 1)))
		require.ErrorIs(t, b.Failure(), ErrReplaced)
		require.ErrorContains(t, b.Failure(), "operation 2 was committed")
	}
}

// A view far ahead is accepted once f+1 members are in it.
func TestRecoveryOfAViewFarAhead(t *testing.T) {
	b, asked := recovering1(t, nil, 0)
	b.step(recoveryResponse(3, 1, asked.Nonce, nil))
	require.Empty(t, b.step(recoveryResponse(2, 100_000, asked.Nonce, entries("a", 1))))
	require.NotEmpty(t, ofKind(b.step(recoveryResponse(3, 100_000, asked.Nonce, nil)), KindGetState))
}

func TestWhichRestartsNeedRecovery(t *testing.T) {
	config := Config{Self: 1, Members: []ReplicaID{1, 2, 3}, Rand: func() uint64 { return 1 }}
	normal := HardState{View: 1, LastNormalView: 1}
	for _, c := range []struct {
		why      string
		restored Restored
		status   Status
	}{
		{"it may have lost something", Restored{HardState: normal, Recover: true}, StatusRecovering},
		{"its log is complete", Restored{HardState: normal}, StatusNormal},
		{"it was never normal", Restored{HardState: HardState{View: 1}, Recover: true}, StatusViewChange},
		{"it is new", Restored{Recover: true}, StatusNormal},
	} {
		replica, err := New(config, c.restored)
		require.NoError(t, err)
		require.Equal(t, c.status, replica.Status().Status, c.why)
	}
	if omit.Enabled {
		omit.Of("core.RuleRecover").Apply(&config)
		replica, err := New(config, Restored{HardState: normal, Recover: true})
		require.NoError(t, err)
		require.Equal(t, StatusNormal, replica.Status().Status)
	}

	config.Members = []ReplicaID{1}
	omit.Of().Apply(&config)
	_, err := New(config, Restored{HardState: normal, Recover: true})
	require.ErrorIs(t, err, ErrRestored)
	require.ErrorContains(t, err, "no other replica to recover from")
	_, err = New(config, Restored{HardState: HardState{View: 1}, Recover: true})
	require.NoError(t, err, "nothing was ever committed")
}

// With async and memory durability, only a view change must be synced.
func TestMustSyncDependsOnDurability(t *testing.T) {
	for durability, syncs := range map[Durability]bool{DurabilitySync: true, DurabilityAsync: false, DurabilityMemory: false} {
		b := newHarness(t, 1, Restored{})
		b.config.Durability = durability
		b.restart(Restored{HardState: HardState{View: 1, LastNormalView: 1}})
		require.NoError(t, b.Step(withTo(suffix(KindPrepare, 2, 1, entries("a", 1), 1), 1)))
		ready := b.Ready()
		require.Equal(t, syncs, ready.MustSync, durability)
		require.False(t, ready.Messages[0].BeforePersist, "it is written first, all the same")
		b.Advance()
		require.NoError(t, b.Step(Message{Kind: KindStartViewChange, From: 2, To: 1, View: 2}))
		ready = b.Ready()
		require.True(t, ready.MustSync, durability)
	}
	_, err := New(Config{Self: 1, Members: []ReplicaID{1}, Rand: func() uint64 { return 1 }, Durability: 3}, Restored{})
	require.ErrorIs(t, err, ErrConfig)
}

// damaged1 is replica 1 of three, a backup of view 1, that starts with a damaged storage.
func damaged1(t *testing.T, left []Entry, commit OpNumber, rules ...omit.Rule) *harness {
	t.Helper()
	return newHarness(t, 1, Restored{
		HardState: HardState{View: 1, LastNormalView: 1, Commit: commit}, Entries: left, Damaged: true,
	}, rules...)
}

// A replica with a damaged log recovers before it votes, even with sync durability. Only then is the log rewritten, in
// one write.
func TestADamagedReplicaRecovers(t *testing.T) {
	log := entries("a", 1, 1, 1)
	b := damaged1(t, log[:1], 2)
	asked := ofKind(b.drain(), KindRecovery)
	require.Len(t, asked, 2)
	require.Empty(t, b.step(Message{Kind: KindStartViewChange, From: 2, View: 2}))
	require.Len(t, b.committed, 1, "the other committed entries are damaged")
	b.step(recoveryResponse(3, 1, asked[0].Nonce, nil))
	sent := b.step(recoveryResponse(2, 1, asked[0].Nonce, log))
	require.Equal(t, OpNumber(2), ofKind(sent, KindGetState)[0].First)
	require.Empty(t, b.replaced)
	sent = b.step(newStateFor(t, sent, log))
	require.Equal(t, OpNumber(3), ofKind(sent, KindPrepareOK)[0].Op)
	require.Equal(t, []CheckpointMeta{{}}, b.replaced)
	require.Equal(t, log, b.log)
	require.Len(t, b.committed, 2)
	b.step(Message{Kind: KindCommit, From: 2, View: 1, Op: 3, Commit: 3})
	require.Len(t, b.replaced, 1)

	if omit.Enabled {
		broken := damaged1(t, log[:1], 2, "core.RuleRepair")
		require.NotEmpty(t, ofKind(broken.step(Message{Kind: KindStartViewChange, From: 2, View: 2}), KindStartViewChange))
	}
}

// The damaged log is rewritten even if the primary's log is no longer than its intact part.
func TestDamageAboveTheRecoveredLogIsRemoved(t *testing.T) {
	log := entries("a", 1, 1)
	b := damaged1(t, log, 0)
	asked := ofKind(b.drain(), KindRecovery)[0]
	b.step(recoveryResponse(3, 1, asked.Nonce, nil))
	b.step(recoveryResponse(2, 1, asked.Nonce, log))
	require.Equal(t, StatusNormal, b.Status().Status)
	require.Len(t, b.replaced, 1)
	require.Equal(t, log, b.log)
}

// A checkpoint that arrives during a repair leaves the stored log alone, so that a restart finds the damage again.
func TestADamagedLogStaysUntilItIsReplaced(t *testing.T) {
	log := entries("a", 1, 1, 1, 1)
	b := damaged1(t, log[:1], 1)
	asked := ofKind(b.drain(), KindRecovery)[0]
	b.step(recoveryResponse(3, 1, asked.Nonce, nil))
	sent := b.step(recoveryResponse(2, 1, asked.Nonce, log))
	get := ofKind(sent, KindGetState)[0]
	meta := CheckpointMeta{Op: 3, View: 1, Hash: log[2].Hash}
	b.step(Message{
		Kind: KindNewState, From: get.To, View: 1, Nonce: get.Nonce, First: get.First, Op: 4, Commit: 3, Hash: log[3].Hash, Checkpoint: meta,
	})
	b.CheckpointInstalled(meta)
	for sent = nil; b.HasReady(); b.Advance() {
		ready := b.Ready()
		require.False(t, ready.Truncate || ready.TruncateBelow > 0 || ready.Replace != nil || ready.HardState != nil)
		sent = append(sent, ready.Messages...)
	}
	require.Equal(t, StatusRecovering, b.Status().Status)
	require.Equal(t, log[:1], b.log)
	get = ofKind(sent, KindGetState)[0]
	require.Equal(t, OpNumber(4), get.First)
	b.step(Message{
		Kind: KindNewState, From: get.To, View: 1, Nonce: get.Nonce, First: 4, PreviousHash: log[2].Hash, Entries: log[3:], Op: 4, Hash: log[3].Hash, Commit: 4,
	})
	require.Equal(t, []CheckpointMeta{meta}, b.replaced)
	require.Equal(t, log[3:], b.log)
	require.Equal(t, StatusNormal, b.Status().Status)
}

// A replica that was never normal in a view has acknowledged nothing that could be lost.
func TestDamageBeforeTheFirstView(t *testing.T) {
	b := newHarness(t, 1, Restored{HardState: HardState{View: 3}, Damaged: true})
	require.NotEmpty(t, ofKind(b.drain(), KindStartViewChange))
	require.Len(t, b.replaced, 1)
}

// In a group of one there is no other replica to recover from.
func TestADamagedGroupOfOneStops(t *testing.T) {
	config := Config{Self: 1, Members: []ReplicaID{1}, Rand: func() uint64 { return 1 }}
	_, err := New(config, Restored{HardState: HardState{View: 1, LastNormalView: 1}, Damaged: true})
	require.ErrorIs(t, err, ErrRestored)
}

// Replica 1 of five has promised view 2. The primary of view v is replica 1 + v mod 5.
func TestRecoveryChoosesThePrimaryOfTheLatestView(t *testing.T) {
	active := newActiveSet(&Membership{Members: membersOf(1, 2, 3, 4, 5)}, 1)
	c := recovery{nonce: 7}
	respond := func(from ReplicaID, view ViewNumber) *Message {
		require.True(t, c.record(&Message{From: from, View: view, Nonce: 7}, 2))
		return c.choose(3, 2, &active)
	}
	require.False(t, c.record(&Message{From: 2, View: 2, Nonce: 6}, 2), "another attempt")
	require.False(t, c.record(&Message{From: 2, View: 1, Nonce: 7}, 2), "before the promised view")
	require.Nil(t, respond(3, 2))
	require.Nil(t, respond(2, 2))
	require.Nil(t, respond(2, 2), "a duplicate is no vote")
	require.Nil(t, respond(5, 3), "the primary of view 3 has not responded")
	require.Nil(t, respond(5, 2), "a late response does not replace a newer one")
	require.EqualValues(t, 4, respond(4, 3).From)

	const far = 5*viewJumpMax + 3
	require.Nil(t, respond(4, far))
	require.Nil(t, respond(2, far))
	require.EqualValues(t, 4, respond(3, far).From, "a far view needs f+1 votes")
}
