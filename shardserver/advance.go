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
