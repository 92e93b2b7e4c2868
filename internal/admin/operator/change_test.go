package operator

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// member returns a replica with its first incarnation and its own address.
func member(replica uint32, address string) EpochMember {
	return EpochMember{Replica: replica, Address: address, Incarnation: 1}
}

// withIncarnation returns the same replica with another incarnation.
func withIncarnation(replica uint32, address string, incarnation uint64) EpochMember {
	return EpochMember{Replica: replica, Address: address, Incarnation: incarnation}
}

func TestPlan(t *testing.T) {
	now := &Membership{Group: 2, Cluster: "c", Backend: "raft", Largest: 5, Members: []EpochMember{member(1, "a"), member(2, "b"), withIncarnation(5, "e", 7)}}
	known := []Member{{Replica: 1, Address: "old"}, {Replica: 2, Address: "b"}} // the address of replica 1 before it moved
	learner := func(self EpochMember) Membership { return Membership{Cluster: "c", Backend: "raft", Self: self} }
	six, seven := learner(withIncarnation(6, "f", 90)), learner(withIncarnation(7, "g", 91))
	for _, c := range []struct {
		name      string
		add       []Membership
		remove    []uint32
		returning bool
		next      []EpochMember
		says      string
	}{
		{"one more", []Membership{six}, nil, false, append(now.Members[:3:3], six.Self), ""},
		{"two more, in any order", []Membership{seven, six}, nil, false, append(now.Members[:3:3], six.Self, seven.Self), ""},
		{"one less", nil, []uint32{2}, false, []EpochMember{now.Members[0], now.Members[2]}, ""},
		{"one for another", []Membership{six}, []uint32{1}, true, []EpochMember{now.Members[1], now.Members[2], six.Self}, ""},
		{"a later life", []Membership{learner(withIncarnation(2, "bb", 80))}, []uint32{2}, true, []EpochMember{now.Members[0], withIncarnation(2, "bb", 80), now.Members[2]}, ""},
		{"an even later one at its address", []Membership{learner(withIncarnation(5, "e", 80))}, []uint32{5}, true, []EpochMember{now.Members[0], now.Members[1], withIncarnation(5, "e", 80)}, ""},

		{"a new address", []Membership{learner(member(2, "bb"))}, []uint32{2}, true, []EpochMember{now.Members[0], member(2, "bb"), now.Members[2]}, ""},
		{"an address that only the group knows", []Membership{learner(member(1, "a"))}, []uint32{1}, true, now.Members, ""},

		{"nobody", nil, []uint32{1, 2, 5}, false, nil, "would have no members"},
		{"one who is none", nil, []uint32{3}, false, nil, "replica 3 is not a member of group 2 (its members: replicas 1, 2 and 5)"},
		{"another cluster", []Membership{{Cluster: "d", Self: withIncarnation(6, "f", 90)}}, nil, false, nil, "cluster d, not c"},
		{"another backend", []Membership{{Cluster: "c", Backend: "vr", Self: withIncarnation(6, "f", 90)}}, nil, false, nil, "created with backend vr, but group 2 uses raft"},
		{"a member", []Membership{learner(member(2, "b"))}, nil, false, nil, "already a member"},
		{"a member that has moved", []Membership{learner(member(2, "bb"))}, nil, false, nil, "whose address was b: viewline member replace --group 2 2 at0"},
		{"a life that is over", []Membership{learner(withIncarnation(5, "e", 6))}, []uint32{5}, true, nil, "obsolete incarnation"},
		{"a later life beside the earlier", []Membership{learner(withIncarnation(2, "bb", 80))}, nil, false, nil, "viewline member replace --group 2 2 at0"},
		{"a later life for another", []Membership{learner(withIncarnation(2, "bb", 80))}, []uint32{1}, true, nil, "viewline member replace --group 2 2 at0"},
		{"an id of somebody who left", []Membership{learner(withIncarnation(4, "d", 80))}, nil, false, nil, "never reused"},
		{"one id twice", []Membership{six, learner(withIncarnation(6, "x", 99))}, nil, false, nil, "f and x are both replica 6"},
		{"one address twice", []Membership{learner(withIncarnation(6, "a", 99))}, nil, false, nil, "replicas 1 and 6 both advertise"},
		{"no address", []Membership{learner(withIncarnation(6, "", 99))}, nil, false, nil, "advertises no address"},
	} {
		t.Run(c.name, func(t *testing.T) {
			before := append([]EpochMember(nil), now.Members...)
			changing := Change{Remove: c.remove, AllowSameID: c.returning}
			for i := range c.add {
				changing.Add = append(changing.Add, "at"+string(rune('0'+i)))
			}
			next, err := changing.plan(now, c.add, known)
			require.Equal(t, before, now.Members)
			require.Equal(t, c.next, next)
			if c.says == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorIs(t, err, ErrChange)
			require.ErrorContains(t, err, c.says)
		})
	}
}

// TestNoChange: if the cluster has the right addresses, a change to the same members changes nothing.
func TestNoChange(t *testing.T) {
	now := &Membership{Group: 2, Largest: 2, Members: []EpochMember{member(1, "a"), member(2, "b")}}
	for _, changing := range []Change{{}, {Add: []string{"b"}, Remove: []uint32{2}, AllowSameID: true}} {
		_, err := changing.plan(now, []Membership{{Self: member(2, "b")}}[:len(changing.Add)], now.AsGroup().Members)
		require.ErrorIs(t, err, ErrChange)
		require.ErrorContains(t, err, "replicas 1 and 2 are already the members of group 2")
	}
}

// TestPlanRejectsStaleAdvertisedAddress: if a node listens at a new address but reports its old one, the error says what is missing.
func TestPlanRejectsStaleAdvertisedAddress(t *testing.T) {
	now := &Membership{Group: 2, Largest: 2, Members: []EpochMember{member(1, "a"), member(2, "b")}}
	changing := Change{Add: []string{"c"}, Remove: []uint32{2}, AllowSameID: true}
	_, err := changing.plan(now, []Membership{{Self: member(2, "b")}}, now.AsGroup().Members)
	require.ErrorIs(t, err, ErrChange)
	require.ErrorContains(t, err, "the node at c still advertises b")
}

func TestAdvice(t *testing.T) {
	members := make([]EpochMember, 6)
	for _, c := range []struct{ before, after, worth int }{{3, 4, 1}, {3, 5, 0}, {3, 3, 0}, {4, 4, 0}, {3, 2, 1}, {4, 3, 0}, {3, 1, 1}, {1, 1, 0}} {
		advice := Advice(members[:c.before], members[:c.after])
		require.Equal(t, c.worth > 0, advice != "", "%d to %d", c.before, c.after)
	}
	require.Equal(t, "a group of 4 tolerates no more failures than a group of 3: prefer an odd number", Advice(members[:3], members[:4]))
}
