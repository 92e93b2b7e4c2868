package force

import (
	"github.com/viewline/viewline/replication/vr/core"
)

// Standing is the relation of a disk to an epoch.
type Standing uint8

// The standings.
const (
	// Member: the replica is a member of the epoch, and has begun in it.
	Member Standing = iota
	// Behind: it is a member, and was one before, but has not begun in this epoch, so it acknowledged nothing there.
	Behind
	// Learning: it is to be a member with this incarnation, and was none before; it only has what others told it.
	Learning
	// Stranger: the epoch does not name it. It is not a member yet, or no longer.
	Stranger
	// Over: the disk belongs to an earlier incarnation of a member.
	Over
)

// counts reports whether it is one of the 2f+1.
func (s Standing) counts() bool { return s <= Behind }

// String describes it, for a directory.
func (s Standing) String() string {
	return [...]string{
		"a member", "a member that has not begun in this epoch", "a newcomer that has not begun to take part", "no member of this epoch",
		"an earlier incarnation of a member",
	}[s]
}

// promised returns the membership of the epoch of a disk's promises; not ok: the replica never knew one.
func (r *Remains) promised() (core.Membership, bool) {
	m, err := r.HardState.Membership.Decode()
	return m, err == nil
}

// FirstMembers returns the members with which a group began. witness is the id of the witness, or 0. It is for disks
// that do not name any members.
func FirstMembers(ids []uint32, witness uint32) (first core.Membership) {
	for _, id := range ids {
		first.Members = append(first.Members, core.Member{ID: core.ReplicaID(id), Witness: id == witness})
		first.LargestID = core.ReplicaID(id)
	}
	return first
}

// newest returns the newest membership on any disk. If two disks have the same epoch with different beginnings, a
// force has moved it to an earlier one.
func newest(first core.Membership, found []Remains) core.Membership {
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

// standing returns the relation of a disk to an epoch.
func (r *Remains) standing(m *core.Membership) Standing {
	member, found := m.Member(r.Replica)
	promised, told := r.promised()
	before, was := promised.Member(r.Replica)
	switch {
	case !found || member.Incarnation < r.Incarnation:
		return Stranger
	case member.Incarnation > r.Incarnation:
		return Over
	case r.Unusable || m.Epoch == 0 || told && promised.Epoch == m.Epoch:
		return Member
	case told && was && before.Incarnation == r.Incarnation:
		return Behind
	default:
		return Learning
	}
}
