package core

import "slices"

// progress is the primary's record of one backup in the current view.
type progress struct {
	id ReplicaID
	// joined means that the backup has sent an acknowledgement in this view.
	joined bool
	// match is the last op-number acknowledged, and sent the last one sent. Invariant: match <= sent.
	match, sent OpNumber
	// inFlight has the unacknowledged PREPAREs.
	inFlight []sentPrepare
	check    lossCheck
	// idleTicks counts the ticks since the last acknowledgement.
	idleTicks int
	// startViewTicks counts the ticks since STARTVIEW was last resent, and startViewResends the recent resends.
	startViewTicks, startViewResends int
	// round is the last round that the backup responded to, and leaseRound the last in which it granted a lease.
	round, leaseRound uint64
	// askedRound is the last round that it was asked to respond to, and promptRound the last one to which it responded
	// before a quorum had.
	askedRound, promptRound uint64
	// checkpoint and diskFull are as last reported.
	checkpoint OpNumber
	diskFull   bool
	echo       echoState
}

// sentPrepare describes a PREPARE by its last op-number and the size of its payloads.
type sentPrepare struct {
	last  OpNumber
	bytes int
}

// lossCheck finds out whether unacknowledged PREPAREs were lost. A timeout alone does not resend them: with a saturated
// link, a large operation or a slow disk, that would send everything twice and make the delay worse. Instead the
// primary sends a small COMMIT behind the PREPAREs, with a round of its own. The response shows what has arrived, and
// only the rest is resent. If the transport reorders messages, at worst a PREPARE is sent twice.
type lossCheck struct {
	// timer runs while PREPAREs are in flight and none is acknowledged.
	timer retryTimer
	// round identifies the pending check, or is 0. upTo is the last op-number sent before the check.
	round uint64
	upTo  OpNumber
}

// canSend reports whether the log has unsent entries for the backup, and its window has space for a PREPARE.
func (p *progress) canSend(l *log, inFlightMax int) bool {
	return p.joined && p.sent < l.last() && len(p.inFlight) < inFlightMax && p.sent >= l.base.Op
}

// inFlightBytes returns the size of the unacknowledged payloads.
func (p *progress) inFlightBytes() (bytes int) {
	for _, prepare := range p.inFlight {
		bytes += prepare.bytes
	}
	return bytes
}

// recordPrepare records that a PREPARE with the next entries was sent.
func (p *progress) recordPrepare(entries, bytes int) {
	p.sent += OpNumber(entries)
	p.inFlight = append(p.inFlight, sentPrepare{last: p.sent, bytes: bytes})
}

// ack records that the backup's log is durable up to op.
func (p *progress) ack(op OpNumber, resendTicks int) {
	if p.idleTicks >= resendTicks {
		// The backup was unreachable, so messages were probably lost. Check at the next tick.
		p.check.timer = retryTimer{ticks: resendTicks}
	}
	p.idleTicks = 0
	if !p.joined {
		p.joined, p.match, p.sent, p.inFlight = true, op, op, nil
	}
	if op > p.match {
		p.match, p.check.timer = op, retryTimer{}
	}
	p.sent = max(p.sent, p.match)
	for len(p.inFlight) > 0 && p.inFlight[0].last <= p.match {
		p.inFlight = p.inFlight[1:]
	}
}

// willCatchUp reports whether the backup's missing entries are in flight or queued, so that it needs no state transfer.
func (p *progress) willCatchUp(l *log) bool {
	return (len(p.inFlight) > 0 || p.joined && p.sent < l.last()) && p.match >= l.base.Op
}

// lossCheckDue counts a tick, and reports whether to send or resend a loss check.
func (p *progress) lossCheckDue(resendTicks int) bool {
	return len(p.inFlight) > 0 && p.check.timer.due(resendTicks)
}

// startLossCheck starts a check with the given round. It returns false if a check is already pending.
func (p *progress) startLossCheck(round uint64) bool {
	if p.check.round != 0 {
		return false
	}
	p.check.round, p.check.upTo = round, p.sent
	return true
}

// finishLossCheck handles the response to a round, after ack. If that round is the pending check and entries are
// missing, sending restarts from the first of them.
func (p *progress) finishLossCheck(round uint64) {
	if p.check.round == 0 || round != p.check.round {
		return
	}
	p.check.round = 0
	if p.match < p.check.upTo {
		p.sent, p.inFlight = p.match, nil
	}
}

// mayResendStartView rate-limits STARTVIEW with exponential backoff, and counts a resend if it allows one.
func (p *progress) mayResendStartView(resendTicks int) bool {
	if p.startViewTicks >= resendTicks<<resendDoublingsMax {
		p.startViewResends = 0 // the last resend was long ago
	}
	if p.startViewResends > 0 && p.startViewTicks < resendTicks<<(p.startViewResends-1) {
		return false
	}
	p.startViewTicks, p.startViewResends = 0, min(p.startViewResends+1, resendDoublingsMax)
	return true
}

// tracker has the progress of all backups, in ascending order of id, and computes what a quorum of them has reached.
type tracker []progress

// newTracker returns the tracker for a view whose log ends at last.
func newTracker(backups []ReplicaID, last OpNumber) tracker {
	t := make(tracker, len(backups))
	for i, id := range backups {
		t[i] = progress{id: id, sent: last}
	}
	return t
}

// get returns the progress of a backup, or nil.
func (t tracker) get(id ReplicaID) *progress {
	for i := range t {
		if t[i].id == id {
			return &t[i]
		}
	}
	return nil
}

// tick counts a tick, and returns the number of backups that have responded within the timeout.
func (t tracker) tick(timeout int) (reachable int) {
	for i := range t {
		t[i].startViewTicks++
		t[i].idleTicks++
		if t[i].idleTicks < timeout {
			reachable++
		}
	}
	return reachable
}

// quorumMatch returns the highest op-number that a quorum has, given the primary's own. It returns false until a quorum
// has joined the view.
func (t tracker) quorumMatch(own OpNumber, quorum int) (OpNumber, bool) {
	var buffer [MembersMax]OpNumber
	ops := append(buffer[:0], own)
	for i := range t {
		if t[i].joined {
			ops = append(ops, t[i].match)
		}
	}
	return nthLargest(ops, quorum), len(ops) >= quorum
}

// quorumRound returns the last round that a quorum has responded to, given the primary's own.
func (t tracker) quorumRound(own uint64, quorum int) uint64 {
	var buffer [MembersMax]uint64
	rounds := append(buffer[:0], own)
	for i := range t {
		rounds = append(rounds, t[i].round)
	}
	return nthLargest(rounds, quorum)
}

// quorumPromptRound returns the last round in or after which n backups have responded promptly.
func (t tracker) quorumPromptRound(n int) uint64 {
	if n == 0 {
		return 0
	}
	var buffer [MembersMax]uint64
	rounds := buffer[:0]
	for i := range t {
		rounds = append(rounds, t[i].promptRound)
	}
	return nthLargest(rounds, n)
}

// quorumLeaseRound returns the last round in or after which n backups have granted a lease. n must be positive.
func (t tracker) quorumLeaseRound(n int) uint64 {
	var buffer [MembersMax]uint64
	rounds := buffer[:0]
	for i := range t {
		rounds = append(rounds, t[i].leaseRound)
	}
	return nthLargest(rounds, n)
}

// quorumIdleTicks returns the smallest number of ticks within which n backups have responded.
func (t tracker) quorumIdleTicks(n int) int {
	var buffer [MembersMax]int
	ticks := buffer[:0]
	for i := range t {
		ticks = append(ticks, t[i].idleTicks)
	}
	return nthLargest(ticks, len(t)+1-n)
}

// nthLargest sorts values and returns the nth largest, counted from 1. It returns 0 if there are fewer than n.
func nthLargest[T ~int | ~uint64](values []T, n int) T {
	if n > len(values) {
		return 0
	}
	slices.Sort(values)
	return values[len(values)-n]
}

// mostCaughtUp returns the eligible backup with the longest log, or nil. A backup must have joined the view.
func (t tracker) mostCaughtUp(eligible func(*progress) bool) (best *progress) {
	for i := range t {
		if b := &t[i]; b.joined && eligible(b) && (best == nil || b.match > best.match) {
			best = b
		}
	}
	return best
}
