package vr

import (
	"errors"
	"fmt"

	"github.com/viewline/viewline/internal/base/enum"
	"github.com/viewline/viewline/replication/vr/core"
)

// TraceKind is the kind of a TraceEvent.
type TraceKind uint8

// The kinds of events. Those from TraceStatus to TraceEpoch report that one field of State has changed.
const (
	// TraceReceived: the replica handles Message.
	TraceReceived TraceKind = iota + 1
	// TraceRefused: Message, which was just received, is not one that a correct member sends; Err says why.
	TraceRefused
	// TraceSent: Message is given to the transport.
	TraceSent
	// TraceDurable: the storage has everything up to Durable, and the view. A primary's log may extend beyond that.
	TraceDurable
	// TraceStatus: State.Status. The first such event has the status in which the replica started.
	TraceStatus
	// TraceView: State.View and State.Primary.
	TraceView
	// TraceOp: State.Op, the end of the log. It decreases when a new view's log replaces uncommitted entries.
	TraceOp
	// TraceCommit: State.Commit.
	TraceCommit
	// TraceApplied: State.Applied.
	TraceApplied
	// TraceCheckpoint: State.Checkpoint, the newest durable one, written here or fetched.
	TraceCheckpoint
	// TraceTransfer: State.Transferring, whether a state transfer is in progress.
	TraceTransfer
	// TraceLeading: State.Leading.
	TraceLeading
	// TraceEpoch: State.Epoch and State.Members; the replica has entered an epoch.
	TraceEpoch
	// TraceFetch: a checkpoint of at least Checkpoint.Op is being fetched from From.
	TraceFetch
	// TraceFetched: Checkpoint was fetched and is durable.
	TraceFetched
	// TraceFetchFailed: the fetch failed; Err says why.
	TraceFetchFailed
	// TraceStopped: the replica has stopped permanently; Err says why.
	TraceStopped
)

// String returns the kind's name.
func (k TraceKind) String() string {
	names := [...]string{
		"", "received", "refused", "sent", "durable", "status", "view", "op", "commit", "applied", "checkpoint", "transfer", "leading",
		"epoch", "fetch", "fetched", "fetch-failed", "stopped",
	}
	return enum.Name(k, names[:], "trace %d")
}

// TraceEvent is one thing that a replica did. Messages that arrive together are handled one by one, so the events of
// a replica are in the order of cause and effect.
type TraceEvent struct {
	Kind TraceKind
	// Message is set for TraceReceived, TraceRefused and TraceSent. It must not be changed, and is valid only until
	// the function returns; the payloads of its entries never change and may be kept.
	Message *core.Message
	// State is the replica's state at the time of the event.
	State core.ReplicaStatus
	// Reason says why the view has changed, in the events of that change. It is a label of the view_changes counter, such as
	// primary_lost.
	Reason string
	// Durable is set for TraceDurable.
	Durable core.OpNumber
	// From and Checkpoint are set for events about fetching a checkpoint.
	From       core.ReplicaID
	Checkpoint core.CheckpointMeta
	// Err is set for TraceRefused, TraceFetchFailed and TraceStopped.
	Err error
}

// traceMessage reports an event about a message. It is on the hot path, and costs one comparison without a Trace
// function.
func (l *eventLoop) traceMessage(kind TraceKind, m *core.Message, err error) {
	if l.options.Trace != nil {
		l.trace(TraceEvent{Kind: kind, Message: m, Err: err})
	}
}

// trace reports an event, if there is a Trace function.
func (l *eventLoop) trace(event TraceEvent) {
	if l.options.Trace != nil {
		event.State = l.observed
		l.options.Trace(event)
	}
}

// stepped counts and traces the effects of a message. before is the protocol state before it.
func (l *eventLoop) stepped(m *core.Message, before core.ProtocolState, err error) {
	l.traceMessage(TraceReceived, m, nil)
	switch {
	case err != nil && !errors.Is(err, core.ErrStopped):
		l.refuse(m.From, err)
		l.traceMessage(TraceRefused, m, err)
	case err == nil && m.Kind < core.KindStartEpoch && m.Epoch != before.Epoch:
		// The core has ignored the message, apart from exchanging epoch notifications.
		l.refuse(m.From, fmt.Errorf("%w: %d, but this replica was in epoch %d", errEpoch, m.Epoch, before.Epoch))
	}
	if err != nil {
		return
	}
	if commit := uint64(m.Commit); commit > l.counters.commitHeard.Load() {
		l.counters.commitHeard.Store(commit) // only the event loop writes it
	}
	if m.Kind == core.KindNewState {
		l.counters.transferEntries.Add(uint64(len(m.Entries)))
	}
	l.observe(reasonForMessage(m.Kind))
}

// observe counts and traces how the core's state has changed since the last call. why is the reason for a change of
// view.
func (l *eventLoop) observe(why viewChangeReason) {
	before, now := l.observed, l.core.Status()
	l.observed = now
	if now.View != before.View {
		switch {
		case now.Epoch != before.Epoch:
			why = newEpoch
		case before.View == 0 && why != higherView:
			why = firstView
		case now.Successor != 0 && before.Successor == 0:
			why = handedOver
		}
		l.counters.viewChanges[why].Add(1)
	}
	if now.Transferring && !before.Transferring {
		l.counters.transfersBegun.Add(1)
	} else if before.Transferring && !now.Transferring {
		l.counters.transfersEnded.Add(1)
	}
	if l.options.Trace != nil {
		l.traceChanges(&before, &now, why)
	}
}

func (l *eventLoop) traceChanges(before, now *core.ReplicaStatus, why viewChangeReason) {
	reason := ""
	if now.View != before.View {
		reason = why.String()
	}
	for _, part := range []struct {
		kind    TraceKind
		changed bool
	}{
		{TraceEpoch, now.Epoch != before.Epoch},
		{TraceView, now.View != before.View},
		{TraceStatus, now.Status != before.Status},
		{TraceOp, now.Op != before.Op},
		{TraceCommit, now.Commit != before.Commit},
		{TraceApplied, now.Applied != before.Applied},
		{TraceCheckpoint, now.Checkpoint != before.Checkpoint},
		{TraceTransfer, now.Transferring != before.Transferring},
		{TraceLeading, now.Leading != before.Leading},
	} {
		if part.changed {
			l.trace(TraceEvent{Kind: part.kind, Reason: reason})
		}
	}
}
