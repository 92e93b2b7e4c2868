package core

import "slices"

// The configured timeouts suit normal conditions. With slower links or disks no replica could ever lead, because every
// primary would be suspected before its first message arrived. So the timeouts adapt. A view change that needs several
// attempts, or a response that arrives too late, makes them up to eight times longer. They shrink again after a period
// in which shorter timeouts would have sufficed.
//
// A response that arrives after its absence has ended a view also counts as late: the suspected replica was slow, not
// down. Otherwise every view would end in the same way for as long as the disks are slow.

// timeoutDoublingsMax bounds how often the timeouts are doubled.
const timeoutDoublingsMax = 3

// backoffDecayTimeouts is for how many times ViewChangeTicksMax nothing may be late before the timeouts are halved.
const backoffDecayTimeouts = 16

// timeoutBackoff adapts the view-change timeouts to the latency of links and disks.
type timeoutBackoff struct {
	doublings int // how often the timeouts are doubled
	ticks     int // since doublings changed, or since a message was late

	// suspect is the primary whose view this replica ended after a timeout, and probeNonces identify the probes that it
	// had not answered. abandonedView is the last view in which this replica stepped down for lack of a quorum.
	suspect       ReplicaID
	probeNonces   []uint64
	abandonedView ViewNumber
}

// onProbeOK lengthens the timeouts if a suspected primary responds to a probe after the view has changed.
func (p *timeoutBackoff) onProbeOK(m *Message) {
	if m.From == p.suspect && slices.Contains(p.probeNonces, m.Nonce) {
		p.suspect, p.probeNonces = 0, nil
		p.raiseTo(p.doublings + 1)
	}
}

// onCommitOK lengthens the timeouts if a backup responds after this primary has stepped down.
func (p *timeoutBackoff) onCommitOK(m *Message) {
	if p.abandonedView > 0 && m.View == p.abandonedView && !m.Agree {
		p.abandonedView = 0
		p.raiseTo(p.doublings + 1)
	}
}

// raiseTo raises the number of doublings, up to timeoutDoublingsMax.
func (p *timeoutBackoff) raiseTo(doublings int) {
	if doublings = min(doublings, timeoutDoublingsMax); doublings > p.doublings {
		p.doublings, p.ticks = doublings, 0
	}
}

// timeoutDoublings returns how often the timeouts are currently doubled, failed view changes included.
func (r *Replica) timeoutDoublings() int {
	return max(r.backoff.doublings, min(r.attempts-1, timeoutDoublingsMax))
}

// timeoutMin returns the minimum number of ticks without a message after which a replica is suspected.
func (r *Replica) timeoutMin() int { return r.config.ViewChangeTicksMin << r.timeoutDoublings() }

// resetAttempts records that the present view works.
func (r *Replica) resetAttempts() {
	r.backoff.raiseTo(r.attempts - 1)
	r.attempts = 0
}

// tickBackoff halves the timeouts after a period in which no gap between messages came close to the halved timeout.
// Close means more than halfway from the heartbeat interval to that timeout. silent is the current gap, in ticks.
func (r *Replica) tickBackoff(silent int) {
	p := &r.backoff
	if p.doublings == 0 {
		return
	}
	if shorter := r.config.ViewChangeTicksMin << (p.doublings - 1); 2*silent > shorter+r.config.HeartbeatTicks {
		p.ticks = 0
		return
	}
	if p.ticks++; p.ticks >= backoffDecayTimeouts*r.config.ViewChangeTicksMax {
		p.doublings, p.ticks = p.doublings-1, 0
	}
}
