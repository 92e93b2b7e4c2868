package core

import (
	"errors"
	"fmt"
	"slices"
)

// setMembership makes a membership the present one.
func (r *Replica) setMembership(m Membership) {
	r.membership, r.record = m, m.Encode()
	r.config.Members = m.IDs()
	r.quorum = m.quorum()
	r.others = slices.DeleteFunc(m.IDs(), func(id ReplicaID) bool { return id == r.config.Self })
	r.member = r.belongs(&m)
	r.keepInReach()
	r.recontact = true
	r.setActive(&m)
	r.forget()
}

// Membership returns that of this replica's epoch, or of the last epoch that it knows.
func (r *Replica) Membership() Membership { return r.membership }

// endEpoch looks for a RECONFIGURATION in the newly committed entries, and enters the epoch that the last one begins
// (VRR 7.1). It is called wherever the commit-number rises.
func (r *Replica) endEpoch(from OpNumber) {
	for op := r.commit; op >= from && op > r.log.base.Op; op-- {
		if r.log.at(op).Kind != EntryReconfiguration {
			continue
		}
		m, err := begunBy(r.log.at(op))
		switch {
		case op <= r.membership.Op: // the replica is in that epoch or a later one already, and had lost its log
		case err != nil || m.Epoch <= r.membership.Epoch:
			r.fail("op-number %d is a RECONFIGURATION into epoch %d in epoch %d: %v", op, m.Epoch, r.membership.Epoch, err)
		case r.log.last() > op: // rule: ReconfigurationIsLast
			r.fail("epoch %d ends at op-number %d, and the log goes on to %d", r.membership.Epoch, op, r.log.last())
		default:
			r.enterEpoch(m)
		}
		return
	}
}

// enterEpoch begins an epoch in its first view, with everything before it (VRR 7.1). The epoch is durable before any
// message of it is sent. The views of the previous epoch no longer matter: those above the RECONFIGURATION inherited
// it, and nothing was proposed after it.
func (r *Replica) enterEpoch(m Membership) {
	if p := r.primary; p != nil && !p.deaf && m.Op == r.log.last() {
		// Tell the backups now, so that they need not wait for a time-out to learn that their epoch is over.
		r.broadcast(Message{Kind: KindCommit, Op: m.Op, Commit: r.commit, Round: p.round})
	}
	r.leaveEpoch()
	r.setMembership(m)
	r.entered = &r.membership
	if r.heard.Epoch <= m.Epoch {
		r.heard = Membership{}
	}
	r.view, r.lastNormalView, r.attempts = m.View, m.View, 0
	r.commitMax = r.commit
	r.takeRole()
	r.tellLearners()
	r.reportReconfiguration()
}

// leaveEpoch ends everything that is under way in an epoch.
func (r *Replica) leaveEpoch() {
	r.stopLeading()
	if r.handover != nil {
		r.endHandover(HandoverOvertaken)
	}
	r.viewChange, r.transfer, r.probe, r.recovery, r.learning, r.leaving = nil, nil, nil, nil, nil, nil
	r.claims, r.spared = map[ReplicaID]ViewNumber{}, 0
	r.leaveLeases()
}

// takeRole starts this replica's role in an epoch that it has just entered: as a member, as a joining replica, or as
// one that is no longer a member.
func (r *Replica) takeRole() {
	switch {
	case r.joins():
		r.becomeTransitioning()
	case r.outlived(&r.membership):
		r.status = StatusLeft
	case !r.member:
		r.becomeLeaving()
	case r.primaryOf(r.view) == r.config.Self && r.log.last() == r.membership.Op:
		r.becomePrimary()
		r.sayStarted()
	case r.primaryOf(r.view) == r.config.Self:
		// The epoch has gone on without its first primary: its first view is over.
		r.becomeViewChange(r.view + 1)
		r.sayStarted()
	default:
		r.enterNormal(r.view)
		r.acknowledge()
		r.sayStarted()
	}
}

// tellLearners tells the epoch to those that continue to learn: the replicas that they were told to ask may no longer
// be members.
func (r *Replica) tellLearners() {
	for i := range r.learners {
		if r.membership.Has(r.learners[i].id) {
			continue
		}
		r.send(r.learners[i].id, Message{Kind: KindStartEpoch, Membership: r.record})
	}
}

// sayStarted tells the replicas that are no longer members that this one has begun the epoch (VRR 7.1).
func (r *Replica) sayStarted() {
	for _, id := range r.membership.Previous {
		if !r.membership.Has(id) {
			r.send(id, Message{Kind: KindEpochStarted})
		}
	}
}

// leaving is the state of a replica that is no longer a member, until f'+1 of the new members have said that they
// have begun (VRR 7.1): until then it may have entries that no other replica has.
type leaving struct {
	started map[ReplicaID]bool
	resend  int
}

func (r *Replica) becomeLeaving() {
	r.status = StatusLeaving
	r.leaving = &leaving{started: map[ReplicaID]bool{}}
	r.tellMembers() // rule: OldMembersStay
}

func (r *Replica) tellMembers() {
	r.leaving.resend = 0
	for _, id := range r.others {
		if !r.leaving.started[id] {
			r.send(id, Message{Kind: KindStartEpoch, Membership: r.record})
		}
	}
}

func (r *Replica) tickLeaving() {
	if l := r.leaving; l != nil {
		if l.resend++; l.resend >= r.config.ResendTicks {
			r.tellMembers()
		}
	}
}

// stepEpoch handles the messages that cross epochs.
func (r *Replica) stepEpoch(m *Message) {
	switch m.Kind {
	case KindStartEpoch:
		r.onStartEpoch(m)
	case KindEpochStarted:
		r.onEpochStarted(m)
	case KindGetCommitted:
		r.onGetCommitted(m)
	case KindNewCommitted:
		r.onNewCommitted(m)
	default:
	}
}

// otherEpoch handles a message from another epoch without taking it into account: a replica of an earlier epoch is
// told of this one, and one of a later epoch is asked about it (VRR 7.1).
func (r *Replica) otherEpoch(m *Message) {
	if m.Epoch < r.membership.Epoch {
		r.tellEpoch(m.From)
	} else if r.mayTell(m.From) {
		r.send(m.From, r.introduced(Message{Kind: KindGetCommitted}))
	}
}

// mayTell limits the messages to replicas in other epochs: one to each within ResendTicks, and a bounded number of
// replicas.
func (r *Replica) mayTell(to ReplicaID) bool {
	if slices.Contains(r.told, to) || len(r.told) >= 2*MembersMax {
		return false
	}
	r.told = append(r.told, to)
	return true
}

// tellEpoch tells a replica about the newest epoch that this one knows.
func (r *Replica) tellEpoch(to ReplicaID) {
	if !r.mayTell(to) {
		return
	}
	record := r.record
	if r.heard.Epoch > r.membership.Epoch {
		record = r.heard.Encode()
	}
	r.send(to, Message{Kind: KindStartEpoch, Membership: record})
}

// onStartEpoch handles the news that an epoch has begun, which the old group has committed. A log that contains the
// epoch's beginning is committed up to there; otherwise the replica fetches it (VRR 7.1).
func (r *Replica) onStartEpoch(m *Message) {
	told, _ := m.Membership.Decode()
	switch {
	case told.Epoch < r.membership.Epoch:
		r.tellEpoch(m.From)
		return
	case told.Epoch == r.membership.Epoch:
		r.keepInReach()
		// A recovering replica had begun the epoch, and has lost data that the sender may have.
		if r.member && r.status != StatusRecovering {
			r.send(m.From, Message{Kind: KindEpochStarted})
		}
		return
	case told.Epoch <= r.heard.Epoch:
		return
	}
	if r.outlived(&told) {
		r.becomeOutlived(told)
		return
	}
	if r.status == StatusLeaving || r.status == StatusLeft {
		r.becomeLeft() // a later epoch follows only from one that has begun
		return
	}
	r.heard, r.recontact = told, true
	if hash, ok := r.log.hashAt(told.Op); ok && hash == told.Hash {
		r.advanceCommit(told.Op)
		return
	}
	if r.learning != nil && r.status == StatusTransitioning && !r.fetching {
		r.learning.from = m.From // the sender may be the new epoch's first primary, which everyone waits for
		r.relearn()
		return
	}
	r.learnFrom(m.From)
}

// onEpochStarted counts the members that have begun.
func (r *Replica) onEpochStarted(m *Message) {
	l := r.leaving
	switch {
	case l == nil || m.Epoch < r.membership.Epoch:
		return
	case m.Epoch == r.membership.Epoch:
		if member, found := r.membership.Member(m.From); found && member.Incarnation == m.Incarnation {
			l.started[m.From] = true
		}
	case m.Epoch > r.membership.Epoch:
		r.becomeLeft()
		return
	}
	if r.begun(l.started) {
		r.becomeLeft()
	}
}

func (r *Replica) becomeLeft() { r.status, r.leaving, r.learning = StatusLeft, nil, nil }

// checkEpoch checks the messages between epochs, whose senders need not be members of this epoch.
func (r *Replica) checkEpoch(m *Message) error {
	switch {
	case m.From == r.config.Self || m.From == 0:
		return fmt.Errorf("%w: from replica %d", ErrRefused, m.From)
	case m.Epoch > viewMax || m.View > viewMax:
		return fmt.Errorf("%w: epoch %d, view %d", ErrRefused, m.Epoch, m.View)
	case m.Kind != KindNewCommitted && len(m.Entries) > 0:
		return fmt.Errorf("%w: %v with entries", ErrRefused, m.Kind)
	}
	if m.Kind == KindStartEpoch {
		if told, err := m.Membership.Decode(); err != nil || told.Epoch == 0 {
			return fmt.Errorf("%w: STARTEPOCH of epoch %d: %w", ErrRefused, told.Epoch, orNone(err))
		}
	}
	return checkEntries(m)
}

var errNone = errors.New("the first epoch begins by itself")

func orNone(err error) error {
	if err == nil {
		return errNone
	}
	return err
}
