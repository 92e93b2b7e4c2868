package core

import (
	"fmt"
	"slices"
)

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

// clearPrimary drops the lease, fails pending reads and reports uncommitted proposals as dropped. The replica may stay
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

// String describes the replica in one line, for logs and traces.
func (r *Replica) String() string {
	role := "backup"
	if r.primary != nil {
		role = "primary"
	}
	return fmt.Sprintf("replica %d %s %v view %d/%d op %d commit %d applied %d checkpoint %d base %d",
		r.config.Self, role, r.status, r.view, r.lastNormalView, r.log.last(), r.commit, r.applied, r.checkpoint.Op, r.log.base.Op)
}
