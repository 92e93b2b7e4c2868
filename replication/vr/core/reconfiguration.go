package core

import (
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"
)

// Errors of Reconfigure, in addition to ErrNotPrimary, ErrHandingOver and ErrStopped. They guarantee that the call
// had no effect.
var (
	// ErrReconfiguring: another reconfiguration is in progress.
	ErrReconfiguring = errors.New("vr: a reconfiguration is already in progress")
	// ErrMembership: the given members are not allowed in the next epoch.
	ErrMembership = errors.New("vr: invalid members for the next epoch")
	// ErrNewcomer: a learner is unreachable or has not reached the primary's checkpoint, or the incarnation that it
	// replaces is still running.
	ErrNewcomer = errors.New("vr: a joining replica is not ready")
	// ErrQuorum: fewer than a quorum of the next members are reachable and caught up.
	ErrQuorum = errors.New("vr: the next epoch would have no quorum")
)

// ReconfigurationOutcome is how a reconfiguration ended.
type ReconfigurationOutcome uint8

// The outcomes.
const (
	// ReconfigurationDone: the old group has committed it, and the epoch has begun.
	ReconfigurationDone ReconfigurationOutcome = iota + 1
	// ReconfigurationOvertaken: another entry took its place in the log, so it will never take effect.
	ReconfigurationOvertaken
	// ReconfigurationUnknown: this replica cannot tell the outcome. Check the group's current members.
	ReconfigurationUnknown
)

// String returns the outcome's name.
func (o ReconfigurationOutcome) String() string {
	names := [...]string{"", "done", "overtaken", "unknown"}
	if o >= 1 && int(o) < len(names) {
		return names[o]
	}
	return fmt.Sprintf("outcome %d", uint8(o))
}

// Reconfiguration is the result of a reconfiguration.
type Reconfiguration struct {
	Outcome ReconfigurationOutcome
	Epoch   EpochNumber // the epoch that it proposed
}

// pendingReconfiguration is a RECONFIGURATION that this replica has proposed and whose outcome it has not reported yet.
type pendingReconfiguration struct {
	epoch EpochNumber
	op    OpNumber
	view  ViewNumber
	hash  Hash
}

// MemberReport is the primary's view of a current or proposed member.
type MemberReport struct {
	ID ReplicaID
	// Incarnation is the proposed incarnation or, for a removed member, the current one.
	Incarnation uint64
	// Was and Will report whether the replica is a member before and after the change. Raised means both, with a larger
	// incarnation; such a replica counts as a learner.
	Was, Will, Raised bool
	// Heard means that the replica sent a message within the minimum timeout. Op is the end of its log at that time.
	Heard bool
	Op    OpNumber
	// Ready means Heard, and caught up to the primary's newest checkpoint.
	Ready bool
}

// Reconfigure proposes the members of the next epoch, which must be in ascending order (VRR 7). It returns a report on
// each affected replica, even with an error. A dry run proposes nothing. Otherwise a later Ready.Reconfiguration has
// the result. The group accepts no operations from the proposal until the first primary of the new epoch leads.
func (r *Replica) Reconfigure(members []Member, dryRun bool) ([]MemberReport, error) {
	switch {
	case r.failure != nil:
		return nil, ErrStopped
	case !r.leads:
		return nil, fmt.Errorf("%w: view %d, primary %d", ErrNotPrimary, r.view, r.primaryOf(r.view))
	}
	next := Membership{
		Epoch: r.membership.Epoch + 1, Members: slices.Clone(members), Previous: r.membership.IDs(), LargestID: r.membership.LargestID,
	}
	if err := r.checkNext(&next); err != nil {
		return nil, err
	}
	report := r.reportMembers(&next)
	switch {
	case r.handover != nil || r.handoverResult != nil:
		return report, ErrHandingOver
	case r.endsEpoch() || r.reconfigurationResult != nil: // rule: OneReconfiguration
		return report, ErrReconfiguring
	}
	if err := r.checkReadiness(&next, report); err != nil || dryRun {
		return report, err
	}
	previous, _ := r.log.hashAt(r.log.last())
	e := Entry{Op: r.log.last() + 1, View: r.view, Kind: EntryReconfiguration, Payload: next.payload()}
	e.Hash = chain(previous, e.Op, e.View, e.Kind, e.Payload)
	r.lease.drop() // the lease does not bind the members of the next epoch
	r.log.append(e)
	r.primary.bytes += len(e.Payload)
	r.pendingReconfiguration = &pendingReconfiguration{epoch: next.Epoch, op: e.Op, view: e.View, hash: e.Hash}
	return report, nil
}

// ExpectNext returns an error unless the next reconfiguration would start the given epoch. It detects that the members
// have changed since the caller read them. Only a leading primary makes the check.
func (r *Replica) ExpectNext(epoch EpochNumber) error {
	if r.failure == nil && r.leads && epoch != r.membership.Epoch+1 {
		return fmt.Errorf("%w: epoch %d cannot begin in epoch %d", ErrMembership, epoch, r.membership.Epoch)
	}
	return nil
}

// checkNext refuses invalid members for the next epoch, and fills in the missing fields.
func (r *Replica) checkNext(next *Membership) error {
	ids := next.IDs()
	if !ascending(ids) {
		return fmt.Errorf("%w: ids %v must be positive, in ascending order, and 1 to %d in number", ErrMembership, ids, MembersMax)
	}
	if err := next.checkMembers(); err != nil {
		return fmt.Errorf("%w: %w", ErrMembership, err)
	}
	for _, member := range next.Members {
		was, known := r.membership.Member(member.ID)
		switch {
		case len(member.Address) > AddressBytesMax:
			return fmt.Errorf("%w: an address of %d bytes", ErrMembership, len(member.Address))
		case !utf8.ValidString(member.Address):
			return fmt.Errorf("%w: address %q is not valid UTF-8", ErrMembership, member.Address)
		case member.Incarnation < was.Incarnation:
			return fmt.Errorf("%w: the incarnation of replica %d cannot decrease from %d to %d", ErrMembership, member.ID, was.Incarnation, member.Incarnation)
		case !known && member.ID <= r.membership.LargestID: // rule: IDsAreNew
			return fmt.Errorf("%w: id %d may have been used before; a new id must be above %d", ErrMembership, member.ID, r.membership.LargestID)
		}
	}
	if err := r.checkWitnesses(next); err != nil {
		return err
	}
	if slices.Equal(next.Members, r.membership.Members) {
		return fmt.Errorf("%w: %v are the members already", ErrMembership, ids)
	}
	next.LargestID = max(next.LargestID, ids[len(ids)-1])
	return nil
}

// reportMembers describes all current and proposed members, in ascending order.
func (r *Replica) reportMembers(next *Membership) []MemberReport {
	var report []MemberReport
	ids := append(next.IDs(), r.membership.IDs()...)
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		was, isMember := r.membership.Member(id)
		will, stays := next.Member(id)
		m := MemberReport{ID: id, Incarnation: was.Incarnation, Was: isMember, Will: stays}
		if stays {
			m.Incarnation, m.Raised = will.Incarnation, isMember && will.Incarnation > was.Incarnation
		}
		if isMember && !m.Raised {
			m.Heard, m.Op = r.memberProgress(id)
		} else {
			m.Heard, m.Op = r.learnerProgress(id, m.Incarnation, will.Witness)
		}
		m.Ready = m.Heard && m.Op >= r.checkpoint.Op
		report = append(report, m)
	}
	return report
}

// memberProgress reports whether a member is reachable, and the end of its log.
func (r *Replica) memberProgress(id ReplicaID) (bool, OpNumber) {
	if id == r.config.Self {
		return true, r.log.last()
	}
	if b := r.primary.backups.get(id); b != nil {
		return b.joined && b.idleTicks < r.config.ViewChangeTicksMin, b.match
	}
	return false, 0
}

// learnerProgress is memberProgress for a learner.
func (r *Replica) learnerProgress(id ReplicaID, incarnation uint64, witness bool) (bool, OpNumber) {
	for _, l := range r.learners {
		if l.id == id && l.incarnation == incarnation && l.witness == witness && (!witness || l.logBase <= r.checkpoint.Op) {
			return l.idleTicks < r.config.ViewChangeTicksMin, l.op
		}
	}
	return false, 0
}

// checkReadiness refuses a change that would leave the group, for a long time or forever, without a quorum that has the
// log.
func (r *Replica) checkReadiness(next *Membership, report []MemberReport) error {
	ready := 0
	for _, m := range report {
		if heard, _ := r.memberProgress(m.ID); m.Raised && heard {
			return fmt.Errorf("%w: replica %d needs no new incarnation: its current one is still running", ErrNewcomer, m.ID)
		}
		if (!m.Was || m.Raised) && !m.Ready { // rule: NewcomersReady
			return fmt.Errorf("%w: replica %d (reachable: %v) is at op-number %d, and must reach the checkpoint at %d",
				ErrNewcomer, m.ID, m.Heard, m.Op, r.checkpoint.Op)
		}
		if m.Will && m.Ready {
			ready++
		}
	}
	if ready < next.quorum() { // rule: NextQuorum
		return fmt.Errorf("%w: %d of %v are ready", ErrQuorum, ready, next.IDs())
	}
	return r.checkWitnessReadiness(next, report)
}

// endsEpoch reports whether the log ends with a RECONFIGURATION that is not known to be committed. Nothing may follow
// that entry in this epoch (VRR 7.1). Later views inherit it until it is committed or replaced.
func (r *Replica) endsEpoch() bool {
	last := r.log.last()
	return last > r.commit && r.log.at(last).Kind == EntryReconfiguration
}

// reportReconfiguration reports the outcome of this replica's own proposal, once that is certain.
func (r *Replica) reportReconfiguration() {
	p := r.pendingReconfiguration
	if p == nil {
		return
	}
	hash, retained := r.log.hashAt(p.op)
	outcome := ReconfigurationOvertaken
	switch {
	case r.failure != nil:
		outcome = ReconfigurationUnknown
	case r.commit < p.op && r.leads && r.view > p.view && (!retained || hash != p.hash):
		// A quorum is normal in a later view whose log does not have it, so no future log can have it.
	case r.commit < p.op:
		return
	case r.membership.Op == p.op && r.membership.Hash == p.hash || retained && hash == p.hash:
		outcome = ReconfigurationDone
	case !retained:
		outcome = ReconfigurationUnknown
	}
	r.pendingReconfiguration, r.reconfigurationResult = nil, &Reconfiguration{Outcome: outcome, Epoch: p.epoch}
}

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
	r.lease.drop()
	r.grant.clear()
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

// oldContactTimeouts is for how many times ViewChangeTicksMax the members of the previous epoch remain contacts, after
// one of them last sent a message about the new epoch.
const oldContactTimeouts = 4

// Contacts returns the replicas to which this one may have to open a connection: the members of its epoch, the members
// of a later epoch that it has heard of, and for a while the members of the previous epoch, which may be waiting for
// EPOCHSTARTED. An address is empty if no membership has one. Ready.Contacts reports changes.
func (r *Replica) Contacts() []Member {
	contacts := slices.Clone(r.membership.Members)
	add := func(members ...Member) {
		for _, m := range members {
			if !slices.ContainsFunc(contacts, func(known Member) bool { return known.ID == m.ID }) {
				contacts = append(contacts, m)
			}
		}
	}
	if r.newerEpoch.Epoch > r.membership.Epoch {
		contacts = slices.Clone(r.newerEpoch.Members) // the newer epoch's addresses take precedence
		add(r.membership.Members...)
		for _, id := range r.newerEpoch.Previous {
			add(Member{ID: id})
		}
	}
	if r.oldContactTicks > 0 {
		for _, id := range r.membership.Previous {
			add(Member{ID: id})
		}
	}
	return slices.DeleteFunc(contacts, func(m Member) bool { return m.ID == r.config.Self })
}

// retainOldContacts keeps the members of the previous epoch as contacts for a while.
func (r *Replica) retainOldContacts() {
	r.contactsChanged = r.contactsChanged || r.oldContactTicks == 0
	r.oldContactTicks = oldContactTimeouts * r.config.ViewChangeTicksMax
}

func (r *Replica) tickContacts() {
	if r.oldContactTicks > 0 {
		r.oldContactTicks--
		r.contactsChanged = r.contactsChanged || r.oldContactTicks == 0
	}
}
