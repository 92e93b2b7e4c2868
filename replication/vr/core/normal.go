package core

import "fmt"

// Propose appends operations as the primary of the given view, and returns the op-number of the first (VRR 4.1, steps 2
// and 3). After ErrNotPrimary, ErrOverloaded or ErrStopped, none of the operations was accepted.
func (r *Replica) Propose(view ViewNumber, payloads [][]byte) (OpNumber, error) {
	if r.failure != nil {
		return 0, ErrStopped
	}
	if !r.leadsView(view) {
		return 0, fmt.Errorf("%w: view %d, primary %d", ErrNotPrimary, r.view, r.primaryOf(r.view))
	}
	if r.sealed() {
		return 0, fmt.Errorf("%w: view %d is being handed over", ErrNotPrimary, r.view)
	}
	if r.endsEpoch() { // rule: ReconfigurationIsLast
		return 0, fmt.Errorf("%w: epoch %d is about to end", ErrNotPrimary, r.membership.Epoch)
	}
	if err := r.checkRetainedBytes(); err != nil {
		return 0, err
	}
	size := 0
	for _, payload := range payloads {
		size += len(payload)
	}
	if waiting := r.primary.bytes; waiting > 0 && waiting+size > r.config.ProposalsBytesMax {
		return 0, fmt.Errorf("%w: %d bytes are proposed and not committed", ErrOverloaded, waiting)
	}
	first := r.log.last() + 1
	previous, _ := r.log.hashAt(first - 1)
	for i, payload := range payloads {
		e := Chained(previous, first+OpNumber(i), r.view, payload)
		r.log.append(e)
		previous = e.Hash
	}
	r.primary.bytes += size
	return first, nil
}

// onPrepare appends the primary's proposals (VRR 4.1, step 4). Entries after a gap are not acknowledged: a state
// transfer within the view fills the gap.
func (r *Replica) onPrepare(m *Message) {
	if !r.acceptFromPrimary(m) { // rule: PrepareView
		return
	}
	r.commitMax = max(r.commitMax, m.Commit)
	if m.First > r.log.last()+1 { // rule: NoGap
		r.catchUp()
		return
	}
	if !r.appendLinked(m.First, m.PreviousHash, m.Entries) {
		return
	}
	r.advanceCommit(r.commitMax) // rule: EpochIsCommitted
	r.sendPrepareOK()
}

// appendLinked appends the missing part of a suffix, within the view in which the replica is normal. Both logs extend
// the same inherited log, so any difference is a broken invariant, unless it is in a part that came from a checkpoint.
func (r *Replica) appendLinked(first OpNumber, previous Hash, entries []Entry) bool {
	if hash, ok := r.log.hashAt(first - 1); ok && hash != previous {
		r.failOnConflict(first-1, previous, r.view)
		return false
	}
	for i := range entries {
		op := entries[i].Op
		if op > r.log.last() {
			r.log.append(entries[i:]...)
			break
		}
		if hash, ok := r.log.hashAt(op); ok && hash != entries[i].Hash {
			r.failOnConflict(op, entries[i].Hash, r.view)
			return false
		}
	}
	return true
}

// sendPrepareOK acknowledges the whole log. The message is sent once the log is durable. It does nothing if a newly
// committed entry has ended the epoch, and with it this replica's role as a backup.
func (r *Replica) sendPrepareOK() {
	if r.status != StatusNormal || r.primary != nil {
		return
	}
	r.send(r.primaryOf(r.view), Message{Kind: KindPrepareOK, Op: r.log.last(), Kept: r.reportedCheckpoint()})
}

// onCommit handles the primary's heartbeat, which carries the commit-number (VRR 4.1, step 7). The response confirms
// the heartbeat's round.
func (r *Replica) onCommit(m *Message) {
	if !r.acceptFromPrimary(m) {
		return
	}
	// The response also acknowledges the log, because a lost PREPAREOK is not resent.
	r.send(m.From, Message{
		Kind: KindCommitOK, Round: m.Round, Op: r.log.last(), Kept: r.reportedCheckpoint(), Lease: r.grant(m), Stamp: r.ordinaryReading(), Clock: r.config.Clock, Full: r.diskFull,
	})
	r.onEcho(m)
	r.floor = max(r.floor, min(m.Kept, m.Commit))
	r.commitMax = max(r.commitMax, m.Commit)
	r.advanceCommit(r.commitMax)
	if r.commitMax > r.log.last() && !m.Agree {
		r.catchUp()
	}
}

// acceptFromPrimary does the view check of PREPARE and COMMIT. It reports whether the message belongs to the view in
// which this replica is a normal backup. A message of a later view starts a state transfer (VRR 5.2).
func (r *Replica) acceptFromPrimary(m *Message) bool {
	if m.View < r.view {
		return false
	}
	if m.View > r.view || r.status != StatusNormal {
		r.elapsed = 0 // a primary exists, so do not time out during the transfer
		r.fetchViewLog(m.View, m.From)
		return false
	}
	r.elapsed = 0
	r.resetAttempts()
	r.probe = nil
	return true
}

// advanceCommit commits up to an op-number, as far as the log goes.
func (r *Replica) advanceCommit(to OpNumber) {
	to = min(to, r.log.last())
	if to <= r.commit {
		return
	}
	if p := r.primary; p != nil {
		for op := r.commit + 1; op <= to; op++ {
			p.bytes -= len(r.log.at(op).Payload)
		}
	}
	from := r.commit + 1
	r.commit = to
	r.commitMax = max(r.commitMax, to)
	r.skipApplying()
	r.endEpoch(from)
	r.reportReconfiguration()
}
