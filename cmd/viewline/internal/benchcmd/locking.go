package benchcmd

import (
	"fmt"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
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
	return fmt.Sprintf("With two-phase locking, timestamps and validation still run. "+
		"Locks are not replicated, and expire.\nStale reads under locks: %d (must be 0 without faults).\n", stale)
}

// sweepLockingNote is lockingNote for the runs of a sweep.
func sweepLockingNote(runs []sweep.Run) string {
	results := make([]*bench.Result, len(runs))
	for i, run := range runs {
		results[i] = run.Result
	}
	return lockingNote(results)
}
