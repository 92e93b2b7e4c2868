package core

import "slices"

// A primary does not send a PREPARE again just because its acknowledgement is late: over a full link, or with a large
// operation or a slow disk, everything would be sent twice, and be slower for it. It asks first. After the PREPAREs
// in flight it sends a COMMIT with a round of its own, which costs next to nothing. The answer says what has arrived,
// and only the rest is sent again. If the transport reorders messages, at worst a PREPARE is sent twice.

// arrival is the primary's question to a backup whether the unacknowledged PREPAREs have arrived.
type arrival struct {
	// waited counts the ticks without an acknowledgement while something was in flight.
	waited retryTimer
	// round is the round of the question, 0: none is open; upTo is the last op-number that was sent before it.
	round uint64
	upTo  OpNumber
}

// gotOn records an acknowledgement of something new.
func (a *arrival) gotOn() { a.waited = retryTimer{} }

// back makes the question due at once: the backup was away, and what was sent meanwhile is lost.
func (a *arrival) back(wait int) { a.waited = retryTimer{ticks: wait} }

// isOnItsWay reports whether a backup will get what it lacks without asking for it: it was sent, or waits to be sent.
func (r *Replica) isOnItsWay(b *progress) bool {
	return (len(b.inFlight) > 0 || b.joined && b.sent < r.log.last()) && b.match >= r.log.base.Op
}

// tickArrivals sends the question to backups that do not acknowledge.
func (r *Replica) tickArrivals() {
	p := r.primary
	for i := range p.backups {
		b := &p.backups[i]
		if len(b.inFlight) == 0 || !b.arrival.waited.due(r.config.ResendTicks) {
			continue
		}
		if b.arrival.round == 0 {
			b.arrival.round, b.arrival.upTo = p.round+1, b.sent
			p.round += 2 // so that no other COMMIT has the same round
		}
		r.sendCommit(b, b.arrival.round, 0)
		r.out[len(r.out)-1].InOrder = true
	}
}

// sendLost compares what has arrived at a backup with what was sent, and sends everything from the first loss on
// again.
func (r *Replica) sendLost(b *progress, m *Message) {
	if b.arrival.round == 0 || m.Round != b.arrival.round {
		return
	}
	if b.arrival.round = 0; b.match < b.arrival.upTo {
		b.sent, b.inFlight = b.match, nil
	}
}

// An operation is committed when f+1 replicas have it. So a primary sends new entries at once only to the f backups
// that answer soonest, as the thrifty optimization of EPaxos does. The others, which are late, get them once per tick:
// what has gathered, or else the first entries that come after the tick. So the work of a replica that no client waits for
// is done once per tick, and not once per batch, and a group with little to do sends everything to all at once
// (docs/PAPER.md). This changes when a PREPARE is sent, and nothing else, so safety does not depend on it.
//
// A backup may be slow, stopped or cut off, and the primary's own disk may be slow. Then an operation waits for the
// next tick. A backup that was late and answers before one that was not takes its place.

// delayedEntriesMax and delayedBytesMax bound what waits for the next tick.
const (
	delayedEntriesMax = 512
	delayedBytesMax   = 128 << 10
)

// delaysEntries reports whether entries for a backup may wait. All backups get everything at once
//   - until this primary leads: only then is it known who answers,
//   - before a handover, whose target needs the whole log, and at the end of an epoch, when nothing else is served,
//   - while this primary's own disk is slower than the backups': f+1 of them can commit without it,
//   - if much is waiting: a batch is large then, and there is little to save.
func (r *Replica) delaysEntries(b *progress) bool {
	if !b.lazy || b.due || r.config.AllAtOnce || !r.leads || r.primary.slowDisk || r.handover != nil || r.endsEpoch() {
		return false
	}
	little := r.log.batch(b.sent+1, min(delayedEntriesMax, r.config.BatchEntriesMax), min(delayedBytesMax, r.config.BatchBytesMax))
	return b.sent+OpNumber(len(little)) == r.log.last()
}

// beginThrift chooses the first backups that are not late: the next ones after this replica, so that the primaries of
// several groups on the same machines choose different ones. A witness is chosen only if it is needed: a backup with a
// state can take over at once if it has everything.
func (r *Replica) beginThrift() {
	p, needed := r.primary, r.quorum-1
	next := slices.IndexFunc(p.backups, func(b progress) bool { return b.id > r.config.Self })
	for i := range p.backups {
		p.backups[i].lazy = true
	}
	for _, witness := range []bool{false, true} {
		for i := range p.backups {
			b := &p.backups[(max(next, 0)+i)%len(p.backups)]
			if needed > 0 && b.joined && r.membership.IsWitness(b.id) == witness {
				b.lazy = false
				needed--
			}
		}
	}
}

// tickThrift makes all entries due, and notes what is unanswered already: a late backup has none of that sooner.
func (r *Replica) tickThrift() {
	p := r.primary
	p.overdue = 0
	if len(r.deferred) > 0 {
		p.overdue = r.deferred[0].first
	}
	p.hurry()
	for i := range p.backups {
		b := &p.backups[i]
		b.overdue = 0
		if len(b.inFlight) > 0 {
			b.overdue = b.inFlight[0]
		}
	}
}

// hurry makes the entries for all backups due.
func (p *primaryState) hurry() {
	for i := range p.backups {
		p.backups[i].due = true
	}
}

// overtake gives a late backup the place of one that has not answered what this one has, although it had it since
// before the last tick. Equal backups hardly ever change places: the other one had a lead.
func (r *Replica) overtake(b *progress) {
	p := r.primary
	if !b.lazy {
		return
	}
	p.slowDisk = p.slowDisk || p.overdue > p.durable && b.match >= p.overdue
	for i := range p.backups {
		if other := &p.backups[i]; !other.lazy && other.overdue > other.match && b.match >= other.overdue {
			other.lazy, b.lazy = true, false
			return
		}
	}
}
