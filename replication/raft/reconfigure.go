package raft

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/replication"
)

// outcomePoll is how often the outcome of a proposed epoch is checked.
const outcomePoll = 2 * time.Millisecond

// configurationWaitTimeouts is the number of ViewChangeTimeouts for which Reconfigure waits for the library's
// configuration after a change is committed.
const configurationWaitTimeouts = 4

// Reconfigure implements replication.Reconfigurer. One command in the log starts the epoch for all members.
// hashicorp/raft's configuration follows one server at a time (reconcile.go), and Reconfigure waits briefly for that.
func (r *Replica) Reconfigure(ctx context.Context, change replication.Change) (replication.Report, error) {
	report, outcome, err := r.reconfigure(ctx, change)
	if !change.DryRun {
		r.counters.reconfigurations[outcome].Add(1)
	}
	return report, err
}

func (r *Replica) reconfigure(ctx context.Context, change replication.Change) (replication.Report, changeOutcome, error) {
	if err := ctxerr.Cause(ctx); err != nil {
		return replication.Report{}, outcomeRefused, err
	}
	if err := r.beginCall(); err != nil {
		return replication.Report{}, outcomeRefused, err
	}
	defer r.running.Done()
	view := replication.ViewNumber(r.leading.Load())
	if err := r.checkLeading(view); err != nil {
		return replication.Report{}, outcomeRefused, err
	}
	begun := !change.DryRun && r.reconfiguring.CompareAndSwap(false, true)
	next, report, err := r.checkChange(change, begun)
	if err != nil || change.DryRun {
		if begun {
			r.reconfiguring.Store(false)
		}
		return report, outcomeRefused, err
	}
	r.options.Logger.Info("reconfiguring", "group", r.options.Group, "replica", r.options.Self, "epoch", next.Epoch, "members", next.IDs())
	result := make(chan error, 1)
	r.running.Go(func() {
		defer r.reconfiguring.Store(false)
		result <- r.proposeEpoch(view, next)
	})
	select {
	case err := <-result:
		if err == nil {
			r.awaitConfiguration(ctx, next)
		}
		return report, outcomeOf(err), err
	case <-ctx.Done():
		return report, outcomeUnknown, fmt.Errorf("%w: %w", replication.ErrOutcomeUnknown, ctxerr.Cause(ctx))
	}
}

// outcomeOf classifies the result of a change or transfer that was started.
func outcomeOf(err error) changeOutcome {
	switch {
	case err == nil:
		return outcomeDone
	case errors.Is(err, replication.ErrOutcomeUnknown):
		return outcomeUnknown
	default:
		return outcomeOvertaken
	}
}

// checkChange validates a change. begun means that this call has set reconfiguring, which excludes other changes.
func (r *Replica) checkChange(change replication.Change, begun bool) (*membership, replication.Report, error) {
	next, err := r.machine.members.Load().next(change)
	if err != nil {
		return nil, replication.Report{}, err
	}
	report := r.buildReport(next)
	r.invite(report)
	switch {
	case r.transferring.Load():
		err = replication.ErrTransferUnderWay
	case !begun && (!change.DryRun || r.reconfiguring.Load()):
		err = replication.ErrReconfiguring
	default:
		err = r.checkQuorum(next, report)
	}
	return next, report, err
}

// buildReport describes all current and next members, in ascending order.
func (r *Replica) buildReport(next *membership) replication.Report {
	present, last := r.machine.members.Load(), r.raft.LastIndex()
	checkpoint := r.options.Storage.snapshots.newestIndex()
	report := replication.Report{Epoch: next.Epoch}
	ids := append(next.IDs(), present.IDs()...)
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		row := replication.ReplicaReport{}
		was, isMember := present.member(id)
		will, stays := next.member(id)
		row.Member, row.Was, row.Will = was, isMember, stays
		if stays {
			row.Member = will
		}
		op := last
		row.Heard = id == r.options.Self
		if p := memberPeer(row.Member); p != r.options.self() {
			row.Heard = r.rpc.peers.heardWithin(p, r.options.ViewChangeTimeout)
			op = min(last, r.rpc.peers.match(p.server(), r.raft.CurrentTerm()))
		}
		row.Op, row.Lag = replication.OpNumber(op), last-op
		row.Ready = row.Heard && op >= checkpoint && (isMember && was.Incarnation == row.Incarnation || op > 0)
		report.Replicas = append(report.Replicas, row)
	}
	return report
}

// checkQuorum rejects a change that would leave the group without a caught-up quorum.
func (r *Replica) checkQuorum(next *membership, report replication.Report) error {
	present, ready := r.machine.members.Load(), 0
	for _, row := range report.Replicas {
		was, isMember := present.member(row.ID)
		raised := isMember && row.Will && row.Incarnation > was.Incarnation
		if raised && (memberPeer(was) == r.options.self() || r.rpc.peers.heardWithin(memberPeer(was), r.options.ViewChangeTimeout)) {
			return fmt.Errorf("%w: replica %d needs no new incarnation: its current incarnation is still running", replication.ErrNewcomer, row.ID)
		}
		if (!row.Was || raised) && !row.Ready {
			return fmt.Errorf("%w: replica %d (reachable: %v) lags by %d operations", replication.ErrNewcomer, row.ID, row.Heard, row.Lag)
		}
		if row.Will && row.Ready {
			ready++
		}
	}
	if ready < len(next.Members)/2+1 {
		return fmt.Errorf("%w: %d of %v are ready", replication.ErrQuorum, ready, next.IDs())
	}
	return nil
}

// proposeEpoch proposes an epoch, and waits until it is certain whether it has begun.
func (r *Replica) proposeEpoch(view replication.ViewNumber, next *membership) error {
	future := r.raft.ApplyLog(hraft.Log{Data: next.encode(), Extensions: extensionOf(extensionMembers, view)}, 0)
	err := future.Error()
	switch {
	case err == nil:
	case errors.Is(err, errHalted):
		return r.closedError() // nothing was written
	case errors.Is(err, hraft.ErrNotLeader):
		return r.notPrimary()
	case future.Index() == 0:
		return fmt.Errorf("%w: %w", replication.ErrOutcomeUnknown, err)
	default:
		return r.awaitEpochOutcome(future.Index(), uint64(view))
	}
	switch o, ok := future.Response().(applyResult); {
	case !ok:
		return fmt.Errorf("%w: not applied here", replication.ErrOutcomeUnknown)
	case o.failed != nil:
		return fmt.Errorf("%w: %w", replication.ErrOutcomeUnknown, o.failed)
	case !o.began:
		return r.notPrimary()
	default:
		return nil
	}
}

// awaitEpochOutcome determines whether a proposed epoch was committed, after its proposer has lost leadership. Only one
// entry is ever committed at an index, and its term identifies it.
func (r *Replica) awaitEpochOutcome(index, term uint64) error {
	poll := time.NewTicker(outcomePoll)
	defer poll.Stop()
	for {
		applied := r.machine.applied.Load() // read before members, which then include what is applied
		committed := max(r.raft.CommitIndex(), r.options.Storage.snapshots.newestIndex())
		other := applied >= index
		var entry hraft.Log
		if !other && committed >= index && r.guard.GetLog(index, &entry) == nil {
			other = entry.Term != term
		}
		switch members := r.machine.members.Load(); {
		case members.index == index && members.term == term:
			return nil
		case r.stopErr() != nil: // the guard may have returned a fake entry
		case other, members.index > index:
			return r.notPrimary()
		}
		select {
		case <-poll.C:
		case <-r.stopping:
			return fmt.Errorf("%w: %w", replication.ErrOutcomeUnknown, r.closedError())
		}
	}
}

// awaitConfiguration waits, for a limited time, until the library's voters are the new members. From then on the group
// has the fault tolerance of the new membership.
func (r *Replica) awaitConfiguration(ctx context.Context, next *membership) {
	poll := time.NewTicker(outcomePoll)
	defer poll.Stop()
	deadline := time.NewTimer(configurationWaitTimeouts * r.options.ViewChangeTimeout)
	defer deadline.Stop()
	for !votersAre(next, r.raft.GetConfiguration().Configuration()) && r.raft.State() == hraft.Leader {
		select {
		case <-poll.C:
		case <-deadline.C:
			return
		case <-ctx.Done():
			return
		case <-r.stopping:
			return
		}
	}
}
