package core

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/internal/base/enum"
)

// Errors of HandOver, in addition to ErrNotPrimary and ErrStopped. They guarantee that the call had no effect.
var (
	// ErrNoMember: the target is not another member of the group.
	ErrNoMember = errors.New("vr: no such member to hand over to")
	// ErrHandingOver: another handover is in progress.
	ErrHandingOver = errors.New("vr: a handover is already in progress")
)

// HandoverOutcome is how a handover ended.
type HandoverOutcome uint8

// The outcomes.
const (
	// HandoverDone: To is the primary of View.
	HandoverDone HandoverOutcome = iota + 1
	// HandoverBehind: the target did not catch up in time. This replica is still the primary of View.
	HandoverBehind
	// HandoverOvertaken: this replica lost its view for another reason, or a replica other than the target became
	// primary.
	HandoverOvertaken
	// HandoverCancelled: CancelHandover was called in time. This replica is still the primary of View.
	HandoverCancelled
	// HandoverUnknown: CancelHandover was called after the view change had started.
	HandoverUnknown
)

// String returns the outcome's name.
func (o HandoverOutcome) String() string {
	names := [...]string{"", "done", "behind", "overtaken", "cancelled", "unknown"}
	return enum.Name(o, names[:], "outcome %d")
}

// Handover is the result of a handover.
type Handover struct {
	Outcome HandoverOutcome
	To      ReplicaID // 0: no target was chosen yet
	View    ViewNumber
}

// handoverTimeouts is for how many times ViewChangeTicksMax a primary waits for its target to catch up. The primary
// keeps serving meanwhile.
const handoverTimeouts = 4

// handoverState is the state of a handover, an extension of the paper (docs/internals/PAPER.md). The primary starts a
// view change to a view whose primary is the target, and that view change alone ensures safety. The earlier phases only
// ensure that every accepted proposal gets a result and that the new primary need not fetch entries.
type handoverState struct {
	to   ReplicaID // 0: the most caught-up backup
	from ViewNumber
	// round is the round started with the handover. A backup that has not responded to it may be down.
	round uint64
	// sealed means that new proposals are refused while the accepted ones complete.
	sealed bool
	ticks  int // in the current phase: serving or sealed
	// recentCommit is a recent commit-number, or 0 until one is sampled.
	recentCommit OpNumber
	// view is the target's view, or 0 until the view change starts.
	view ViewNumber
}

// isSealed reports whether the primary refuses proposals because it is about to hand over. h may be nil.
func (h *handoverState) isSealed() bool { return h != nil && h.sealed }

// expires counts a tick, and reports whether the current phase has timed out. The group serves no requests while the
// primary is sealed, so that phase may last no longer than the detection of a failed primary would: timeoutMin.
func (h *handoverState) expires(timeoutMin, timeoutMax int) bool {
	if h.view > 0 {
		return false
	}
	h.ticks++
	if h.sealed {
		return h.ticks >= timeoutMin
	}
	return h.ticks >= handoverTimeouts*timeoutMax
}

// sampleCommit records the commit-number twice in timeoutMin. A target that reaches one sample before the next lags by
// less than half of the time for which the primary may be sealed.
func (h *handoverState) sampleCommit(commit OpNumber, timeoutMin int) {
	if !h.sealed && h.ticks%max(timeoutMin/2, 1) == 0 {
		h.recentCommit = commit
	}
}

// chooseTarget returns the active backup to hand over to, or nil if none has responded since the handover began.
func (h *handoverState) chooseTarget(backups tracker, active []ReplicaID) *progress {
	return backups.mostCaughtUp(func(b *progress) bool {
		return (h.to == 0 || h.to == b.id) && b.round >= h.round && slices.Contains(active, b.id)
	})
}

// drain seals the primary once the target has the entries that were committed recently, so that only operations in
// flight remain. Under load, a target that is slower than the quorum never has all committed entries. drain returns
// true once all operations are committed, applied by the primary and acknowledged by the target.
func (h *handoverState) drain(target *progress, applied, commit, last OpNumber) bool {
	if target == nil || target.match < cmp.Or(h.recentCommit, commit) {
		return false
	}
	if !h.sealed {
		h.sealed, h.ticks = true, 0
	}
	return target.match == last && applied == last // rule: HandoverFinished (true)
}

// HandOver transfers the primary's role to another replica or, if to is 0, to the most up-to-date backup. A later
// Ready.Handover has the result. Errors are ErrNotPrimary, ErrNoMember, ErrHandingOver, ErrReconfiguring and
// ErrStopped.
func (r *Replica) HandOver(to ReplicaID) error {
	switch {
	case r.failure != nil:
		return ErrStopped
	case !r.leads:
		return fmt.Errorf("%w: view %d, primary %d", ErrNotPrimary, r.view, r.active.primaryOf(r.view))
	case r.handover != nil || r.handoverResult != nil:
		return ErrHandingOver
	case r.endsEpoch():
		return ErrReconfiguring
	case to == r.config.Self:
		r.handoverResult = &Handover{Outcome: HandoverDone, To: to, View: r.view} // already the primary
		return nil
	case r.membership.IsWitness(to):
		return fmt.Errorf("%w: replica %d is a witness, which has no state and never leads", ErrNoMember, to)
	case to != 0 && !slices.Contains(r.active.others, to), len(r.active.others) == 0:
		return fmt.Errorf("%w: %d of %v", ErrNoMember, to, r.membership.Members)
	}
	p := r.primary
	p.round++
	r.handover = &handoverState{to: to, from: r.view, round: p.round}
	r.sendRound()
	return nil
}

// YieldPrimary starts a view change to the next active member that responds. The driver calls it when the primary leads
// but cannot serve. The next primary may still commit this replica's uncommitted proposals.
func (r *Replica) YieldPrimary() {
	if r.failure != nil || !r.leads || r.handover != nil || r.endsEpoch() || len(r.active.others) == 0 {
		return
	}
	r.becomeViewChange(r.active.nextViewAmong(r.view, func(id ReplicaID) bool {
		return id != r.config.Self && r.primary.backups.get(id).idleTicks < r.timeoutMin()
	}))
}

// CancelHandover cancels the handover in progress, if any.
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
	r.handoverResult = &Handover{Outcome: outcome, To: r.handover.to, View: r.view}
	r.handover = nil
}

// Redirect returns the view and its primary, for requests that this replica refuses. The primary is 0 if it is unknown
// or about to hand over, or if the epoch is about to end.
func (r *Replica) Redirect() (ViewNumber, ReplicaID) {
	if r.handover.isSealed() && r.handover.view == 0 || r.leads && r.endsEpoch() {
		return r.view, 0
	}
	return r.view, r.active.primaryOf(r.view)
}

// tickHandover ends a handover whose target does not catch up in time.
func (r *Replica) tickHandover() {
	switch h := r.handover; {
	case h == nil:
	case h.expires(r.timeoutMin(), r.config.ViewChangeTicksMax):
		if h.sealed {
			r.backoff.raiseTo(r.backoff.doublings + 1) // round trips may be slower than assumed, so give the next attempt more time
		}
		r.endHandover(HandoverBehind)
	default:
		h.sampleCommit(r.commit, r.timeoutMin())
	}
}

// advanceHandover moves a handover to its next phase, if possible.
func (r *Replica) advanceHandover() {
	h := r.handover
	switch {
	case h == nil || r.failure != nil:
	case h.view > 0 && r.status != StatusNormal: // the new primary is not known yet
	case h.view > 0 && r.active.primaryOf(r.view) == h.to:
		r.endHandover(HandoverDone)
	case h.view > 0 || !r.leadsView(h.from):
		r.endHandover(HandoverOvertaken)
	default:
		if target := h.chooseTarget(r.primary.backups, r.active.others); h.drain(target, r.applied, r.commit, r.log.last()) {
			h.to, h.view = target.id, r.active.nextViewOf(target.id, r.view)
			r.becomeViewChange(h.view)
		}
	}
}

// SetFull records whether this replica's disk is too full for more operations. The replica participates as before, but
// tells the primary, so that a full primary does not hand over to it.
func (r *Replica) SetFull(full bool) { r.diskFull = full }

// HandoverTarget returns the backup to which a primary with a full disk can hand over, or 0. It is the most up-to-date
// of the reachable active backups that have free space. There is none unless a quorum has space: a new primary could
// log nothing, and may need to before it serves reads.
func (r *Replica) HandoverTarget() ReplicaID {
	if !r.leads {
		return 0
	}
	if _, fit := r.countBackupsBySpace(); fit < r.quorum {
		return 0
	}
	best := r.primary.backups.mostCaughtUp(func(b *progress) bool {
		return !b.diskFull && b.idleTicks < r.config.ViewChangeTicksMin && b.match >= r.commit && slices.Contains(r.active.others, b.id)
	})
	if best == nil {
		return 0
	}
	return best.id
}

// OthersFull reports whether this primary lacks a quorum because of backups with full disks. Accepted operations would
// get no result until space is freed.
func (r *Replica) OthersFull() bool {
	if !r.leads {
		return false
	}
	full, fit := r.countBackupsBySpace()
	return full > 0 && 1+fit < r.quorum
}

// countBackupsBySpace counts the backups with a full disk, and the reachable ones that have space.
func (r *Replica) countBackupsBySpace() (full, fit int) {
	for i := range r.primary.backups {
		switch b := &r.primary.backups[i]; {
		case b.diskFull:
			full++
		case b.idleTicks < r.timeoutMin():
			fit++
		}
	}
	return full, fit
}

// Leads reports whether this replica accepts operations as the primary of its view.
func (r *Replica) Leads() bool { return r.leads }
