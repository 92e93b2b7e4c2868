package bench

import (
	"sync/atomic"
	"time"
)

// pace determines when operations begin.
type pace struct {
	start    time.Time
	interval time.Duration // between two operations; 0: a closed loop
	begun    *atomic.Int64
	started  *atomic.Int64 // those of begun that were due before the run was over
}

func newPace(rate float64, start time.Time) pace {
	p := pace{start: start, begun: new(atomic.Int64), started: new(atomic.Int64)}
	if rate > 0 {
		p.interval = time.Duration(float64(time.Second) / rate)
	}
	return p
}

// next waits until the next operation is due, and returns the time from which its latency is measured: in an open loop the time
// at which it was due, even if no caller was free then. More is false when the run is over.
func (p pace) next(over <-chan struct{}) (start time.Time, more bool) {
	due := time.Now()
	if p.interval > 0 {
		due = p.start.Add(time.Duration(p.begun.Add(1)-1) * p.interval)
	}
	more = sleepUntil(due, over)
	if more && p.interval > 0 {
		p.started.Add(1)
	}
	return due, more
}

// backlog returns the number of operations that were due before the end but never started, and when the first was due.
func (p pace) backlog(end time.Time) (first time.Time, count int64) {
	if p.interval == 0 {
		return end, 0
	}
	first = p.start.Add(time.Duration(p.started.Load()) * p.interval)
	return first, max(0, int64((end.Sub(first)+p.interval-1)/p.interval))
}

// backlogStepsMax bounds the work of recordBacklog, which treats neighboring operations of a long backlog as equal.
const backlogStepsMax = 1000

// backlogDivisor is the number of calls for which one may be left waiting in a run that has kept up with its rate.
const backlogDivisor = 100

// markAsBehind makes every latency a lower bound. The backlog's calls have no type yet, so any may be among them.
func (t *timeline) markAsBehind() {
	t.latency.IsBehind = true
	t.readLatency.IsBehind = true
	for _, counters := range t.types {
		counters.latency.IsBehind = true
	}
}

// recordBacklog records the waiting of the operations that found no free caller before the measurement ended. With a
// deadline, they count as dropped, and the percentiles include only the calls that met it.
func (t *timeline) recordBacklog(p pace, hasDeadline bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	due, left := p.backlog(t.ended)
	if !hasDeadline && left > max(1, t.latency.TotalCount()/backlogDivisor) {
		t.markAsBehind()
	}
	if hasDeadline && left > 0 {
		dueInWarmUp := max(0, int64((t.began.Sub(due)+p.interval-1)/p.interval))
		t.calls.add(CallStats{Dropped: uint64(max(0, left-dueInWarmUp))})
	}
	for step := left/backlogStepsMax + 1; left > 0; left -= step {
		step = min(step, left)
		if !hasDeadline {
			t.latency.record(t.ended.Sub(due), step, false)
		}
		waited := t.overlap(due, t.ended)
		t.breakdown.addDurations(Breakdown{Mean: waited, Overdue: waited}, float64(step))
		due = due.Add(time.Duration(step) * p.interval)
	}
}

// sleepUntil waits until a time, and reports whether the run is still going on.
func sleepUntil(due time.Time, over <-chan struct{}) bool {
	select {
	case <-over:
		return false
	default:
	}
	wait := time.Until(due)
	if wait <= 0 {
		return true
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-over:
		return false
	}
}
