package core

import (
	"fmt"
	"math"
	"slices"
)

// Any replica can answer a stale read from its own state, together with an upper bound on the age of that state.
// Stale reads are not in the paper (docs/PAPER.md). Clocks of different replicas are never compared:
//
// A backup puts a stamp, the time on its own clock, into each COMMITOK. The primary keeps it until it knows that it
// was still the primary at some moment after the stamp arrived: by a round that began after that and was answered by
// a quorum, or by a lease. From then on it returns the newest such stamp in each COMMIT to that backup, together with
// the commit-number C. Then everything that had been acknowledged to any client before the backup's clock showed the
// stamp is at or below C:
//
//   - In later views and epochs nothing had been acknowledged at that moment, since a quorum was still in this view
//     or the lease was valid. The proof is that of ReadBarrier.
//   - In this view only the primary acknowledges, and only what it has committed. Its commit-number never decreases.
//   - Everything acknowledged in earlier views is in the log that this view inherited, and a leading primary has
//     committed all of that.
//
// This remains true for all that happens later to the message, the view, the epoch and the primary: a late or repeated
// COMMIT is less useful, but never wrong. Once this replica has applied everything up to C, its state is as of the
// stamp. The age is the time from the stamp to the call by this replica's own clock, increased by as much as another
// clock may be faster.
//
// A stamp belongs to one clock: a restarted replica has another clock, which may show anything.
//
// A clock may show the same time twice, so a time read before a call says nothing about what happened just before the
// call. So a read needs either a stamp later than the time of its call less its bound, or a stamp of its own.
// Questions to the primary, and rounds that a primary begins, use a new stamp that was not used before; all other
// stamps are the time on the clock less 1.

// staleness is what a replica knows about the age of its own state.
type staleness struct {
	// asOf, if known: everything acknowledged before the clock showed this time is applied.
	known bool
	asOf  uint64
	// heard are later ones that are not completely applied yet, in ascending order.
	heard []heardCommit
	// waiting are the reads, ascending by token; live of them have not been given up. A stamp later than needed is
	// enough for all of them.
	waiting []staleRead
	live    int
	needed  uint64
	// askedAt is the last stamp that was made for reads; asking: a backup has sent it to the primary, this many ticks
	// ago.
	askedAt uint64
	asking  bool
	ticks   int
	// answered is for the next Ready.
	answered []StaleRead
}

// heardCommit: everything acknowledged before the clock showed stamp is at or below commit.
type heardCommit struct {
	stamp  uint64
	commit OpNumber
}

// heardMax bounds the commit-numbers that wait to be applied. When it is reached, the newest replaces the previous
// one.
const heardMax = 16

// staleRead is a read that waits until the state is as of a time later than after.
type staleRead struct {
	token, called, after uint64
	over                 bool // it was given up
}

// StaleRead is the answer to a ReadStale.
type StaleRead struct {
	Token uint64
	// OK: everything that had been acknowledged to any client more than Age before the call of ReadStale was applied
	// when this Ready was made. Otherwise the read was given up, and Age is the age of the state at that time.
	OK bool
	// Age is in the unit of SetTime, as measured by the fastest clock of the group; math.MaxUint64: not known.
	Age uint64
}

// clockReading is a time on one of a backup's clocks. A round confirms it if the round's number is at least before.
type clockReading struct{ time, clock, before uint64 }

// covers reports whether a backup that gets this stamp back no longer needs the other one.
func (s clockReading) covers(other clockReading) bool {
	return s.clock == other.clock && s.time >= other.time
}

// stampsMax bounds the unconfirmed stamps of one backup: one for each round in progress.
const stampsMax = 4

// ClockMargin is by how many thousandths a clock may be slower than another one.
type ClockMargin uint64

// clockMarginMax is below 1000, so that a clock still counts for something.
const clockMarginMax = 900

// Longest returns the longest time that any clock of the group may measure when one of them measures elapsed.
func (m ClockMargin) Longest(elapsed uint64) uint64 {
	slow := 1000 - uint64(m)
	return elapsed/slow*1000 + (elapsed%slow*1000+slow-1)/slow
}

// Shortest returns the longest time on one clock that no other clock measures as more than elapsed.
func (m ClockMargin) Shortest(elapsed uint64) uint64 {
	slow := 1000 - uint64(m)
	return elapsed/1000*slow + elapsed%1000*slow/1000
}

// Within reports whether a time that this replica's clock measures as elapsed is less than atMost by every clock of
// the group.
func (m ClockMargin) Within(elapsed, atMost uint64) bool { return elapsed < m.Shortest(atMost) }

// ReadStale requests a StaleRead with this token, which must be larger than any before. It is OK as soon as
// everything is applied here that had been acknowledged to any client more than atMost before the call. Every replica
// accepts it; a backup asks the primary if necessary. Errors are ErrOverloaded, ErrWitness and ErrStopped.
func (r *Replica) ReadStale(token, atMost uint64) error {
	switch {
	case r.failure != nil:
		return ErrStopped
	case r.config.Witness:
		return ErrWitness
	}
	s, now := &r.staleness, r.leasing.now
	if len(s.waiting) >= r.config.ReadsMax {
		s.waiting = slices.DeleteFunc(s.waiting, func(read staleRead) bool { return read.over })
	}
	if len(s.waiting) >= r.config.ReadsMax {
		return fmt.Errorf("%w: %d stale reads are pending", ErrOverloaded, r.config.ReadsMax)
	}
	read := staleRead{token: token, called: now}
	if reach := r.clockMargin().Shortest(atMost); reach < now {
		read.after = now - reach
	}
	if r.isCertainlyPrimary() {
		r.hear(now, r.commit)
		read.after = min(read.after, max(now, 1)-1)
	}
	if s.known && s.asOf > read.after {
		r.answerStale(read)
		return nil
	}
	s.waiting = append(s.waiting, read)
	s.live++
	s.needed = max(s.needed, read.after)
	if p := r.primary; p != nil {
		p.needsRound = len(p.backups) > 0
	}
	r.requestEcho()
	return nil
}

// isCertainlyPrimary reports whether it is certain that nothing has been acknowledged in a later view until now.
func (r *Replica) isCertainlyPrimary() bool { return r.holdsLease(r.view) || r.leads && r.quorum == 1 }

// CancelReadStale gives up a waiting read: its answer is not OK, and has the present age. A read that has been
// answered is not affected.
func (r *Replica) CancelReadStale(token uint64) {
	s := &r.staleness
	at, found := slices.BinarySearchFunc(s.waiting, token, func(read staleRead, token uint64) int {
		if read.token < token {
			return -1
		}
		return int(min(read.token-token, 1))
	})
	if !found || s.waiting[at].over {
		return
	}
	s.waiting[at].over = true
	s.live--
	age := uint64(math.MaxUint64)
	if s.known {
		age = r.clockMargin().Longest(r.leasing.now - s.asOf)
	}
	s.answered = append(s.answered, StaleRead{Token: token, Age: age})
}

// AsOf returns a time on this replica's clock such that everything acknowledged to any client before it is applied
// here; false: not known.
func (r *Replica) AsOf() (uint64, bool) { return r.staleness.asOf, r.staleness.known }

func (r *Replica) clockMargin() ClockMargin {
	return r.config.ClockMargin // rule: StaleMargin
}

// hear records that everything acknowledged before the clock showed a stamp is at or below commit.
func (r *Replica) hear(stamp uint64, commit OpNumber) {
	s := &r.staleness
	last := len(s.heard) - 1
	switch {
	case s.known && stamp <= s.asOf, last >= 0 && stamp <= s.heard[last].stamp:
		return // late or repeated
	case last >= 0 && (s.heard[last].commit >= commit || len(s.heard) == heardMax):
		s.heard[last] = heardCommit{stamp: stamp, commit: max(commit, s.heard[last].commit)}
	default:
		s.heard = append(s.heard, heardCommit{stamp: stamp, commit: commit})
	}
	r.answerStaleReads()
}

// answerStaleReads answers the waiting reads for which the applied state is new enough.
func (r *Replica) answerStaleReads() {
	s := &r.staleness
	applied, n := r.applied, 0 // rule: StaleApplied
	for n < len(s.heard) && s.heard[n].commit <= applied {
		s.known, s.asOf = true, s.heard[n].stamp
		n++
	}
	if n == 0 {
		return
	}
	s.heard = slices.Delete(s.heard, 0, n)
	if len(s.waiting) == 0 {
		return
	}
	s.needed = 0
	s.waiting = slices.DeleteFunc(s.waiting, func(read staleRead) bool {
		if !read.over && s.asOf > read.after {
			r.answerStale(read)
			s.live--
			return true
		}
		s.needed = max(s.needed, read.after)
		return read.over
	})
}

// answerStale answers a read for which the state is new enough. If the state is newer than the call, its age is 0.
func (r *Replica) answerStale(read staleRead) {
	s := &r.staleness
	response := StaleRead{Token: read.token, OK: true}
	if read.called > s.asOf {
		response.Age = r.clockMargin().Longest(read.called - s.asOf)
	}
	s.answered = append(s.answered, response)
}

// requestEcho asks the primary for a later stamp, if a read needs one and none has been asked for.
func (r *Replica) requestEcho() {
	s := &r.staleness
	if s.asking || r.primary != nil || r.status != StatusNormal || r.view == 0 || !r.isMember {
		return
	}
	if last := len(s.heard) - 1; last >= 0 && s.heard[last].stamp > s.needed {
		return // it has arrived, and only has to be applied
	}
	if !r.reserveReading() {
		return
	}
	s.asking, s.ticks = true, 0
	r.send(r.primaryOf(r.view), Message{Kind: KindCommitOK, Stamp: s.askedAt, Clock: r.config.Clock, Agree: true})
}

// reserveReading makes the time on the clock the stamp for all waiting reads, unless there are none or that stamp has been
// used.
func (r *Replica) reserveReading() bool {
	s, now := &r.staleness, r.leasing.now
	if s.live == 0 || now <= s.askedAt {
		return false
	}
	s.askedAt, s.needed = now, min(s.needed, now-1)
	for i := range s.waiting {
		s.waiting[i].after = min(s.waiting[i].after, now-1)
	}
	return true
}

// ordinaryReading returns a stamp that was not made for a read; 0: none.
func (r *Replica) ordinaryReading() uint64 { return max(r.leasing.now, 1) - 1 }

// stampRound records when this primary began a round.
func (r *Replica) stampRound() {
	p := r.primary
	own := clockReading{time: r.ordinaryReading(), before: p.round}
	if r.reserveReading() {
		own.time = r.staleness.askedAt
	}
	p.readings = keepStamp(p.readings, own)
}

// tickStale repeats an unanswered question: the message may have been lost, or the view may have changed.
func (r *Replica) tickStale() {
	s := &r.staleness
	if s.ticks++; s.ticks >= r.config.ResendTicks {
		s.asking = false
	}
	r.requestEcho()
}

// onEcho handles a stamp of this replica's own that a COMMIT has returned.
func (r *Replica) onEcho(m *Message) {
	s, now := &r.staleness, r.leasing.now
	if r.config.Witness || m.Stamp == 0 || m.Clock != r.config.Clock || m.Stamp > now { // rule: StaleClock
		return
	}
	if m.Stamp >= s.askedAt {
		s.asking = false
	}
	r.hear(m.Stamp, m.Commit) // rule: StaleFromStamp
	r.requestEcho()
}

// onClockReading keeps a backup's stamp until it is confirmed. A backup that asks for its stamp gets it as soon as it is
// confirmed.
func (r *Replica) onClockReading(b *progress, m *Message) {
	p := r.primary
	if p.steppedDown {
		return
	}
	taken := clockReading{time: m.Stamp, clock: m.Clock, before: p.round + 1} // rule: StaleRound
	if taken.time > 0 && !b.echo.covers(taken) {
		b.stamps = keepStamp(b.stamps, taken)
	}
	if m.Agree && taken.time > 0 && !(b.asks && b.asked.covers(taken)) {
		b.asked, b.asks = taken, true
	}
	r.confirmReadings()
	for i := range p.backups {
		b := &p.backups[i]
		switch {
		case !b.asks:
		case b.echo.covers(b.asked):
			r.sendCommit(b, p.round, 0)
		case p.round < b.asked.before:
			p.needsRound = true // no round has begun since
		}
	}
}

// keepStamp adds a stamp, and keeps only the newest one for each round that may confirm it.
func keepStamp(stamps []clockReading, taken clockReading) []clockReading {
	last := len(stamps) - 1
	switch {
	case last >= 0 && stamps[last].covers(taken):
	case last >= 0 && (stamps[last].before == taken.before || len(stamps) == stampsMax):
		stamps[last] = taken
	default:
		stamps = append(stamps, taken)
	}
	return stamps
}

// confirmReadings finds the stamps that arrived before a moment at which this replica was certainly the primary: before
// the beginning of a round that a quorum has answered, or under a lease.
func (r *Replica) confirmReadings() {
	p := r.primary
	if !r.leads { // rule: StaleLeads
		return
	}
	answered := p.round + 1
	if !r.isCertainlyPrimary() { // rule: StaleConfirmed
		answered = r.answeredRound()
	}
	var own clockReading
	if own, p.readings = lastConfirmed(p.readings, answered); own.time > 0 {
		r.hear(own.time, r.commit)
	}
	for i := range p.backups {
		b := &p.backups[i]
		var confirmed clockReading
		if confirmed, b.stamps = lastConfirmed(b.stamps, answered); confirmed.time > 0 {
			b.echo = confirmed
		}
	}
}

// lastConfirmed removes the stamps that a round confirms, and returns the newest of them.
func lastConfirmed(stamps []clockReading, answered uint64) (newest clockReading, rest []clockReading) {
	n := 0
	for n < len(stamps) && stamps[n].before <= answered {
		newest = stamps[n]
		n++
	}
	return newest, slices.Delete(stamps, 0, n)
}

// answeredRound returns the last round that a quorum has answered, counting this replica.
func (r *Replica) answeredRound() uint64 {
	p := r.primary
	var buffer [MembersMax]uint64
	rounds := append(buffer[:0], p.round)
	for i := range p.backups {
		rounds = append(rounds, p.backups[i].round)
	}
	slices.Sort(rounds)
	return rounds[len(rounds)-r.quorum]
}

// sendCommit sends a COMMIT to one backup, with its newest confirmed stamp. If the backup asked for that, readers wait
// there until everything committed is applied, so its entries do not wait either.
func (r *Replica) sendCommit(b *progress, round, lease uint64) {
	if b.asks && b.echo.covers(b.asked) {
		b.asks, b.due = false, true
	}
	r.send(b.id, Message{
		Kind: KindCommit, Op: r.log.last(), Commit: r.commit, Kept: min(r.floor, r.commit), Round: round, Lease: lease,
		Stamp: b.echo.time, Clock: b.echo.clock, Agree: r.isOnItsWay(b),
	})
}
