// Package vrtap connects a replica of package vr to a trace.Probe. It is separate from package trace, which must not depend on a
// backend.
package vrtap

import (
	"github.com/viewline/viewline/internal/parts/trace"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// Hook returns the function for vr.Options.Trace, or nil if p is nil.
func Hook(p *trace.Probe) func(vr.TraceEvent) {
	if p == nil {
		return nil
	}
	return func(e vr.TraceEvent) {
		switch e.Kind {
		case vr.TraceSent, vr.TraceReceived:
			if p.Active() {
				p.Message(message(p, e.Message, e.Kind == vr.TraceSent))
			}
		case vr.TraceOp, vr.TraceCommit, vr.TraceCheckpoint:
			if s := &e.State; p.Active() {
				p.Progress(uint64(s.View), uint64(s.Op), uint64(s.Commit), uint64(s.Checkpoint.Op))
			}
		case vr.TraceEpoch, vr.TraceView, vr.TraceStatus, vr.TraceTransfer, vr.TraceStopped:
			p.Change(state(&e))
		default:
		}
	}
}

func message(p *trace.Probe, m *core.Message, sent bool) trace.Message {
	described := trace.Message{
		Type: m.Kind.String(), Sent: sent, From: uint32(m.From), To: uint32(m.To), View: uint64(m.View), Op: uint64(m.Op), Commit: uint64(m.Commit),
	}
	if len(m.Entries) > 0 {
		described.FirstOp, described.Op = uint64(m.Entries[0].Op), uint64(m.Entries[len(m.Entries)-1].Op)
	}
	for i := range m.Entries {
		described.Bytes += len(m.Entries[i].Payload)
	}
	switch m.Kind {
	case core.KindPrepare, core.KindCommit:
		described.Heartbeat = p.Repeats(described.From, described.To, described.Commit) && m.Kind == core.KindCommit
	case core.KindCommitOK:
		described.Heartbeat = true
	default:
	}
	return described
}

func state(e *vr.TraceEvent) trace.ReplicaState {
	s := &e.State
	state := trace.ReplicaState{
		Status: s.Status.String(), Epoch: uint64(s.Epoch), View: uint64(s.View), Primary: uint32(s.Primary), Op: uint64(s.Op),
		Commit: uint64(s.Commit), Checkpoint: uint64(s.Checkpoint.Op), Reason: sentence(e.Reason),
	}
	switch {
	case e.Kind == vr.TraceStopped:
		state.Status = core.StatusStopped.String()
	case s.Transferring && s.Status != core.StatusRecovering:
		state.Status = "transferring"
	}
	for _, member := range s.Members {
		state.Members = append(state.Members, uint32(member))
	}
	return state
}

// sentence explains a vr.TraceEvent.Reason.
func sentence(reason string) string {
	switch reason {
	case "primary_lost":
		return "A majority lost contact with the primary, or the previous view change timed out."
	case "higher_view":
		return "Another replica was already in this view."
	case "restart":
		return "The replica was the primary when it restarted, so it left that view."
	case "overtaken":
		return "A checkpoint from another replica showed that this primary had been replaced."
	case "handover":
		return "The primary handed over its role."
	case "first_view":
		return "This is the replica's first view."
	case "epoch":
		return "The members changed, which starts a new view."
	default:
		return ""
	}
}
