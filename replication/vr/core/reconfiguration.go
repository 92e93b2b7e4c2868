package core

import (
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/internal/base/enum"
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
	return enum.Name(o, names[:], "outcome %d")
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
		return nil, fmt.Errorf("%w: view %d, primary %d", ErrNotPrimary, r.view, r.active.primaryOf(r.view))
	}
	change := newMembershipChange(&r.membership, members)
	if err := change.validate(); err != nil {
		return nil, err
	}
	own := progress{id: r.config.Self, joined: true, match: r.log.last(), checkpoint: r.checkpoint.Op}
	report := change.survey(&own, r.primary.backups, r.learners, r.config.ViewChangeTicksMin)
	r.invite(&change.next, report)
	switch {
	case r.handover != nil || r.handoverResult != nil:
		return report, ErrHandingOver
	case r.endsEpoch() || r.reconfigurationResult != nil: // rule: OneReconfiguration
		return report, ErrReconfiguring
	}
	if err := change.checkReadiness(); err != nil || dryRun {
		return report, err
	}
	previous, _ := r.log.hashAt(r.log.last())
	e := Entry{Op: r.log.last() + 1, View: r.view, Kind: EntryReconfiguration, Payload: change.next.payload()}
	e.Hash = chain(previous, e.Op, e.View, e.Kind, e.Payload)
	r.lease.drop() // the lease does not bind the members of the next epoch
	r.log.append(e)
	r.primary.bytes += len(e.Payload)
	r.pendingReconfiguration = &pendingReconfiguration{epoch: change.next.Epoch, op: e.Op, view: e.View, hash: e.Hash}
	return report, nil
}

// invite announces the epoch to the proposed learners that the primary does not hear. Every replica that such a learner knows
// may have left since it was configured.
func (r *Replica) invite(next *Membership, report []MemberReport) {
	var invited []Member
	for _, m := range report {
		if learner, _ := next.Member(m.ID); !m.Was && !m.Heard && r.membership.Epoch > 0 {
			invited = append(invited, learner)
			r.notifyEpoch(m.ID)
		}
	}
	if len(invited) > 0 {
		r.contacts.invite(invited, r.config.ViewChangeTicksMax)
	}
}

// ExpectNext returns an error unless the next reconfiguration would start the given epoch. It detects that the members
// have changed since the caller read them. Only a leading primary makes the check.
func (r *Replica) ExpectNext(epoch EpochNumber) error {
	if r.failure == nil && r.leads && epoch != r.membership.Epoch+1 {
		return fmt.Errorf("%w: epoch %d cannot begin in epoch %d", ErrMembership, epoch, r.membership.Epoch)
	}
	return nil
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
	r.others = without(r.config.Members, r.config.Self)
	r.active = newActiveSet(&m, r.config.Self) // rule: WitnessNeverLeads
	r.peers.reset(r.others)
	r.contacts.retainOld(r.config.ViewChangeTicksMax)
	r.contacts.changed = true
	own, found := m.Member(r.config.Self)
	r.isMember = found && own.Incarnation == r.config.Incarnation // rule: Incarnation
	if r.isMember && own.Witness != r.config.Witness {
		r.fail("replica %d is configured with Witness %v, but epoch %d has %v", r.config.Self, r.config.Witness, m.Epoch, own.Witness)
	}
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
	r.view, r.lastNormalView, r.backoff.attempts = m.View, m.View, 0
	r.commitMax = r.commit
	r.assumeRole()
	for _, l := range r.learners {
		if !m.Has(l.id) { // its configured sources may no longer be members
			r.send(l.id, Message{Kind: KindStartEpoch, Membership: r.encodedMembership})
		}
	}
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
	case r.active.primaryOf(r.view) == r.config.Self && r.log.last() == r.membership.Op:
		r.becomePrimary()
		r.sendEpochStarted()
	case r.active.primaryOf(r.view) == r.config.Self:
		// The epoch has made progress without its first primary, so its first view is over.
		r.becomeViewChange(r.view + 1)
		r.sendEpochStarted()
	default:
		r.becomeNormal(r.view)
		r.sendPrepareOK()
		r.sendEpochStarted()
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

// resendDue counts a tick, and reports whether to announce the epoch again.
func (d *departure) resendDue(resendTicks int) bool {
	d.resend++
	return d.resend >= resendTicks
}

// onEpochStarted counts the sender, and reports whether the removed member may leave. That takes a quorum of the new
// members, in which the active members are either a quorum themselves or complete.
func (d *departure) onEpochStarted(m *Message, members *Membership) bool {
	if m.Epoch != members.Epoch {
		return m.Epoch > members.Epoch // a later epoch exists, so this one has started
	}
	if member, found := members.Member(m.From); found && member.Incarnation == m.Incarnation {
		d.started[m.From] = true
	}
	quorum, active, started := members.quorum(), members.active(), 0
	for _, id := range active {
		if d.started[id] {
			started++
		}
	}
	return len(d.started) >= quorum && started >= min(quorum, len(active)) // rule: ActivesBegin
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

// stepEpoch handles the messages that cross epochs.
func (r *Replica) stepEpoch(m *Message) {
	switch m.Kind {
	case KindStartEpoch:
		r.onStartEpoch(m)
	case KindEpochStarted:
		if r.departure != nil && r.departure.onEpochStarted(m, &r.membership) {
			r.becomeLeft()
		}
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
	} else if r.notices.allow(m.From) {
		r.send(m.From, r.withProgress(Message{Kind: KindGetCommitted}))
	}
}

// noticeLimiter rate-limits messages to replicas in other epochs: one per replica and interval, to a bounded number of
// replicas.
type noticeLimiter struct {
	notified []ReplicaID // in this interval
	ticks    int
}

// allow reports whether a replica may be sent a message, and counts the message if so.
func (l *noticeLimiter) allow(to ReplicaID) bool {
	if slices.Contains(l.notified, to) || len(l.notified) >= 2*MembersMax {
		return false
	}
	l.notified = append(l.notified, to)
	return true
}

func (l *noticeLimiter) tick(interval int) {
	l.ticks++
	if l.ticks >= interval {
		*l = noticeLimiter{}
	}
}

// notifyEpoch sends a replica the newest epoch that this one knows.
func (r *Replica) notifyEpoch(to ReplicaID) {
	if !r.notices.allow(to) {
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
		r.contacts.retainOld(r.config.ViewChangeTicksMax)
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
	r.newerEpoch, r.contacts.changed = announced, true
	if r.log.has(announced.Op, announced.Hash) {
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

func (r *Replica) becomeLeft() { r.status, r.departure, r.committedFetch = StatusLeft, nil, nil }

// oldContactTimeouts is for how many times ViewChangeTicksMax the members of the previous epoch remain contacts, after
// one of them last sent a message about the new epoch.
const oldContactTimeouts = 4

// contactState records how long the members of the previous epoch and the invited learners remain contacts, and whether
// the next Ready must report the contacts.
type contactState struct {
	oldTicks, invitedTicks int
	invited                []Member
	changed                bool
}

// invite makes learners contacts for one timeout. By then they have connected, or are invited again.
func (c *contactState) invite(learners []Member, timeout int) {
	c.changed = c.changed || !slices.Equal(c.invited, learners)
	c.invited, c.invitedTicks = learners, timeout
}

// retainOld keeps the members of the previous epoch as contacts for oldContactTimeouts timeouts from now.
func (c *contactState) retainOld(timeout int) {
	c.changed = c.changed || c.oldTicks == 0
	c.oldTicks = oldContactTimeouts * timeout
}

func (c *contactState) tick() {
	if c.oldTicks > 0 {
		c.oldTicks--
		c.changed = c.changed || c.oldTicks == 0
	}
	if c.invitedTicks > 0 {
		c.invitedTicks--
		if c.invitedTicks == 0 {
			c.invited, c.changed = nil, true
		}
	}
}

// Contacts returns the replicas to which this one may have to open a connection: the members of its epoch, the members
// of a later epoch that it has heard of, and for a while invited learners and the members of the previous epoch, which may be
// waiting for EPOCHSTARTED. An address is empty if no membership has one. Ready.Contacts reports changes.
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
	add(r.contacts.invited...)
	if r.contacts.oldTicks > 0 {
		for _, id := range r.membership.Previous {
			add(Member{ID: id})
		}
	}
	return slices.DeleteFunc(contacts, func(m Member) bool { return m.ID == r.config.Self })
}
