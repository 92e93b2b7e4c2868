package shardserver

import (
	"github.com/viewline/viewline/internal/parts/lineage/era"
	"github.com/viewline/viewline/txn/history"
)

// A forced shard begins a reset term, which refuses the reads below its floor; see package era. That limit ends with
// the term, so the primary also raises the version horizon to the floor. A prepared
// transaction or an incomplete import can delay that. The shard serves meanwhile, because only then can those end.

// isResetting reports whether the current term is a reset term whose floor is above the version horizon.
func (s *Server) isResetting() bool {
	return era.IsReset(s.state.TermView()) && s.state.VersionHorizon() < s.state.Floor()
}

// continueReset raises the version horizon of target as far as a reset can proceed now, and reports whether it can.
func (s *Server) continueReset(target *history.Advance) bool {
	horizon := min(s.state.Floor(), s.state.Resolved())
	if !s.isResetting() || horizon <= s.state.VersionHorizon() {
		return false
	}
	target.Threshold = max(target.Threshold, horizon)
	target.VersionHorizon = max(target.VersionHorizon, horizon)
	return true
}

// resetThenServe logs the version horizon of a reset term that has just begun, and then serves. Any other term serves
// at once.
func (s *Server) resetThenServe(v *view, begun *term) {
	serve := func(_ bool, err error) {
		switch {
		case err != nil:
			s.retryTerm(v, err)
		case s.view != v || !s.primary.StartServing(begun.number):
			s.retryTerm(v, errNoEffect)
		default:
			s.startServing(v, begun)
		}
	}
	target := history.Advance{Lead: begun.number}
	if s.continueReset(&target) { // rule: ResetBeforeServing
		s.options.Logger.Warn("the shard was forced, and refuses earlier snapshots and watches",
			"shard", s.options.Shard, "before", s.state.Floor())
		s.proposeInternal(v.number, advanceOperation(target), target, serve)
		return
	}
	serve(true, nil)
}
