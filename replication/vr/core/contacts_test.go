package core

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// contactIDs returns the ids of a replica's contacts.
func contactIDs(b *harness) []ReplicaID {
	var ids []ReplicaID
	for _, m := range b.Contacts() {
		ids = append(ids, m.ID)
	}
	return ids
}

// Removed members stay contacts while they may be waiting for EPOCHSTARTED: for a fixed time after their last
// STARTEPOCH.
func TestRemovedMembersStayContactsForAWhile(t *testing.T) {
	next := membersOf(1, 2, 4)
	next[2].Address = "host-4:1"
	b := reconfiguring2(t, next)
	require.Equal(t, []ReplicaID{1, 3}, contactIDs(b))
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2})
	require.EqualValues(t, 1, b.Status().Epoch)
	require.Equal(t, []Member{{ID: 1}, {ID: 4, Address: "host-4:1"}, {ID: 3}}, b.Contacts())
	ticks := b.oldContactTicks
	for range ticks - 1 {
		b.Tick()
		b.drain()
	}
	require.Equal(t, []ReplicaID{1, 4, 3}, contactIDs(b))
	b.step(Message{Kind: KindStartEpoch, From: 3, Epoch: 1, View: 2, Membership: b.encodedMembership}) // replica 3 has missed the responses
	for range ticks - 1 {
		b.Tick()
		b.drain()
	}
	require.Equal(t, []ReplicaID{1, 4, 3}, contactIDs(b))
	b.Tick()
	require.True(t, b.contactsChanged)
	b.broadcast(Message{Kind: KindProbe, View: 2})
	require.Equal(t, []Member{{ID: 1}, {ID: 4, Address: "host-4:1"}}, b.Ready().Contacts)
	b.Advance()
	require.Nil(t, b.Ready().Contacts, "contacts are reported once")
}

// A replica that hears of an epoch can reach the members that have the entries it needs.
func TestMembersOfANewerEpochAreContacts(t *testing.T) {
	b := newHarness(t, 1, Restored{})
	told := Membership{
		Epoch: 2, Op: 9, View: 5, Hash: 7, Members: []Member{{ID: 1}, {ID: 2, Address: "moved:1"}, {ID: 7, Address: "host-7:1"}},
		Previous: []ReplicaID{2, 5}, LargestID: 7,
	}
	b.step(Message{Kind: KindStartEpoch, From: 7, Epoch: 2, View: 5, Membership: told.Encode()})
	require.Zero(t, b.Status().Epoch)
	require.Equal(t, []Member{{ID: 2, Address: "moved:1"}, {ID: 7, Address: "host-7:1"}, {ID: 3}, {ID: 5}}, b.Contacts())
}

// Learners are notified of a new epoch, because their configured sources may no longer be members.
func TestLearnersAreNotifiedOfANewEpoch(t *testing.T) {
	b := reconfiguring2(t, membersOf(1, 2))
	sent := ofKind(b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2}), KindStartEpoch)
	require.Len(t, sent, 1)
	require.EqualValues(t, 4, sent[0].To)
	require.Equal(t, b.encodedMembership, sent[0].Membership)
}

// A learner passes through every epoch, and the addresses in earlier epochs may be out of date. It is therefore sent
// the newest epoch before any entries.
func TestRequestFromAnEarlierEpochGetsTheNewestMembership(t *testing.T) {
	b := reconfiguring2(t, membersOf(1, 2))
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2})
	require.EqualValues(t, 1, b.Status().Epoch)
	for range 2 { // the first may be lost
		sent := b.step(Message{Kind: KindGetCommitted, From: 4, First: 1, Nonce: 9})
		require.Len(t, sent, 2)
		require.Equal(t, []Kind{KindStartEpoch, KindNewCommitted}, []Kind{sent[0].Message.Kind, sent[1].Message.Kind})
		require.Equal(t, b.encodedMembership, sent[0].Message.Membership)
	}
	sent := b.step(Message{Kind: KindGetCommitted, From: 4, Epoch: 1, View: 2, First: 1, Nonce: 9})
	require.Len(t, sent, 1, "the sender already knows the epoch")
}

// The epoch number detects a concurrent membership change.
func TestExpectNextDetectsAConcurrentChange(t *testing.T) {
	b := primary2(t)
	require.NoError(t, b.ExpectNext(1))
	require.ErrorIs(t, b.ExpectNext(0), ErrMembership)
	require.ErrorIs(t, b.ExpectNext(2), ErrMembership)
	require.NoError(t, backup1(t, nil).ExpectNext(2), "a backup leaves the refusal to Reconfigure")
}
