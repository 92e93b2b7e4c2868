package shardserver

import (
	"fmt"
	"time"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/lineage/era"
	"github.com/viewline/viewline/internal/parts/rows"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// historyMin is the history that a shard keeps whatever it costs, so that short Views and transactions in flight
// succeed.
const historyMin = 2 * time.Second

// SetMemoryMax changes Options.MemoryMax.
func (s *Server) SetMemoryMax(bytes int64) {
	s.loop.Step(func() {
		s.options.MemoryMax = bytes
		s.primary.SetMemoryMax(bytes)
	})
}

// shortenHistory raises the version horizon of target as far as the memory limit or a full disk requires, and reports
// whether it did. The threshold must rise with it, so the horizon stays below the transactions of slow clients.
func (s *Server) shortenHistory(term *term, target *history.Advance) bool {
	keep, saturated := max(historyMin, s.resolver.lag.current), s.primary.SpillStatus().Saturated
	if saturated { // slowed writers look like slow clients, and they retry with their old timestamps
		keep = historyMin
		s.timestamps.fetch(func(ts txn.Timestamp, _ error) { s.primary.Observe(ts) })
	}
	// Samples are too rare for so short a lag, so the timestamps of requests count too.
	upTo := max(before(s.primary.MaxObserved(), keep), term.issuedBefore(s.loop.Now().Add(-keep)))
	horizon := s.primary.HorizonForMemory(upTo)
	if horizon <= target.VersionHorizon {
		return horizon > 0 || saturated // a fold needs an operation since the last checkpoint
	}
	target.Threshold, target.VersionHorizon = max(target.Threshold, horizon), horizon
	term.shortenedTo, term.shortenedForDisk = horizon, s.disk.space.current >= rows.DiskFull
	return true
}

// retention returns how far back a horizon reaches. The configured lag applies until the horizon first moves.
func (s *Server) retention(horizon txn.Timestamp, lag time.Duration) time.Duration {
	if horizon == 0 {
		return lag
	}
	return time.Duration(s.ageOf(horizon)) * time.Millisecond
}

// isHistoryShortened reports whether the memory limit makes the history shorter than configured. A backup or a new
// primary does not know who moved the horizon, and infers the cause from its memory.
func (s *Server) isHistoryShortened() bool {
	horizon, lag, limit := s.state.VersionHorizon(), s.options.VersionHorizonLag, s.options.MemoryMax
	if s.term != nil && horizon > 0 && s.term.shortenedTo >= max(horizon, s.term.regularHorizon) {
		return true
	}
	if s.disk.store != nil { // the other half is for rows
		limit /= 2
	}
	return limit > 0 && s.primary.Bytes() >= limit-limit/8 && s.retention(horizon, lag)+timeouts.BoundAheadMillis*time.Millisecond < lag
}

// describeRetention adds the counters of memory, history and decision records.
func (s *Server) describeRetention(into map[string]uint64) {
	into["memory_bytes"] = uint64(s.primary.Bytes())
	into["memory_max_bytes"] = uint64(s.options.MemoryMax)
	into["data_bytes"] = uint64(s.state.DataBytes())
	into["logical_bytes"] = s.logicalBytes()
	into["history_bytes"] = uint64(s.state.HistoryBytes())
	horizon := s.horizonAwake(s.state.VersionHorizon(), s.historyAgeMax())
	into["history_milliseconds"] = uint64(s.retention(horizon, s.options.VersionHorizonLag).Milliseconds())
	into["history_shortened"] = counterOf(s.isHistoryShortened() && (s.term == nil || !s.term.shortenedForDisk))
	into["oldest_readable"] = uint64(max(s.state.OldestReadable(), horizon))
	into["regular_history_milliseconds"] = uint64(s.options.VersionHorizonLag.Milliseconds())
	into["history_lacks_disk"] = counterOf(s.disk.space.current >= rows.DiskFull)
	if s.options.ExtraHistory && s.term != nil {
		lag := s.options.VersionHorizonLag
		extra := max(s.retention(horizon, lag)-lag, 0)
		into["extra_history_milliseconds"] = uint64(extra.Milliseconds())
		into["extra_history_bytes"] = uint64(s.term.extraBytes)
		into["extra_history_room_bytes"] = uint64(s.extraStatus(s.term).RoomBytes)
		into["average_row_bytes"] = uint64(s.averageRowBytes())
	}
	into["decision_bytes"] = uint64(s.state.DecisionBytes())
	into["decisions_max"] = uint64(s.state.DecisionsMax())
	records := s.horizonAwake(s.state.RecordHorizon(), s.options.RecordHorizonLag)
	into["outcomes_milliseconds"] = uint64(s.retention(records, s.options.RecordHorizonLag).Milliseconds())
}

// failTooOld fails a request for a timestamp below the version horizon. Clerks show the limit's name but not the
// message, so the name carries the cause.
func (c *call) failTooOld(ts txn.Timestamp) {
	s := c.server
	s.counters.snapshotsTooOld++
	name, horizon := "age of a snapshot in milliseconds", s.state.OldestReadable()
	now, keeps := max(s.options.Router.Bound(), horizon).Millis(), s.options.VersionHorizonLag
	if s.options.MayRest() { // the bound of a resting coordinator is old
		now = max(now, horizon.Millis()+s.ageOf(horizon))
	}
	if era.IsReset(s.state.TermView()) && horizon == s.state.Floor() {
		name += fmt.Sprintf(" (shard %d was forced, and may have lost writes)", s.options.Shard)
		keeps = time.Duration(now-horizon.Millis()) * time.Millisecond
	} else if s.isHistoryShortened() {
		cause := "to stay within its `memory` limit"
		if s.term != nil && s.term.shortenedForDisk {
			cause = "because a disk is nearly full"
		}
		name += fmt.Sprintf(" (shard %d has shortened its history %s)", s.options.Shard, cause)
		now = horizon.Millis() + s.ageOf(horizon)
		keeps = s.retention(horizon, keeps)
	} else if s.options.ExtraHistory || now-ts.Millis() < uint64(keeps.Milliseconds()) { // less after a restore
		keeps = time.Duration(now-horizon.Millis()) * time.Millisecond
	}
	c.reply(errorResponse(&pb.Error{
		Code: pb.Code_CODE_SNAPSHOT_TOO_OLD, Message: fmt.Sprintf("shard %d keeps old values for about %v", s.options.Shard, keeps),
		LimitName: name, Limit: uint64(keeps.Milliseconds()), Actual: now - ts.Millis(),
	}))
}
