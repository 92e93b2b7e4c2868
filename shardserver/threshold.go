package shardserver

import (
	"time"

	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

const (
	// quietPart: on a shard without traffic, the threshold or a horizon may fall behind by a further 1/quietPart of
	// its lag before an operation is logged for it.
	idleLagDivisor = 8
	// samplesPerAge is the resolution with which an age is known.
	samplesPerAge = 16
)

// timestampSample is the newest timestamp of some kind at one time.
type timestampSample struct {
	at     time.Time
	newest txn.Timestamp
}

// advance makes the threshold and the horizons follow the coordinator's timestamps, every AdvanceInterval, as long as
// the lead is the present one. With traffic it takes small steps, so that no single step has much to collect; without
// traffic it acts rarely.
//
// A lag is measured both in timestamps and by this process's clock. If a coordinator's clock was ahead for a moment,
// timestamps may hardly advance for hours afterwards, although the ones issued earlier become old.
func (s *Server) advance(term *term) {
	if s.term != term {
		return
	}
	s.sampleTimestamp(term)
	// The coordinator's known bound is at most a little ahead of the timestamps it has issued, and every lag is far
	// longer.
	now := max(term.floor, s.options.Router.Bound())
	behind := func(lag time.Duration) txn.Timestamp {
		return max(before(now, lag), term.issuedBefore(s.loop.Now().Add(-lag)))
	}
	target := history.Advance{
		Lead: term.number, Threshold: behind(s.options.ThresholdLag), VersionHorizon: behind(s.options.VersionHorizonLag),
		RecordHorizon: behind(s.options.RecordHorizonLag),
	}
	again := func() { s.after(s.options.AdvanceInterval, func() { s.advance(term) }) }
	if !s.shouldAdvance(term, target) {
		again()
		return
	}
	s.primary.CloseTimestamp(target.Threshold)
	s.proposeInternal(term.view, advanceOperation(target), target, func(_ bool, err error) {
		if err == nil {
			term.applied, term.advancedAt = s.state.Applied(), s.loop.Now()
		} else if s.term == term {
			s.options.Logger.Warn("threshold and horizons stay behind", "shard", s.options.Shard, "error", err)
		}
		again()
	})
}

// sampleTimestamp fetches a timestamp now and then, and drops those older than the longest lag.
func (s *Server) sampleTimestamp(term *term) {
	last := len(term.samples) - 1
	if term.sampling || last >= 0 && s.loop.Now().Sub(term.samples[last].at) < s.options.ThresholdLag/samplesPerAge {
		return
	}
	term.sampling = true
	s.timestamps.fetch(func(ts txn.Timestamp, err error) {
		term.sampling = false
		if err != nil {
			return
		}
		now := s.loop.Now()
		term.samples = append(term.samples, timestampSample{at: now, newest: ts})
		for len(term.samples) > 1 && now.Sub(term.samples[1].at) >= max(s.options.VersionHorizonLag, s.options.RecordHorizonLag) {
			term.samples = term.samples[1:]
		}
	})
}

// issuedBefore returns the newest timestamp that is known to have been issued up to a time, or zero.
func (l *term) issuedBefore(when time.Time) (newest txn.Timestamp) {
	for _, one := range l.samples {
		if !one.at.After(when) {
			newest = one.newest
		}
	}
	return newest
}

func (s *Server) shouldAdvance(term *term, target history.Advance) bool {
	traffic := s.state.Applied() != term.applied
	for _, level := range []struct {
		current, target txn.Timestamp
		lag             time.Duration
	}{
		{s.state.Threshold(), target.Threshold, s.options.ThresholdLag},
		{s.state.VersionHorizon(), target.VersionHorizon, s.options.VersionHorizonLag},
		{s.state.RecordHorizon(), target.RecordHorizon, s.options.RecordHorizonLag},
	} {
		step := level.lag / idleLagDivisor
		if traffic {
			step = min(step, s.options.AdvanceInterval)
		}
		slowly := traffic && level.target > level.current && s.loop.Now().Sub(term.advancedAt) >= s.options.ThresholdLag/idleLagDivisor
		if before(level.target, step) > level.current || slowly {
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
	// resolveLagMin is how far a mark is behind the newest timestamp, at least, and markBehindPeriodic how far a periodic one is. A
	// transaction that arrives later needs another timestamp.
	resolveLagMin      = 20 * time.Millisecond
	resolveLagPeriodic = 500 * time.Millisecond
	// resolveIntervalMin is the least time between two marks, markPauseSteady the time while they are wanted, and markPauseMax that
	// between periodic ones.
	resolveIntervalMin    = 10 * time.Millisecond
	resolveIntervalActive = 50 * time.Millisecond
	resolveIntervalIdle   = time.Second
	// resolveActiveFor is how long marks are kept close after the last call of wanted.
	resolveActiveFor = 5 * time.Second
)

type resolver struct {
	server      *Server
	timer       timer           // rings for the next mark
	inFlight    bool            // the next one is in flight
	activeUntil time.Time       // see wanted
	requestedAt time.Time       // when the last timestamp for one was asked for
	proposedAt  time.Time       // when the last one was proposed, or a periodic one was skipped
	newest      timestampSample // the last timestamp that was received, and when it was asked for
	lag         lagEstimator
}

// activate keeps the marks close for a while, whether anything changes or not.
func (r *resolver) activate() {
	r.activeUntil = r.server.loop.Now().Add(resolveActiveFor)
	r.schedule()
}

// schedule makes the next mark after a pause. Others follow as long as they are needed.
func (r *resolver) schedule() {
	if !r.inFlight {
		r.server.setTimer(&r.timer, r.requestedAt.Add(resolveIntervalMin))
	}
}

// tick asks for a timestamp for a mark, if one is needed now.
func (r *resolver) tick() {
	s, now := r.server, r.server.loop.Now()
	term, interval := s.servingTerm(), resolveIntervalIdle
	if now.Before(r.activeUntil) {
		interval = resolveIntervalActive
	} else if s.watches.count() == 0 && !s.options.PeriodicMarks {
		return
	}
	if term == nil || r.inFlight || s.state.Format() < history.FormatScans {
		return
	}
	if due := r.due(interval); r.neededByWatches() == 0 && now.Before(due) {
		s.setTimer(&r.timer, due)
		return
	}
	r.inFlight, r.requestedAt = true, now
	s.timestamps.fetch(func(newest txn.Timestamp, err error) {
		if err != nil || s.term != term {
			r.done()
			return
		}
		r.newest = timestampSample{at: now, newest: newest}
		if resolved := r.choose(interval); resolved > s.primary.Closed() {
			r.propose(term, resolved)
		} else {
			r.done()
		}
	})
}

// choose returns the mark to log now, or 0.
func (r *resolver) choose(interval time.Duration) txn.Timestamp {
	now := r.server.loop.Now()
	lag := r.lag.next(now)
	resolved, needed := before(r.newest.newest, lag), minNonZero(r.neededByWatches(), r.nextExpiry())
	if needed > 0 && needed <= resolved {
		return resolved
	}
	if now.Sub(r.proposedAt) < interval {
		return 0
	}
	r.proposedAt = now
	switch {
	case now.Before(r.activeUntil):
		return resolved
	case r.server.watches.count() == 0: // nobody is delayed, so one late transaction is reason enough
		lag = max(lag, r.lag.suspected(now))
	}
	return before(r.newest.newest, max(lag, resolveLagPeriodic))
}

func (r *resolver) done() {
	r.inFlight = false
	r.schedule()
}

// neededByWatches returns the first timestamp above the last mark that a watch waits for, or 0.
func (r *resolver) neededByWatches() txn.Timestamp {
	if r.server.watches.count() == 0 {
		return 0
	}
	threshold := r.server.state.Threshold()
	return minNonZero(r.server.state.FirstChange(threshold), r.server.watches.minReach(threshold))
}

// nextExpiry returns when the next object may expire, for watches, or 0.
func (r *resolver) nextExpiry() txn.Timestamp {
	if r.server.watches.count() == 0 {
		return 0
	}
	return r.server.state.FirstExpiry(r.server.state.Threshold())
}

// due returns when the next mark is due that no request waits for: after a pause, or when an object expires.
func (r *resolver) due(interval time.Duration) time.Time {
	due := r.proposedAt.Add(interval)
	if expiry := r.nextExpiry(); expiry > 0 {
		left := time.Duration(int64(expiry.Millis())-int64(r.newest.newest.Millis())) * time.Millisecond
		if expires := r.requestedAt.Add(left + r.lag.current); expires.Before(due) {
			return expires
		}
	}
	return due
}

// minNonZero returns the smallest timestamp that is not 0.
func minNonZero(timestamps ...txn.Timestamp) (first txn.Timestamp) {
	for _, ts := range timestamps {
		if ts > 0 && (first == 0 || ts < first) {
			first = ts
		}
	}
	return first
}

func (r *resolver) propose(term *term, resolved txn.Timestamp) {
	s, target := r.server, history.Advance{Lead: term.number, Threshold: resolved}
	encoded, err := encodeOperation(advanceOperation(target))
	if err != nil {
		r.done()
		return
	}
	r.proposedAt = s.loop.Now()
	s.primary.CloseTimestamp(resolved)
	s.proposeDeferred(term.view, encoded, target, func(outcome) {
		if s.state.Applied() == term.applied+1 { // marks alone are no traffic for advance
			term.applied++
		}
		r.done()
	})
}

// observeArrival is called with each transaction that is validated. If a shard has given it its timestamp, stoodFor is the one that it came
// with, which marks must not pass by more than txn.AttemptSpan: see history.Front.AdmitNow.
func (r *resolver) observeArrival(ts, placeholder txn.Timestamp) {
	s := r.server
	if placeholder != 0 {
		ts = min(ts, placeholder+txn.AttemptSpan)
	}
	if r.newest.newest == 0 || ts <= s.state.Floor() {
		return
	}
	now := s.loop.Now()
	age := now.Sub(r.newest.at) + time.Duration(int64(r.newest.newest.Millis())-int64(ts.Millis()))*time.Millisecond
	r.lag.observe(now, min(age, s.options.ThresholdLag), ts <= s.primary.Closed())
}

// lagEstimator decides how far marks stay behind, so that they do not starve transactions that take long to arrive. It has no clock.
//
// One late transaction proves little: its client may have been paused, or may retry with a timestamp that the shard assigns. If
// another one is late too, about as much later as a retry takes, the lag covers its age. The lag shrinks again when no
// transaction needs it.
type lagEstimator struct {
	current  time.Duration
	neededAt time.Time // when behind was last set, or a transaction used more than half of it
	// late is the largest age of a recent late transaction, lateAt when that was refused, and lateUntil when it is forgotten.
	late              time.Duration
	lateAt, lateUntil time.Time
}

// withMargin returns the lag that a transaction of some age needs.
func withMargin(age time.Duration) time.Duration { return age + age/2 }

// observe records the age of a transaction's timestamp on arrival, and whether a mark had passed it.
func (l *lagEstimator) observe(now time.Time, age time.Duration, late bool) {
	if !now.Before(l.lateUntil) {
		l.late = 0
	}
	if late && now.Sub(l.lateAt) > age/2 { // not one of a burst
		l.current = max(l.current, withMargin(min(age, l.late)))
	}
	if late && age > l.late {
		l.late, l.lateAt = age, now
	}
	if age > l.late/2 { // until the next attempt can have arrived
		l.lateUntil = now.Add(time.Second + 2*l.late)
	}
	if age > l.current/2 {
		l.neededAt = now
	}
}

// next returns the lag for the next mark.
func (l *lagEstimator) next(now time.Time) time.Duration {
	if now.Sub(l.neededAt) >= max(time.Second, 2*l.current) {
		l.current, l.neededAt = l.current/2, now
	}
	l.current = max(l.current, resolveLagMin)
	return l.current
}

// suspected returns the lag that the latest late transaction would have needed, or 0.
func (l *lagEstimator) suspected(now time.Time) time.Duration {
	if now.Before(l.lateUntil) {
		return withMargin(l.late)
	}
	return 0
}
