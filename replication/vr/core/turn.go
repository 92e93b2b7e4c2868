package core

import "slices"

// In is the input that has arrived since the last call of Process.
type In struct {
	// Now is the host's clock reading, as for SetTime. 0 keeps the previous reading.
	Now uint64
	// Written is the total number of deferred Readies that have become durable.
	Written uint64
	// Messages come from other replicas. Stepped, if set, is called after each message with the protocol state before
	// it and the error of Step.
	Messages []Message
	Stepped  func(m *Message, before Standing, err error)
	// Ticked means that one unit of time has passed.
	Ticked bool
	// Calls, if set, makes the driver's queued calls, such as Propose and ReadBarrier.
	Calls func()
}

// Process runs one event-loop step: it consumes the input, and reports whether it has produced a Ready. If so, the
// driver handles the Ready and calls Process again with the same out. If not, the driver waits for more input, and may
// call the replica's other methods meanwhile.
//
// All messages of such a Ready may be sent before its write. Messages that must wait for the write come in a second
// Ready: the first has More set, and the call that returns the second ignores its input.
//
// The tick is handled after the messages, so a heartbeat that arrived during a long write prevents a timeout. Calls
// come last, so that all proposals form one batch.
func (r *Replica) Turn(in *In, out *Ready) bool {
	if r.hasSecondReady {
		*out, r.secondReady, r.hasSecondReady = r.secondReady, Ready{}, false
		return true
	}
	if r.readyPending {
		if out.Deferrable {
			r.Defer()
		} else {
			r.Advance()
		}
		*out = Ready{}
	}
	r.Durable(in.Written)
	if in.Now > 0 {
		r.SetTime(in.Now)
	}
	for i := range in.Messages {
		before := r.Standing()
		err := r.Step(in.Messages[i])
		if in.Stepped != nil {
			in.Stepped(&in.Messages[i], before, err)
		}
	}
	if in.Ticked {
		r.Tick()
	}
	if in.Calls != nil {
		in.Calls()
	}
	if !r.HasReady() {
		return false
	}
	if *out = r.Ready(); hasPromise(out.Messages) && (out.MustSync || !out.Batch().Empty()) {
		r.splitReady(out)
	}
	return true
}

// splitReady moves everything that must wait for the Ready's write into a second Ready.
func (r *Replica) splitReady(out *Ready) {
	var early []Outgoing
	r.secondReady, r.hasSecondReady = *out, true
	r.secondReady.Messages = slices.DeleteFunc(out.Messages, func(m Outgoing) bool {
		if m.BeforePersist {
			early = append(early, m)
		}
		return m.BeforePersist
	})
	r.secondReady.HardState, r.secondReady.Truncate, r.secondReady.Entries, r.secondReady.TruncateBelow, r.secondReady.Replace, r.secondReady.MustSync = nil, false, nil, 0, nil, false
	r.secondReady.Contacts, r.secondReady.StaleReads = nil, nil
	*out = Ready{
		HardState: out.HardState, Truncate: out.Truncate, TruncateAbove: out.TruncateAbove, Entries: out.Entries, TruncateBelow: out.TruncateBelow,
		Replace: out.Replace, MustSync: out.MustSync, Contacts: out.Contacts, StaleReads: out.StaleReads, Messages: early, More: true,
	}
}
