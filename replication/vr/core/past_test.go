package core

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Replica 1's disk is replaced with an old copy: it has forgotten an operation, or a view. The primary, which had
// been told of them, adds that to each message, and the replica stops before it handles anything else in the message.
// Without the rule it continues as if it had never promised anything.
func TestAnOldCopyIsReminded(t *testing.T) {
	for _, broken := range mutantModes() {
		rules := omitIf(broken, RuleReminded)
		primary := primary2(t, rules...)
		_, err := primary.Propose(1, [][]byte{[]byte("a"), []byte("b")})
		require.NoError(t, err)
		log := of(primary.act(), KindPrepare)[0].Entries
		primary.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2})
		require.Equal(t, OpNumber(2), primary.Status().Commit)
		for _, old := range []Restored{
			{HardState: HardState{View: 1, LastNormalView: 1}, Entries: log[:1]}, // an operation is missing
			{HardState: HardState{View: 1}},                                      // and that it took part in the view
			{},                                                                   // and the view
		} {
			copied := newBench(t, 1, old, rules...)
			told := of(primary.ticks(5), KindCommit)
			err := copied.Step(told[0])
			require.NoError(t, err)
			require.Equal(t, !broken, copied.Failure() != nil)
			if !broken {
				var forgotten *ForgottenError
				require.ErrorAs(t, copied.Failure(), &forgotten)
				require.Equal(t, Past{View: 1, Normal: 1, Op: 2}, forgotten.Said)
				require.Empty(t, copied.act(), "it says nothing more")
			}
		}
		whole := newBench(t, 1, Restored{HardState: HardState{View: 1, LastNormalView: 1}, Entries: log}, rules...)
		whole.step(of(primary.ticks(5), KindCommit)[0])
		require.NoError(t, whole.Failure(), "a replica that starts from its own disk goes on")
	}
}

// The vote of an old copy would elect a log without what its original helped to commit. Replica 2 was the primary of view 1 and
// knows that replica 1 had two operations of it; it does not count the vote with one, and reminds replica 1.
func TestTheVoteOfAnOldCopyDoesNotCount(t *testing.T) {
	for _, broken := range mutantModes() {
		rules := omitIf(broken, RuleReminded)
		b := primary2(t, rules...)
		_, err := b.Propose(1, [][]byte{[]byte("a"), []byte("b")})
		require.NoError(t, err)
		log := of(b.act(), KindPrepare)[0].Entries
		b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2})
		vote := suffix(KindDoViewChange, 1, 4, log[:1], 1) // view 4 is replica 2's again
		vote.LastNormalView = 1
		sent := b.step(vote)
		require.Equal(t, broken, len(of(sent, KindStartView)) > 0)
		require.Equal(t, broken, b.Status().View == 4)
		if !broken {
			require.Equal(t, Past{View: 1, Normal: 1, Op: 2}, of(sent, KindProbeOK)[0].Past)
		}
		// The vote of the original counts.
		vote = suffix(KindDoViewChange, 1, 7, log, 1)
		vote.LastNormalView = 1
		require.NotEmpty(t, of(b.step(vote), KindStartView))
	}
}

// A log that is shorter because a checkpoint of a later view took the place of a dead branch is no old copy's, after a restart
// either; nor is one that an operator forced.
func TestAShorterLogThatIsWhole(t *testing.T) {
	dead, live := entries("dead", 1, 1, 1), entries("live", 1, 2)
	reminder := Message{Kind: KindCommit, From: 2, View: 1, Past: Past{View: 1, Normal: 1, Op: 3}}
	meta := CheckpointMeta{Op: 2, View: 2, Hash: hashOf(live, 2)}
	b := backup1(t, dead)
	b.CheckpointInstalled(meta)
	b.act()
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
