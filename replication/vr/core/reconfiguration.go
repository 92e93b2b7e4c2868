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
	r.dropLease() // the lease does not bind the members of the next epoch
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
	if b := r.primary.backup(id); b != nil {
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
			return fmt.Errorf("%w: replica %d (reachable: %v) is at op-number %d, and must reach the checkpoint at %d", ErrNewcomer, m.ID, m.Heard, m.Op, r.checkpoint.Op)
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
