package core

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMembershipChangeValidatesMembers(t *testing.T) {
	current := &Membership{Members: []Member{{ID: 1}, {ID: 3, Incarnation: 1}}, LargestID: 3}
	for want, members := range map[string][]Member{
		"ascending order":         {{ID: 4}, {ID: 1}},
		"not valid UTF-8":         {{ID: 1, Address: "\xff"}},
		"cannot decrease":         {{ID: 3}},
		"may have been used":      {{ID: 1}, {ID: 2}},
		"needs a new incarnation": {{ID: 1}, {ID: 3, Incarnation: 1, Witness: true}},
		"the members already":     current.Members,
	} {
		err := newMembershipChange(current, members).validate()
		require.ErrorIs(t, err, ErrMembership)
		require.ErrorContains(t, err, want)
	}
	c := newMembershipChange(current, membersOf(1, 5))
	require.NoError(t, c.validate())
	require.Equal(t, Membership{Epoch: 1, Members: membersOf(1, 5), Previous: []ReplicaID{1, 3}, LargestID: 5}, c.next)
}

// Replica 1 is the primary, with a checkpoint at 5. Replica 2 is up to date, and replica 3 is unreachable.
func TestMembershipChangeNeedsReadyMembers(t *testing.T) {
	current := &Membership{Members: membersOf(1, 2, 3), LargestID: 3}
	primary := &progress{id: 1, joined: true, match: 9, checkpoint: 5}
	backups := tracker{{id: 2, joined: true, match: 9}, {id: 3, joined: true, match: 9, idleTicks: 30}}
	learners := learnerSet{{id: 2, incarnation: 1, op: 9}, {id: 3, incarnation: 1, op: 9}, {id: 4, op: 5}, {id: 5, op: 4}, {id: 6, witness: true, op: 9}}
	for name, test := range map[string]struct {
		members []Member
		want    error
	}{
		"a learner at the checkpoint":  {membersOf(1, 2, 4), nil},
		"a learner before it":          {membersOf(1, 2, 5), ErrNewcomer},
		"an unknown learner":           {membersOf(1, 2, 7), ErrNewcomer},
		"no reachable quorum":          {membersOf(1, 3), ErrQuorum},
		"a failed member rejoins":      {[]Member{{ID: 1}, {ID: 3, Incarnation: 1}}, nil},
		"a running member rejoins":     {[]Member{{ID: 1}, {ID: 2, Incarnation: 1}}, ErrNewcomer},
		"a witness and two with state": {[]Member{{ID: 1}, {ID: 2}, {ID: 6, Witness: true}}, nil},
		"a witness and one with state": {[]Member{{ID: 1}, {ID: 3}, {ID: 6, Witness: true}}, ErrQuorum},
	} {
		c := newMembershipChange(current, test.members)
		require.NoError(t, c.validate(), name)
		c.survey(primary, backups, learners, 30)
		require.ErrorIs(t, c.checkReadiness(), test.want, name)
	}
}
