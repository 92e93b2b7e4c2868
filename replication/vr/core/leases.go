package core

// A lease lets a primary serve reads without contacting other replicas. The paper only sketches leases, in section 6.3
// (docs/internals/PAPER.md).
//
// A backup grants a lease in its response to a COMMIT. It promises to join no view change for some time after it
// received the COMMIT. The primary measures from when it sent the COMMIT, and subtracts a margin for clock drift.
//
// A later view needs f+1 replicas that have left the earlier views. Since f backups have granted the lease, those f+1
// include either one of these backups, whose promise and hence the lease has expired, or the primary, which has dropped
// the lease. A later view therefore acknowledges nothing while the lease is valid. For the same reason, a backup joins
// a later view at once if that view has already started.

// leaseGrant is a backup's promise to stay in a view until a time.
type leaseGrant struct {
	longest uint64 // Config.LeaseLongest
	view    ViewNumber
	until   uint64
	// awaited is the latest view change that a grant has delayed.
	awaited ViewNumber
}

// extend promises to stay in a view for a duration, and returns that duration. It returns 0 if the duration is too long,
// or if a view change is already waiting, which renewals could otherwise delay forever.
func (g *leaseGrant) extend(view ViewNumber, now, duration uint64) uint64 {
	if duration == 0 || duration > g.longest || g.awaited > view {
		return 0
	}
	g.view, g.until = view, max(g.until, now+duration)
	return duration
}

// assumeLongest makes a restarted backup behave as if it had just granted the longest possible lease, because grants
// are not persisted.
func (g *leaseGrant) assumeLongest(view ViewNumber, now uint64) {
	g.extend(view, now, g.longest) // rule: LeaseAfterStart
}

// binds reports whether the grant keeps the replica in a view.
func (g *leaseGrant) binds(view ViewNumber, now uint64) bool {
	return view > 0 && g.view == view && now < g.until // rule: LeaseGrant
}

// delays reports whether the grant forbids the view change that a message would start, and if so remembers that view
// change. The message of the view's primary is never delayed, because the primary drops its lease before it leaves.
func (g *leaseGrant) delays(m *Message, view ViewNumber, primary ReplicaID, now uint64) bool {
	startsViewChange := m.Kind == KindStartViewChange || m.Kind == KindDoViewChange || m.Kind == KindRecovery
	if !startsViewChange || m.View <= view || m.From == primary || !g.binds(view, now) {
		return false
	}
	g.awaited = max(g.awaited, m.View)
	return true
}

// clear forgets the grants of a past epoch. No lease depends on them: the epoch's last primary dropped its lease before
// it proposed the RECONFIGURATION, and a primary that inherits that entry takes no lease.
func (g *leaseGrant) clear() { g.view, g.until, g.awaited = 0, 0, 0 }

// awaitedAfter returns the delayed view change if it is later than the given view, and otherwise 0.
func (g *leaseGrant) awaitedAfter(view ViewNumber) ViewNumber {
	if g.awaited > view {
		return g.awaited
	}
	return 0
}

// primaryLease is a primary's lease and its pending requests for renewal.
type primaryLease struct {
	duration, margin uint64 // Config.LeaseDuration and LeaseMargin
	view             ViewNumber
	until            uint64
	requests         []leaseRequest // oldest first
}

// leaseRequest is a round that requested a lease, and the time when it was sent.
type leaseRequest struct{ round, sent uint64 }

// leaseRequestsMax bounds the pending requests. A primary without a lease may start a round for every few reads.
// Keeping the oldest requests is enough, because a grant in a later round also covers an earlier one.
const leaseRequestsMax = 16

// request records a round that requests a lease, and forgets the requests whose lease would have expired.
func (l *primaryLease) request(round, now uint64) {
	for len(l.requests) > 0 && now-l.requests[0].sent >= l.duration {
		l.requests = l.requests[1:]
	}
	if l.duration > 0 && len(l.requests) < leaseRequestsMax {
		l.requests = append(l.requests, leaseRequest{round: round, sent: now})
	}
}

// renew extends the lease in a view from the newest request that f backups have granted.
func (l *primaryLease) renew(view ViewNumber, backups tracker, f int) {
	granted := backups.quorumLeaseRound(f) // rule: LeaseQuorum
	for ; len(l.requests) > 0 && l.requests[0].round <= granted; l.requests = l.requests[1:] {
		l.view, l.until = view, max(l.until, l.requests[0].sent+l.duration-l.margin) // rule: LeaseFromSending, LeaseMargin
	}
}

// drop must be called before the primary sends any message of a later view, or stops leading for another reason.
func (l *primaryLease) drop() {
	l.requests = nil
	l.view, l.until = 0, 0 // rule: LeaseDropped
}

// valid reports whether the lease covers a read in the given view.
func (l *primaryLease) valid(view ViewNumber, now uint64) bool {
	return view > 0 && l.view == view && now < l.until
}

// setTime reports the host's clock reading, in nanoseconds. The driver must read the clock after the arrival of the
// input that it is about to pass on: Step grants leases from that time, and ReadBarrier checks the lease at that time.
// The clock need not agree with other replicas' clocks, but must be monotonic and keep running while the process is
// paused.
func (r *Replica) setTime(now uint64) {
	r.now = max(r.now, now) // rule: LeaseClock
}

// HoldsLease reports whether this replica may serve reads of its view alone, at the last time given to setTime.
func (r *Replica) HoldsLease() bool { return r.lease.valid(r.view, r.now) }
