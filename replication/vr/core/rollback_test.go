package core

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

// Replica 1's disk is rolled back, so that it lacks an operation or a view. The primary echoes the reported state in
// each message, and the replica stops before handling the rest of the message. Without the rule it continues as if it
// had promised nothing.
func TestRolledBackReplicaStops(t *testing.T) {
	for _, broken := range mutantModes() {
		rules := omitIf(broken, "core.RuleOldStorageStops")
		primary := primary2(t, rules...)
		_, err := primary.Propose(1, [][]byte{[]byte("a"), []byte("b")})
		require.NoError(t, err)
		log := ofKind(primary.drain(), KindPrepare)[0].Entries
		primary.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2})
		require.Equal(t, OpNumber(2), primary.Status().Commit)
		for _, old := range []Restored{
			{HardState: HardState{View: 1, LastNormalView: 1}, Entries: log[:1]}, // an operation is missing
			{HardState: HardState{View: 1}},                                      // it has forgotten that it was normal in the view
			{},                                                                   // it has forgotten the view
		} {
			copied := newHarness(t, 1, old, rules...)
			responses := ofKind(primary.ticks(5), KindCommit)
			err := copied.Step(responses[0])
			require.NoError(t, err)
			require.Equal(t, !broken, copied.Failure() != nil)
			if !broken {
				var forgotten *ForgottenError
				require.ErrorAs(t, copied.Failure(), &forgotten)
				require.Equal(t, DurableState{View: 1, Normal: 1, Op: 2}, forgotten.Said)
				require.Empty(t, copied.drain(), "a stopped replica sends nothing")
			}
		}
		whole := newHarness(t, 1, Restored{HardState: HardState{View: 1, LastNormalView: 1}, Entries: log}, rules...)
		whole.step(ofKind(primary.ticks(5), KindCommit)[0])
		require.NoError(t, whole.Failure(), "a replica that restarts from its own disk keeps running")
	}
}

// The vote of a rolled-back replica could elect a log without operations that it helped to commit. Replica 2 was
// primary of view 1 and knows that replica 1 had two operations. It ignores a vote with one, and echoes the reported
// state.
func TestVoteOfARolledBackReplicaIsIgnored(t *testing.T) {
	for _, broken := range mutantModes() {
		rules := omitIf(broken, "core.RuleOldStorageStops")
		b := primary2(t, rules...)
		_, err := b.Propose(1, [][]byte{[]byte("a"), []byte("b")})
		require.NoError(t, err)
		log := ofKind(b.drain(), KindPrepare)[0].Entries
		b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2})
		vote := suffix(KindDoViewChange, 1, 4, log[:1], 1) // view 4 is replica 2's again
		vote.LastNormalView = 1
		sent := b.step(vote)
		require.Equal(t, broken, len(ofKind(sent, KindStartView)) > 0)
		require.Equal(t, broken, b.Status().View == 4)
		if !broken {
			require.Equal(t, DurableState{View: 1, Normal: 1, Op: 2}, ofKind(sent, KindProbeOK)[0].Past)
		}
		// The vote with the complete log counts.
		vote = suffix(KindDoViewChange, 1, 7, log, 1)
		vote.LastNormalView = 1
		require.NotEmpty(t, ofKind(b.step(vote), KindStartView))
	}
}

// The primary of view 1 has committed two operations of another history.
func TestReplicaWithAnotherHistoryStops(t *testing.T) {
	own, later := entries("a", 1, 1), entries("a", 1, 4)
	for name, restored := range map[string]Restored{
		"below the checkpoint": {
			HardState:  HardState{View: 1, LastNormalView: 1, Commit: 2},
			Checkpoint: CheckpointMeta{Op: 2, View: 1, Hash: hashOf(own, 2)},
		},
		"in a later view": {HardState: HardState{View: 5, LastNormalView: 5, Commit: 2}, Entries: later},
	} {
		for _, broken := range mutantModes() {
			b := newHarness(t, 1, restored, omitIf(broken, "core.RuleOtherHistoryStops")...)
			if restored.HardState.View > 1 {
				b.ticks(b.Replica.config.ViewChangeTicksMax)
			}
			prepare := suffix(KindPrepare, 2, 1, entries("b", 1, 1, 1), 3)
			prepare.Commit = 2
			require.NoError(t, b.Step(withTo(prepare, 1)), name)
			require.Equal(t, !broken, errors.Is(b.Failure(), ErrReplaced), "%s: %v", name, b.Failure())
		}
	}
}

// A log may be shorter without a rollback: a checkpoint of a later view replaced an abandoned branch (also across a
// restart), or an operator forced the replica.
func TestShorterLogIsNotAlwaysARollback(t *testing.T) {
	dead, live := entries("dead", 1, 1, 1), entries("live", 1, 2)
	reminder := Message{Kind: KindCommit, From: 2, View: 1, Past: DurableState{View: 1, Normal: 1, Op: 3}}
	meta := CheckpointMeta{Op: 2, View: 2, Hash: hashOf(live, 2)}
	b := backup1(t, dead)
	b.CheckpointInstalled(meta)
	b.drain()
	b.step(reminder)
	require.NoError(t, b.Failure())
	b.restart(Restored{HardState: b.hard, Checkpoint: meta})
	b.step(reminder)
	require.NoError(t, b.Failure())

	b = backup1(t, dead[:1])
	b.config.Forced = true
	b.crash()
	b.step(reminder)
	require.NoError(t, b.Failure())
}

func TestRollbackDetectorEchoesTheLatestReportedState(t *testing.T) {
	var d rollbackDetector
	d.reset([]ReplicaID{2})
	echoed := func(kind Kind) DurableState {
		m := Message{Kind: kind, To: 2}
		d.attach(&m)
		return m.Past
	}
	d.record(&Message{Kind: KindPrepareOK, From: 2, View: 1, Op: 5})
	d.record(&Message{Kind: KindPrepareOK, From: 2, View: 1, Op: 4}) // late
	d.record(&Message{Kind: KindStartViewChange, From: 2, View: 2})
	d.record(&Message{Kind: KindGetState, From: 2, View: 9}) // not the sender's view
	require.Equal(t, DurableState{View: 2, Normal: 1, Op: 5}, echoed(KindCommit))
	require.Zero(t, echoed(KindPrepare))

	own := &log{entries: entries("a", 1, 1, 1, 1, 1)}
	shorter := &Message{Kind: KindDoViewChange, From: 2, View: 2, LastNormalView: 1, Op: 4, Hash: own.at(4).Hash}
	require.True(t, d.hasRolledBack(shorter, own, 1))
	require.False(t, d.hasRolledBack(shorter, &log{entries: entries("b", 1, 1, 1, 1, 1)}, 1), "another branch proves nothing")

	d.reset([]ReplicaID{2})
	require.Zero(t, echoed(KindCommit))
}

func TestRollbackDetectorChecksTheOwnState(t *testing.T) {
	var d rollbackDetector
	m := &Message{From: 2, Past: DurableState{View: 3, Normal: 2, Op: 5}}
	shorter := DurableState{View: 3, Normal: 2, Op: 4}
	require.NoError(t, d.checkOwn(m, m.Past, 0, false))
	require.NoError(t, d.checkOwn(m, DurableState{View: 3, Normal: 3, Op: 4}, 0, false), "the log of a later view")
	require.NoError(t, d.checkOwn(m, shorter, 4, false), "a checkpoint has replaced the log")
	require.NoError(t, d.checkOwn(m, shorter, 0, true), "the replica is recovering")
	require.ErrorIs(t, d.checkOwn(m, shorter, 0, false), ErrForgotten)
	require.ErrorIs(t, d.checkOwn(m, DurableState{View: 2, Normal: 2, Op: 5}, 0, true), ErrForgotten)
}

// A replica that was never normal can adopt committed entries, report them in a vote, and lose them in a crash. It has
// acknowledged none of them.
func TestLossOfAdoptedEntriesIsNoRollback(t *testing.T) {
	own := &log{entries: entries("a", 1, 1, 1)}
	var d rollbackDetector
	d.reset([]ReplicaID{2})
	d.record(&Message{Kind: KindDoViewChange, From: 2, View: 2, Op: 3})
	echo := &Message{Kind: KindStartViewChange, To: 2}
	d.attach(echo)
	require.Equal(t, DurableState{View: 2, Op: 3}, echo.Past)
	require.NoError(t, d.checkOwn(echo, DurableState{View: 2, Op: 1}, 0, false))
	vote := &Message{Kind: KindDoViewChange, From: 2, View: 3, Op: 1, Hash: own.at(1).Hash}
	require.False(t, d.hasRolledBack(vote, own, 0))
}
