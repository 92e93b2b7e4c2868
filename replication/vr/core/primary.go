package core

import (
	"fmt"
	"slices"
)

// leading is the state of a primary that is normal in its view.
type leading struct {
	// inherited is the end of the log when the view began: the primary leads only after a quorum has all of that.
	inherited OpNumber
	backups   []backup // in the order of others
	// durable is the end of the part of the primary's own log that counts.
	durable OpNumber
	bytes   int // of payloads above commit
	// slow: the backups write faster than this primary's own disk. owed is the first entry that its disk did not have
	// at the last tick; 0: none.
	slow      bool
	owed      OpNumber
	heartbeat int // ticks since the last COMMIT to all
	// deaf: the primary has not heard from enough backups. It does not lead this view again, even if they return.
	deaf bool

	// round numbers the COMMITs that ask for an answer; waiting has the reads, with the round that each one waits
	// for.
	round   uint64
	asked   []asked
	waiting []asked
	// stamps are the times, on this replica's own clock, at which it sent the unanswered rounds; fresh: a round is
	// needed to confirm stamps.
	stamps []stamp
	fresh  bool
}

// backup is what the primary knows about one backup in this view.
type backup struct {
	id ReplicaID
	// joined: it has acknowledged something in this view.
	joined bool
	// match is the last op-number acknowledged, sent the last one sent. Invariant: match <= sent.
	match, sent OpNumber
	// inFlight are the last op-numbers of the PREPAREs that are not acknowledged.
	inFlight []OpNumber
	// late: its entries may wait (thrift.go), until they are due. owed is the first PREPARE that it had not acknowledged
	// at the last tick; 0: none.
	late, due bool
	owed      OpNumber
	// quiet is the number of ticks since the last message from it.
	quiet   int
	arrival arrival
	// told is the number of ticks since it was sent a STARTVIEW, toldAgain how often it was sent again.
	told, toldAgain int
	// kept is its last reported checkpoint; full: its disk has no room for operations.
	kept OpNumber
	full bool
	// round is the last one that it answered, granted the last one that it answered with a lease.
	round, granted uint64
	// stamps are its unconfirmed stamps, echo the newest confirmed one; asks: it waits for a COMMIT with the stamp
	// asked.
	stamps      []stamp
	echo, asked stamp
	asks        bool
}

// becomePrimary starts the view as its primary, with the log as it stands (VRR 4.2, step 3).
func (r *Replica) becomePrimary() {
	p := &leading{inherited: r.log.last(), durable: r.durableTo()}
	for op := r.commit + 1; op <= r.log.last(); op++ {
		p.bytes += len(r.log.at(op).Payload)
	}
	for _, id := range r.others {
		p.backups = append(p.backups, backup{id: id, sent: r.log.last()})
	}
	r.primary = p
	r.enterNormal(r.view)
}

// enterNormal ends all that was under way: the replica has the whole log that the view inherited.
func (r *Replica) enterNormal(view ViewNumber) {
	r.status = StatusNormal
	r.view, r.lastNormalView = view, view
	r.viewChange, r.transfer, r.probe, r.recovery = nil, nil, nil, nil
	r.drawTimeout()
}

// stopLeading ends this replica's role as primary. Waiting reads fail, and its proposals are left to other primaries.
func (r *Replica) stopLeading() {
	p := r.primary
	if p == nil {
		return
	}
	r.retire()
	r.primary = nil
}

// abdicate stops a primary that has learned of another one. It is called before any part of the other log is taken
// over, while this primary's own proposals are still known.
func (r *Replica) abdicate() {
	if r.primary != nil {
		r.retire()
		r.primary.deaf = true
	}
}

// retire stops leading, though possibly not the view.
func (r *Replica) retire() {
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
		// What is committed by now is this replica's own, and can be answered. Later commits at these op-numbers may
		// be another primary's operations, so they wait for the next Ready.
		r.dropped = append(r.dropped, Dropped{First: r.commit + 1, Last: last})
		r.applyMax = r.commit
	}
}

func (p *leading) backup(id ReplicaID) *backup {
	for i := range p.backups {
		if p.backups[i].id == id {
			return &p.backups[i]
		}
	}
	return nil
}

// onPrepareOK counts a backup's acknowledgement, once per backup and in its own view only (VRR 4.1, step 5).
func (r *Replica) onPrepareOK(m *Message) {
	p := r.primary
	if p == nil || m.View != r.view || m.Op > r.log.last() { // rule: PrepareOKView
		return
	}
	b := p.backup(m.From)
	b.kept = max(b.kept, m.Kept)
	r.acknowledged(b, m.Op)
}

// acknowledged records how far a backup's durable log goes.
func (r *Replica) acknowledged(b *backup, op OpNumber) {
	if b.quiet >= r.config.ResendTicks {
		b.arrival.back(r.config.ResendTicks)
	}
	b.quiet = 0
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
	r.countAcknowledged()
}

// countAcknowledged commits what a quorum has, counting this replica's own durable log, and starts leading once that
// includes everything inherited.
func (r *Replica) countAcknowledged() {
	p := r.primary
	var room [MembersMax]OpNumber
	have := append(room[:0], p.durable)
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
	p.slow = p.slow && p.durable < r.commit
	if r.commit >= p.inherited && !p.deaf && !r.leads { // rule: LeadInherited
		r.leads = true
		r.beginThrift()
		r.resetAttempts()
		r.leadership = &Leadership{Leading: true, View: r.view}
		r.reportReconfiguration()
	}
}

// tickPrimary sends heartbeats, repeats lost messages, and checks which backups can still be heard.
func (r *Replica) tickPrimary() {
	p := r.primary
	silent := 0
	for i := range p.backups {
		b := &p.backups[i]
		b.quiet++
		b.told++
		if b.quiet >= r.timeoutMin() {
			silent++
		}
	}
	if p.deaf {
		r.elapsed++
		return
	}
	r.tickPace(p.quietOf(r.quorum - 1))
	r.tickArrivals()
	r.tickThrift()
	if len(p.backups)+1-silent < r.quorum { // rule: CheckQuorum
		// Heartbeats of a primary that hears no quorum would keep the others from choosing one that does.
		r.retire()
		p.deaf, r.pace.deaf = true, r.view
		r.drawTimeout()
		return
	}
	if p.heartbeat++; p.heartbeat >= r.config.HeartbeatTicks {
		p.round++
		r.sendRound()
	}
}

// quietOf returns for how many ticks this primary has not heard from at least this many backups.
func (p *leading) quietOf(backups int) int {
	if backups == 0 {
		return 0
	}
	var room [MembersMax]int
	quiet := room[:0]
	for i := range p.backups {
		quiet = append(quiet, p.backups[i].quiet)
	}
	slices.Sort(quiet)
	return quiet[backups-1]
}

// flushPrimary makes messages of all proposals and reads since the last Ready: a batch for each backup that has room
// and whose entries do not wait, and one round for all reads.
func (r *Replica) flushPrimary() {
	p := r.primary
	if p == nil || p.deaf {
		return
	}
	for i := range p.backups {
		b, before := &p.backups[i], p.backups[i].sent
		for r.hasRoom(b) {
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

// hasRoom reports whether a backup can be sent a PREPARE now. A backup that lacks entries which are no longer retained
// has to ask for them.
func (r *Replica) hasRoom(b *backup) bool {
	return b.joined && b.sent < r.log.last() && len(b.inFlight) < r.config.InFlightMax && b.sent >= r.log.base.Op && !r.holdsBack(b)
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
