package core

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestArchiveRead(t *testing.T) {
	log := entries("a", 1, 1, 1, 1, 1, 1)
	for _, broken := range mutantModes() {
		b := backup1(t, log, omitIf(broken, "core.RuleArchiveCommitted")...)
		b.SetArchive(true)
		b.Replica.config.BufferBytesMax = len(log[0].Payload)
		b.step(Message{Kind: KindCommit, From: 2, View: 1, Op: 6, Commit: 5})
		meta, _ := b.MetaAt(5)
		b.CheckpointCreated(meta)
		out := b.step(Message{Kind: KindGetState, From: 3, View: 1, First: 2, Nonce: 1})[0]
		require.EqualValues(t, 5, b.Status().FirstRetained, "memory has little below the checkpoint")
		require.Zero(t, b.first, "storage keeps the log back to the previous checkpoint")
		from := func(stored []Entry) Message {
			return out.Archive.Complete(out.Message, func(first OpNumber) []Entry {
				if first < stored[0].Op {
					return nil
				}
				return stored[first-stored[0].Op:]
			})
		}
		require.Equal(t, log[1:4], from(log).Entries)
		require.Equal(t, log[0].Hash, from(log).PreviousHash)
		require.Equal(t, meta, from(log[2:]).Checkpoint, "the archive is too short")
		require.Equal(t, broken, from(entries("abandoned", 1, 1, 1, 1, 1)).Entries != nil)
	}
}

// adoptHalf lets a backup of view 1 receive the first half of the committed log of view 4, and returns that log.
func adoptHalf(b *harness) []Entry {
	log := entries("a", 1, 4, 4, 4, 4, 4)
	receiveThree(b, log, 6)
	require.Empty(b, b.transfer.buffer)
	require.Equal(b, log[:3], b.committed)
	require.EqualValues(b, 1, b.hard.LastNormalView)
	return log
}

func TestLongTransferIgnoresOldLogs(t *testing.T) {
	for _, broken := range mutantModes() {
		b := backup1(t, entries("a", 1), omitIf(broken, "core.RuleAdoptInView")...)
		log := adoptHalf(b)
		b.crash()
		b.step(suffix(KindStartView, 2, 4, log[:1], 1))
		require.NoError(t, b.Failure(), "a late STARTVIEW of the same view")
		b.step(suffix(KindStartView, 3, 2, entries("a", 1, 2), 1))
		require.Equal(t, broken, b.Failure() != nil, "the log of a view in between")
	}
}

func TestDamageLosesTheCommitNumberOfAdoptedEntries(t *testing.T) {
	b := backup1(t, entries("a", 1))
	adoptHalf(b)
	b.hard.Commit = 2
	b.restart(Restored{HardState: b.hard, Entries: b.log, Damaged: true})
	require.Equal(t, StatusRecovering, b.Status().Status)
	require.EqualValues(t, 2, b.Status().Op)
}

// The storage may still have an uncommitted entry that a view change has replaced in memory.
func TestArchiveReadEndsBelowTheLog(t *testing.T) {
	stored := entries("a", 1, 1, 1, 1)
	for _, broken := range mutantModes() {
		b := backup1(t, stored, omitIf(broken, "core.RuleArchiveBelowLog")...)
		b.SetArchive(true)
		b.Replica.config.BufferBytesMax = 1
		b.step(Message{Kind: KindCommit, From: 2, View: 1, Op: 4, Commit: 3})
		meta, _ := b.MetaAt(3)
		b.CheckpointCreated(meta)
		b.step(suffix(KindStartView, 2, 4, entries("a", 1, 1, 1, 4), 4))
		out := b.step(Message{Kind: KindGetState, From: 3, View: 4, First: 1, Nonce: 1})[0]
		response := out.Archive.Complete(out.Message, func(first OpNumber) []Entry { return stored[first-1:] })
		require.Equal(t, stored[:3], response.Entries[:3])
		require.Equal(t, broken, len(response.Entries) > 3, "the replaced entry is served in view 4")
	}
}

// receiveThree overflows the buffer of a transfer with the first three entries of view 4's log.
func receiveThree(b *harness, log []Entry, commit OpNumber) {
	b.Replica.config.BufferBytesMax = 1
	last := OpNumber(len(log))
	request := ofKind(b.step(Message{Kind: KindCommit, From: 2, View: 4, Op: last, Commit: commit}), KindGetState)[0]
	b.step(Message{
		Kind: KindNewState, From: 2, View: 4, Op: last, Commit: commit, First: 1, Nonce: request.Nonce,
		Entries: log[:3],
	})
}

func TestLongTransferAdoptsOnlyCommittedEntries(t *testing.T) {
	log := entries("a", 1, 4, 4, 4, 4, 4)
	for _, broken := range mutantModes() {
		b := backup1(t, log[:1], omitIf(broken, "core.RuleAdoptCommitted")...)
		receiveThree(b, log, 2)
		require.Equal(t, log[:2], b.committed[:2])
		require.Equal(t, broken, len(b.committed) > 2, "an uncommitted entry is applied")
	}
}

// The backup's acknowledgement may have committed operations 4 and 5.
func TestLongTransferKeepsAcknowledgedEntries(t *testing.T) {
	log := entries("a", 1, 1, 1, 1, 1, 4)
	for _, broken := range mutantModes() {
		b := backup1(t, log[:5], omitIf(broken, "core.RuleAdoptKeepsSuffix")...)
		receiveThree(b, log, 6)
		b.crash()
		require.Equal(t, broken, b.Status().Op < 5)
	}
}
