package shardserver

import (
	"time"

	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

const (
	// quietPart: on a shard without traffic, the threshold or a horizon may fall behind by a further 1/quietPart of
	// its lag before an operation is logged for it.
	quietPart = 8
	// sightingsPerAge is the resolution with which an age is known.
	sightingsPerAge = 16
)

// sighting is the newest timestamp of some kind at one time.
type sighting struct {
	at     time.Time
	newest txn.Timestamp
}

// advance makes the threshold and the horizons follow the coordinator's timestamps, every AdvanceInterval, as long as
// the lead is the present one. With traffic it takes small steps, so that no single step has much to collect; without
// traffic it acts rarely.
//
// A lag is measured both in timestamps and by this process's clock. If a coordinator's clock was ahead for a moment,
// timestamps may hardly advance for hours afterwards, although the ones issued earlier become old.
func (s *Server) advance(lead *lead) {
	if s.lead != lead {
		return
	}
	s.sightTimestamp(lead)
	// The coordinator's known bound is at most a little ahead of the timestamps it has issued, and every lag is far
	// longer.
	now := max(lead.floor, s.options.Router.Bound())
	behind := func(lag time.Duration) txn.Timestamp {
		return max(before(now, lag), lead.issuedBefore(s.turns.Now().Add(-lag)))
	}
	target := history.Advance{
		Lead: lead.number, Threshold: behind(s.options.ThresholdLag), VersionHorizon: behind(s.options.VersionHorizonLag),
		RecordHorizon: behind(s.options.RecordHorizonLag),
	}
	again := func() { s.after(s.options.AdvanceInterval, func() { s.advance(lead) }) }
	if !s.worthAdvancing(lead, target) {
		again()
		return
	}
	s.front.CloseTimestamp(target.Threshold)
	s.proposeOwn(lead.view, advanceOperation(target), target, func(_ bool, err error) {
		if err == nil {
			lead.applied, lead.advanced = s.state.Applied(), s.turns.Now()
		} else if s.lead == lead {
			s.options.Logger.Warn("threshold and horizons stay behind", "shard", s.options.Shard, "error", err)
		}
		again()
	})
}

// sightTimestamp fetches a timestamp now and then, and drops those older than the longest lag.
func (s *Server) sightTimestamp(lead *lead) {
	last := len(lead.issued) - 1
	if lead.asking || last >= 0 && s.turns.Now().Sub(lead.issued[last].at) < s.options.ThresholdLag/sightingsPerAge {
		return
	}
	lead.asking = true
	s.timestamps.fetch(func(ts txn.Timestamp, err error) {
		lead.asking = false
		if err != nil {
			return
		}
		now := s.turns.Now()
		lead.issued = append(lead.issued, sighting{at: now, newest: ts})
		for len(lead.issued) > 1 && now.Sub(lead.issued[1].at) >= max(s.options.VersionHorizonLag, s.options.RecordHorizonLag) {
			lead.issued = lead.issued[1:]
		}
	})
}

// issuedBefore returns the newest timestamp that is known to have been issued up to a time, or zero.
func (l *lead) issuedBefore(when time.Time) (newest txn.Timestamp) {
	for _, one := range l.issued {
		if !one.at.After(when) {
			newest = one.newest
		}
	}
	return newest
}

func (s *Server) worthAdvancing(lead *lead, target history.Advance) bool {
	traffic := s.state.Applied() != lead.applied
	for _, mark := range []struct {
		now, then txn.Timestamp
		lag       time.Duration
	}{
		{s.state.Threshold(), target.Threshold, s.options.ThresholdLag},
		{s.state.VersionHorizon(), target.VersionHorizon, s.options.VersionHorizonLag},
		{s.state.RecordHorizon(), target.RecordHorizon, s.options.RecordHorizonLag},
	} {
		step := mark.lag / quietPart
		if traffic {
			step = min(step, s.options.AdvanceInterval)
		}
		slowly := traffic && mark.then > mark.now && s.turns.Now().Sub(lead.advanced) >= s.options.ThresholdLag/quietPart
		if before(mark.then, step) > mark.now || slowly {
			return true
		}
	}
	return false
}

// before returns the timestamp that is earlier by lag, or zero.
func before(ts txn.Timestamp, lag time.Duration) txn.Timestamp {
	return ts.Before(uint64(lag.Milliseconds()))
}

// A mark is a timestamp at or below which nothing can commit any more: the threshold, unless a prepared transaction is below it.
// The primary logs a close one when a watch or a read of a recent snapshot waits for it, and otherwise a periodic one.
const (
	// markBehind is how far a mark is behind the newest timestamp, at least, and markBehindPeriodic how far a periodic one is. A
	// transaction that arrives later needs another timestamp.
	markBehind         = 20 * time.Millisecond
	markBehindPeriodic = 500 * time.Millisecond
	// markPause is the least time between two marks, markPauseSteady the time while they are wanted, and markPauseMax that
	// between periodic ones.
	markPause       = 10 * time.Millisecond
	markPauseSteady = 50 * time.Millisecond
	markPauseMax    = time.Second
	// marksWanted is how long marks are kept close after the last call of wanted.
	marksWanted = 5 * time.Second
)

type marks struct {
	server *Server
	alarm  alarm     // rings for the next mark
	busy   bool      // the next one is in flight
	until  time.Time // see wanted
	begun  time.Time // when the last timestamp for one was asked for
	logged time.Time // when the last one was proposed, or a periodic one was skipped
	newest sighting  // the last timestamp that was received, and when it was asked for
	lag    markLag
}

// wanted keeps the marks close for a while, whether anything changes or not.
func (m *marks) wanted() {
	m.until = m.server.turns.Now().Add(marksWanted)
	m.soon()
}

// soon makes the next mark after a pause. Others follow as long as they are needed.
func (m *marks) soon() {
	if !m.busy {
		m.server.ringAt(&m.alarm, m.begun.Add(markPause))
	}
}

// next asks for a timestamp for a mark, if one is needed now.
func (m *marks) next() {
	s, now := m.server, m.server.turns.Now()
	lead, pause := s.serving(), markPauseMax
	if now.Before(m.until) {
		pause = markPauseSteady
	} else if s.watches.count() == 0 && !s.options.PeriodicMarks {
		return
	}
	if lead == nil || m.busy || s.state.Format() < history.FormatScans {
		return
	}
	if due := m.due(pause); m.needed() == 0 && now.Before(due) {
		s.ringAt(&m.alarm, due)
		return
	}
	m.busy, m.begun = true, now
	s.timestamps.fetch(func(newest txn.Timestamp, err error) {
		if err != nil || s.lead != lead {
			m.done()
			return
		}
		m.newest = sighting{at: now, newest: newest}
		if mark := m.choose(pause); mark > s.front.Closed() {
			m.propose(lead, mark)
		} else {
			m.done()
		}
	})
}

// choose returns the mark to log now, or 0.
func (m *marks) choose(pause time.Duration) txn.Timestamp {
	now := m.server.turns.Now()
	distance := m.lag.distance(now)
	mark, needed := before(m.newest.newest, distance), least(m.needed(), m.expiry())
	if needed > 0 && needed <= mark {
		return mark
	}
	if now.Sub(m.logged) < pause {
		return 0
	}
	m.logged = now
	switch {
	case now.Before(m.until):
		return mark
	case m.server.watches.count() == 0: // nobody is delayed, so one late transaction is reason enough
		distance = max(distance, m.lag.suspected(now))
	}
	return before(m.newest.newest, max(distance, markBehindPeriodic))
}

func (m *marks) done() {
	m.busy = false
	m.soon()
}

// needed returns the first timestamp above the last mark that a watch waits for, or 0.
func (m *marks) needed() txn.Timestamp {
	if m.server.watches.count() == 0 {
		return 0
	}
	threshold := m.server.state.Threshold()
	return least(m.server.state.FirstChange(threshold), m.server.watches.reach(threshold))
}

// expiry returns when the next object may expire, for watches, or 0.
func (m *marks) expiry() txn.Timestamp {
	if m.server.watches.count() == 0 {
		return 0
	}
	return m.server.state.FirstExpiry(m.server.state.Threshold())
}

// due returns when the next mark is due that no request waits for: after a pause, or when an object expires.
func (m *marks) due(pause time.Duration) time.Time {
	due := m.logged.Add(pause)
	if expiry := m.expiry(); expiry > 0 {
		left := time.Duration(int64(expiry.Millis())-int64(m.newest.newest.Millis())) * time.Millisecond
		if expires := m.begun.Add(left + m.lag.behind); expires.Before(due) {
			return expires
		}
	}
	return due
}

// least returns the smallest timestamp that is not 0.
func least(timestamps ...txn.Timestamp) (first txn.Timestamp) {
	for _, ts := range timestamps {
		if ts > 0 && (first == 0 || ts < first) {
			first = ts
		}
	}
	return first
}

func (m *marks) propose(lead *lead, mark txn.Timestamp) {
	s, target := m.server, history.Advance{Lead: lead.number, Threshold: mark}
	encoded, err := encodeOperation(advanceOperation(target))
	if err != nil {
		m.done()
		return
	}
	m.logged = s.turns.Now()
	s.front.CloseTimestamp(mark)
	s.proposeLater(lead.view, encoded, target, func(outcome) {
		if s.state.Applied() == lead.applied+1 { // marks alone are no traffic for advance
			lead.applied++
		}
		m.done()
	})
}

// arrived is called with each transaction that is validated. If a shard has given it its timestamp, stoodFor is the one that it came
// with, which marks must not pass by more than txn.AttemptSpan: see history.Front.AdmitNow.
func (m *marks) arrived(ts, stoodFor txn.Timestamp) {
	s := m.server
	if stoodFor != 0 {
		ts = min(ts, stoodFor+txn.AttemptSpan)
	}
	if m.newest.newest == 0 || ts <= s.state.Floor() {
		return
	}
	now := s.turns.Now()
	age := now.Sub(m.newest.at) + time.Duration(int64(m.newest.newest.Millis())-int64(ts.Millis()))*time.Millisecond
	m.lag.observe(now, min(age, s.options.ThresholdLag), ts <= s.front.Closed())
}

// markLag decides how far marks stay behind, so that they do not starve transactions that take long to arrive. It has no clock.
//
// One late transaction proves little: its client may have been paused, or may retry with a timestamp that the shard assigns. If
// another one is late too, about as much later as a retry takes, the lag covers its age. The lag shrinks again when no
// transaction needs it.
type markLag struct {
	behind time.Duration
	needed time.Time // when behind was last set, or a transaction used more than half of it
	// late is the largest age of a recent late transaction, lateAt when that was refused, and lateUntil when it is forgotten.
	late              time.Duration
	lateAt, lateUntil time.Time
}

// withMargin returns the lag that a transaction of some age needs.
func withMargin(age time.Duration) time.Duration { return age + age/2 }

// observe records the age of a transaction's timestamp on arrival, and whether a mark had passed it.
func (l *markLag) observe(now time.Time, age time.Duration, late bool) {
	if !now.Before(l.lateUntil) {
		l.late = 0
	}
	if late && now.Sub(l.lateAt) > age/2 { // not one of a burst
		l.behind = max(l.behind, withMargin(min(age, l.late)))
	}
	if late && age > l.late {
		l.late, l.lateAt = age, now
	}
	if age > l.late/2 { // until the next attempt can have arrived
		l.lateUntil = now.Add(time.Second + 2*l.late)
	}
	if age > l.behind/2 {
		l.needed = now
	}
}

// distance returns the lag for the next mark.
func (l *markLag) distance(now time.Time) time.Duration {
	if now.Sub(l.needed) >= max(time.Second, 2*l.behind) {
		l.behind, l.needed = l.behind/2, now
	}
	l.behind = max(l.behind, markBehind)
	return l.behind
}

// suspected returns the lag that the latest late transaction would have needed, or 0.
func (l *markLag) suspected(now time.Time) time.Duration {
	if now.Before(l.lateUntil) {
		return withMargin(l.late)
	}
	return 0
}
