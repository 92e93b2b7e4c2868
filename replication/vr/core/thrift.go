package core

import "slices"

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
