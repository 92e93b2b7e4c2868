package core

import (
	"errors"
	"fmt"
	"slices"
)

// Errors of HandOver, in addition to ErrNotPrimary and ErrStopped. They guarantee that the call had no effect.
var (
	// ErrNoMember: the target is not another member of the group.
	ErrNoMember = errors.New("vr: no such member to hand over to")
	// ErrHandingOver: another handover is under way.
	ErrHandingOver = errors.New("vr: a handover is under way already")
)

// HandoverOutcome is how a handover ended.
type HandoverOutcome uint8

// The outcomes.
const (
	// HandoverDone: To is the primary of View.
	HandoverDone HandoverOutcome = iota + 1
	// HandoverBehind: the target did not catch up in time. This replica is still the primary of View.
	HandoverBehind
	// HandoverOvertaken: this replica lost its view in another way, or another replica than the target became
	// primary.
	HandoverOvertaken
	// HandoverCancelled: CancelHandover was called in time. This replica is still the primary of View.
	HandoverCancelled
	// HandoverUnknown: CancelHandover was called after the view had been left.
	HandoverUnknown
)

// String returns the outcome's name.
func (o HandoverOutcome) String() string {
	names := [...]string{"", "done", "behind", "overtaken", "cancelled", "unknown"}
	if o >= 1 && int(o) < len(names) {
		return names[o]
	}
	return fmt.Sprintf("outcome %d", uint8(o))
}

// Handover is the result of a handover.
type Handover struct {
	Outcome HandoverOutcome
	To      ReplicaID // 0: no target was chosen yet
	View    ViewNumber
}

// handoverPatience: a primary waits for its target to catch up for this many of the longest time-outs. It serves
// meanwhile.
const handoverPatience = 4

// handingOver is the state of a handover. Handovers are not in the paper (docs/DIVERGENCE.md): the primary itself
// starts a view change into a view whose primary is the target. That view change alone ensures safety. The steps
// before it only make sure that every accepted proposal is answered, and that the new primary need not fetch
// anything.
type handingOver struct {
	to   ReplicaID // 0: the most caught-up backup
	from ViewNumber
	// round is that of a COMMIT sent at the beginning of the handover: a backup that has not answered it may be dead.
	round uint64
	// sealed: new proposals are refused, and the accepted ones are being finished.
	sealed bool
	ticks  int // in the present step: serving, or sealed
	// view is the view that this replica has changed to; 0 before.
	view ViewNumber
}

// HandOver hands the primary's role over to another replica, or, if to is 0, to the most caught-up backup. The field
// Handover of a later Ready has the result. Errors are ErrNotPrimary, ErrNoMember, ErrHandingOver, ErrReconfiguring
// and ErrStopped.
func (r *Replica) HandOver(to ReplicaID) error {
	switch {
	case r.failure != nil:
		return ErrStopped
	case !r.leads:
		return fmt.Errorf("%w: view %d, primary %d", ErrNotPrimary, r.view, r.primaryOf(r.view))
	case r.handover != nil || r.handedOver != nil:
		return ErrHandingOver
	case r.endsEpoch():
		return ErrReconfiguring
	case to == r.config.Self:
		r.handedOver = &Handover{Outcome: HandoverDone, To: to, View: r.view} // it is the primary already
		return nil
	case r.membership.IsWitness(to):
		return fmt.Errorf("%w: replica %d is a witness, which has no state and never leads", ErrNoMember, to)
	case to != 0 && !slices.Contains(r.sources, to), len(r.sources) == 0:
		return fmt.Errorf("%w: %d of %v", ErrNoMember, to, r.membership.Members)
	}
	p := r.primary
	p.round++
	r.handover = &handingOver{to: to, from: r.view, round: p.round}
	r.sendRound()
	return nil
}

// PassOn makes a primary that leads but cannot serve change to the view of the next member with a state. That member
// may still commit the proposals that this replica accepted and did not commit.
func (r *Replica) PassOn() {
	if r.failure != nil || !r.leads || r.handover != nil || r.endsEpoch() || len(r.sources) == 0 {
		return
	}
	next := r.view + 1
	for r.primaryOf(next) == r.config.Self {
		next++
	}
	r.becomeViewChange(next)
}

// CancelHandover gives up the present handover, if there is one.
func (r *Replica) CancelHandover() {
	switch {
	case r.handover == nil || r.failure != nil:
	case r.handover.view > 0:
		r.endHandover(HandoverUnknown)
	default:
		r.endHandover(HandoverCancelled)
	}
}

func (r *Replica) endHandover(outcome HandoverOutcome) {
	r.handedOver = &Handover{Outcome: outcome, To: r.handover.to, View: r.view}
	r.handover = nil
}

// Redirect returns the view and its primary, for requests that this replica does not accept. The primary is 0 if it
// is not known, is about to hand over, or if its epoch is about to end.
func (r *Replica) Redirect() (ViewNumber, ReplicaID) {
	if r.sealed() && r.handover.view == 0 || r.leads && r.endsEpoch() {
		return r.view, 0
	}
	return r.view, r.primaryOf(r.view)
}

// sealed reports whether this primary takes no proposals because it is about to hand over.
func (r *Replica) sealed() bool { return r.handover != nil && r.handover.sealed }

// tickHandover limits each step of a handover. While the primary is sealed, the group serves no requests, so that
// step may not last longer than it would take the group to notice a lost primary.
func (r *Replica) tickHandover() {
	h := r.handover
	if h == nil || h.view > 0 {
		return
	}
	most := handoverPatience * r.config.ViewChangeTicksMax
	if h.sealed {
		most = r.timeoutMin()
	}
	if h.ticks++; h.ticks >= most {
		if h.sealed {
			r.pace.lengthen(r.pace.slower + 1) // round trips may take longer than assumed; this gives the next attempt more time
		}
		r.endHandover(HandoverBehind)
	}
}

// advanceHandover takes the next step of a handover when that is possible.
func (r *Replica) advanceHandover() {
	h := r.handover
	switch {
	case h == nil || r.failure != nil:
	case h.view > 0:
		r.awaitSuccessor()
	case !r.leadsView(h.from):
		r.endHandover(HandoverOvertaken)
	default:
		r.finishProposals()
	}
}

// finishProposals seals the primary once the target has everything that is committed, so that only operations in
// flight remain. It leaves the view once these are committed, applied here and acknowledged by the target.
func (r *Replica) finishProposals() {
	target := r.successor()
	if target == nil || target.match < r.commit {
		return
	}
	h, last := r.handover, r.log.last()
	if !h.sealed {
		h.sealed, h.ticks = true, 0
	}
	if target.match != last || r.applied != last { // rule: HandoverFinished
		return
	}
	h.to, h.view = target.id, r.nextViewOf(target.id)
	r.becomeViewChange(h.view)
}

// successor returns the backup to hand over to, which must have answered since the handover began; nil: none yet.
func (r *Replica) successor() *backup {
	var best *backup
	for i := range r.primary.backups {
		b := &r.primary.backups[i]
		wanted := r.handover.to == 0 || r.handover.to == b.id
		if wanted && slices.Contains(r.sources, b.id) && b.joined && b.round >= r.handover.round && (best == nil || b.match > best.match) {
			best = b
		}
	}
	return best
}

// nextViewOf returns the next view whose primary is that member. It is fewer views ahead than the group has members,
// so all replicas follow at once.
func (r *Replica) nextViewOf(member ReplicaID) ViewNumber {
	view := r.view + 1
	for r.primaryOf(view) != member {
		view++
	}
	return view
}

// awaitSuccessor waits until this replica is normal again: then it knows which replica became primary.
func (r *Replica) awaitSuccessor() {
	switch {
	case r.status != StatusNormal:
	case r.primaryOf(r.view) == r.handover.to:
		r.endHandover(HandoverDone)
	default:
		r.endHandover(HandoverOvertaken)
	}
}
