package core

import "fmt"

// Propose appends operations as the primary of the given view, and returns the op-number of the first (VRR 4.1, steps 2
// and 3). After ErrNotPrimary, ErrOverloaded or ErrStopped, none of the operations was accepted.
func (r *Replica) Propose(view ViewNumber, payloads [][]byte) (OpNumber, error) {
	if r.failure != nil {
		return 0, ErrStopped
	}
	if !r.leadsView(view) {
		return 0, fmt.Errorf("%w: view %d, primary %d", ErrNotPrimary, r.view, r.active.primaryOf(r.view))
	}
	if r.handover.isSealed() {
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
	if !r.appendLinked(m) {
		return
	}
	r.advanceCommit(r.commitMax) // rule: EpochIsCommitted
	r.sendPrepareOK()
}

// appendLinked appends the missing part of a suffix, within the view in which the replica is normal. Both logs extend
// the same inherited log, so any difference is a broken invariant, unless it is in a part that came from a checkpoint.
func (r *Replica) appendLinked(m *Message) bool {
	if hash, ok := r.log.hashAt(m.First - 1); ok && hash != m.PreviousHash {
		r.failOnConflictWith(m, m.First-1, m.PreviousHash)
		return false
	}
	entries := m.Entries
	for i := range entries {
		op := entries[i].Op
		if op > r.log.last() {
			r.log.append(entries[i:]...)
			break
		}
		if hash, ok := r.log.hashAt(op); ok && hash != entries[i].Hash {
			r.failOnConflictWith(m, op, entries[i].Hash)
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
	r.send(r.active.primaryOf(r.view), Message{Kind: KindPrepareOK, Op: r.log.last(), Kept: r.reportedCheckpoint()})
}

// onCommit handles the primary's heartbeat, which carries the commit-number (VRR 4.1, step 7). The response confirms
// the heartbeat's round.
func (r *Replica) onCommit(m *Message) {
	if !r.acceptFromPrimary(m) {
		return
	}
	// The response also acknowledges the log, because a lost PREPAREOK is not resent.
	r.send(m.From, Message{
		Kind: KindCommitOK, Round: m.Round, Op: r.log.last(), Kept: r.reportedCheckpoint(), Lease: r.grant.extend(r.view, r.now, m.Lease),
		Stamp: ordinaryReading(r.now), Clock: r.staleness.clock, Full: r.diskFull,
	})
	if !r.config.Witness && r.staleness.onEcho(m, r.now, r.applied) {
		r.requestEcho()
	}
	r.active.floor = max(r.active.floor, min(m.Kept, m.Commit))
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
		r.failIfLeftBehind(m) // rule: OtherHistoryStops
		return false
	}
	if m.View > r.view || r.status != StatusNormal {
		r.elapsed = 0 // a primary exists, so do not time out during the transfer
		r.fetchViewLog(m.View, m.From)
		return false
	}
	r.elapsed = 0
	r.backoff.resetAttempts()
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
	// inherited is the end of the log when the view began. The primary leads only once that is committed.
	inherited OpNumber
	backups   tracker
	// durable is the end of the durable part of the primary's own log.
	durable        OpNumber
	bytes          int // of the uncommitted payloads
	heartbeatTicks int // since the last COMMIT to all backups
	// steppedDown means that the primary has lost its quorum or learned of a later view. It never leads this view
	// again.
	steppedDown bool

	// round numbers the COMMITs. A COMMITOK with that number shows that its sender was still in the view after the
	// round started.
	round uint64
	reads readQueue
	// readings are the primary's own clock readings at the start of unconfirmed rounds. needsRound means that a stale
	// read is waiting for a new round.
	readings   readingQueue
	needsRound bool
}

// becomePrimary starts the view as its primary, with the current log (VRR 4.2, step 3).
func (r *Replica) becomePrimary() {
	p := &primaryState{inherited: r.log.last(), durable: r.durableOp(), backups: newTracker(r.others, r.log.last())}
	p.bytes = bytesOf(r.log.slice(r.commit+1, r.log.last()))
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
	if r.primary != nil {
		r.stopLeading()
		r.primary = nil
	}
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
	r.lease.drop()
	r.reads = r.primary.reads.fail(r.reads)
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

// onPrepareOK counts a backup's acknowledgement, once per backup and only in its own view (VRR 4.1, step 5).
func (r *Replica) onPrepareOK(m *Message) {
	p := r.primary
	if p == nil || m.View != r.view || m.Op > r.log.last() { // rule: PrepareOKView
		return
	}
	r.recordAck(p.backups.get(m.From), m)
}

// recordAck records the end of a backup's durable log and its checkpoint, from a PREPAREOK or COMMITOK.
func (r *Replica) recordAck(b *progress, m *Message) {
	b.checkpoint = max(b.checkpoint, m.Kept)
	b.ack(m.Op, r.config.ResendTicks)
	r.maybeCommit()
}

// onCommitOK handles a backup's response to a round. It acknowledges the backup's log, and may complete a loss check,
// a lease request and reads.
func (r *Replica) onCommitOK(m *Message) {
	r.backoff.onCommitOK(m)
	p := r.primary
	if p == nil || m.View != r.view || m.Round > p.round || m.Op > r.log.last() {
		return
	}
	b := p.backups.get(m.From)
	if m.Agree {
		// An echo request is no response: the backup may not be receiving this primary's messages at all.
		r.onClockReading(b, m)
		return
	}
	b.diskFull = m.Full
	r.recordAck(b, m)
	if r.primary != p {
		return // the epoch is over
	}
	if m.Round > p.backups.quorumRound(p.round, r.quorum) {
		b.promptRound = max(b.promptRound, m.Round)
	}
	b.round = max(b.round, m.Round)
	if m.Lease >= r.lease.duration {
		b.leaseRound = max(b.leaseRound, m.Round)
	}
	b.finishLossCheck(m.Round)
	if r.leads && !r.endsEpoch() { // rule: LeaseLeads
		r.lease.renew(r.view, p.backups, r.quorum-1)
	}
	r.reads = p.completeReads(r.quorum, r.reads)
	r.onClockReading(b, m)
}

// maybeCommit commits the entries that a quorum has made durable. The primary starts leading once the inherited log is
// committed.
func (r *Replica) maybeCommit() {
	p := r.primary
	durable, ok := p.backups.quorumMatch(p.durable, r.quorum)
	if !ok {
		return
	}
	r.advanceCommit(durable)
	if r.primary != p {
		return // the epoch is over
	}
	if r.commit >= p.inherited && !p.steppedDown && !r.leads { // rule: InheritedLogCommitted
		r.leads = true
		r.backoff.resetAttempts()
		r.leadership = &Leadership{Leading: true, View: r.view}
		r.reportReconfiguration()
	}
}

// tickPrimary sends heartbeats, checks for lost messages, and steps down if it has lost contact with a quorum.
func (r *Replica) tickPrimary() {
	p := r.primary
	reachable := 1 + p.backups.tick(r.timeoutMin()+max(r.tickWrites(), r.slowDiskTicks))
	if p.steppedDown {
		r.elapsed++
		return
	}
	r.backoff.tick(p.backups.quorumIdleTicks(r.quorum-1), &r.config)
	r.sendLossChecks()
	if reachable < r.quorum { // rule: CheckQuorum
		// Its heartbeats would keep the backups from electing a primary that can reach a quorum.
		r.stopLeading()
		p.steppedDown, r.backoff.abandonedView = true, r.view
		r.resetTimeout()
		return
	}
	p.heartbeatTicks++
	if p.heartbeatTicks >= r.config.HeartbeatTicks {
		p.round++
		r.sendRound()
	} else if len(p.reads.inFlight) > 0 {
		r.askBackups(0) // those that sendReadRound has asked may be slow or down
	}
}

// sendRound sends the COMMIT of the current round to all backups.
func (r *Replica) sendRound() {
	r.primary.heartbeatTicks = 0
	r.beginRound()
	r.askBackups(0)
}

// sendReadRound sends the COMMIT of the current round only to as many backups as a quorum needs: those that were last
// the first to respond. The others get it at the next tick if a read still waits. Each heartbeat renews the choice.
func (r *Replica) sendReadRound() {
	r.beginRound()
	r.askBackups(r.primary.backups.quorumPromptRound(r.quorum - 1))
}

// askBackups sends the COMMIT of the current round to each backup that lacks it and has responded promptly in or after
// the given round.
func (r *Replica) askBackups(promptSince uint64) {
	p := r.primary
	for i := range p.backups {
		if b := &p.backups[i]; b.askedRound < p.round && b.promptRound >= promptSince {
			b.askedRound = p.round
			r.sendCommit(b, p.round, r.lease.duration)
		}
	}
}

// beginRound records what the current round will confirm. It also requests the next lease.
func (r *Replica) beginRound() {
	p := r.primary
	r.lease.request(p.round, r.now)
	p.readings.add(clockReading{time: r.staleness.roundReading(r.now), round: p.round})
	r.confirmReadings()
	// The floor does not rise during a RECONFIGURATION: the learners had only reached the checkpoint at the time of the
	// proposal, and may need later entries from the witness.
	if !r.endsEpoch() { // rule: FloorStands (true)
		r.active.raiseFloor(min(r.checkpoint.Op, r.commit), p.backups, &r.membership)
	}
}

// sendCommit sends a COMMIT to one backup, with the echo of its newest confirmed clock reading.
func (r *Replica) sendCommit(b *progress, round, lease uint64) {
	if b.echo.due() {
		b.echo.wanted = false
	}
	r.send(b.id, Message{
		Kind: KindCommit, Op: r.log.last(), Commit: r.commit, Kept: min(r.active.floor, r.commit), Round: round, Lease: lease,
		Stamp: b.echo.confirmed.time, Clock: b.echo.confirmed.clock, Agree: b.willCatchUp(&r.log),
	})
}

// sendLossChecks sends a loss check (see lossCheck) to each backup whose acknowledgement has timed out.
func (r *Replica) sendLossChecks() {
	p := r.primary
	for i := range p.backups {
		b := &p.backups[i]
		if !b.lossCheckDue(r.config.ResendTicks) {
			continue
		}
		if b.startLossCheck(p.round + 1) {
			p.round += 2 // so that no other COMMIT has the same round
		}
		r.sendCommit(b, b.check.round, 0)
		r.out[len(r.out)-1].InOrder = true
	}
}

// flushPrimary sends the proposals and reads since the last Ready: batches to each backup that can take them, and one
// round for all reads.
func (r *Replica) flushPrimary() {
	p := r.primary
	if p == nil || p.steppedDown {
		return
	}
	for i := range p.backups {
		b := &p.backups[i]
		for r.canSendPrepare(b) {
			entries := r.log.batch(b.sent+1, r.config.BatchEntriesMax, r.config.BatchBytesMax)
			previous, _ := r.log.hashAt(b.sent)
			b.recordPrepare(len(entries), bytesOf(entries))
			r.send(b.id, Message{
				Kind: KindPrepare, First: entries[0].Op, PreviousHash: previous, Entries: entries, Op: b.sent, Commit: r.commit,
			})
		}
	}
	if !p.wantsRound() {
		return
	}
	forStaleReads := p.needsRound
	p.startReadRound()
	if forStaleReads {
		r.sendRound()
	} else {
		r.sendReadRound()
	}
	r.reads = p.completeReads(r.quorum, r.reads)
}

// canSendPrepare reports whether a backup can be sent a PREPARE now. A backup that lacks entries which are no longer
// retained needs a state transfer instead.
func (r *Replica) canSendPrepare(b *progress) bool {
	return b.canSend(&r.log, r.config.InFlightMax) && b.inFlightBytes() < r.config.InFlightBytesMax
}
