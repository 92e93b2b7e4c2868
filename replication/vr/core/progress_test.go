package core

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTrackerComputesQuorums(t *testing.T) {
	backups := newTracker([]ReplicaID{2, 3, 4, 5}, 9)
	backups.get(2).ack(7, 10)
	_, ok := backups.quorumMatch(9, 3)
	require.False(t, ok, "only two of five are in the view")
	require.Equal(t, 4, backups.tick(2))
	backups.get(3).ack(4, 10)
	for own, want := range map[OpNumber]OpNumber{9: 4, 2: 2} {
		match, ok := backups.quorumMatch(own, 3)
		require.True(t, ok)
		require.Equal(t, want, match)
	}
	require.Equal(t, 1, backups.tick(2), "only replica 3 has responded within two ticks")
	require.Equal(t, []int{0, 1, 2}, []int{backups.quorumIdleTicks(0), backups.quorumIdleTicks(1), backups.quorumIdleTicks(2)})

	backups.get(2).round, backups.get(4).round = 6, 5
	backups.get(2).leaseRound, backups.get(4).leaseRound = 6, 3
	require.EqualValues(t, 5, backups.quorumRound(8, 3))
	require.EqualValues(t, 3, backups.quorumLeaseRound(2))
	require.Equal(t, ReplicaID(2), backups.mostCaughtUp(func(*progress) bool { return true }).id)
	require.Nil(t, backups.mostCaughtUp(func(b *progress) bool { return b.id > 3 }), "they have not joined")
}

func TestProgressResendsOnlyAfterALossCheck(t *testing.T) {
	l, b := &log{entries: entries("a", 1, 1, 1, 1)}, &progress{}
	require.False(t, b.canSend(l, 2), "the backup has not joined")
	b.ack(0, 2)
	b.recordPrepare(1, 1)
	b.recordPrepare(2, 2)
	require.False(t, b.canSend(l, 2), "the window is full")
	b.ack(1, 2)
	require.True(t, b.canSend(l, 2))
	require.True(t, b.willCatchUp(l))

	require.False(t, b.lossCheckDue(2))
	require.True(t, b.lossCheckDue(2))
	require.True(t, b.startLossCheck(5))
	require.False(t, b.startLossCheck(7))
	b.finishLossCheck(4)
	require.Equal(t, OpNumber(3), b.sent, "the response to another round proves no loss")
	b.finishLossCheck(5)
	require.Equal(t, OpNumber(1), b.sent)
	require.Empty(t, b.inFlight)

	l.dropBelow(CheckpointMeta{Op: 2})
	require.False(t, b.canSend(l, 2) || b.willCatchUp(l), "the backup needs a state transfer")
}
