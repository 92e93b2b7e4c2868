package core

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLearnerSetTracksOnlyReplicasThatCanJoin(t *testing.T) {
	members := &Membership{Members: membersOf(1, 3), LargestID: 3}
	var s learnerSet
	s.record(&Message{From: 1}, members) // a member
	s.record(&Message{From: 2}, members) // a removed id
	require.Empty(t, s)
	s.record(&Message{From: 3, Incarnation: 2, Op: 7}, members)
	s.record(&Message{From: 3, Incarnation: 1, Op: 9}, members)
	require.Equal(t, learnerSet{{id: 3, incarnation: 2, op: 7}}, s, "only the latest incarnation")
	for id := range ReplicaID(2 * MembersMax) {
		s.record(&Message{From: 4 + id}, members)
	}
	require.Len(t, s, MembersMax)

	s.tick(2)
	s.record(&Message{From: 4}, members)
	s.tick(2)
	require.Equal(t, learnerSet{{id: 4, idleTicks: 1}}, s, "idle learners expire")
}

func TestLearnerSetFindsTheProposedMember(t *testing.T) {
	s := learnerSet{{id: 4, incarnation: 1, logBase: 9}, {id: 5, witness: true, logBase: 9}}
	require.Same(t, &s[0], s.find(Member{ID: 4, Incarnation: 1}, 0))
	require.Nil(t, s.find(Member{ID: 4}, 0), "another incarnation")
	require.Nil(t, s.find(Member{ID: 5}, 9), "a witness has no state")
	require.Nil(t, s.find(Member{ID: 5, Witness: true}, 8), "its log begins after the checkpoint")
	require.Same(t, &s[1], s.find(Member{ID: 5, Witness: true}, 9))
}
