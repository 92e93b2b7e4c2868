package core

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// An idle replica persists its commit-number once. After a crash, that is the only evidence that its newest operations
// were committed.
func TestIdleReplicaPersistsItsCommitNumber(t *testing.T) {
	for _, c := range []struct {
		ticks int
		want  OpNumber
	}{{0, 0}, {3, 2}} {
		b := backup1(t, entries("a", 1, 1))
		b.config.NoteTicks = c.ticks
		b.restart(Restored{HardState: HardState{View: 1, LastNormalView: 1}, Entries: entries("a", 1, 1)})
		b.step(Message{Kind: KindCommit, From: 2, View: 1, Commit: 2})
		noted, writes := OpNumber(0), 0
		for range 10 {
			b.Tick()
			if !b.HasReady() {
				continue
			}
			if ready := b.Ready(); ready.HardState != nil {
				require.True(t, ready.MustSync)
				noted, writes = ready.HardState.Commit, writes+1
			}
			b.Advance()
		}
		require.Equal(t, c.want, noted)
		require.Equal(t, min(c.ticks, 1), writes)
		b.NoteCommit()
		require.Equal(t, c.ticks == 0, b.HasReady(), "the commit-number is persisted before shutdown")
	}
}

// A replica whose commit-number is beyond the primary's log requests entries that do not exist. It is sent the end of
// that log and stops. Otherwise it would wait until the others had overwritten the lost operations.
func TestLogShorterThanTheCommitNumberIsDetected(t *testing.T) {
	log := entries("a", 1, 1, 1)
	returns := newHarness(t, 1, Restored{HardState: HardState{View: 1, LastNormalView: 1, Commit: 3}, Entries: log})
	asked := ofKind(returns.step(Message{Kind: KindCommit, From: 3, View: 2, Commit: 2}), KindGetState)
	require.Equal(t, OpNumber(4), asked[0].First)

	primary := newHarness(t, 3, Restored{HardState: HardState{View: 2, LastNormalView: 1}, Entries: log[:2]})
	vote := suffix(KindDoViewChange, 2, 2, log[:2], 1)
	vote.LastNormalView = 1
	require.NotEmpty(t, ofKind(primary.step(vote), KindStartView))
	primary.ticks(10) // wait out the STARTVIEW backoff
	told := ofKind(primary.step(asked[0]), KindStartView)
	require.Len(t, told, 1)
	require.NoError(t, returns.Step(told[0]))
	var lost *ReplacedError
	require.ErrorAs(t, returns.Failure(), &lost)
	require.Equal(t, ReplacedError{First: 3, Last: 3, View: 2}, *lost)
}
