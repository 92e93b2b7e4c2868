package vr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr/core"
)

// reconfiguration is a pending call of Reconfigure.
type reconfiguration struct {
	change replication.Change
	report replication.Report // the primary's report at the time of the proposal
	// done receives the result, preceded by a notification if the change is proposed. It buffers both.
	done chan reconfigurationResult
}

// reconfigurationResult is the result of a call of Reconfigure.
type reconfigurationResult struct {
	report   replication.Report
	err      error
	proposed bool
}

// reconfigurationsMax bounds the requests in the mailbox.
const reconfigurationsMax = 64

func (m *mailbox) putReconfiguration(call *reconfiguration) error {
	return m.put(func() error {
		if len(m.work.reconfigurations) >= reconfigurationsMax {
			return replication.ErrOverloaded
		}
		m.work.reconfigurations = append(m.work.reconfigurations, call)
		return nil
	})
}

// withdraw removes a request that the event loop has not taken yet, and reports whether it could.
func (m *mailbox) withdraw(call *reconfiguration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	at := slices.Index(m.work.reconfigurations, call)
	if at >= 0 {
		m.work.reconfigurations = slices.Delete(m.work.reconfigurations, at, at+1)
	}
	return at >= 0
}

// Reconfigure implements replication.Reconfigurer.
func (r *Replica) Reconfigure(ctx context.Context, change replication.Change) (replication.Report, error) {
	call := &reconfiguration{change: change, done: make(chan reconfigurationResult, 2)}
	call.change.Members = slices.Clone(change.Members)
	if err := ctxerr.Cause(ctx); err != nil {
		return replication.Report{}, err
	}
	if err := r.mailbox.putReconfiguration(call); err != nil {
		return replication.Report{}, err
	}
	result, ok := env.Receive(ctx, r.env, call.done)
	if !ok && r.mailbox.withdraw(call) {
		return replication.Report{}, ctxerr.Cause(ctx)
	}
	if !ok {
		// The event loop has taken the request, and will soon report whether it proposed the change.
		result, _ = env.Receive(context.Background(), r.env, call.done)
	}
	if result.proposed {
		if result, ok = env.Receive(ctx, r.env, call.done); !ok {
			return replication.Report{}, fmt.Errorf("%w: %w", replication.ErrOutcomeUnknown, ctxerr.Cause(ctx))
		}
	}
	return result.report, result.err
}

// Membership implements replication.Reconfigurer.
func (r *Replica) Membership() replication.Membership {
	r.mu.Lock()
	defer r.mu.Unlock()
	membership := r.membership
	membership.Members = slices.Clone(membership.Members)
	return membership
}

// reconfigure passes requests on to the core, which handles one reconfiguration at a time.
func (l *eventLoop) reconfigure(calls []*reconfiguration) {
	for _, work := range calls {
		report, err := l.proposeChange(&work.change)
		work.report = report
		switch {
		case err != nil && !work.change.DryRun:
			l.counters.reconfigurations[0].Add(1)
			fallthrough
		case work.change.DryRun:
			work.done <- reconfigurationResult{report: report, err: err}
		default:
			l.options.Logger.Info("reconfiguring", "group", l.options.Group, "replica", l.options.Self, "epoch", report.Epoch,
				"members", replication.Membership{Members: work.change.Members}.IDs())
			l.pendingReconfiguration = work
			work.done <- reconfigurationResult{proposed: true}
		}
	}
}

// proposeChange has the core check a change, and propose it unless it is a dry run.
func (l *eventLoop) proposeChange(change *replication.Change) (replication.Report, error) {
	epoch := l.core.Membership().Epoch + 1
	if change.Epoch != 0 {
		if err := l.core.ExpectNext(core.EpochNumber(change.Epoch)); err != nil {
			return replication.Report{}, l.translate(err)
		}
	}
	members := coreMembers(change.Members)
	last := l.core.Status().Op
	found, err := l.core.Reconfigure(members, change.DryRun)
	report := replication.Report{Epoch: uint64(epoch)}
	for i := range found {
		report.Replicas = append(report.Replicas, l.describe(&found[i], members, last))
	}
	if err != nil {
		err = l.translate(err)
	}
	return report, err
}

// describe makes one row of a report. last is the end of the primary's log.
func (l *eventLoop) describe(found *core.MemberReport, next []core.Member, last core.OpNumber) replication.ReplicaReport {
	row := replication.ReplicaReport{
		Was: found.Was, Will: found.Will,
		Heard: found.Heard, Op: replication.OpNumber(found.Op), Lag: uint64(last - min(found.Op, last)), Ready: found.Ready,
	}
	for _, member := range slices.Concat(l.core.Membership().Members, next) { // next, for a future member
		if member.ID == found.ID {
			row.Member = describeMember(member)
		}
	}
	return row
}

// completeReconfiguration reports the outcome to the caller.
func (l *eventLoop) completeReconfiguration(ended *core.Reconfiguration) {
	l.options.Logger.Info("reconfiguration", "group", l.options.Group, "replica", l.options.Self, "outcome", ended.Outcome.String(), "epoch", ended.Epoch)
	l.counters.reconfigurations[ended.Outcome].Add(1)
	var err error
	switch ended.Outcome {
	case core.ReconfigurationDone:
	case core.ReconfigurationOvertaken:
		err = l.notPrimary()
	case core.ReconfigurationUnknown:
		err = fmt.Errorf("%w: %w", replication.ErrOutcomeUnknown, errors.Join(errDropped, l.core.Failure()))
	}
	call := l.pendingReconfiguration
	l.pendingReconfiguration = nil
	call.done <- reconfigurationResult{report: call.report, err: err}
}

// recordEpoch logs and counts the start of an epoch.
func (l *eventLoop) recordEpoch(membership *core.Membership) {
	status := l.core.Status()
	l.options.Logger.Info("epoch", "group", l.options.Group, "replica", l.options.Self, "epoch", membership.Epoch, "members", membership.IDs(),
		"op", membership.Op, "status", status.Status.String())
	l.counters.epochsEntered.Add(1)
}

// reconfigurationLabel returns an outcome as a label.
func reconfigurationLabel(outcome core.ReconfigurationOutcome) string {
	if outcome == 0 {
		return "refused"
	}
	return outcome.String()
}

// refuseReconfigurations fails the pending callers when the event loop ends. A proposed change may still happen.
func (l *eventLoop) refuseReconfigurations(rest []*reconfiguration, refusal error) {
	if l.pendingReconfiguration != nil {
		err := fmt.Errorf("%w: %w", replication.ErrOutcomeUnknown, refusal)
		l.pendingReconfiguration.done <- reconfigurationResult{report: l.pendingReconfiguration.report, err: err}
		l.pendingReconfiguration = nil
	}
	for _, work := range rest {
		work.done <- reconfigurationResult{err: refusal}
	}
}

// coreMembers converts a change's members to the core's type, in ascending order.
func coreMembers(members []replication.Member) []core.Member {
	translated := make([]core.Member, len(members))
	for i, member := range members {
		translated[i] = core.Member{
			ID: core.ReplicaID(member.ID), Incarnation: member.Incarnation, Witness: member.Witness, Address: member.Address,
		}
	}
	slices.SortStableFunc(translated, func(a, b core.Member) int { return cmp.Compare(a.ID, b.ID) })
	return translated
}

// describeMembership converts the core's membership to that of package replication.
func describeMembership(membership core.Membership) replication.Membership {
	described := replication.Membership{Epoch: uint64(membership.Epoch), LargestID: replication.ReplicaID(membership.LargestID)}
	for _, member := range membership.Members {
		described.Members = append(described.Members, describeMember(member))
	}
	return described
}

func describeMember(member core.Member) replication.Member {
	return replication.Member{
		ID: replication.ReplicaID(member.ID), Incarnation: member.Incarnation, Witness: member.Witness, Address: member.Address,
	}
}

// replicaIDs converts the core's ids to those of package replication.
func replicaIDs(ids []core.ReplicaID) []replication.ReplicaID {
	translated := make([]replication.ReplicaID, len(ids))
	for i, id := range ids {
		translated[i] = replication.ReplicaID(id)
	}
	return translated
}
