package core

import (
	"errors"
	"fmt"
)

// A replica that has lost its storage, or whose storage is an old copy, has forgotten what it acknowledged and
// promised. Its id alone does not show that (Michael et al., DISC 2017). So it comes back with a larger incarnation.
// Apart from its id, such a replica is treated like a new one: it fetches what is committed, and counts in no epoch
// before the one whose RECONFIGURATION names its incarnation. That RECONFIGURATION is committed without it, by
// replicas one of which is in every quorum that could still rely on what the replica has forgotten.

// ErrIncarnation means that the message is from a past incarnation. It comes together with ErrRefused.
var ErrIncarnation = errors.New("incarnation that is over")

// belongs reports whether this replica, with its incarnation, is a member.
func (r *Replica) belongs(m *Membership) bool {
	member, found := m.Member(r.config.Self)
	return found && member.Incarnation == r.config.Incarnation // rule: Incarnation
}

// joins reports whether this replica is not a member yet. An id that is at most LargestID was a member's, and can
// only come back as a later incarnation of a member.
func (r *Replica) joins() bool {
	member, found := r.membership.Member(r.config.Self)
	switch {
	case r.member:
		return false
	case found:
		return member.Incarnation < r.config.Incarnation
	case r.record == "" && r.config.Incarnation > 0:
		return true // it was not told what became of its id
	default:
		return r.config.Self > r.membership.LargestID
	}
}

// outlived reports whether a later incarnation of this replica is a member, so that this one is over.
func (r *Replica) outlived(m *Membership) bool {
	member, found := m.Member(r.config.Self)
	return found && member.Incarnation > r.config.Incarnation // rule: Incarnation
}

// becomeOutlived enters an epoch in which another incarnation has this replica's id. This replica has then left: its
// log is of no use to the others.
func (r *Replica) becomeOutlived(m Membership) {
	r.leaveEpoch()
	r.setMembership(m)
	r.entered, r.heard = &r.membership, Membership{}
	r.view, r.lastNormalView, r.attempts = m.View, m.View, 0
	r.commitMax = r.commit
	r.status = StatusLeft
}

// checkIncarnation refuses messages from an earlier incarnation of a member, and from a later one that is not a
// member yet, except those that any joining replica may send.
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
