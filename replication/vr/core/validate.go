package core

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// check refuses messages that no correct member sends, whatever this replica's state.
func (r *Replica) check(m *Message) error {
	switch {
	case m.Kind < KindPrepare || m.Kind > KindNewCommitted:
		return fmt.Errorf("%w: unknown kind %d", ErrRefused, m.Kind)
	case m.To != r.config.Self:
		return fmt.Errorf("%w: %w: it is for replica %d", ErrRefused, ErrUnknownPeer, m.To)
	}
	if err := checkIncarnation(m, &r.membership); err != nil {
		return err
	}
	switch {
	case m.Kind >= KindStartEpoch:
		return checkEpochMessage(m)
	case m.Epoch != r.membership.Epoch: // rule: EpochOfMessage
		return nil // this message has no effect
	case !r.isMember && (r.config.Incarnation > 0 || r.membership.Has(r.config.Self)):
		return nil // it is meant for another incarnation of this replica
	case !r.isMember || !slices.Contains(r.others, m.From):
		return fmt.Errorf("%w: %w: replica %d is not another member", ErrRefused, ErrUnknownPeer, m.From)
	case m.View == 0 && m.Kind != KindProbe && m.Kind != KindProbeOK:
		return fmt.Errorf("%w: %v in view 0", ErrRefused, m.Kind)
	case m.View > viewMax:
		return fmt.Errorf("%w: %w: view %d", ErrRefused, ErrViewNumber, m.View)
	case m.LastNormalView > m.View:
		return fmt.Errorf("%w: last-normal-view %d above view %d", ErrRefused, m.LastNormalView, m.View)
	case (m.Kind == KindPrepare || m.Kind == KindCommit || m.Kind == KindStartView) && r.active.primaryOf(m.View) != m.From:
		return fmt.Errorf("%w: %v from replica %d, which is not primary of view %d", ErrRefused, m.Kind, m.From, m.View)
	case m.Kind == KindPrepare && len(m.Entries) == 0:
		return fmt.Errorf("%w: an empty PREPARE", ErrRefused)
	case m.Kind == KindDoViewChange && r.active.primaryOf(m.View) != r.config.Self:
		return fmt.Errorf("%w: DOVIEWCHANGE of view %d for another primary", ErrRefused, m.View)
	}
	if err := checkRecovery(m, r.active.primaryOf(m.View)); err != nil {
		return err
	}
	return checkEntries(m)
}

// checkIncarnation refuses messages from an earlier incarnation of a member. From a later incarnation that is not a
// member yet, it accepts only the messages that any learner may send.
func checkIncarnation(m *Message, members *Membership) error {
	member, found := members.Member(m.From)
	switch {
	case !found || m.Incarnation == member.Incarnation:
		return nil
	case m.Incarnation < member.Incarnation: // rule: Incarnation
		return fmt.Errorf("%w: %w: %d of replica %d, which is in incarnation %d", ErrRefused, ErrIncarnation, m.Incarnation, m.From, member.Incarnation)
	case m.Epoch == members.Epoch && m.Kind < KindStartEpoch: // rule: WipedNeedsIncarnation
		return fmt.Errorf("%w: %w: replica %d is a member in incarnation %d, not in %d yet", ErrRefused, ErrUnknownPeer, m.From, member.Incarnation, m.Incarnation)
	default:
		return nil
	}
}

var errFirstEpoch = errors.New("epoch 0 is never announced")

// checkEpochMessage checks the messages that cross epochs, whose senders need not be members.
func checkEpochMessage(m *Message) error {
	switch {
	case m.From == m.To || m.From == 0:
		return fmt.Errorf("%w: from replica %d", ErrRefused, m.From)
	case m.Epoch > viewMax || m.View > viewMax:
		return fmt.Errorf("%w: epoch %d, view %d", ErrRefused, m.Epoch, m.View)
	case m.Kind != KindNewCommitted && len(m.Entries) > 0:
		return fmt.Errorf("%w: %v with entries", ErrRefused, m.Kind)
	}
	if m.Kind == KindStartEpoch {
		if announced, err := m.Membership.Decode(); err != nil || announced.Epoch == 0 {
			return fmt.Errorf("%w: STARTEPOCH of epoch %d: %w", ErrRefused, announced.Epoch, cmp.Or(err, errFirstEpoch))
		}
	}
	return checkEntries(m)
}

// checkRecovery checks the two messages of a recovery, given the primary of the message's view.
func checkRecovery(m *Message, primary ReplicaID) error {
	logged := m.Op != 0 || m.Commit != 0 || m.Hash != 0
	switch {
	case m.Kind != KindRecovery && m.Kind != KindRecoveryResponse:
		return nil
	case len(m.Entries) > 0:
		return fmt.Errorf("%w: %v with entries", ErrRefused, m.Kind)
	case m.Kind == KindRecovery && m.First == 0:
		return fmt.Errorf("%w: RECOVERY from op-number 0", ErrRefused)
	case m.Kind == KindRecovery:
		return nil
	case m.LastNormalView != m.View:
		return fmt.Errorf("%w: RECOVERYRESPONSE of view %d by a member that is not normal in it", ErrRefused, m.View)
	case logged && m.From != primary: // rule: RecoveryPrimary
		return fmt.Errorf("%w: RECOVERYRESPONSE with a log from replica %d, which is not primary of view %d", ErrRefused, m.From, m.View)
	case m.Commit > m.Op:
		return fmt.Errorf("%w: RECOVERYRESPONSE with commit-number %d above op-number %d", ErrRefused, m.Commit, m.Op)
	}
	return nil
}

// checkEntries verifies a suffix by its own hashes.
func checkEntries(m *Message) error {
	previous := m.PreviousHash
	for i := range m.Entries {
		e := &m.Entries[i]
		switch {
		case e.Op != m.First+OpNumber(i) || e.Op == 0:
			return fmt.Errorf("%w: entry %d where %d was expected", ErrRefused, e.Op, m.First+OpNumber(i))
		case e.View > m.View && m.Kind != KindNewCommitted || e.View == 0 || e.View > viewMax:
			return fmt.Errorf("%w: entry %d of view %d in a message of view %d", ErrRefused, e.Op, e.View, m.View)
		case !e.Follows(previous):
			return fmt.Errorf("%w: entry %d does not link to the previous entry", ErrRefused, e.Op)
		}
		if e.Kind == EntryReconfiguration {
			if _, err := membershipAfter(e); err != nil {
				return fmt.Errorf("%w: entry %d: %w", ErrRefused, e.Op, err)
			}
		}
		previous = e.Hash
	}
	last := len(m.Entries) - 1
	switch {
	case last < 0 || m.Kind == KindNewState:
		return nil
	case m.Kind == KindNewCommitted && m.Entries[last].Op > m.Commit:
		// A learner would store entries not known to be committed, and could not restart with them.
		return fmt.Errorf("%w: entry %d above commit-number %d", ErrRefused, m.Entries[last].Op, m.Commit)
	case m.Kind != KindNewCommitted && m.Entries[last].Op > m.Op:
		return fmt.Errorf("%w: entry %d above op-number %d", ErrRefused, m.Entries[last].Op, m.Op)
	}
	return nil
}

// checkInvariants stops the replica if its state is inconsistent. It costs a few comparisons and runs after every step,
// in production too.
func (r *Replica) checkInvariants() {
	switch {
	case r.failure != nil:
	case r.lastNormalView > r.view:
		r.fail("last-normal-view %d above view %d", r.lastNormalView, r.view)
	case r.applied > r.commit || r.commit > r.log.last():
		r.fail("applied %d, commit %d and op-number %d are out of order", r.applied, r.commit, r.log.last())
	case r.log.base.Op > r.checkpoint.Op:
		r.fail("the log begins above op-number %d, the checkpoint is at %d", r.log.base.Op, r.checkpoint.Op)
	case r.status == StatusNormal && r.view != r.lastNormalView:
		r.fail("normal in view %d with last-normal-view %d", r.view, r.lastNormalView)
	case r.primary != nil && (r.status != StatusNormal || r.active.primaryOf(r.view) != r.config.Self):
		r.fail("acts as primary of view %d in status %v", r.view, r.status)
	case r.leads && r.primary == nil:
		r.fail("leads view %d without being its primary", r.view)
	case (r.status == StatusRecovering) != (r.recovery != nil):
		r.fail("in status %v, recovering %v", r.status, r.recovery != nil)
	case r.recovery != nil && (r.viewChange != nil || r.probe != nil || r.transfer != nil && r.transfer.kind != transferRecovery):
		r.fail("participates while recovering")
	case r.transfer != nil && r.transfer.kind == transferRecovery && r.recovery == nil:
		r.fail("fetches a log to recover in status %v", r.status)
	case r.status == StatusViewChange && r.viewChange == nil:
		r.fail("in a view change without its state")
	case !r.isMember && (r.status <= StatusRecovering || r.primary != nil):
		r.fail("in status %v, but not a member of epoch %d", r.status, r.membership.Epoch)
	case r.isMember && r.status > StatusStopped:
		r.fail("in status %v, but a member of epoch %d", r.status, r.membership.Epoch)
	}
}
