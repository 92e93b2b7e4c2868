package core

import (
	"errors"
	"fmt"
)

// ErrWitness means that a witness cannot serve reads, because it has no state. The call had no effect.
var ErrWitness = errors.New("vr: this replica is a witness")

// A witness is a member without a state machine, as in Harp (Liskov et al., 1991). The other members are active. A
// witness stores log entries and counts in every quorum, but never applies, serves or leads. It keeps the entries above
// the floor, the lowest checkpoint reported by the active members. An active member therefore finds any entry above the
// floor in every quorum, and has everything below the floor in its own storage. A group has at most one witness,
// because with two, each could continue without entries that the other has dropped (docs/internals/PAPER.md).
const (
	witnessesMax = 1
	// activeMax bounds the active members of a group with a witness. With more, one member's log could begin at a
	// second member's checkpoint that a third member lacks.
	activeMax = 3
)

// activeSet describes the active members of an epoch.
type activeSet struct {
	// floor is a checkpoint that every active member has reached. It never decreases within an epoch.
	floor OpNumber
	// ids are the active members in ascending order, and others the same without this replica.
	ids, others []ReplicaID
	hasWitness  bool
}

func newActiveSet(m *Membership, self ReplicaID) activeSet {
	ids := m.active()
	return activeSet{ids: ids, others: without(ids, self), hasWitness: len(ids) < len(m.Members)}
}

// primaryOf returns a view's primary; view 0, before the first one, has none.
func (a *activeSet) primaryOf(view ViewNumber) ReplicaID {
	if view == 0 {
		return 0
	}
	return a.ids[uint64(view)%uint64(len(a.ids))]
}

// nextViewOf returns the first view after the given one whose primary is the member.
func (a *activeSet) nextViewOf(member ReplicaID, after ViewNumber) ViewNumber {
	return a.nextViewAmong(after, func(id ReplicaID) bool { return id == member })
}

// nextViewAmong returns the first view after the given one whose primary is eligible, or the next view if no member is.
// It is no more views ahead than the group has members, so all replicas accept it at once.
func (a *activeSet) nextViewAmong(after ViewNumber, eligible func(ReplicaID) bool) ViewNumber {
	for view := after + 1; view <= after+ViewNumber(len(a.ids)); view++ {
		if eligible(a.primaryOf(view)) {
			return view
		}
	}
	return after + 1
}

// raiseFloor computes the floor on the primary, given the primary's own checkpoint.
func (a *activeSet) raiseFloor(own OpNumber, backups tracker, m *Membership) {
	for i := range backups {
		if b := &backups[i]; !m.IsWitness(b.id) {
			own = min(own, b.checkpoint)
		}
	}
	a.floor = max(a.floor, own)
}

// IsWitness reports whether a replica is a member without a state.
func (m *Membership) IsWitness(id ReplicaID) bool {
	member, found := m.Member(id)
	return found && member.Witness
}

// active returns the members with a state machine, in ascending order.
func (m *Membership) active() []ReplicaID {
	var ids []ReplicaID
	for i := range m.Members {
		if !m.Members[i].Witness {
			ids = append(ids, m.Members[i].ID)
		}
	}
	return ids
}

// Sources returns the other active members, in ascending order.
func (r *Replica) Sources() []ReplicaID { return r.active.others }

// quorumCover returns the smallest number of members that intersects every quorum.
func (m *Membership) quorumCover() int { return len(m.Members) - m.quorum() + 1 }

// reportedCheckpoint returns the checkpoint that this replica reports to the primary; 0 for a witness.
func (r *Replica) reportedCheckpoint() OpNumber {
	if r.config.Witness {
		return 0
	}
	return r.checkpoint.Op
}

// skipApplying lets a witness skip committed entries, since it has no state to apply them to.
func (r *Replica) skipApplying() {
	if r.config.Witness {
		r.applied = r.commit
	}
}

// WitnessBase returns the floor if this replica is a witness whose checkpoint is below it. The driver then writes an
// empty checkpoint there and calls CheckpointCreated.
func (r *Replica) WitnessBase() (CheckpointMeta, bool) {
	to := min(r.active.floor, r.commit) // rule: WitnessKeeps
	if !r.config.Witness || r.failure != nil || to <= r.checkpoint.Op {
		return CheckpointMeta{}, false
	}
	return r.MetaAt(to)
}

// keepForWitnesses lowers the start of an active member's log to the floor, in a group with a witness. A member that
// was unreachable must still find all entries above the floor.
func (r *Replica) keepForWitnesses(keep CheckpointMeta) CheckpointMeta {
	if !r.active.hasWitness || r.active.floor >= keep.Op { // rule: ActivesKeep (true)
		return keep
	}
	if lower, ok := r.MetaAt(max(r.active.floor, r.log.base.Op)); ok {
		return lower
	}
	return r.log.base
}

// witnessStart returns where a witness may restart its log, if that log ends before this replica's begins or is another
// branch there (hasOmittedPrefix). lost means that the witness may have lost acknowledged entries.
//   - A witness that has lost nothing may restart at any checkpoint. Every quorum contains an active member with the
//     committed entries that the witness never had.
//   - Otherwise it needs the entries above the floor again. It restarts at the base of this log, which is at or below
//     the floor, or at a checkpoint that the other active member has too.
//   - With an even number of members, any checkpoint will do even then, because a quorum is large enough without the
//     witness. That holds for the entries of this epoch, and for all entries in a group of two, where every quorum
//     includes the active member.
//
// It returns false if this replica has restarted and does not know the epoch of that position. The active member with
// the lowest checkpoint then responds. A witness that has lost nothing need not wait for that.
func (r *Replica) witnessStart(lost bool) (CheckpointMeta, bool) {
	base, ends, young := r.log.base, r.endsEpoch(), r.active.floor < r.membership.Op && len(r.active.ids) > 1 // rule: FloorStands
	even := len(r.membership.Members)%2 == 0 && !young
	switch {
	case !ends && (!lost || even) || base.Op == r.checkpoint.Op: // rule: WitnessBase (true)
		return r.checkpoint, true
	case r.checkpoint.Op <= r.active.floor:
		return r.checkpoint, true // all active members have one at or above it
	case r.membership.Epoch == 0, r.membership.Epoch == 1 && base.Op < r.membership.Op:
		return base, true
	case base.Op < r.membership.Op && base.Membership == "":
		return r.checkpoint, !lost
	case base.Op >= r.membership.Op:
		base.Membership = r.encodedMembership
	}
	return base, true
}

// checkpointFor returns the checkpoint to offer to a replica whose log ends before this one's begins. It returns false
// if another member must respond; a witness has no state to offer. A sender that declares itself a learner has promised
// nothing, even if an epoch unknown to it already includes it.
func (r *Replica) checkpointFor(m *Message) (CheckpointMeta, bool) {
	member, _ := r.membership.Member(m.From)
	isLearner := m.Kind == KindGetCommitted && m.Agree
	switch {
	case r.config.Witness:
		return CheckpointMeta{}, false
	case member.Witness && member.Incarnation == m.Incarnation && !isLearner:
		return r.witnessStart(m.Kind == KindGetCommitted || m.Agree)
	default:
		return r.checkpoint, true
	}
}

// checkRetainedBytes refuses proposals while too much of the log is retained for a stalled active member.
func (r *Replica) checkRetainedBytes() error {
	if !r.active.hasWitness || r.log.bytes <= r.config.retainedBytesMax {
		return nil
	}
	behind, at := r.config.Self, r.checkpoint.Op
	for i := range r.primary.backups {
		if b := &r.primary.backups[i]; b.checkpoint <= at && !r.membership.IsWitness(b.id) {
			behind, at = b.id, b.checkpoint
		}
	}
	return fmt.Errorf("%w: %d bytes of the log are kept for replica %d, whose checkpoint is at %d", ErrOverloaded, r.log.bytes, behind, at)
}
