package vr

import (
	"context"
	"errors"
	"fmt"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr/core"
)

// errCancelled: the transfer was cancelled in time, because its caller's context had ended.
var errCancelled = errors.New("vr: the transfer was cancelled")

// handover is a pending call of TransferPrimary.
type handover struct {
	to   core.ReplicaID
	done chan error // buffered for the result
}

// handoverWork asks the event loop to start or cancel a handover.
type handoverWork struct {
	*handover
	cancel bool
}

// handoversMax bounds the requests in the mailbox.
const handoversMax = 64

func (m *mailbox) putHandover(work handoverWork) error {
	return m.put(func() error {
		// A cancellation is exempt from the limit: each caller sends at most one.
		if len(m.work.handovers) >= handoversMax && !work.cancel {
			return replication.ErrOverloaded
		}
		m.work.handovers = append(m.work.handovers, work)
		return nil
	})
}

// TransferPrimary implements replication.PrimaryTransferer.
func (r *Replica) TransferPrimary(ctx context.Context, to replication.ReplicaID) error {
	call := &handover{to: core.ReplicaID(to), done: make(chan error, 1)}
	if err := r.mailbox.putHandover(handoverWork{handover: call}); err != nil {
		return err
	}
	if err, ok := env.Receive(ctx, r.env, call.done); ok {
		return err
	}
	// If the mailbox is closed, there is no need to cancel: the event loop fails every caller when it ends.
	_ = r.mailbox.putHandover(handoverWork{handover: call, cancel: true})
	err, _ := env.Receive(context.Background(), r.env, call.done)
	if errors.Is(err, errCancelled) || errors.Is(err, replication.ErrOutcomeUnknown) {
		return fmt.Errorf("%w: %w", err, ctxerr.Cause(ctx))
	}
	return err
}

// handOver passes handover requests to the core, which handles one at a time.
func (l *eventLoop) handOver(calls []handoverWork) {
	for _, work := range calls {
		switch {
		case work.cancel && l.pendingHandover == work.handover:
			l.core.CancelHandover()
		case work.cancel: // already completed
		default:
			l.beginHandover(work.handover)
		}
	}
}

func (l *eventLoop) beginHandover(call *handover) {
	if err := l.core.HandOver(call.to); err != nil {
		l.counters.handovers[0].Add(1)
		call.done <- l.translate(err)
		return
	}
	l.options.Logger.Info("handing over", "group", l.options.Group, "replica", l.options.Self, "to", call.to)
	l.pendingHandover = call
}

// completeHandover reports the outcome to the caller.
func (l *eventLoop) completeHandover(ended *core.Handover) {
	l.options.Logger.Info("handover", "group", l.options.Group, "replica", l.options.Self, "outcome", ended.Outcome.String(), "to", ended.To,
		"view", ended.View)
	l.counters.handovers[ended.Outcome].Add(1)
	var err error
	switch ended.Outcome {
	case core.HandoverDone:
	case core.HandoverBehind:
		err = fmt.Errorf("%w: replica %d", replication.ErrBehind, ended.To)
	case core.HandoverCancelled:
		err = errCancelled
	case core.HandoverUnknown:
		err = replication.ErrOutcomeUnknown
	case core.HandoverOvertaken:
		err = l.notPrimary()
	}
	call := l.pendingHandover
	l.pendingHandover = nil
	call.done <- err
}

// handoverLabel returns an outcome as a label.
func handoverLabel(outcome core.HandoverOutcome) string {
	if outcome == 0 {
		return "refused"
	}
	return outcome.String()
}

// refuseHandovers fails the pending callers when the event loop ends. A handover that has started may still succeed.
func (l *eventLoop) refuseHandovers(rest []handoverWork, refusal error) {
	if l.pendingHandover != nil {
		l.pendingHandover.done <- fmt.Errorf("%w: %w", replication.ErrOutcomeUnknown, refusal)
		l.pendingHandover = nil
	}
	for _, work := range rest {
		if !work.cancel {
			work.done <- refusal
		}
	}
}
