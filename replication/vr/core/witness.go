package core

import (
	"errors"
	"fmt"
)

// ErrWitness means that a witness cannot serve reads, because it has no state. The call had no effect.
var ErrWitness = errors.New("vr: this replica is a witness")

// A witness is a member without a state machine (Harp's, Liskov et al. 1991). It stores log entries and counts in
// every quorum, and never serves, applies or leads; primaries are active members. It keeps the entries above the
// floor, which is the lowest checkpoint reported by the active members. So an active member that lacks an entry above
// the floor finds it in any quorum, and has everything below the floor in its own storage. A group has at most one
// witness, and up to three active members: with two witnesses, each could continue without entries that the other one
// has dropped (docs/DIVERGENCE.md).
const (
	witnessesMax = 1
	// activeMax is for groups with a witness. With more active members, the log of one could begin with a checkpoint
	// of another one that a third one lacks.
	activeMax = 3
)

// flooring is what is known about the active members' checkpoints.
type flooring struct {
	// floor: every active member of the epoch has reported a checkpoint at or above it. Within an epoch it only
	// rises.
	floor OpNumber
	// active are the active members, in ascending order, sources the active members other than this replica,
	// witnesses the number of witnesses.
	active, sources []ReplicaID
	witnesses       int
}

// IsWitness reports whether a replica is a member without a state.
func (m *Membership) IsWitness(id ReplicaID) bool {
	member, found := m.Member(id)
	return found && member.Witness
}

// active returns the members with a state, in ascending order.
func (m *Membership) active() []ReplicaID {
	var ids []ReplicaID
	for i := range m.Members {
		if !m.Members[i].Witness {
			ids = append(ids, m.Members[i].ID)
		}
	}
	return ids
}

// Sources returns the other members with a state, in ascending order.
func (r *Replica) Sources() []ReplicaID { return r.sources }

// survivors returns the least number of members that guarantees that one of them is in every quorum.
func (m *Membership) survivors() int { return len(m.Members) - m.quorum() + 1 }

// setActive records which members have a state.
func (r *Replica) setActive(m *Membership) {
	r.flooring = flooring{active: m.active(), witnesses: len(m.Members)} // rule: WitnessNeverLeads
	r.witnesses -= len(r.active)
	for _, id := range r.active {
		if id != r.config.Self {
			r.sources = append(r.sources, id)
		}
	}
	if own, _ := m.Member(r.config.Self); r.member && own.Witness != r.config.Witness {
		r.fail("replica %d is a witness: %v; in epoch %d: %v", r.config.Self, r.config.Witness, m.Epoch, own.Witness)
	}
}

// raiseFloor makes the primary compute the floor from the reports of the active members. During a RECONFIGURATION the
// floor does not rise: the joining replicas were ready up to the checkpoint of that moment, and may need the entries
// above it from the witness.
func (r *Replica) raiseFloor() {
	if r.endsEpoch() { // rule: FloorStands
		return
	}
	least := min(r.checkpoint.Op, r.commit)
	for i := range r.primary.backups {
		if b := &r.primary.backups[i]; !r.membership.IsWitness(b.id) {
			least = min(least, b.kept)
		}
	}
	r.floor = max(r.floor, least)
}

// stateAt returns the checkpoint that this replica reports to the primary, if it has a state.
func (r *Replica) stateAt() OpNumber {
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

// WitnessBase returns where a witness may let its log begin: the floor, if that is above its newest checkpoint. The
// driver then makes a checkpoint without a state, and calls CheckpointCreated.
func (r *Replica) WitnessBase() (CheckpointMeta, bool) {
	to := r.keptFrom()
	if !r.config.Witness || r.failure != nil || to <= r.checkpoint.Op {
		return CheckpointMeta{}, false
	}
	return r.MetaAt(to)
}

// keptFrom returns the op-number back to which a group with a witness keeps its log.
func (r *Replica) keptFrom() OpNumber {
	return min(r.floor, r.commit) // rule: WitnessKeeps
}

// keepForWitnesses returns where an active member's log has to begin in a group with a witness: a member that was
// away must find all entries above the floor.
func (r *Replica) keepForWitnesses(keep CheckpointMeta) CheckpointMeta {
	if r.witnesses == 0 || r.floor >= keep.Op { // rule: ActivesKeep (true)
		return keep
	}
	if lower, ok := r.MetaAt(max(r.floor, r.log.base.Op)); ok {
		return lower
	}
	return r.log.base
}

// position returns where a witness may begin its log anew, if that log ends before this replica's log begins, or is
// of another branch there (hasBelow). Committed entries that the witness never had are held by enough active members
// that one of them is in every quorum, so it may continue from any checkpoint. A witness that may have lost entries
// which it acknowledged needs those above the floor again. It continues from where this log begins, which is at or
// below the floor, or from a checkpoint that the other active member has too. With an even number of members even
// such a witness may continue from any checkpoint: for the entries of this epoch, a quorum is large enough without
// the witness; in a group of two, where every quorum includes the active member, that holds for all entries.
//
// Not ok: after a restart this replica does not know the epoch of that position. Then the active member with the
// lowest checkpoint answers. A witness that has lost nothing does not have to wait for that.
func (r *Replica) position(lost bool) (CheckpointMeta, bool) {
	base, ends, young := r.log.base, r.endsEpoch(), r.floor < r.membership.Op && len(r.active) > 1 // rule: FloorStands
	even := len(r.membership.Members)%2 == 0 && !young
	switch {
	case !ends && (!lost || even) || base.Op == r.checkpoint.Op: // rule: WitnessBase (true)
		return r.checkpoint, true
	case r.checkpoint.Op <= r.floor:
		return r.checkpoint, true // all active members have one at or above it
	case r.membership.Epoch == 0, r.membership.Epoch == 1 && base.Op < r.membership.Op:
		return base, true
	case base.Op < r.membership.Op && base.Membership == "":
		return r.checkpoint, !lost
	case base.Op >= r.membership.Op:
		base.Membership = r.record
	}
	return base, true
}

// checkpointFor returns the checkpoint for a replica whose log ends before this one's begins; not ok: another member
// has to answer. A witness has no state to give. A replica that is learning in order to become a member, and says so,
// has promised nothing, even if an epoch that it has not heard of includes it already.
func (r *Replica) checkpointFor(m *Message) (CheckpointMeta, bool) {
	member, _ := r.membership.Member(m.From)
	newcomer := m.Kind == KindGetCommitted && m.Agree
	switch {
	case r.config.Witness:
		return CheckpointMeta{}, false
	case member.Witness && member.Incarnation == m.Incarnation && !newcomer:
		return r.position(m.Kind == KindGetCommitted || m.Agree)
	default:
		return r.checkpoint, true
	}
}

// checkRoom refuses proposals while too much of the log has to be kept for an active member that makes no progress.
func (r *Replica) checkRoom() error {
	if r.witnesses == 0 || r.log.bytes <= r.config.RetainedBytesMax {
		return nil
	}
	behind, at := r.config.Self, r.checkpoint.Op
	for i := range r.primary.backups {
		if b := &r.primary.backups[i]; b.kept <= at && !r.membership.IsWitness(b.id) {
			behind, at = b.id, b.kept
		}
	}
	return fmt.Errorf("%w: %d bytes of the log are kept for replica %d, whose checkpoint is at %d", ErrOverloaded, r.log.bytes, behind, at)
}

// checkWitnesses refuses a group in which a quorum may have no state, and an incarnation that is a witness in one
// epoch and not in the next: a witness can only get the state as a new replica.
func (r *Replica) checkWitnesses(next *Membership) error {
	for _, member := range next.Members {
		was, known := r.membership.Member(member.ID)
		if known && was.Incarnation == member.Incarnation && was.Witness != member.Witness {
			return fmt.Errorf("%w: replica %d changes to and from a witness in another incarnation only", ErrMembership, member.ID)
		}
	}
	return nil
}

// judgeWitnesses refuses a witness if too few other replicas have what is below its log. Enough of the next active
// members must have it that one of them is in every quorum. For a new witness, whose log may begin anywhere before
// the next epoch, so must a quorum of the present group of the same size.
func (r *Replica) judgeWitnesses(next *Membership, report []MemberReport) error {
	if len(next.active()) == len(next.Members) { // rule: ActivesReady (true)
		return nil
	}
	ready := 0
	for _, m := range report {
		if m.Will && m.Ready && !next.IsWitness(m.ID) {
			ready++
		}
		if m.Will && next.IsWitness(m.ID) && (!m.Was || m.Raised) && r.quorum < next.survivors() {
			return fmt.Errorf("%w: replica %d joins as a witness once %d members are active, not with them", ErrQuorum, m.ID, next.survivors())
		}
	}
	if ready < next.survivors() {
		return fmt.Errorf("%w: %d active members of %v are ready, %d are needed beside witnesses", ErrQuorum, ready, next.Members, next.survivors())
	}
	return nil
}

// begun reports whether enough of an epoch's members have begun for the old ones to leave: a quorum, and as many of
// those with a state, or all of them.
func (r *Replica) begun(started map[ReplicaID]bool) bool {
	members, active := 0, 0
	for _, member := range r.membership.Members {
		if !started[member.ID] {
			continue
		}
		members++
		if !member.Witness {
			active++
		}
	}
	return members >= r.quorum && active >= min(r.quorum, len(r.active)) // rule: ActivesBegin
}
