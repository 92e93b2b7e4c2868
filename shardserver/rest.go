package shardserver

import (
	"time"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// An idle primary may rest: it fetches no timestamps and logs nothing, for as long as higher limits would have no
// effect. It serves requests as usual, because limits that lag behind are always safe.

// restAfter is how long a primary stays awake after it was last needed.
const restAfter = 3 * time.Second

// restState is the part of a term that decides when it rests.
type restState struct {
	resting  bool
	neededAt time.Time
	// usedUpTo is the approximate timestamp of the last request, or of the start of the term.
	usedUpTo txn.Timestamp
}

// updateRest decides whether the primary rests until the next call.
func (s *Server) updateRest(term *term) {
	rest := &term.rest
	used := s.used || rest.usedUpTo == 0
	s.used = false
	if used {
		rest.usedUpTo = s.estimateNow(term)
	}
	if used || !s.options.MayRest() || s.hasWork() || s.isExtraStepDue(term) || s.hasGarbage(term) {
		rest.neededAt = s.loop.Now()
	}
	rested := rest.resting
	rest.resting = s.loop.Now().Sub(rest.neededAt) >= restAfter
	if rested && !rest.resting {
		s.resolver.schedule()
	}
}

// estimateNow returns the timestamp that the coordinator would issue. It may be too high, so it must not be logged. The
// clock covers the time for which the machine was suspended.
func (s *Server) estimateNow(term *term) txn.Timestamp {
	last := term.samples[len(term.samples)-1]
	millis := int64(last.newest.Millis()) + s.loop.Now().Sub(last.at).Milliseconds()
	return txn.TimestampAt(uint64(max(millis, s.loop.Now().UnixMilli(), 1)))
}

// hasWork reports whether something is in progress that may wait for the limits.
func (s *Server) hasWork() bool {
	sizes := s.state.Counters()
	return sizes.Prepared+sizes.Unended > 0 || s.resolver.isActive() || s.watches.count() > 0 || s.isResetting() ||
		s.state.Move().Phase != history.MoveSettled || s.disk.lacksMemory() || s.disk.space.current >= rows.DiskFull
}

// hasGarbage reports whether a limit is due to pass a write, an expiry or the last decision record.
func (s *Server) hasGarbage(term *term) bool {
	now := s.estimateNow(term)
	isDue := func(ts txn.Timestamp, lag time.Duration) bool { return ts > 0 && ts <= before(now, lag) }
	firstAbove := func(ts txn.Timestamp) txn.Timestamp {
		return minNonZero(s.state.FirstChange(ts), s.state.FirstExpiry(ts))
	}
	horizon := s.state.VersionHorizon()
	hasRecords := s.state.Counters().Decisions > 0 && s.state.RecordHorizon() < term.rest.usedUpTo
	return isDue(firstAbove(s.state.Threshold()), 0) ||
		isDue(firstAbove(max(horizon, term.regularHorizon)), s.options.VersionHorizonLag) ||
		isDue(firstAbove(horizon), s.historyAgeMax()) ||
		(hasRecords && isDue(term.rest.usedUpTo, s.options.RecordHorizonLag)) ||
		s.primary.HorizonForMemory(now) > 0
}

// historyAgeMax returns the longest lag of the version horizon.
func (s *Server) historyAgeMax() time.Duration {
	if s.options.ExtraHistory {
		return max(timeouts.ExtraHistoryMax, s.options.VersionHorizonLag)
	}
	return s.options.VersionHorizonLag
}

// horizonAwake returns where a horizon would be without a rest. The status must not promise history that the next
// request discards.
func (s *Server) horizonAwake(horizon txn.Timestamp, lag time.Duration) txn.Timestamp {
	if s.term == nil || !s.term.rest.resting {
		return horizon
	}
	return max(horizon, before(s.estimateNow(s.term), lag))
}
