package core

import (
	"errors"
	"fmt"
	"slices"
)

// setMembership makes m the current membership.
func (r *Replica) setMembership(m Membership) {
	r.membership, r.encodedMembership = m, m.Encode()
	r.config.Members = m.IDs()
	r.quorum = m.quorum()
	r.others = slices.DeleteFunc(m.IDs(), func(id ReplicaID) bool { return id == r.config.Self })
	r.isMember = r.isMemberOf(&m)
	r.retainOldContacts()
	r.contactsChanged = true
	r.setActive(&m)
	r.resetPeerStates()
}

// Membership returns the membership of this replica's epoch, or of the last epoch that it knows.
func (r *Replica) Membership() Membership { return r.membership }

// endEpoch enters a new epoch if the newly committed entries contain a RECONFIGURATION (VRR 7.1). It must be called
// whenever the commit-number advances.
func (r *Replica) endEpoch(from OpNumber) {
	for op := r.commit; op >= from && op > r.log.base.Op; op-- {
		if r.log.at(op).Kind != EntryReconfiguration {
			continue
		}
		m, err := membershipAfter(r.log.at(op))
		switch {
		case op <= r.membership.Op: // the replica had lost its log, and is already in that epoch or a later one
		case err != nil || m.Epoch <= r.membership.Epoch:
			r.fail("op-number %d is a RECONFIGURATION into epoch %d in epoch %d: %v", op, m.Epoch, r.membership.Epoch, err)
		case r.log.last() > op: // rule: ReconfigurationIsLast
			r.fail("epoch %d ends at op-number %d, but the log continues to %d", r.membership.Epoch, op, r.log.last())
		default:
			r.enterEpoch(m)
		}
		return
	}
}

// enterEpoch starts an epoch in its first view, with the log up to its RECONFIGURATION (VRR 7.1). The epoch is durable
// before any of its messages is sent. The views of the previous epoch no longer matter: any view after the
// RECONFIGURATION's inherited that entry and proposed nothing.
func (r *Replica) enterEpoch(m Membership) {
	if p := r.primary; p != nil && !p.steppedDown && m.Op == r.log.last() {
		// Tell the backups now, so that they need not time out to learn that their epoch is over.
		r.broadcast(Message{Kind: KindCommit, Op: m.Op, Commit: r.commit, Round: p.round})
	}
	r.leaveEpoch()
	r.setMembership(m)
	r.enteredEpoch = &r.membership
	if r.newerEpoch.Epoch <= m.Epoch {
		r.newerEpoch = Membership{}
	}
	r.view, r.lastNormalView, r.attempts = m.View, m.View, 0
	r.commitMax = r.commit
	r.assumeRole()
	r.notifyLearners()
	r.reportReconfiguration()
}

// leaveEpoch discards all protocol state of the current epoch.
func (r *Replica) leaveEpoch() {
	r.clearPrimary()
	if r.handover != nil {
		r.endHandover(HandoverOvertaken)
	}
	r.viewChange, r.transfer, r.probe, r.recovery, r.committedFetch, r.departure = nil, nil, nil, nil, nil, nil
	r.farViews, r.offloadedView = map[ReplicaID]ViewNumber{}, 0
	r.leaveLeases()
}

// assumeRole starts this replica's role in an epoch that it has just entered: member, learner or removed member.
func (r *Replica) assumeRole() {
	switch {
	case r.isJoining():
		r.becomeTransitioning()
	case r.isSuperseded(&r.membership):
		r.status = StatusLeft
	case !r.isMember:
		r.becomeLeaving()
	case r.primaryOf(r.view) == r.config.Self && r.log.last() == r.membership.Op:
		r.becomePrimary()
		r.sendEpochStarted()
	case r.primaryOf(r.view) == r.config.Self:
		// The epoch has made progress without its first primary, so its first view is over.
		r.becomeViewChange(r.view + 1)
		r.sendEpochStarted()
	default:
		r.becomeNormal(r.view)
		r.sendPrepareOK()
		r.sendEpochStarted()
	}
}

// notifyLearners announces the epoch to the remaining learners, because their configured sources may no longer be
// members.
func (r *Replica) notifyLearners() {
	for i := range r.learners {
		if r.membership.Has(r.learners[i].id) {
			continue
		}
		r.send(r.learners[i].id, Message{Kind: KindStartEpoch, Membership: r.encodedMembership})
	}
}

// sendEpochStarted tells the removed members that this replica has started the epoch (VRR 7.1).
func (r *Replica) sendEpochStarted() {
	for _, id := range r.membership.Previous {
		if !r.membership.Has(id) {
			r.send(id, Message{Kind: KindEpochStarted})
		}
	}
}

// departure is the state of a removed member until f'+1 new members have sent EPOCHSTARTED (VRR 7.1). Until then it may
// have entries that no other replica has.
type departure struct {
	started map[ReplicaID]bool
	resend  int
}

func (r *Replica) becomeLeaving() {
	r.status = StatusLeaving
	r.departure = &departure{started: map[ReplicaID]bool{}}
	r.announceEpoch() // rule: OldMembersStay
}

func (r *Replica) announceEpoch() {
	r.departure.resend = 0
	for _, id := range r.others {
		if !r.departure.started[id] {
			r.send(id, Message{Kind: KindStartEpoch, Membership: r.encodedMembership})
		}
	}
}

func (r *Replica) tickLeaving() {
	if l := r.departure; l != nil {
		if l.resend++; l.resend >= r.config.ResendTicks {
			r.announceEpoch()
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

// onOtherEpoch handles a message from another epoch without acting on its content. A sender in an earlier epoch is
// notified of this one, and a sender in a later epoch is asked for its membership (VRR 7.1).
func (r *Replica) onOtherEpoch(m *Message) {
	if m.Epoch < r.membership.Epoch {
		r.notifyEpoch(m.From)
	} else if r.mayNotify(m.From) {
		r.send(m.From, r.withProgress(Message{Kind: KindGetCommitted}))
	}
}

// mayNotify rate-limits messages to replicas in other epochs: one per replica within ResendTicks, to a bounded number
// of replicas.
func (r *Replica) mayNotify(to ReplicaID) bool {
	if slices.Contains(r.notified, to) || len(r.notified) >= 2*MembersMax {
		return false
	}
	r.notified = append(r.notified, to)
	return true
}

// notifyEpoch sends a replica the newest epoch that this one knows.
func (r *Replica) notifyEpoch(to ReplicaID) {
	if !r.mayNotify(to) {
		return
	}
	record := r.encodedMembership
	if r.newerEpoch.Epoch > r.membership.Epoch {
		record = r.newerEpoch.Encode()
	}
	r.send(to, Message{Kind: KindStartEpoch, Membership: record})
}

// onStartEpoch handles the announcement of an epoch whose RECONFIGURATION the old group has committed. If the log
// contains that entry, the replica commits it; otherwise the replica fetches the log up to it (VRR 7.1).
func (r *Replica) onStartEpoch(m *Message) {
	announced, _ := m.Membership.Decode()
	switch {
	case announced.Epoch < r.membership.Epoch:
		r.notifyEpoch(m.From)
		return
	case announced.Epoch == r.membership.Epoch:
		r.retainOldContacts()
		// A recovering replica must not respond: the sender may have the last copy of entries that it lost.
		if r.isMember && r.status != StatusRecovering {
			r.send(m.From, Message{Kind: KindEpochStarted})
		}
		return
	case announced.Epoch <= r.newerEpoch.Epoch:
		return
	}
	if r.isSuperseded(&announced) {
		r.becomeSuperseded(announced)
		return
	}
	if r.status == StatusLeaving || r.status == StatusLeft {
		r.becomeLeft() // a later epoch exists, so the one that removed this replica has started
		return
	}
	r.newerEpoch, r.contactsChanged = announced, true
	if hash, ok := r.log.hashAt(announced.Op); ok && hash == announced.Hash {
		r.advanceCommit(announced.Op)
		return
	}
	if r.committedFetch != nil && r.status == StatusTransitioning && !r.fetchInFlight {
		r.committedFetch.from = m.From // the sender may be the new epoch's first primary, which all replicas are waiting for
		r.restartLearning()
		return
	}
	r.learnFrom(m.From)
}

// onEpochStarted counts the members that have started the epoch.
func (r *Replica) onEpochStarted(m *Message) {
	l := r.departure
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
	if r.epochHasStarted(l.started) {
		r.becomeLeft()
	}
}

func (r *Replica) becomeLeft() { r.status, r.departure, r.committedFetch = StatusLeft, nil, nil }

// checkEpoch validates the messages that cross epochs, whose senders need not be members.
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
		if announced, err := m.Membership.Decode(); err != nil || announced.Epoch == 0 {
			return fmt.Errorf("%w: STARTEPOCH of epoch %d: %w", ErrRefused, announced.Epoch, orFirstEpoch(err))
		}
	}
	return checkEntries(m)
}

var errFirstEpoch = errors.New("epoch 0 is never announced")

func orFirstEpoch(err error) error {
	if err == nil {
		return errFirstEpoch
	}
	return err
}
