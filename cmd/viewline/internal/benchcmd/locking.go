package benchcmd

import (
	"fmt"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/parts/callopt"
)

// lockingNote returns the terms and the stale reads of the runs with locks, or "" if there are none.
func lockingNote(results []*bench.Result) string {
	stale, usedLocks := uint64(0), false
	for _, r := range results {
		if r != nil && r.StaleReads != nil {
			stale, usedLocks = stale+*r.StaleReads, true
		}
	}
	if !usedLocks {
		return ""
	}
	return fmt.Sprintf("%s\nStale reads under locks: %d (must be 0 without faults).\n", callopt.LockingTerms, stale)
}

// sweepLockingNote is lockingNote for the runs of a sweep.
func sweepLockingNote(runs []sweep.Run) string {
	results := make([]*bench.Result, len(runs))
	for i, run := range runs {
		results[i] = run.Result
	}
	return lockingNote(results)
}
