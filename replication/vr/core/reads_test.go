package core

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReadQueueCompletesReadsByRound(t *testing.T) {
	var q readQueue
	q.add(1)
	q.add(2)
	q.startRound(5)
	q.add(3)
	require.Empty(t, q.complete(4, nil))
	require.Equal(t, []Read{{Token: 1, OK: true}, {Token: 2, OK: true}}, q.complete(9, nil), "read 3 has no round yet")
	q.startRound(10)
	q.add(4)
	require.Equal(t, 2, q.len())
	require.Equal(t, []Read{{Token: 3}, {Token: 4}}, q.fail(nil))
	require.Zero(t, q.len())
}

// recipients returns the replicas to which COMMITs were sent.
func recipients(sent []Outgoing) (ids []ReplicaID) {
	for _, m := range ofKind(sent, KindCommit) {
		ids = append(ids, m.To)
	}
	return ids
}

// startRead starts a read in view 1, and returns the replicas that are asked to confirm it.
func (h *harness) startRead() []ReplicaID {
	require.NoError(h, h.ReadBarrier(1, 7))
	return recipients(h.drain())
}

// confirm responds to the current round, as these backups and in their order.
func (h *harness) confirm(from ...ReplicaID) {
	for _, id := range from {
		h.step(Message{Kind: KindCommitOK, From: id, View: 1, Round: h.primary.round})
	}
}

func TestReadsAskOnlyTheFastestBackups(t *testing.T) {
	b := primary2(t)
	require.Equal(t, []ReplicaID{1, 3}, b.startRead(), "none has responded yet")
	b.confirm(3, 1)
	require.Equal(t, []ReplicaID{3}, b.startRead())
	require.Len(t, b.reads, 1)
	b.confirm(3)
	require.Len(t, b.reads, 2)

	var asked []ReplicaID
	for range b.config.withDefaults().HeartbeatTicks {
		require.Equal(t, []ReplicaID{3}, b.startRead())
		b.confirm(3)
		asked = append(asked, recipients(b.ticks(1))...)
	}
	require.Equal(t, []ReplicaID{1, 3}, asked, "reads do not postpone the heartbeat")
	b.confirm(1, 3)
	require.Equal(t, []ReplicaID{1}, b.startRead(), "the heartbeat has renewed the choice")
}

func TestAWaitingReadAsksTheOtherBackupsAtTheNextTick(t *testing.T) {
	b := primary2(t)
	b.heartbeat()
	b.confirm(1, 3)
	require.Positive(t, b.QuietTicks())
	require.Equal(t, []ReplicaID{1}, b.startRead())
	require.Zero(t, b.QuietTicks())
	require.Equal(t, []ReplicaID{3}, recipients(b.ticks(1)))
	require.Empty(t, b.ticks(1), "each is asked once")
	b.confirm(3)
	require.Equal(t, []Read{{Token: 7, OK: true}}, b.reads)
	require.Equal(t, []ReplicaID{3}, b.startRead(), "only one read waits for a backup that is down")
}

func TestReadsAskTwoOfFourBackups(t *testing.T) {
	b := newHarness(t, 2, Restored{})
	b.config.Members = []ReplicaID{1, 2, 3, 4, 5}
	b.restart(Restored{})
	for _, m := range []Message{{Kind: KindStartViewChange}, {Kind: KindDoViewChange, First: 1}, {Kind: KindPrepareOK}} {
		for _, from := range []ReplicaID{1, 3} {
			m.From, m.View = from, 1
			b.step(m)
		}
	}
	b.heartbeat()
	b.confirm(5, 3, 1, 4)
	require.Equal(t, []ReplicaID{3, 5}, b.startRead())
	b.confirm(3)
	require.Empty(t, b.reads)
	b.confirm(5)
	require.Len(t, b.reads, 1)
}
