package core

import "slices"

// probing is a replica's question to the others whether they have lost the primary too. It must be answered before a
// replica's own time-out may start a view change. Otherwise a replica that was cut off would return with a much later
// view, and interrupt a working group. Probes are not in the paper (docs/DIVERGENCE.md).
type probing struct {
	nonce uint64
	// earlier are the nonces of the questions before it, the latest first, until one is answered.
	earlier []uint64
	agreed  map[ReplicaID]bool
	// age and resend count ticks. Agreement with a question expires with the question: two replicas that lost the
	// primary for a moment, at different times, must not add up hours later.
	age, resend int
}

// earlierMax bounds by how many questions an answer may be late.
const earlierMax = 8

// tickProbe sends the question when the time-out is over, and repeats it if it is not answered.
func (r *Replica) tickProbe() {
	if r.primary != nil && !r.primary.deaf || r.elapsed < r.timeout || r.grants() {
		return
	}
	if r.probe != nil {
		r.probe.age++
		r.probe.resend++
	}
	switch {
	case r.probe == nil || r.probe.age >= r.timeoutMin():
		var earlier []uint64
		if p := r.probe; p != nil {
			earlier = append([]uint64{p.nonce}, p.earlier[:min(len(p.earlier), earlierMax-1)]...)
		}
		r.probe = &probing{nonce: r.config.Rand(), earlier: earlier, agreed: map[ReplicaID]bool{r.config.Self: true}}
		r.raiseView()
	case r.probe.resend < r.config.ResendTicks:
		return
	}
	if r.probe != nil {
		r.probe.resend = 0
		r.sendProbe()
	}
}

func (r *Replica) sendProbe() {
	for _, to := range r.others {
		if !r.probe.agreed[to] {
			r.send(to, Message{Kind: KindProbe, Nonce: r.probe.nonce})
		}
	}
}

// lost reports whether this replica has lost its primary, or its view change does not succeed.
func (r *Replica) lost() bool { return r.lostFor(r.timeoutMin()) }

func (r *Replica) lostFor(ticks int) bool {
	switch {
	case r.primary != nil:
		return r.primary.deaf
	case r.view == 0:
		return true
	default:
		return r.elapsed >= ticks && !r.grants()
	}
}

// onProbe agrees if this replica has lost the primary of that view or an earlier one.
func (r *Replica) onProbe(m *Message) {
	agree := m.View >= r.view && r.lost()
	r.send(m.From, Message{Kind: KindProbeOK, Nonce: m.Nonce, Agree: agree})
}

// onProbeOK counts the replicas that agree with the open question.
func (r *Replica) onProbeOK(m *Message) {
	r.pace.probeAnswered(m)
	if r.probe != nil && slices.Contains(r.probe.earlier, m.Nonce) {
		r.probe.earlier = nil
		r.pace.lengthen(r.pace.slower + 1) // answers take longer than this replica waits
	}
	if r.probe == nil || m.Nonce != r.probe.nonce || !m.Agree || m.View > r.view {
		return
	}
	r.probe.agreed[m.From] = true
	r.raiseView()
}

// raiseView starts the next view once a majority has lost the primary of this one.
func (r *Replica) raiseView() {
	if len(r.probe.agreed) >= r.quorum { // rule: Probe (true)
		next := r.view + 1
		if r.view == 0 {
			next = max(next, r.config.FirstView)
		}
		if r.status == StatusNormal {
			r.pace.lost, r.pace.asked = r.primaryOf(r.view), append(r.probe.earlier, r.probe.nonce)
		}
		r.becomeViewChange(next)
	}
}
