package core

// A lease allows a primary to answer reads of its view without asking other replicas. Leases are not part of the
// paper's protocol; section 6.3 describes the idea (docs/PAPER.md).
//
// Backups grant it. A backup that answers a COMMIT promises to join no change to a later view for some time after
// receiving it. The primary counts from the time when it sent that COMMIT, and counts on less time. A later view
// needs f+1 replicas that have left the earlier views. f backups have granted the lease, so these f+1 include one of
// them, whose promise and therefore the lease is over; or they include the primary, which has given the lease up. So
// a later view acknowledges nothing before the lease has ended.
//
// If a replica says that it is in a later view already, with that view's log, others follow at once: the view could
// not have begun before the lease was over.

// leasing is a replica's state about time and leases.
type leasing struct {
	now uint64 // the host's clock, as last reported by SetTime

	// As a backup: until that time, it has promised the primary of the view granted not to join a change to a later
	// view.
	granted ViewNumber
	until   uint64
	// awaited is the latest view that this replica does not join because of such a promise.
	awaited ViewNumber

	// As the primary of the view held: it may answer reads by itself until the time heldUntil.
	held      ViewNumber
	heldUntil uint64
	// asked are the rounds that were sent and not granted yet, the oldest first.
	asked []leaseRound
}

// leaseRound is the number of a round and the time when it was sent: the lease counts from then.
type leaseRound struct{ number, sent uint64 }

// leaseRoundsMax bounds the recorded rounds. If a primary without a lease sends one forevery few reads, it is enough
// to keep the oldest, since an answer to a later round also answers an earlier one.
const leaseRoundsMax = 16

// SetTime reports the time on the host's clock, in nanoseconds. The driver reads the clock after the arrival of the
// input that it is about to pass on: Step grants leases from that time on, and ReadBarrier uses leases that are valid
// at that time. The clock is independent of other replicas' clocks, never goes back, and continues while the process
// is stopped.
func (r *Replica) SetTime(now uint64) {
	r.leasing.now = max(r.leasing.now, now) // rule: LeaseClock
}

// startLeases assumes, after a start, that the replica granted a lease just before it stopped, if it was a normal
// backup. A replica in a view change, or the primary, had no valid grant, and in view 0 there is no primary to grant
// one to.
func (r *Replica) startLeases() {
	r.leasing.now = r.config.Now
	if r.view > r.lastNormalView || r.primaryOf(r.view) == r.config.Self { // rule: LeaseAfterStart (true)
		return
	}
	r.leasing.granted, r.leasing.until = r.view, r.config.Now+r.config.LeaseLongest
}

// leaveLeases forgets the leases of a past epoch. None of them is valid: the epoch's last primary gave its lease up
// before it proposed the RECONFIGURATION, and no primary that inherited the RECONFIGURATION gets one.
func (r *Replica) leaveLeases() {
	r.dropLease()
	r.leasing.granted, r.leasing.until, r.leasing.awaited = 0, 0, 0
}

// grant gives the primary of this replica's view the lease that its COMMIT asks for, and returns its duration. It
// grants none if a later view is waiting for this replica.
func (r *Replica) grant(m *Message) uint64 {
	l := &r.leasing
	if m.Lease == 0 || m.Lease > r.config.LeaseLongest || l.awaited > r.view {
		return 0
	}
	l.granted, l.until = r.view, max(l.until, l.now+m.Lease)
	return m.Lease
}

// grants reports whether a granted lease keeps this replica in its view.
func (r *Replica) grants() bool {
	l := &r.leasing
	return l.granted == r.view && l.now < l.until && r.view > 0 // rule: LeaseGrant
}

// blockedByLease reports whether a message must wait because it would take this replica into a change to a later view. If
// the primary itself is in the later view, it has given its lease up, and nothing has to wait.
func (r *Replica) blockedByLease(m *Message) bool {
	switch m.Kind {
	case KindStartViewChange, KindDoViewChange, KindRecovery:
	default:
		return false
	}
	if m.View <= r.view || m.From == r.primaryOf(r.view) || !r.grants() {
		return false
	}
	r.leasing.awaited = max(r.leasing.awaited, m.View)
	return true
}

// tickLeases joins the view change that a lease has delayed.
func (r *Replica) tickLeases() {
	if r.leasing.awaited > r.view && !r.grants() {
		r.becomeViewChange(r.leasing.awaited)
	}
}

// sendRound sends the COMMIT of a round, which also asks for the next lease.
func (r *Replica) sendRound() {
	p, l := r.primary, &r.leasing
	p.heartbeatTicks = 0
	for len(l.asked) > 0 && l.now-l.asked[0].sent >= r.config.LeaseDuration {
		l.asked = l.asked[1:] // a lease that counts from then would be over
	}
	if r.config.LeaseDuration > 0 && len(l.asked) < leaseRoundsMax {
		l.asked = append(l.asked, leaseRound{number: p.round, sent: l.now})
	}
	r.stampRound()
	r.confirmReadings()
	r.raiseFloor()
	for i := range p.backups {
		r.sendCommit(&p.backups[i], p.round, r.config.LeaseDuration)
	}
}

// renewLease starts using the lease of the newest round for which f backups have granted one.
func (r *Replica) renewLease() {
	l := &r.leasing
	granted := 0
	for granted < len(l.asked) && r.isGranted(l.asked[granted].number) {
		granted++
	}
	if granted == 0 || r.endsEpoch() || !r.leads { // rule: LeaseLeads
		return
	}
	from, margin := l.asked[granted-1].sent, r.config.LeaseMargin // rule: LeaseFromSending, LeaseMargin
	l.held, l.heldUntil = r.view, max(l.heldUntil, from+r.config.LeaseDuration-margin)
	l.asked = l.asked[granted:]
}

// isGranted reports whether f backups have granted a lease in that round or a later one.
func (r *Replica) isGranted(round uint64) bool {
	needed := r.quorum - 1 // rule: LeaseQuorum
	for i := range r.primary.backups {
		if needed > 0 && r.primary.backups[i].leaseRound >= round {
			needed--
		}
	}
	return needed == 0
}

// holdsLease reports whether this replica may answer reads of a view by itself.
func (r *Replica) holdsLease(view ViewNumber) bool {
	return view > 0 && r.leasing.held == view && r.leasing.now < r.leasing.heldUntil
}

// HoldsLease reports whether this replica may answer reads of its view by itself, at the last time given to SetTime.
func (r *Replica) HoldsLease() bool { return r.holdsLease(r.view) }

// dropLease gives the lease up. It must be called before this replica sends any message in a later view, and before
// it stops leading for another reason.
func (r *Replica) dropLease() {
	r.leasing.asked = nil
	r.leasing.held, r.leasing.heldUntil = 0, 0 // rule: LeaseDropped
}
