package force

import (
	"github.com/viewline/viewline/replication/vr/core"
)

// Relation is the relation of a disk to an epoch.
type Relation uint8

// The relations.
const (
	// Member: the replica is a member and has entered the epoch.
	Member Relation = iota
	// Behind: the replica was a member before and still is, but has not entered this epoch, so it has acknowledged
	// nothing in it.
	Behind
	// Learning: the epoch names this incarnation, but the replica is still a learner and has only copied entries.
	Learning
	// NonMember: the replica is not yet, or no longer, a member.
	NonMember
	// Superseded: the disk belongs to an earlier incarnation of a member.
	Superseded
)

// counts reports whether the replica is one of the 2f+1.
func (r Relation) counts() bool { return r <= Behind }

// String describes the relation for an operator.
func (r Relation) String() string {
	return [...]string{
		"a member", "a member that has not entered this epoch", "a learner that has not participated yet", "not a member of this epoch",
		"an earlier incarnation of a member",
	}[r]
}

// promised returns the membership in the disk's hard state, or false if the replica never knew one.
func (s *DiskState) promised() (core.Membership, bool) {
	m, err := s.HardState.Membership.Decode()
	return m, err == nil
}

// FirstMembers returns a group's initial membership, for disks that record none. witness is the id of the witness, or
// 0.
func FirstMembers(ids []uint32, witness uint32) (first core.Membership) {
	for _, id := range ids {
		first.Members = append(first.Members, core.Member{ID: core.ReplicaID(id), Witness: id == witness})
		first.LargestID = core.ReplicaID(id)
	}
	return first
}

// newest returns the newest membership on any disk. If two disks have different starts for the same epoch, an earlier
// force has moved the start back, and the lower one wins.
func newest(first core.Membership, found []DiskState) core.Membership {
	best, known := first, false
	for i := range found {
		for _, record := range []core.EncodedMembership{found[i].HardState.Membership, found[i].Checkpoint.Membership} {
			m, err := record.Decode()
			if err == nil && (!known || m.Epoch > best.Epoch || m.Epoch == best.Epoch && m.Op < best.Op) {
				best, known = m, true
			}
		}
	}
	return best
}

// relationTo returns the relation of a disk to an epoch.
func (s *DiskState) relationTo(m *core.Membership) Relation {
	member, found := m.Member(s.Replica)
	promised, known := s.promised()
	before, was := promised.Member(s.Replica)
	switch {
	case !found || member.Incarnation < s.Incarnation:
		return NonMember
	case member.Incarnation > s.Incarnation:
		return Superseded
	case s.Unusable || m.Epoch == 0 || known && promised.Epoch == m.Epoch:
		return Member
	case known && was && before.Incarnation == s.Incarnation:
		return Behind
	default:
		return Learning
	}
}
