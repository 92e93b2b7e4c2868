package shardserver

import (
	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// extraAdvances is how often per AdvanceInterval a primary takes a step while it has extra history to count or to drop.
const extraAdvances = 100

// extendHistory lowers the version horizon of target as far as the limits of extra history allow.
func (s *Server) extendHistory(term *term, target *history.Advance) {
	limits := s.historyLimits(term, target.VersionHorizon)
	term.regularHorizon = limits.Regular
	limits.Oldest = term.issuedBefore(s.loop.Now().Add(-timeouts.ExtraHistoryMax))
	target.VersionHorizon, term.extraBytes = s.primary.HorizonForExtraHistory(limits)
	term.extraUnfinished = s.extraStatus(term).Unfinished
}

func (s *Server) historyLimits(term *term, regular txn.Timestamp) rows.HistoryLimits {
	return rows.HistoryLimits{
		Regular: regular, Previous: term.regularHorizon, BytesMax: s.options.ExtraHistoryBytesMax(),
		SpareDiskBytes: s.disk.space.spareBytes(), RowBytes: s.averageRowBytes(),
	}
}

func (s *Server) averageRowBytes() int64 { return s.disk.stats.RowBytes / max(s.disk.stats.Rows, 1) }

// extraStatus returns the status of the extra history, without Large.
func (s *Server) extraStatus(term *term) rows.HistoryStatus {
	return s.primary.ExtraHistoryStatus(s.historyLimits(term, 0))
}

// hasLargeExtraHistory reports whether raising the version horizon to the regular one would pause the shard for long.
func (s *Server) hasLargeExtraHistory(term *term, regular txn.Timestamp) bool {
	return s.options.ExtraHistory && s.primary.ExtraHistoryStatus(s.historyLimits(term, regular)).Large
}

// isExtraStepDue reports whether the extra history needs an advance, even if the shard is idle.
func (s *Server) isExtraStepDue(term *term) bool {
	return term.extraUnfinished || term.extraBytes > s.extraStatus(term).RoomBytes
}
