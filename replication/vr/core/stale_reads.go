package core

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

// Any active replica can serve a stale read from its own state, with an upper bound on the age of that state. Stale
// reads are not in the paper (docs/internals/PAPER.md). Clocks of different replicas are never compared.
//
// A backup puts a reading of its own clock into each COMMITOK. The primary keeps the reading until it has confirmed
// that it was still primary at some moment after the reading arrived: by a lease, or by a quorum's response to a round
// that started later. From then on, each COMMIT to that backup echoes the newest confirmed reading, along with the
// commit-number C. Every operation acknowledged before the backup's clock showed that reading is at or below C:
//
//   - Later views and epochs had acknowledged nothing at that moment, because the lease was valid or a quorum was still
//     in this view. The argument is that of ReadBarrier.
//   - In this view only the primary acknowledges operations, and only committed ones. Its commit-number never
//     decreases.
//   - Operations acknowledged in earlier views are in the inherited log, which a leading primary has committed.
//
// This stays true whatever happens later to the message, the view, the epoch or the primary: a late or duplicate COMMIT
// is less useful, but never wrong. Once the backup has applied C, its state is as of the reading. The age of the state
// is the time from the reading to the call by the backup's own clock, plus a margin for faster clocks. A reading is
// valid only for its own clock, and a restarted replica has a new clock.
//
// A clock may return the same time twice, so a reading equal to the time of a call may have been taken before the call.
// A read therefore needs either a reading later than its call minus its bound, or a reading reserved for it. A reserved
// reading is the current time, and is used only once, for an echo request or a primary's round. An ordinary reading is
// the current time minus 1.

// StaleRead is the result of a ReadStale.
type StaleRead struct {
	Token uint64
	// OK means that every operation acknowledged more than Age before the call had been applied when this Ready was
	// made. Otherwise the read was cancelled, and Age is the age of the state at that time.
	OK bool
	// Age is in the unit of setTime, as measured by the fastest clock of the group. math.MaxUint64 means unknown.
	Age uint64
}

// ClockMargin bounds clock drift: no clock of the group is slower than another by more than this many thousandths.
type ClockMargin uint64

// clockMarginMax is below 1000, which would allow a clock to stand still.
const clockMarginMax = 900

// Longest returns the longest time that any clock of the group may measure when one of them measures elapsed.
func (m ClockMargin) Longest(elapsed uint64) uint64 {
	slow := 1000 - uint64(m)
	return elapsed/slow*1000 + (elapsed%slow*1000+slow-1)/slow
}

// shortest returns the longest time on one clock that no other clock measures as more than elapsed.
func (m ClockMargin) shortest(elapsed uint64) uint64 {
	slow := 1000 - uint64(m)
	return elapsed/1000*slow + elapsed%1000*slow/1000
}

// Within reports whether a time that this replica's clock measures as elapsed is less than atMost by every clock of
// the group.
func (m ClockMargin) Within(elapsed, atMost uint64) bool { return elapsed < m.shortest(atMost) }

// ReadStale requests a StaleRead with this token, which must be larger than all earlier tokens. The read is OK as soon
// as this replica has applied every operation acknowledged more than atMost before the call. A backup contacts the
// primary if necessary. Errors are ErrOverloaded, ErrWitness and ErrStopped.
func (r *Replica) ReadStale(token, atMost uint64) error {
	switch {
	case r.failure != nil:
		return ErrStopped
	case r.config.Witness:
		return ErrWitness
	case r.staleness.full(r.config.ReadsMax):
		return fmt.Errorf("%w: %d stale reads are pending", ErrOverloaded, r.config.ReadsMax)
	}
	current := r.isCertainlyPrimary()
	if current {
		r.staleness.record(r.now, r.commit, r.applied)
	}
	if waits := r.staleness.add(token, atMost, r.now, current); !waits {
		return nil
	}
	if p := r.primary; p != nil {
		p.needsRound = len(p.backups) > 0
	}
	r.requestEcho()
	return nil
}

// CancelReadStale cancels a waiting read. Its result is not OK, and has the current age of the state. A completed read
// is not affected.
func (r *Replica) CancelReadStale(token uint64) { r.staleness.cancel(token, r.now) }

// AsOf returns a time on this replica's clock such that every operation acknowledged before it is applied here. It
// returns false if no such time is known.
func (r *Replica) AsOf() (uint64, bool) { return r.staleness.asOf, r.staleness.known }

// isCertainlyPrimary reports whether no later view can have acknowledged anything yet.
func (r *Replica) isCertainlyPrimary() bool { return r.HoldsLease() || r.leads && r.quorum == 1 }

// requestEcho makes a backup request the echo of a new clock reading, if a waiting read needs one.
func (r *Replica) requestEcho() {
	if r.primary == nil && r.status == StatusNormal && r.view > 0 && r.isMember && r.staleness.startRequest(r.now) {
		r.send(r.active.primaryOf(r.view), Message{Kind: KindCommitOK, Stamp: r.now, Clock: r.staleness.clock, Agree: true})
	}
}

// onClockReading records the clock reading in a backup's COMMITOK. It then sends the requested echoes that are
// confirmed, and schedules a round for the others.
func (r *Replica) onClockReading(from *progress, m *Message) {
	p := r.primary
	if p.steppedDown {
		return
	}
	p.recordReading(from, m)
	r.confirmReadings()
	for i := range p.backups {
		if b := &p.backups[i]; b.echo.due() {
			r.sendCommit(b, p.round, 0)
		} else if b.echo.wanted && p.round < b.echo.requested.round {
			p.needsRound = true
		}
	}
}

// confirmReadings confirms clock readings, once the primary leads. Its own newest one bounds the age of its own state.
func (r *Replica) confirmReadings() {
	if !r.leads { // rule: StaleLeads
		return
	}
	if own := r.primary.confirmReadings(r.isCertainlyPrimary(), r.quorum); own > 0 {
		r.staleness.record(own, r.commit, r.applied)
	}
}

// recordReading records the clock reading in a backup's COMMITOK. Only a round that starts later can confirm it.
func (p *primaryState) recordReading(from *progress, m *Message) {
	from.echo.record(clockReading{time: m.Stamp, clock: m.Clock, round: p.round + 1}, m.Agree) // rule: StaleRound
}

// confirmReadings confirms the clock readings that arrived before a moment at which this replica was certainly the
// primary: now, if certain is set, and otherwise the start of the last round that a quorum has responded to. It returns
// the newest confirmed reading of the primary's own clock, or 0.
func (p *primaryState) confirmReadings(certain bool, quorum int) uint64 {
	confirmed := p.round + 1
	if !certain { // rule: StaleConfirmed
		confirmed = p.backups.quorumRound(p.round, quorum)
	}
	for i := range p.backups {
		p.backups[i].echo.confirm(confirmed)
	}
	return p.readings.confirm(confirmed).time
}

// ordinaryReading returns a clock reading that is not reserved for any read. 0 means none.
func ordinaryReading(now uint64) uint64 { return max(now, 1) - 1 }

// stalenessTracker knows how fresh a replica's state is, and holds the stale reads that wait for a fresher one. All
// times are readings of the replica's own clock.
type stalenessTracker struct {
	clock  uint64 // Config.Clock
	margin ClockMargin
	// If known is set, every operation acknowledged before asOf is applied.
	known bool
	asOf  uint64
	// unapplied are later bounds whose commit-numbers are not applied yet, in ascending order.
	unapplied []freshnessBound
	// waiting are the reads in ascending order of token, and live counts those that are not cancelled. A reading after
	// needed satisfies all of them.
	waiting []staleRead
	live    int
	needed  uint64
	// reserved is the last reserved reading. requesting means that an echo request was sent requestTicks ago.
	reserved     uint64
	requesting   bool
	requestTicks int
	// results go into the next Ready.
	results []StaleRead
}

// freshnessBound says that every operation acknowledged before a clock reading is at or below commit.
type freshnessBound struct {
	reading uint64
	commit  OpNumber
}

// unappliedMax bounds stalenessTracker.unapplied. At the limit, a new bound replaces the newest one.
const unappliedMax = 16

// staleRead is a read that needs the state as of a time later than after.
type staleRead struct {
	token, called, after uint64
	cancelled            bool
}

// full reports whether limit reads are waiting. It removes cancelled reads if necessary.
func (s *stalenessTracker) full(limit int) bool {
	if len(s.waiting) >= limit {
		s.waiting = slices.DeleteFunc(s.waiting, func(read staleRead) bool { return read.cancelled })
	}
	return len(s.waiting) >= limit
}

// add completes a read if the state is fresh enough, and otherwise queues it. current means that the caller has just
// recorded a bound for the time now, which satisfies the read once it is applied.
func (s *stalenessTracker) add(token, atMost, now uint64, current bool) (waits bool) {
	read := staleRead{token: token, called: now, after: now - min(now, s.margin.shortest(atMost))} // rule: StaleMargin
	if current {
		read.after = min(read.after, ordinaryReading(now))
	}
	if s.known && s.asOf > read.after {
		s.complete(read)
		return false
	}
	s.waiting = append(s.waiting, read)
	s.live++
	s.needed = max(s.needed, read.after)
	return true
}

// complete adds the result of a satisfied read. A state that is newer than the call has age 0.
func (s *stalenessTracker) complete(read staleRead) {
	age := s.margin.Longest(read.called - min(read.called, s.asOf)) // rule: StaleMargin
	s.results = append(s.results, StaleRead{Token: read.token, OK: true, Age: age})
}

// cancel fails a waiting read with the current age of the state.
func (s *stalenessTracker) cancel(token, now uint64) {
	at, found := slices.BinarySearchFunc(s.waiting, token, func(read staleRead, token uint64) int { return cmp.Compare(read.token, token) })
	if !found || s.waiting[at].cancelled {
		return
	}
	s.waiting[at].cancelled = true
	s.live--
	age := uint64(math.MaxUint64)
	if s.known {
		age = s.margin.Longest(now - s.asOf) // rule: StaleMargin
	}
	s.results = append(s.results, StaleRead{Token: token, Age: age})
}

// onEcho records the echo in a COMMIT, and reports whether it is a reading of this replica's clock.
func (s *stalenessTracker) onEcho(m *Message, now uint64, applied OpNumber) bool {
	if m.Stamp == 0 || m.Clock != s.clock || m.Stamp > now { // rule: StaleClock
		return false
	}
	s.requesting = s.requesting && m.Stamp < s.reserved
	s.record(m.Stamp, m.Commit, applied) // rule: StaleFromStamp
	return true
}

// record notes that every operation acknowledged before a clock reading is at or below commit, and completes the reads
// that this satisfies. It ignores a late or duplicate bound.
func (s *stalenessTracker) record(reading uint64, commit, applied OpNumber) {
	switch last := len(s.unapplied) - 1; {
	case s.known && reading <= s.asOf, last >= 0 && reading <= s.unapplied[last].reading:
		return
	case last >= 0 && (s.unapplied[last].commit >= commit || len(s.unapplied) == unappliedMax):
		s.unapplied[last] = freshnessBound{reading: reading, commit: max(commit, s.unapplied[last].commit)}
	default:
		s.unapplied = append(s.unapplied, freshnessBound{reading: reading, commit: commit})
	}
	s.advance(applied)
}

// advance moves asOf to the newest bound that is applied, and completes the reads that it satisfies.
func (s *stalenessTracker) advance(applied OpNumber) {
	n := 0
	for n < len(s.unapplied) && s.unapplied[n].commit <= applied { // rule: StaleApplied
		s.known, s.asOf = true, s.unapplied[n].reading
		n++
	}
	s.unapplied = slices.Delete(s.unapplied, 0, n)
	if n == 0 || len(s.waiting) == 0 {
		return
	}
	s.needed = 0
	s.waiting = slices.DeleteFunc(s.waiting, func(read staleRead) bool {
		if !read.cancelled && s.asOf > read.after {
			s.complete(read)
			s.live--
			return true
		}
		s.needed = max(s.needed, read.after)
		return read.cancelled
	})
}

// reserve reserves the reading now for all waiting reads. It returns false if none waits or that reading is used.
func (s *stalenessTracker) reserve(now uint64) bool {
	if s.live == 0 || now <= s.reserved {
		return false
	}
	s.reserved, s.needed = now, min(s.needed, now-1)
	for i := range s.waiting {
		s.waiting[i].after = min(s.waiting[i].after, now-1)
	}
	return true
}

// roundReading returns the primary's own clock reading for a round that starts now.
func (s *stalenessTracker) roundReading(now uint64) uint64 {
	if s.reserve(now) {
		return now
	}
	return ordinaryReading(now)
}

// startRequest reports whether to request an echo of the reading now, and records the request if so.
func (s *stalenessTracker) startRequest(now uint64) bool {
	last := len(s.unapplied) - 1
	onlyUnapplied := last >= 0 && s.unapplied[last].reading > s.needed
	if s.requesting || onlyUnapplied || !s.reserve(now) {
		return false
	}
	s.requesting, s.requestTicks = true, 0
	return true
}

// tick times out the pending request: the message may have been lost, or the view may have changed.
func (s *stalenessTracker) tick(timeout int) {
	s.requestTicks++
	s.requesting = s.requesting && s.requestTicks < timeout
}

// clockReading is a time on one clock, as recorded by the primary. round is the first round that can confirm it.
type clockReading struct{ time, clock, round uint64 }

// covers reports whether the echo of c makes an echo of other unnecessary.
func (c clockReading) covers(other clockReading) bool {
	return c.clock == other.clock && c.time >= other.time
}

// readingQueue has the unconfirmed clock readings of one replica: the newest for each round in flight.
type readingQueue []clockReading

// readingsMax bounds a readingQueue. At the limit, a new reading replaces the newest one.
const readingsMax = 4

func (q *readingQueue) add(reading clockReading) {
	switch readings, last := *q, len(*q)-1; {
	case last >= 0 && readings[last].covers(reading):
	case last >= 0 && (readings[last].round == reading.round || len(readings) == readingsMax):
		readings[last] = reading
	default:
		*q = append(readings, reading)
	}
}

// confirm removes the readings that a round confirms, and returns the newest of them or the zero value.
func (q *readingQueue) confirm(round uint64) (newest clockReading) {
	n := 0
	for n < len(*q) && (*q)[n].round <= round {
		newest = (*q)[n]
		n++
	}
	*q = slices.Delete(*q, 0, n)
	return newest
}

// echoState is the primary's record of one backup's clock readings.
type echoState struct {
	pending readingQueue
	// confirmed is the newest confirmed reading, which every COMMIT echoes.
	confirmed clockReading
	// wanted means that the backup is waiting for an echo that covers requested.
	wanted    bool
	requested clockReading
}

// record adds a reading. requested means that the backup wants its echo as soon as possible.
func (e *echoState) record(reading clockReading, requested bool) {
	if reading.time == 0 {
		return
	}
	if !e.confirmed.covers(reading) {
		e.pending.add(reading)
	}
	if requested && !(e.wanted && e.requested.covers(reading)) {
		e.requested, e.wanted = reading, true
	}
}

// confirm confirms the readings that arrived before a round started.
func (e *echoState) confirm(round uint64) {
	if newest := e.pending.confirm(round); newest.time > 0 {
		e.confirmed = newest
	}
}

// due reports whether a requested echo can be sent.
func (e *echoState) due() bool { return e.wanted && e.confirmed.covers(e.requested) }
