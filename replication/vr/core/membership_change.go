package core

import (
	"fmt"
	"slices"
	"unicode/utf8"
)

// membershipChange is a reconfiguration request while the primary checks it. Call validate, survey and checkReadiness,
// in that order.
type membershipChange struct {
	current *Membership
	next    Membership

	// The results of survey. running are the reachable current members, and checkpoint is the primary's.
	report     []MemberReport
	running    []ReplicaID
	checkpoint OpNumber
}

func newMembershipChange(current *Membership, members []Member) *membershipChange {
	next := Membership{Epoch: current.Epoch + 1, Members: slices.Clone(members), Previous: current.IDs(), LargestID: current.LargestID}
	for _, member := range members {
		next.LargestID = max(next.LargestID, member.ID)
	}
	return &membershipChange{current: current, next: next}
}

// validate refuses members that are not allowed in the next epoch.
func (c *membershipChange) validate() error {
	ids := c.next.IDs()
	if !ascending(ids) {
		return fmt.Errorf("%w: ids %v must be positive, in ascending order, and 1 to %d in number", ErrMembership, ids, MembersMax)
	}
	if err := c.next.checkMembers(); err != nil {
		return fmt.Errorf("%w: %w", ErrMembership, err)
	}
	for _, member := range c.next.Members {
		was, known := c.current.Member(member.ID)
		switch {
		case len(member.Address) > addressBytesMax:
			return fmt.Errorf("%w: an address of %d bytes", ErrMembership, len(member.Address))
		case !utf8.ValidString(member.Address):
			return fmt.Errorf("%w: address %q is not valid UTF-8", ErrMembership, member.Address)
		case member.Incarnation < was.Incarnation:
			return fmt.Errorf("%w: the incarnation of replica %d cannot decrease from %d to %d", ErrMembership, member.ID, was.Incarnation, member.Incarnation)
		case !known && member.ID <= c.current.LargestID: // rule: IDsAreNew
			return fmt.Errorf("%w: id %d may have been used before; a new id must be above %d", ErrMembership, member.ID, c.current.LargestID)
		}
	}
	for _, member := range c.next.Members {
		// A witness can get the state only by joining as a new replica.
		if was, known := c.current.Member(member.ID); known && was.Incarnation == member.Incarnation && was.Witness != member.Witness {
			return fmt.Errorf("%w: replica %d needs a new incarnation to become or stop being a witness", ErrMembership, member.ID)
		}
	}
	if slices.Equal(c.next.Members, c.current.Members) {
		return fmt.Errorf("%w: %v are the members already", ErrMembership, ids)
	}
	return nil
}

// survey describes all current and proposed members, in ascending order. A replica is reachable if it has sent a
// message within the timeout.
func (c *membershipChange) survey(primary *progress, backups tracker, learners learnerSet, timeout int) []MemberReport {
	c.checkpoint = primary.checkpoint
	members := append(tracker{*primary}, backups...)
	ids := append(c.next.IDs(), c.current.IDs()...)
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		was, isMember := c.current.Member(id)
		will, stays := c.next.Member(id)
		m := MemberReport{ID: id, Incarnation: was.Incarnation, Was: isMember, Will: stays}
		if stays {
			m.Incarnation, m.Raised = will.Incarnation, isMember && will.Incarnation > was.Incarnation
		}
		b := members.get(id)
		running := b != nil && b.joined && b.idleTicks < timeout
		if running {
			c.running = append(c.running, id)
		}
		if b != nil && !m.Raised {
			m.Heard, m.Op = running, b.match
		} else if l := learners.find(will, c.checkpoint); l != nil {
			m.Heard, m.Op = l.idleTicks < timeout, l.op
		}
		m.Ready = m.Heard && m.Op >= c.checkpoint
		c.report = append(c.report, m)
	}
	return c.report
}

// checkReadiness refuses a change that would leave the group, for a long time or forever, without a quorum that has the
// log.
func (c *membershipChange) checkReadiness() error {
	ready := 0
	for _, m := range c.report {
		if m.Raised && slices.Contains(c.running, m.ID) {
			return fmt.Errorf("%w: replica %d needs no new incarnation: its current one is still running", ErrNewcomer, m.ID)
		}
		if (!m.Was || m.Raised) && !m.Ready { // rule: LearnersReady
			return fmt.Errorf("%w: replica %d (reachable: %v) is at op-number %d, and must reach the checkpoint at %d",
				ErrNewcomer, m.ID, m.Heard, m.Op, c.checkpoint)
		}
		if m.Will && m.Ready {
			ready++
		}
	}
	if ready < c.next.quorum() { // rule: NextQuorum
		return fmt.Errorf("%w: %d of %v are ready", ErrQuorum, ready, c.next.IDs())
	}
	return c.checkWitnessReadiness()
}

// checkWitnessReadiness refuses a witness if too few other replicas have the entries before its log. The ready active
// members of the next epoch must intersect every quorum. A new witness's log may begin anywhere before the next epoch,
// so a quorum of the current group must be at least that large too.
func (c *membershipChange) checkWitnessReadiness() error {
	next := &c.next
	if len(next.active()) == len(next.Members) { // rule: ActivesReady (true)
		return nil
	}
	ready := 0
	for _, m := range c.report {
		if m.Will && m.Ready && !next.IsWitness(m.ID) {
			ready++
		}
		if m.Will && next.IsWitness(m.ID) && (!m.Was || m.Raised) && c.current.quorum() < next.quorumCover() {
			return fmt.Errorf("%w: replica %d can join as a witness only after the group has %d active members", ErrQuorum, m.ID, next.quorumCover())
		}
	}
	if ready < next.quorumCover() {
		return fmt.Errorf("%w: %d active members of %v are ready, but a group with a witness needs %d", ErrQuorum, ready, next.Members, next.quorumCover())
	}
	return nil
}
