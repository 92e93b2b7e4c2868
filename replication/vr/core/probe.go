package core

import "slices"

// probeState is the state of a probe, which asks the other replicas whether they have lost contact with the primary
// too. Like Raft's pre-vote, it must succeed before a timeout may start a view change. Otherwise a partitioned replica
// would return with a much later view and disrupt a working group. Probes are not in the paper (docs/PAPER.md).
type probeState struct {
	nonce uint64
	// earlier are the nonces of previous probes, latest first. They are kept until one gets a response.
	earlier []uint64
	agreed  map[ReplicaID]bool
	// age and resend count ticks. Votes expire with their probe, so that brief losses of contact at different times do
	// not add up to a majority.
	age, resend int
}

// probeHistoryMax bounds probeState.earlier.
const probeHistoryMax = 8

// tickProbe starts a probe after a timeout, and resends it until it expires.
func (r *Replica) tickProbe() {
	if r.primary != nil && !r.primary.steppedDown || r.elapsed < r.timeout || r.grants() {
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
			earlier = append([]uint64{p.nonce}, p.earlier[:min(len(p.earlier), probeHistoryMax-1)]...)
		}
		r.probe = &probeState{nonce: r.config.Rand(), earlier: earlier, agreed: map[ReplicaID]bool{r.config.Self: true}}
		r.maybeStartViewChange()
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

// primaryLost reports whether this replica has lost contact with its primary, or its view change has stalled.
func (r *Replica) primaryLost() bool { return r.primaryLostFor(r.timeoutMin()) }

func (r *Replica) primaryLostFor(ticks int) bool {
	switch {
	case r.primary != nil:
		return r.primary.steppedDown
	case r.view == 0:
		return true
	default:
		return r.elapsed >= ticks && !r.grants()
	}
}

// onProbe agrees if this replica has lost contact with the primary of the probe's view or an earlier one.
func (r *Replica) onProbe(m *Message) {
	agree := m.View >= r.view && r.primaryLost()
	r.send(m.From, Message{Kind: KindProbeOK, Nonce: m.Nonce, Agree: agree})
}

// onProbeOK counts the votes for the current probe.
func (r *Replica) onProbeOK(m *Message) {
	r.backoff.onProbeOK(m)
	if r.probe != nil && slices.Contains(r.probe.earlier, m.Nonce) {
		r.probe.earlier = nil
		r.backoff.raiseTo(r.backoff.doublings + 1) // responses take longer than the timeout
	}
	if r.probe == nil || m.Nonce != r.probe.nonce || !m.Agree || m.View > r.view {
		return
	}
	r.probe.agreed[m.From] = true
	r.maybeStartViewChange()
}

// maybeStartViewChange moves to the next view once a majority has lost contact with the primary.
func (r *Replica) maybeStartViewChange() {
	if len(r.probe.agreed) >= r.quorum { // rule: Probe (true)
		next := r.view + 1
		if r.view == 0 {
			next = max(next, r.config.FirstView)
		}
		if r.status == StatusNormal {
			r.backoff.suspect, r.backoff.probeNonces = r.primaryOf(r.view), append(r.probe.earlier, r.probe.nonce)
		}
		r.becomeViewChange(next)
	}
}
