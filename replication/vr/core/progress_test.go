package core

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// joined2 is primary2 with replica 3 in the view too, as the lazy backup.
func joined2(t *testing.T) *harness {
	t.Helper()
	b := primary2(t)
	b.step(Message{Kind: KindPrepareOK, From: 3, View: 1})
	require.True(t, b.primary.backups.get(3).lazy)
	return b
}

// receivers proposes an operation and returns the backups that are sent it at once.
func (h *harness) receivers(payload string) (to []ReplicaID) {
	h.Helper()
	_, err := h.Propose(1, [][]byte{[]byte(payload)})
	require.NoError(h, err)
	for _, m := range ofKind(h.drain(), KindPrepare) {
		to = append(to, m.To)
	}
	return to
}

// In a group of five, two backups are eager. Lazy backups that respond first replace them.
func TestFastestBackupsBecomeEager(t *testing.T) {
	s := startedGroup(t, "5", "thrifty")
	prompt := func() (ids []ReplicaID) {
		for _, b := range s.replicas[1].primary.backups {
			if !b.lazy {
				ids = append(ids, b.id)
			}
		}
		return ids
	}
	before := prompt()
	require.Len(t, before, 2)
	trace := s.run("propose r2 a", "deliver")
	require.Contains(t, trace, "r2 applies 1/v1=a")
	for _, id := range before {
		s.replicas[id-1].partitioned = true
	}
	s.run("propose r2 b")
	require.Contains(t, s.run("tick 1 r2", "deliver"), "r2 applies 2/v1=b", "after one tick")
	require.Len(t, prompt(), 2)
	require.False(t, slices.ContainsFunc(prompt(), func(id ReplicaID) bool { return slices.Contains(before, id) }))
	require.Contains(t, s.run("propose r2 c", "deliver"), "r2 applies 3/v1=c", "at once")
}

// A lazy backup is not promoted just because it is briefly ahead: at a tick it gets in one message what the eager
// backup gets in two.
func TestEquallyFastBackupsKeepTheirRoles(t *testing.T) {
	b := joined2(t)
	for op := OpNumber(1); op <= 20; op += 2 {
		require.Equal(t, []ReplicaID{1}, b.receivers("a"))
		b.Tick()
		require.ElementsMatch(t, []ReplicaID{1, 3}, b.receivers("b"))
		b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: op})
		b.step(Message{Kind: KindPrepareOK, From: 3, View: 1, Op: op + 1})
		b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: op + 1})
		require.Len(t, b.committed, int(op+1))
	}
}

// While the primary's own disk is slower than the backups', both of them are needed for each commit.
func TestASlowDiskOfThePrimaryNeedsAllBackups(t *testing.T) {
	b := joined2(t)
	first, sent := deferred(b, "a")
	require.Len(t, ofKind(sent, KindPrepare), 1)
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 1})
	require.Empty(t, b.committed)
	b.Tick()
	require.Equal(t, ReplicaID(3), ofKind(b.Ready().Messages, KindPrepare)[0].To)
	b.Defer()
	b.step(Message{Kind: KindPrepareOK, From: 3, View: 1, Op: 1})
	require.Len(t, b.committed, 1)

	second, sent := deferred(b, "b")
	require.Len(t, ofKind(sent, KindPrepare), 2, "at once")
	b.Durable(first)
	b.Durable(second)
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2})
	_, sent = deferred(b, "c")
	require.Len(t, ofKind(sent, KindPrepare), 1, "the disk keeps up again")
}

// A large backlog, in entries or in bytes, does not wait for the tick.
func TestLargeBacklogIsNotDelayed(t *testing.T) {
	b := joined2(t)
	for op := range OpNumber(delayedEntriesMax) {
		require.Equal(t, []ReplicaID{1}, b.receivers("a"))
		b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: op + 1})
	}
	require.Equal(t, []ReplicaID{1, 3}, b.receivers("a"))
	require.Equal(t, []ReplicaID{1}, b.receivers("a"))
	require.Equal(t, []ReplicaID{1, 3}, b.receivers(string(make([]byte, delayedBytesMax))))
}

// Delayed entries are sent before a checkpoint removes them, so a lazy backup never needs a checkpoint because of the
// delay.
func TestCheckpointFlushesDelayedEntries(t *testing.T) {
	b := joined2(t)
	for op := OpNumber(1); op <= 6; op++ {
		b.receivers("a")
		b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: op})
		if op%2 == 0 {
			meta, ok := b.MetaAt(b.Applied())
			require.True(t, ok)
			b.CheckpointCreated(meta)
			require.LessOrEqual(t, b.Replica.log.base.Op, b.primary.backups.get(3).sent)
			require.Len(t, ofKind(b.drain(), KindPrepare), 1)
		}
	}
	require.Equal(t, OpNumber(4), b.Replica.log.base.Op)
}

// A witness is eager only if there is no other backup to choose.
func TestWitnessIsLazyIfPossible(t *testing.T) {
	for _, members := range [][]Member{{{ID: 1}, {ID: 2}, {ID: 3, Witness: true}}, {{ID: 2}, {ID: 3, Witness: true}}} {
		b := joined2(t)
		b.membership.Members, b.quorum = members, (&Membership{Members: members}).quorum()
		b.primary.backups = slices.DeleteFunc(b.primary.backups, func(other progress) bool { return !b.membership.Has(other.id) })
		b.primary.backups.chooseEager(b.quorum-1, 2, &b.membership)
		require.Equal(t, len(members) == 3, b.primary.backups.get(3).lazy)
	}
}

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
	b.recordPrepare(1)
	b.recordPrepare(2)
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

func TestTrackerPromotesALazyBackupThatAcknowledgesFirst(t *testing.T) {
	backups := newTracker([]ReplicaID{1, 3}, 0)
	lazy, eager := backups.get(1), backups.get(3)
	lazy.ack(0, 10)
	eager.ack(0, 10)
	backups.chooseEager(1, 2, &Membership{Members: membersOf(1, 2, 3)})
	eager.recordPrepare(1)
	lazy.ack(1, 10)
	backups.promote(lazy)
	require.True(t, lazy.lazy && !eager.lazy, "nothing is overdue before the tick")
	backups.markOverdue()
	backups.promote(lazy)
	require.True(t, !lazy.lazy && eager.lazy)
}
