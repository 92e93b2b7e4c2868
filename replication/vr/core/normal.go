package core

import (
	"fmt"
	"slices"
)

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

// primaryState is the state of a primary that is normal in its view.
type primaryState struct {
	// inherited is the end of the log when the view began: the primary leads only after a quorum has all of that.
	inherited OpNumber
	backups   []progress // in the order of others
	// durable is the end of the part of the primary's own log that counts.
	durable OpNumber
	bytes   int // of payloads above commit
	// slow: the backups write faster than this primary's own disk. owed is the first entry that its disk did not have
	// at the last tick; 0: none.
	slowDisk       bool
	overdue        OpNumber
	heartbeatTicks int // ticks since the last COMMIT to all
	// deaf: the primary has not heard from enough backups. It does not lead this view again, even if they return.
	steppedDown bool

	// round numbers the COMMITs that ask for an answer; waiting has the reads, with the round that each one waits
	// for.
	round   uint64
	asked   []asked
	waiting []asked
	// readings are the times, on this replica's own clock, at which it sent the unanswered rounds; fresh: a round is
	// needed to confirm stamps.
	readings   []clockReading
	needsRound bool
}

// progress is what the primary knows about one backup in this view.
type progress struct {
	id ReplicaID
	// joined: it has acknowledged something in this view.
	joined bool
	// match is the last op-number acknowledged, sent the last one sent. Invariant: match <= sent.
	match, sent OpNumber
	// inFlight are the last op-numbers of the PREPAREs that are not acknowledged.
	inFlight []OpNumber
	// late: its entries may wait (thrift.go), until they are due. owed is the first PREPARE that it had not acknowledged
	// at the last tick; 0: none.
	lazy, due bool
	overdue   OpNumber
	// idleTicks is the number of ticks since the last message from it.
	idleTicks int
	arrival   arrival
	// startViewTicks is the number of ticks since it was sent a STARTVIEW, startViewResends how often it was sent again.
	startViewTicks, startViewResends int
	// checkpoint is its last reported checkpoint; full: its disk has no room for operations.
	checkpoint OpNumber
	diskFull   bool
	// round is the last one that it answered, granted the last one that it answered with a lease.
	round, leaseRound uint64
	// stamps are its unconfirmed stamps, echo the newest confirmed one; asks: it waits for a COMMIT with the stamp
	// asked.
	stamps      []clockReading
	echo, asked clockReading
	asks        bool
}

// becomePrimary starts the view as its primary, with the current log (VRR 4.2, step 3).
func (r *Replica) becomePrimary() {
	p := &primaryState{inherited: r.log.last(), durable: r.durableOp()}
	for op := r.commit + 1; op <= r.log.last(); op++ {
		p.bytes += len(r.log.at(op).Payload)
	}
	for _, id := range r.others {
		p.backups = append(p.backups, progress{id: id, sent: r.log.last()})
	}
	r.primary = p
	r.becomeNormal(r.view)
}

// becomeNormal ends any view change, transfer, probe or recovery. The replica must have the whole log that the view
// inherited.
func (r *Replica) becomeNormal(view ViewNumber) {
	r.status = StatusNormal
	r.view, r.lastNormalView = view, view
	r.viewChange, r.transfer, r.probe, r.recovery = nil, nil, nil, nil
	r.resetTimeout()
}

// clearPrimary ends this replica's role as primary. Pending reads fail, and a later primary decides the outcome of its
// uncommitted proposals.
func (r *Replica) clearPrimary() {
	p := r.primary
	if p == nil {
		return
	}
	r.stopLeading()
	r.primary = nil
}

// stepDown stops a primary that has learned of another one. It must be called before any part of the other log is
// adopted, while the log still shows this primary's own proposals.
func (r *Replica) stepDown() {
	if r.primary != nil {
		r.stopLeading()
		r.primary.steppedDown = true
	}
}

// stopLeading drops the lease, fails pending reads and reports uncommitted proposals as dropped. The replica may stay
// in its view.
func (r *Replica) stopLeading() {
	p := r.primary
	r.dropLease()
	for _, a := range append(p.waiting, p.asked...) {
		r.reads = append(r.reads, Read{Token: a.token})
	}
	p.waiting, p.asked = nil, nil
	if !r.leads {
		return
	}
	r.leads = false
	r.leadership = &Leadership{Leading: false, View: r.view}
	if last := r.log.last(); last > r.commit {
		// The entries committed so far are this primary's own proposals. Entries committed later at the dropped
		// op-numbers may be another primary's, so they wait for the next Ready.
		r.dropped = append(r.dropped, Dropped{First: r.commit + 1, Last: last})
		r.applyMax = r.commit
	}
}

func (p *primaryState) backup(id ReplicaID) *progress {
	for i := range p.backups {
		if p.backups[i].id == id {
			return &p.backups[i]
		}
	}
	return nil
}

// onPrepareOK counts a backup's acknowledgement, once per backup and only in its own view (VRR 4.1, step 5).
func (r *Replica) onPrepareOK(m *Message) {
	p := r.primary
	if p == nil || m.View != r.view || m.Op > r.log.last() { // rule: PrepareOKView
		return
	}
	b := p.backup(m.From)
	b.checkpoint = max(b.checkpoint, m.Kept)
	r.recordAck(b, m.Op)
}

// recordAck records the end of a backup's durable log.
func (r *Replica) recordAck(b *progress, op OpNumber) {
	if b.idleTicks >= r.config.ResendTicks {
		b.arrival.back(r.config.ResendTicks)
	}
	b.idleTicks = 0
	if !b.joined {
		b.joined, b.match, b.sent, b.inFlight = true, op, op, nil
	}
	if op > b.match {
		b.match = op
		b.arrival.gotOn()
	}
	b.sent = max(b.sent, b.match)
	for len(b.inFlight) > 0 && b.inFlight[0] <= b.match {
		b.inFlight = b.inFlight[1:]
	}
	r.overtake(b)
	r.maybeCommit()
}

// maybeCommit commits the entries that a quorum has made durable. The primary starts leading once the inherited log is
// committed.
func (r *Replica) maybeCommit() {
	p := r.primary
	var buffer [MembersMax]OpNumber
	have := append(buffer[:0], p.durable)
	for i := range p.backups {
		if p.backups[i].joined {
			have = append(have, p.backups[i].match)
		}
	}
	if len(have) < r.quorum {
		return
	}
	slices.Sort(have)
	r.advanceCommit(have[len(have)-r.quorum])
	if r.primary != p {
		return // the epoch is over
	}
	p.slowDisk = p.slowDisk && p.durable < r.commit
	if r.commit >= p.inherited && !p.steppedDown && !r.leads { // rule: LeadInherited
		r.leads = true
		r.beginThrift()
		r.resetAttempts()
		r.leadership = &Leadership{Leading: true, View: r.view}
		r.reportReconfiguration()
	}
}

// tickPrimary sends heartbeats, checks for lost messages, and steps down if it has lost contact with a quorum.
func (r *Replica) tickPrimary() {
	p := r.primary
	silent := 0
	for i := range p.backups {
		b := &p.backups[i]
		b.idleTicks++
		b.startViewTicks++
		if b.idleTicks >= r.timeoutMin() {
			silent++
		}
	}
	if p.steppedDown {
		r.elapsed++
		return
	}
	r.tickBackoff(p.quietOf(r.quorum - 1))
	r.tickArrivals()
	r.tickThrift()
	if len(p.backups)+1-silent < r.quorum { // rule: CheckQuorum
		// Its heartbeats would keep the backups from electing a primary that can reach a quorum.
		r.stopLeading()
		p.steppedDown, r.backoff.abandonedView = true, r.view
		r.resetTimeout()
		return
	}
	if p.heartbeatTicks++; p.heartbeatTicks >= r.config.HeartbeatTicks {
		p.round++
		r.sendRound()
	}
}

// quietOf returns for how many ticks this primary has not heard from at least this many backups.
func (p *primaryState) quietOf(backups int) int {
	if backups == 0 {
		return 0
	}
	var buffer [MembersMax]int
	quiet := buffer[:0]
	for i := range p.backups {
		quiet = append(quiet, p.backups[i].idleTicks)
	}
	slices.Sort(quiet)
	return quiet[backups-1]
}

// flushPrimary sends the proposals and reads since the last Ready: batches to each backup that can take them, and one
// round for all reads.
func (r *Replica) flushPrimary() {
	p := r.primary
	if p == nil || p.steppedDown {
		return
	}
	for i := range p.backups {
		b, before := &p.backups[i], p.backups[i].sent
		for r.canSendPrepare(b) {
			entries := r.log.batch(b.sent+1, r.config.BatchEntriesMax, r.config.BatchBytesMax)
			previous, _ := r.log.hashAt(b.sent)
			b.sent += OpNumber(len(entries))
			b.inFlight = append(b.inFlight, b.sent)
			r.send(b.id, Message{
				Kind: KindPrepare, First: entries[0].Op, PreviousHash: previous, Entries: entries, Op: b.sent, Commit: r.commit,
			})
		}
		b.due = b.due && b.sent == before
	}
	r.flushReads()
}

// canSendPrepare reports whether a backup can be sent a PREPARE now. A backup that lacks entries which are no longer
// retained needs a state transfer instead.
func (r *Replica) canSendPrepare(b *progress) bool {
	return b.joined && b.sent < r.log.last() && len(b.inFlight) < r.config.InFlightMax && b.sent >= r.log.base.Op && !r.delaysEntries(b)
}
