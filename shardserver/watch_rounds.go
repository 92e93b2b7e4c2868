package shardserver

import (
	"time"

	"github.com/viewline/viewline/txn"
)

// A page of a watch is a snapshot read of its ranges, so it needs a recent timestamp and then a read barrier. The
// waiting requests share both, in rounds. Nothing is logged.
const (
	// roundIntervalMin and roundIntervalMax bound the average time between the rounds that requests wait for.
	roundIntervalMin = time.Millisecond / 3
	roundIntervalMax = 10 * time.Millisecond
	// roundIntervalIdle keeps the marks of idle watches recent.
	roundIntervalIdle = time.Second
	// The interval grows with each request that a round serves or examines, and with each watched write after the first.
	// Other writes count less, because they gather for roundIntervalMax even on a quiet shard.
	roundIntervalPerRequest    = 10 * time.Microsecond
	roundIntervalPerWrite      = roundIntervalMax / 4
	roundIntervalPerOtherWrite = roundIntervalMax / 10
	// roundBurst is how far the rounds of a quiet shard may be ahead of their intervals.
	roundBurst = 2 * roundIntervalMax
	// busyFor is how long a shard counts as busy. It bridges the gaps of an uneven load.
	busyFor = 10 * roundIntervalMax
)

// roundPacer decides when the next round may begin: at once on a quiet shard, and after roundIntervalMax on a busy one,
// where more rounds and smaller pages would take CPU time from the writers. It reads no clock.
type roundPacer struct {
	began     time.Time // of the last round
	earliest  time.Time // for the next round
	writes    int       // transactions admitted since began that may be watched
	others    int       // the other transactions
	full      bool      // the last round's writes alone called for roundIntervalMax
	busyUntil time.Time // set by two full rounds in a row
}

// begin records the start of a round.
func (p *roundPacer) begin(now time.Time, requests int) {
	forWrites := time.Duration(max(p.writes-1, 0)) * roundIntervalPerWrite
	forWrites += time.Duration(p.others) * roundIntervalPerOtherWrite
	interval := max(roundIntervalMin, forWrites, time.Duration(requests)*roundIntervalPerRequest)
	p.earliest = laterOf(p.earliest, now.Add(-roundBurst)).Add(min(interval, roundIntervalMax))
	p.began = now
	p.writes = 0
	p.others = 0
	full := forWrites >= roundIntervalMax
	if full && p.full {
		p.busyUntil = now.Add(busyFor)
	}
	p.full = full
}

// end records the end of a round. The pause of a busy shard counts from here, so that rounds become rarer when a
// saturated machine makes them slow.
func (p *roundPacer) end(now time.Time, failed bool) {
	if failed || p.isBusy(now) {
		p.earliest = now.Add(roundIntervalMax)
	}
}

func (p *roundPacer) isBusy(now time.Time) bool { return now.Before(p.busyUntil) }

func laterOf(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// watchRounds runs the rounds of the current term.
type watchRounds struct {
	server   *Server
	timer    timer // calls begin
	pacer    roundPacer
	inFlight bool
	// confirmed is the timestamp of the last successful round, wanted the highest that a request may wait for, and
	// written the highest that any write needs.
	confirmed, wanted, written txn.Timestamp
}

// reset forgets the last term.
func (r *watchRounds) reset(s *Server) {
	s.stopTimer(&r.timer)
	*r = watchRounds{server: s, timer: timer{fire: r.begin}}
}

// present returns the timestamp up to which watches may read.
func (r *watchRounds) present() txn.Timestamp { return max(r.confirmed, r.server.state.Closed()) }

func (r *watchRounds) isBusy() bool { return r.pacer.isBusy(r.server.loop.Now()) }

// want asks for rounds until the present has reached ts.
func (r *watchRounds) want(ts txn.Timestamp) {
	r.wanted = max(r.wanted, ts)
	r.schedule()
}

// recordWrite asks for a round that reaches ts. Unless the write is watched, that round can wait.
func (r *watchRounds) recordWrite(ts txn.Timestamp, isWatched bool) {
	r.written = max(r.written, ts)
	if isWatched {
		r.pacer.writes++
		r.want(ts)
	} else {
		r.pacer.others++
		r.schedule()
	}
}

// schedule arranges for the next round: when one is wanted, soon after any write, when a key expires, or after
// roundIntervalIdle.
func (r *watchRounds) schedule() {
	if r.inFlight || r.server.watches.count() == 0 {
		return
	}
	present := r.present()
	wait := roundIntervalIdle
	if r.wanted > present {
		wait = 0
	} else if r.written > present {
		wait = roundIntervalMax
	} else if expiry := r.server.state.FirstExpiry(present); expiry > 0 {
		millis := min(1+expiry.Millis()-present.Millis(), uint64(wait.Milliseconds()))
		wait = max(time.Duration(millis)*time.Millisecond, roundIntervalMax)
	}
	r.scheduleAfter(wait)
}

// scheduleAfter arranges for a round that long after the start of the last one, unless that is still in flight.
func (r *watchRounds) scheduleAfter(wait time.Duration) {
	if r.inFlight {
		return
	}
	if due := laterOf(r.pacer.began.Add(wait), r.pacer.earliest); due.After(r.server.loop.Now()) {
		r.server.setTimer(&r.timer, due)
	} else {
		r.begin()
	}
}

// begin starts a round, which ends in a later step. Any later primary fetches its floor after the barrier, and so
// admits nothing at or below the round's timestamp.
func (r *watchRounds) begin() {
	s := r.server
	term := s.servingTerm()
	if term == nil || s.watches.count() == 0 {
		return
	}
	s.stopTimer(&r.timer)
	r.inFlight = true
	r.pacer.begin(s.loop.Now(), s.watches.takeWork())
	wanted := r.wanted
	s.timestamps.fetch(func(ts txn.Timestamp, err error) {
		if err != nil || s.term != term {
			r.finish(term, 0, wanted)
			return
		}
		s.resolver.newest = timestampSample{at: r.pacer.began, newest: ts}
		s.loop.ReadBarrier(term.view, func(err error) {
			if err != nil { // rule: RoundBarrier
				ts = 0
			}
			r.finish(term, ts, wanted)
		})
	})
}

// finish ends a round. ts is 0 if it has failed. It is also below wanted if a client has named a future timestamp.
func (r *watchRounds) finish(term *term, ts, wanted txn.Timestamp) {
	if r.server.term != term {
		return
	}
	r.inFlight = false
	r.confirmed = max(r.confirmed, ts)
	r.pacer.end(r.server.loop.Now(), ts == 0 || ts < wanted)
	r.server.watches.endRound()
}
