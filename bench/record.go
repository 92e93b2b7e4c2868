package bench

import (
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/verify/recorder"
	"github.com/viewline/viewline/txn"
)

// Recorder collects the history and the aborts of one run, and measures the cost of recording.
type Recorder struct {
	history *recorder.Recorder
	spent   atomic.Int64  // nanoseconds in the hooks
	denied  atomic.Uint64 // the runs that did not get a lock
}

// NewRecorder returns a recorder that is full after limit transactions. A transaction that reads many keys counts once for every
// ten of them.
func NewRecorder(limit int) *Recorder { return newRecorder(limit, nil) }

func newRecorder(limit int, clock env.Env) *Recorder {
	return &Recorder{history: recorder.New(recorder.Options{Limit: limit, Clock: clock})}
}

// Hooks returns the hooks for every clerk of the run.
func (r *Recorder) Hooks() clerk.Hooks {
	return clerk.Hooks{
		Committed: func(c clerk.Committed) {
			defer r.addCost(time.Now())
			r.history.Committed(c)
		},
		Viewed: func(v clerk.Viewed) {
			defer r.addCost(time.Now())
			r.history.Viewed(v)
		},
		Aborted: func(v txn.Verdict) {
			if callopt.IsLockDenied(v) {
				r.denied.Add(1)
			} else {
				r.history.Aborted(v)
			}
		},
	}
}

func (r *Recorder) addCost(began time.Time) { r.spent.Add(int64(time.Since(began))) }

// cost returns the time spent in the hooks so far.
func (r *Recorder) cost() time.Duration { return time.Duration(r.spent.Load()) }

// aborts returns the number of aborted attempts so far.
func (r *Recorder) aborts() (total uint64) {
	for _, count := range r.history.Counts().Aborts {
		total += count
	}
	return total + r.denied.Load()
}

// abortsByReason returns the number of aborted attempts so far, by reason.
func (r *Recorder) abortsByReason() map[string]uint64 {
	named := map[string]uint64{lockDeniedReason: r.denied.Load()}
	for reason, count := range r.history.Counts().Aborts {
		named[reason.String()] = count
	}
	return named
}
