package core

// A lease lets a primary serve reads without contacting other replicas. The paper only sketches leases, in section 6.3
// (docs/PAPER.md).
//
// A backup grants a lease in its response to a COMMIT. It promises to join no view change for some time after it
// received the COMMIT. The primary measures from when it sent the COMMIT, and subtracts a margin for clock drift.
//
// A later view needs f+1 replicas that have left the earlier views. Since f backups have granted the lease, those f+1
// include either one of these backups, whose promise and hence the lease has expired, or the primary, which has dropped
// the lease. A later view therefore acknowledges nothing while the lease is valid. For the same reason, a backup joins
// a later view at once if that view has already started.

// leaseGrant is a backup's promise to stay in a view until a time. The zero value promises nothing.
type leaseGrant struct {
	view  ViewNumber
	until uint64
	// awaited is the latest view change that a grant has delayed.
	awaited ViewNumber
}

// extend promises to stay in a view until the given time. It refuses if a view change is already waiting, which
// renewals could otherwise delay forever.
func (g *leaseGrant) extend(view ViewNumber, until uint64) bool {
	if g.awaited > view {
		return false
	}
	g.view, g.until = view, max(g.until, until)
	return true
}

// binds reports whether the grant keeps the replica in a view.
func (g *leaseGrant) binds(view ViewNumber, now uint64) bool {
	return view > 0 && g.view == view && now < g.until
}

// awaitedAfter returns the delayed view change if it is later than the given view, and otherwise 0.
func (g *leaseGrant) awaitedAfter(view ViewNumber) ViewNumber {
	if g.awaited > view {
		return g.awaited
	}
	return 0
}

// primaryLease is a primary's lease and its pending requests for renewal. The zero value is no lease.
type primaryLease struct {
	view     ViewNumber
	until    uint64
	requests []leaseRequest // oldest first
}

// leaseRequest is a round that requested a lease, and the time when it was sent.
type leaseRequest struct{ round, sent uint64 }

// leaseRequestsMax bounds the pending requests. A primary without a lease may start a round for every few reads.
// Keeping the oldest requests is enough, because a grant in a later round also covers an earlier one.
const leaseRequestsMax = 16

// request records a round that requests a lease, and forgets the requests whose lease would have expired.
func (l *primaryLease) request(round, now, duration uint64) {
	for len(l.requests) > 0 && now-l.requests[0].sent >= duration {
		l.requests = l.requests[1:]
	}
	if duration > 0 && len(l.requests) < leaseRequestsMax {
		l.requests = append(l.requests, leaseRequest{round: round, sent: now})
	}
}

// takeGranted removes the requests up to a granted round, and returns when the newest of them was sent.
func (l *primaryLease) takeGranted(round uint64) (sent uint64, ok bool) {
	for len(l.requests) > 0 && l.requests[0].round <= round {
		sent, ok, l.requests = l.requests[0].sent, true, l.requests[1:]
	}
	return sent, ok
}

// extend makes the lease valid in a view until the given time.
func (l *primaryLease) extend(view ViewNumber, until uint64) {
	l.view, l.until = view, max(l.until, until)
}

// valid reports whether the lease covers a read in the given view.
func (l *primaryLease) valid(view ViewNumber, now uint64) bool {
	return view > 0 && l.view == view && now < l.until
}

// SetTime reports the host's clock reading, in nanoseconds. The driver must read the clock after the arrival of the
// input that it is about to pass on: Step grants leases from that time, and ReadBarrier checks the lease at that time.
// The clock need not agree with other replicas' clocks, but must be monotonic and keep running while the process is
// paused.
func (r *Replica) SetTime(now uint64) {
	r.now = max(r.now, now) // rule: LeaseClock
}

// HoldsLease reports whether this replica may serve reads of its view alone, at the last time given to SetTime.
func (r *Replica) HoldsLease() bool { return r.lease.valid(r.view, r.now) }

// assumeGrant makes a restarted backup behave as if it had just granted the longest possible lease, because grants are
// not persisted. A primary or a replica in a view change had no valid grant, and view 0 has no primary.
func (r *Replica) assumeGrant() {
	if r.view == r.lastNormalView && r.primaryOf(r.view) != r.config.Self { // rule: LeaseAfterStart
		r.grant.extend(r.view, r.now+r.config.LeaseLongest)
	}
}

// grantLease grants the lease that a COMMIT requests and returns its duration, or returns 0.
func (r *Replica) grantLease(m *Message) uint64 {
	if m.Lease == 0 || m.Lease > r.config.LeaseLongest || !r.grant.extend(r.view, r.now+m.Lease) {
		return 0
	}
	return m.Lease
}

// boundByGrant reports whether a granted lease keeps this replica in its view.
func (r *Replica) boundByGrant() bool {
	return r.grant.binds(r.view, r.now) // rule: LeaseGrant
}

// blockedByLease reports whether a granted lease forbids the view change that a message would start. A message from the
// primary is never blocked, because the primary has dropped its lease before leaving the view.
func (r *Replica) blockedByLease(m *Message) bool {
	switch m.Kind {
	case KindStartViewChange, KindDoViewChange, KindRecovery:
	default:
		return false
	}
	if m.View <= r.view || m.From == r.primaryOf(r.view) || !r.boundByGrant() {
		return false
	}
	r.grant.awaited = max(r.grant.awaited, m.View)
	return true
}

// tickLeases joins a delayed view change once the grant has expired.
func (r *Replica) tickLeases() {
	if view := r.grant.awaitedAfter(r.view); view > 0 && !r.boundByGrant() {
		r.becomeViewChange(view)
	}
}

// renewLease extends the lease from the newest round in which f backups have granted it.
func (r *Replica) renewLease() {
	if !r.leads || r.endsEpoch() { // rule: LeaseLeads
		return
	}
	granted := r.primary.backups.quorumLeaseRound(r.quorum - 1) // rule: LeaseQuorum
	if sent, ok := r.lease.takeGranted(granted); ok {
		r.lease.extend(r.view, sent+r.config.LeaseDuration-r.config.LeaseMargin) // rule: LeaseFromSending, LeaseMargin
	}
}

// dropLease must be called before the primary sends any message of a later view, or stops leading for another reason.
func (r *Replica) dropLease() {
	r.lease = primaryLease{} // rule: LeaseDropped
}

// clearLeases forgets the leases of a past epoch. None of them is valid: the epoch's last primary dropped its lease
// before it proposed the RECONFIGURATION, and a primary that inherits that entry takes no lease.
func (r *Replica) clearLeases() {
	r.dropLease()
	r.grant = leaseGrant{}
}
