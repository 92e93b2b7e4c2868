package core

import (
	"errors"
	"fmt"
)

// A replica whose storage is lost, or restored from an old copy, has forgotten what it acknowledged and promised, and
// its id alone does not reveal that (Michael et al., DISC 2017). It therefore rejoins with a larger incarnation and is
// treated as a new replica: it fetches the committed log, and does not count until a RECONFIGURATION names its
// incarnation. That RECONFIGURATION is committed without it, by replicas that intersect every quorum that could still
// rely on the forgotten state.

// ErrIncarnation accompanies ErrRefused for a message from an earlier incarnation of a member.
var ErrIncarnation = errors.New("superseded incarnation")

// isMemberOf reports whether this incarnation of the replica is a member.
func (r *Replica) isMemberOf(m *Membership) bool {
	member, found := m.Member(r.config.Self)
	return found && member.Incarnation == r.config.Incarnation // rule: Incarnation
}

// isJoining reports whether this replica has yet to become a member. An id up to LargestID has been used, and can
// return only as a later incarnation of a current member.
func (r *Replica) isJoining() bool {
	member, found := r.membership.Member(r.config.Self)
	switch {
	case r.isMember:
		return false
	case found:
		return member.Incarnation < r.config.Incarnation
	case r.encodedMembership == "" && r.config.Incarnation > 0:
		return true // it does not know yet whether its id is still a member's
	default:
		return r.config.Self > r.membership.LargestID
	}
}

// isSuperseded reports whether a later incarnation of this replica is a member.
func (r *Replica) isSuperseded(m *Membership) bool {
	member, found := m.Member(r.config.Self)
	return found && member.Incarnation > r.config.Incarnation // rule: Incarnation
}

// becomeSuperseded enters an epoch in which a later incarnation has this replica's id. The replica leaves at once,
// since the others do not need its log.
func (r *Replica) becomeSuperseded(m Membership) {
	r.leaveEpoch()
	r.setMembership(m)
	r.enteredEpoch, r.newerEpoch = &r.membership, Membership{}
	r.view, r.lastNormalView, r.attempts = m.View, m.View, 0
	r.commitMax = r.commit
	r.status = StatusLeft
}

// checkIncarnation refuses messages from an earlier incarnation of a member. From a later incarnation that is not a
// member yet, it accepts only the messages that any learner may send.
func (r *Replica) checkIncarnation(m *Message) error {
	member, found := r.membership.Member(m.From)
	switch {
	case !found || m.Incarnation == member.Incarnation:
		return nil
	case m.Incarnation < member.Incarnation: // rule: Incarnation
		return fmt.Errorf("%w: %w: %d of replica %d, which is in incarnation %d", ErrRefused, ErrIncarnation, m.Incarnation, m.From, member.Incarnation)
	case m.Epoch == r.membership.Epoch && m.Kind < KindStartEpoch: // rule: WipedStays
		return fmt.Errorf("%w: %w: replica %d is a member in incarnation %d, not in %d yet", ErrRefused, ErrStranger, m.From, member.Incarnation, m.Incarnation)
	default:
		return nil
	}
}
