package shardserver

import (
	"errors"
	"fmt"

	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// errNotReset: the version horizon cannot move yet.
var errNotReset = errors.New("shardserver: the history was not reset")

// ResetHistory raises the version horizon to a new timestamp, which must be above floor, and calls done with it. From then on every
// replica refuses older snapshots and watch positions. A restore calls it on the primary, and retries after any error.
func (s *Server) ResetHistory(floor txn.Timestamp, done func(start txn.Timestamp, err error)) {
	finish := func(start txn.Timestamp, err error) { s.turns.Then(func() { done(start, err) }) }
	s.turns.Turn(func() {
		s.timestamps.fetch(func(start txn.Timestamp, err error) {
			switch lead := s.serving(); {
			case err != nil:
				finish(0, err)
			case lead == nil:
				finish(0, ErrNotServing)
			case start <= floor:
				finish(0, fmt.Errorf("%w: the coordinator issued timestamp %d, which is not above %d", errNotReset, start, floor))
			default:
				target := history.Advance{Lead: lead.number, Threshold: start, VersionHorizon: start}
				s.front.CloseTimestamp(start)
				s.proposeOwn(lead.view, advanceOperation(target), target, func(_ bool, err error) {
					if err == nil && s.state.VersionHorizon() < start {
						err = fmt.Errorf("%w: a transaction is undecided, or the primary has changed", errNotReset)
					}
					finish(start, err)
				})
			}
		})
	})
}

// SetMemoryMax changes Options.MemoryMax.
func (s *Server) SetMemoryMax(bytes int64) {
	s.turns.Turn(func() {
		s.options.MemoryMax = bytes
		s.front.SetMemoryMax(bytes)
	})
}
