package benchcmd

import (
	"fmt"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/parts/callopt"
)

// lockingNote returns the terms and the stale reads of the runs with locks, or "" if there are none.
func lockingNote(runs []sweep.Run) string {
	stale, usedLocks := uint64(0), false
	for _, run := range runs {
		if r := run.Result; r != nil && r.StaleReads != nil {
			stale, usedLocks = stale+*r.StaleReads, true
		}
	}
	if !usedLocks {
		return ""
	}
	return fmt.Sprintf("%s\nStale reads under locks: %d (must be 0 without faults).\n", callopt.LockingTerms, stale)
}
