package core

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
)

// witnessed are members 1, 2 and 3, the last of them a witness.
func witnessed() []Member {
	members := membersOf(1, 2, 3)
	members[2].Witness = true
	return members
}

// witness3 is replica 3 as the witness of a group of three.
func witness3(t *testing.T, restored Restored, rules ...omit.Rule) *harness {
	b := newHarness(t, 1, Restored{}, rules...)
	b.config.Self, b.config.Witness, b.config.FirstWitness = 3, true, 3
	b.hard, b.log = restored.HardState, restored.Entries
	b.restart(restored)
	return b
}

// primaryWithWitness is replica 2 as the leading primary of view 1, with the active replica 1 and witness 3.
func primaryWithWitness(t *testing.T, rules ...omit.Rule) *harness {
	b := newHarness(t, 2, Restored{}, rules...)
	b.config.FirstWitness = 3
	b.restart(Restored{})
	b.step(Message{Kind: KindStartViewChange, From: 1, View: 1})
	b.step(Message{Kind: KindDoViewChange, From: 1, View: 1, First: 1})
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1})
	b.step(Message{Kind: KindPrepareOK, From: 3, View: 1})
	require.True(t, b.leads)
	return b
}

// primaryWithFloor2 is replica 2 with a checkpoint at 6. Its log starts after 2, the other active member's checkpoint.
func primaryWithFloor2(t *testing.T, rules ...omit.Rule) *harness {
	b := primaryWithWitness(t, rules...)
	b.commitOps(6)
	b.checkpoint(2)
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 6, Kept: 2})
	b.ticks(5)
	b.checkpoint(4)
	b.checkpoint(6)
	require.Equal(t, OpNumber(3), b.Status().FirstRetained)
	return b
}

func (h *harness) commitOps(count int) {
	h.Helper()
	for range count {
		_, err := h.Propose(1, [][]byte{[]byte("a")})
		require.NoError(h, err)
		h.drain()
		h.step(Message{Kind: KindPrepareOK, From: 3, View: 1, Op: h.Status().Op})
	}
}

// checkpoint has the replica make a checkpoint.
func (h *harness) checkpoint(op OpNumber) {
	h.Helper()
	meta, ok := h.MetaAt(op)
	require.True(h, ok)
	h.CheckpointCreated(meta)
	h.drain()
}

// Only active members are primaries or handover targets, and a witness applies nothing.
func TestAWitnessNeverLeads(t *testing.T) {
	b := witness3(t, Restored{})
	for view := ViewNumber(1); view < 10; view++ {
		require.Equal(t, ReplicaID(1+view%2), b.active.primaryOf(view))
	}
	log := entries("a", 1, 1)
	b.step(suffix(KindStartView, 2, 1, log, 1))
	b.step(Message{Kind: KindCommit, From: 2, View: 1, Op: 2, Commit: 2})
	require.Equal(t, OpNumber(2), b.Status().Commit)
	require.Empty(t, b.committed)
	require.ErrorIs(t, b.ReadStale(1, 0), ErrWitness)
	primary := primaryWithWitness(t)
	require.ErrorIs(t, primary.HandOver(3), ErrNoMember)

	if omit.Enabled {
		broken := witness3(t, Restored{}, "core.RuleWitnessNeverLeads")
		require.Equal(t, ReplicaID(3), broken.active.primaryOf(2))
	}
}

// A witness keeps the entries above the floor that the primary announces.
func TestWitnessKeepsEntriesAboveTheFloor(t *testing.T) {
	b := primaryWithWitness(t)
	b.commitOps(6)
	b.checkpoint(4)
	require.Zero(t, ofKind(b.ticks(5), KindCommit)[0].Kept, "replica 1 has reported no checkpoint")
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 6, Kept: 3})
	require.Equal(t, OpNumber(3), ofKind(b.ticks(5), KindCommit)[0].Kept)

	log := entries("a", 1, 1, 1, 1, 1, 1)
	for _, broken := range mutantModes() {
		w := witness3(t, Restored{}, omitIf(broken, "core.RuleWitnessKeeps")...)
		w.step(suffix(KindStartView, 2, 1, log, 1))
		sent := w.step(Message{Kind: KindCommit, From: 2, View: 1, Op: 6, Commit: 6, Kept: 3})
		require.Zero(t, ofKind(sent, KindCommitOK)[0].Kept, "a witness reports no checkpoint")
		meta, ok := w.WitnessBase()
		require.True(t, ok)
		require.Equal(t, !broken, meta.Op == 3)
		w.CheckpointCreated(meta)
		_, ok = w.WitnessBase()
		require.False(t, ok)
	}
}

// Active members keep their logs down to the floor, because a witness may need those entries again.
func TestActiveMembersKeepTheirLogsForAWitness(t *testing.T) {
	for _, broken := range mutantModes() {
		b := primaryWithWitness(t, omitIf(broken, "core.RuleActivesKeep")...)
		b.commitOps(6)
		b.checkpoint(2)
		b.checkpoint(4)
		b.checkpoint(6)
		require.Equal(t, !broken, b.Status().FirstRetained == 1)
		b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 6, Kept: 6})
		b.ticks(5)
		b.commitOps(1)
		b.checkpoint(7)
		require.Equal(t, OpNumber(7), b.Status().FirstRetained)
	}
}

// A witness that lost acknowledged entries restarts at the base of the sender's log. One that lost nothing restarts at
// the newest checkpoint.
func TestRecoveringWitnessRefetchesFromTheFloor(t *testing.T) {
	for _, broken := range mutantModes() {
		b := primaryWithFloor2(t, omitIf(broken, "core.RuleWitnessBase")...)
		ask := Message{Kind: KindGetState, From: 3, View: 1, First: 1, Nonce: 7}
		require.Equal(t, OpNumber(6), ofKind(b.step(ask), KindNewState)[0].Checkpoint.Op)
		ask.Agree = true
		given := ofKind(b.step(ask), KindNewState)[0].Checkpoint
		if broken {
			require.Equal(t, OpNumber(6), given.Op)
			continue
		}
		require.Equal(t, CheckpointMeta{Op: 2, View: 1, Hash: hashOf(b.log, 2)}, given)
		ask.From = 1
		require.Equal(t, OpNumber(6), ofKind(b.step(ask), KindNewState)[0].Checkpoint.Op, "an active member gets a state")
	}
	w := witness3(t, Restored{Checkpoint: CheckpointMeta{Op: 4, View: 1, Hash: 9}, HardState: HardState{View: 1, LastNormalView: 1, Commit: 4}})
	response := ofKind(w.step(Message{Kind: KindGetState, From: 1, View: 1, First: 1, Nonce: 7}), KindNewState)[0]
	require.Zero(t, response.Checkpoint, "a witness has none to give")
	require.Equal(t, OpNumber(5), response.First)
	require.Empty(t, ofKind(w.step(Message{Kind: KindGetCommitted, From: 4, First: 1, Nonce: 7}), KindNewCommitted))
}

// From epoch 2 on, a restarted replica may not know the epoch of its log's base. A witness that lost entries then
// restarts at a checkpoint that all active members have. It cannot wait for the next checkpoint, which an idle group
// never writes.
func TestWitnessRecoversInAnIdleLaterEpoch(t *testing.T) {
	log := chainOf(8, 2)
	m := Membership{Epoch: 2, Op: 5, View: 3, Hash: log[4].Hash, Members: witnessed(), Previous: []ReplicaID{1, 2, 3}, LargestID: 3}
	newest := CheckpointMeta{Op: 6, View: 2, Hash: log[5].Hash, Membership: m.Encode()}
	b := newHarness(t, 1, Restored{})
	b.config.FirstWitness = 3
	b.restart(Restored{
		HardState: HardState{View: 3, LastNormalView: 3, Commit: 8, Membership: m.Encode()}, Checkpoint: newest, Entries: log[2:],
	})
	ask := Message{Kind: KindGetState, From: 3, Epoch: 2, View: 3, First: 1, Nonce: 7, Agree: true}
	require.Empty(t, ofKind(b.step(ask), KindNewState), "whether the other one has that checkpoint is not known yet")
	b.step(Message{Kind: KindCommit, From: 2, Epoch: 2, View: 3, Op: 8, Commit: 8, Kept: 5, Round: 1})
	require.Empty(t, ofKind(b.step(ask), KindNewState), "it has an earlier one, and answers itself")
	b.step(Message{Kind: KindCommit, From: 2, Epoch: 2, View: 3, Op: 8, Commit: 8, Kept: 6, Round: 2})
	require.Equal(t, newest, ofKind(b.step(ask), KindNewState)[0].Checkpoint)
}

// A learner is only known to have reached the checkpoint at the time of the proposal. Later entries may have been
// committed with the witness, which keeps them until all active members of the new epoch have reported a checkpoint in
// it.
func TestFloorIsFrozenDuringReconfiguration(t *testing.T) {
	for _, broken := range mutantModes() {
		rules, kept := []omit.Rule{}, OpNumber(2)
		if broken {
			rules, kept = []omit.Rule{"core.RuleFloorStands"}, 6
		}
		b := primaryWithWitness(t, rules...)
		b.commitOps(6)
		b.checkpoint(2)
		b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 6, Kept: 2})
		b.ticks(5)
		b.step(Message{Kind: KindGetCommitted, From: 4, Op: 2})
		_, err := b.Reconfigure(append(witnessed(), membersOf(4)...), false)
		require.NoError(t, err)
		b.drain()
		b.checkpoint(4)
		b.checkpoint(6)
		b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 6, Kept: 6})
		require.Equal(t, kept, ofKind(b.ticks(5), KindCommit)[0].Kept)
		ask := Message{Kind: KindGetState, From: 3, View: 1, First: 1, Nonce: 7}
		require.Equal(t, kept, ofKind(b.step(ask), KindNewState)[0].Checkpoint.Op, "it never had what is above")

		b.step(Message{Kind: KindPrepareOK, From: 3, View: 1, Op: 7})
		require.Equal(t, EpochNumber(1), b.Status().Epoch)
		ask = Message{Kind: KindGetCommitted, From: 3, First: 1, Nonce: 8}
		require.Equal(t, kept, ofKind(b.step(ask), KindNewCommitted)[0].Checkpoint.Op, "it may have lost what is above")
	}
}

// With only one other active member, which is in every quorum, a witness that has lost something continues from that
// member's checkpoint. The epoch cannot begin without the witness, so no checkpoint of this epoch is reported.
func TestWitnessRecoversInAGroupOfTwo(t *testing.T) {
	log := chainOf(8, 2)
	members := witnessed()
	before := Membership{Epoch: 1, Op: 2, View: 2, Hash: log[1].Hash, Members: members, Previous: []ReplicaID{1, 2}, LargestID: 3}
	m := Membership{Epoch: 2, Op: 8, View: 3, Hash: log[7].Hash, Members: []Member{members[0], members[2]}, Previous: []ReplicaID{1, 2, 3}, LargestID: 3}
	newest := CheckpointMeta{Op: 6, View: 2, Hash: log[5].Hash, Membership: before.Encode()}
	b := newHarness(t, 1, Restored{})
	b.config.FirstWitness = 3
	b.restart(Restored{
		HardState: HardState{View: 3, LastNormalView: 2, Commit: 8, Membership: m.Encode()}, Checkpoint: newest, Entries: log[3:],
	})
	ask := Message{Kind: KindGetCommitted, From: 3, Epoch: 1, First: 1, Nonce: 7}
	require.Equal(t, newest, ofKind(b.step(ask), KindNewCommitted)[0].Checkpoint)
}

// A witness may hold committed entries without knowing that they are committed. If another member's log begins above
// them and it is offered a checkpoint, it keeps them, because a third member may lack them.
func TestWitnessKeepsEntriesBelowTheSourceLog(t *testing.T) {
	for _, broken := range mutantModes() {
		b := primaryWithFloor2(t, omitIf(broken, "core.RuleWitnessOwn")...)
		for _, own := range [][]Entry{b.log[:5], b.log[:1], entries("of another branch", 1, 1, 1, 1, 1)} {
			w := witness3(t, Restored{HardState: HardState{View: 1, LastNormalView: 1}, Entries: own})
			asked := ofKind(w.step(Message{Kind: KindCommit, From: 2, View: 3, Op: 6, Round: 1}), KindGetState)[0]
			asked.From, asked.View, asked.Past = 3, 1, DurableState{}
			response := ofKind(b.step(asked), KindNewState)[0]
			require.Equal(t, OpNumber(6), response.Checkpoint.Op)
			response.From, response.View, response.Past = 2, 3, DurableState{}
			again := ofKind(w.step(response), KindGetState)
			joined := w.Status().View == 3
			require.Equal(t, !broken && len(own) == 5 && own[0].Hash == b.log[0].Hash, joined)
			if joined {
				require.Equal(t, []OpNumber{1, 6}, []OpNumber{w.Status().FirstRetained, w.Status().Op})
				require.Equal(t, b.log, w.log)
				continue
			}
			require.Len(t, again, 1, "another one is asked first")
			response.From, response.Nonce = 1, again[0].Nonce
			w.step(response)
			require.True(t, w.fetchInFlight, "it restarts at the checkpoint")
		}
	}
}

// A restart preserves the exact start of the log, because other members rely on the retained entries.
func TestRestartPreservesTheLogBase(t *testing.T) {
	b := primaryWithWitness(t)
	b.commitOps(6)
	begins := func(meta CheckpointMeta) OpNumber {
		after := newHarness(t, 2, Restored{})
		after.config.FirstWitness = 3
		after.restart(Restored{HardState: b.hard, Checkpoint: meta, Entries: b.log[max(b.first, 1)-1:]})
		return after.Status().FirstRetained
	}
	for _, at := range []struct{ responses, checkpoint, first OpNumber }{{0, 2, 1}, {2, 4, 3}, {3, 5, 4}} {
		b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 6, Kept: at.responses})
		b.ticks(5)
		b.checkpoint(at.checkpoint)
		require.Equal(t, at.first, b.Status().FirstRetained)
		require.Equal(t, at.first, begins(b.Status().Checkpoint))
	}
}

// chainOf returns a log of count entries of one view.
func chainOf(count int, view ViewNumber) (log []Entry) {
	previous := Hash(0)
	for op := OpNumber(1); int(op) <= count; op++ {
		e := Chained(previous, op, view, []byte("a"))
		log, previous = append(log, e), e.Hash
	}
	return log
}

// The log is retained for a stalled active member, and bounded by refusing proposals.
func TestRetainedLogIsBounded(t *testing.T) {
	b := primaryWithWitness(t)
	b.Replica.config.retainedBytesMax = 3
	b.commitOps(4)
	_, err := b.Propose(1, [][]byte{[]byte("a")})
	require.ErrorIs(t, err, ErrOverloaded)
	require.ErrorContains(t, err, "replica 1")
	b.checkpoint(2)
	b.checkpoint(4)
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 4, Kept: 4})
	b.ticks(5)
	b.Replica.config.retainedBytesMax = 4
	b.commitOps(1)
	b.checkpoint(5)
	require.Equal(t, 1, b.Replica.log.bytes)
	b.commitOps(3)
}

// Everything that the old group has committed is on a quorum of the new one, its witness included, before any member
// leaves.
func TestRemovedMemberWaitsForAQuorumWithAWitness(t *testing.T) {
	b := primaryWithWitness(t)
	_, err := b.Reconfigure([]Member{witnessed()[0], witnessed()[2]}, false)
	require.NoError(t, err)
	b.drain()
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 1})
	for _, from := range []ReplicaID{1, 3} {
		require.Equal(t, StatusLeaving, b.Status().Status)
		b.step(Message{Kind: KindEpochStarted, Epoch: 1, From: from})
	}
	require.Equal(t, StatusLeft, b.Status().Status)
}

// Removed members wait for the active members of the new epoch.
func TestRemovedMemberWaitsForActiveMembers(t *testing.T) {
	for _, broken := range mutantModes() {
		rules := omitIf(broken, "core.RuleActivesBegin")
		b := primary2(t, rules...)
		next := membersOf(1, 3, 4)
		next[2].Witness = true
		b.step(Message{Kind: KindPrepareOK, From: 3, View: 1})
		b.step(Message{Kind: KindGetCommitted, From: 4, Agree: true})
		_, err := b.Reconfigure(next, false)
		require.NoError(t, err)
		b.drain()
		b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 1})
		require.Equal(t, StatusLeaving, b.Status().Status)
		b.step(Message{Kind: KindEpochStarted, Epoch: 1, From: 1})
		b.step(Message{Kind: KindEpochStarted, Epoch: 1, From: 4})
		require.Equal(t, broken, b.Status().Status == StatusLeft)
		b.step(Message{Kind: KindEpochStarted, Epoch: 1, From: 3})
		require.Equal(t, StatusLeft, b.Status().Status)
	}
}

// A witness can join if enough active members have everything before its log that one of them is in every quorum.
func TestAWitnessJoins(t *testing.T) {
	next := append(membersOf(1, 2), Member{ID: 4, Witness: true})
	b := primary2(t)
	b.step(Message{Kind: KindGetCommitted, From: 4})
	_, err := b.Reconfigure(next, true)
	require.ErrorIs(t, err, ErrNewcomer, "it does not say that it is a witness")
	b.step(Message{Kind: KindGetCommitted, From: 4, Agree: true, Op: 5, Kept: 5})
	_, err = b.Reconfigure(next, true)
	require.ErrorIs(t, err, ErrNewcomer, "its log begins above the checkpoint of the primary")
	b.step(Message{Kind: KindGetCommitted, From: 4, Agree: true})
	_, err = b.Reconfigure(next, true)
	require.NoError(t, err)
	_, err = b.Reconfigure(membersOf(1, 2, 4), true)
	require.ErrorIs(t, err, ErrNewcomer, "it has no state")
	for _, broken := range mutantModes() {
		b := primary2(t, omitIf(broken, "core.RuleActivesReady")...)
		b.step(Message{Kind: KindGetCommitted, From: 4, Agree: true})
		away := append(membersOf(2, 3), Member{ID: 4, Witness: true}) // replica 3 is not in the view
		_, err = b.Reconfigure(away, true)
		require.Equal(t, !broken, err != nil, "%v", err)
	}
	alone := newHarness(t, 1, Restored{})
	alone.config.Members = []ReplicaID{1}
	alone.restart(Restored{})
	alone.drain()
	alone.step(Message{Kind: KindGetCommitted, From: 2, Agree: true})
	alone.step(Message{Kind: KindGetCommitted, From: 3})
	grown := membersOf(1, 2, 3)
	grown[1].Witness = true
	_, err = alone.Reconfigure(grown, true)
	require.ErrorIs(t, err, ErrQuorum, "only one has a state, and the witness may begin above what the other learns")
	_, err = alone.Reconfigure(membersOf(1, 3), true)
	require.NoError(t, err)
	two := append(membersOf(1, 2), Member{ID: 4, Witness: true}, Member{ID: 5, Witness: true})
	_, err = b.Reconfigure(two, true)
	require.ErrorIs(t, err, ErrMembership)
}

// A new primary fetches from a witness the entries that only the witness has.
func TestANewPrimaryTakesTheLogOfAWitness(t *testing.T) {
	log := entries("a", 1, 1, 1)
	w := witness3(t, Restored{})
	w.step(suffix(KindStartView, 2, 1, log, 1))
	w.step(Message{Kind: KindCommit, From: 2, View: 1, Op: 3, Commit: 3})
	sent := w.step(Message{Kind: KindStartViewChange, From: 1, View: 2})
	responses := ofKind(sent, KindDoViewChange)[0]
	require.Equal(t, ReplicaID(1), responses.To)
	require.Equal(t, OpNumber(3), responses.Op)
	b := newHarness(t, 1, Restored{})
	b.config.FirstWitness = 3
	b.restart(Restored{HardState: HardState{View: 1, LastNormalView: 1}, Entries: log[:1]})
	b.step(Message{Kind: KindStartViewChange, From: 3, View: 2})
	sent = b.step(responses)
	ask := ofKind(sent, KindGetState)[0]
	require.Equal(t, ReplicaID(3), ask.To)
	ask.From = 1
	b.step(ofKind(w.step(ask), KindNewState)[0])
	b.step(Message{Kind: KindPrepareOK, From: 3, View: 2, Op: 3})
	require.True(t, b.leads)
	require.Len(t, b.committed, 3)
}

// A lagging witness restarted at another active member's checkpoint. The new primary has the earlier entries above its
// own commit-number, and uses them because both logs have the same hash where the witness's begins.
func TestANewPrimaryAddsItsOwnToTheLogOfAWitness(t *testing.T) {
	log, dead := entries("a", 1, 1, 1, 1), entries("dead", 1, 1)
	for _, own := range [][]Entry{log[:2], dead, log[:1]} {
		b := newHarness(t, 1, Restored{})
		b.config.FirstWitness = 3
		b.log = slices.Clone(own)
		b.restart(Restored{HardState: HardState{View: 1, LastNormalView: 1}, Entries: own})
		b.step(Message{Kind: KindStartViewChange, From: 3, View: 2})
		responses := suffix(KindDoViewChange, 3, 2, log, 4)
		responses.LastNormalView, responses.Commit = 1, 3
		ask := ofKind(b.step(responses), KindGetState)[0]
		require.Equal(t, OpNumber(1), ask.First)
		w := witness3(t, Restored{
			Checkpoint: CheckpointMeta{Op: 2, View: 1, Hash: hashOf(log, 2)}, HardState: HardState{View: 2, LastNormalView: 1, Commit: 3}, Entries: log[2:],
		})
		ask.From = 1
		sent := b.step(ofKind(w.step(ask), KindNewState)[0])
		if same := hashOf(own, OpNumber(len(own))) == hashOf(log, OpNumber(len(own))) && len(own) >= 2; same {
			require.Len(t, ofKind(sent, KindStartView), 2)
			require.Equal(t, log, b.log)
		} else {
			require.Empty(t, ofKind(sent, KindStartView))
			require.Equal(t, own, b.log)
		}
	}
}

// A replica must be made with the same kind as in its group's membership.
func TestWitnessConfigMustMatchTheMembership(t *testing.T) {
	members := Membership{Members: witnessed(), LargestID: 3}
	config := Config{Self: 3, Members: []ReplicaID{1, 2, 3}, Rand: func() uint64 { return 1 }}
	_, err := New(config, Restored{HardState: HardState{Membership: members.Encode()}})
	require.ErrorIs(t, err, ErrConfig)
	config.FirstWitness = 3
	_, err = New(config, Restored{})
	require.ErrorIs(t, err, ErrConfig)
	config.Witness = true
	_, err = New(config, Restored{HardState: HardState{Membership: members.Encode()}})
	require.NoError(t, err)
}

// A witness that is still a learner restarts at the newest checkpoint, even if an epoch unknown to it already includes
// it. A lagging witness that has made promises restarts at the base of the sender's log.
func TestJoiningWitnessStartsAtTheNewestCheckpoint(t *testing.T) {
	next := append(membersOf(1, 2), Member{ID: 4, Witness: true})
	log, m := epochLog(next, []ReplicaID{1, 2, 3}, 5)
	base := CheckpointMeta{Op: 2, View: 1, Hash: hashOf(log, 2)}
	b := newHarness(t, 1, Restored{
		HardState: HardState{View: 2, LastNormalView: 2, Commit: 6, Membership: m.Encode()}, Checkpoint: base, Entries: log[2:],
	})
	b.drain()
	b.checkpoint(6)
	ask := Message{Kind: KindGetCommitted, From: 4, First: 1, Nonce: 7, Agree: true}
	require.Equal(t, OpNumber(6), ofKind(b.step(ask), KindNewCommitted)[0].Checkpoint.Op)
	ask.Agree = false
	require.Equal(t, base, ofKind(b.step(ask), KindNewCommitted)[0].Checkpoint)
}

func TestActiveSetLeavesOutTheWitness(t *testing.T) {
	members := &Membership{Members: []Member{{ID: 1}, {ID: 2, Witness: true}, {ID: 3}}}
	a := newActiveSet(members, 1)
	require.Equal(t, activeSet{ids: []ReplicaID{1, 3}, others: []ReplicaID{3}, hasWitness: true}, a)
	require.EqualValues(t, 7, a.nextViewOf(3, 5))
	a.raiseFloor(9, tracker{{id: 2}, {id: 3, checkpoint: 6}}, members)
	require.EqualValues(t, 6, a.floor, "the lowest checkpoint of an active member")
	a.raiseFloor(9, tracker{{id: 2}, {id: 3}}, members)
	require.EqualValues(t, 6, a.floor, "the floor never decreases")
}
