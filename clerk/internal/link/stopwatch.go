package link

import (
	"sync"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Stage is what a call spends time on.
type Stage uint8

// The stages. While several are in progress, within each other or on different goroutines, the last one counts.
const (
	StageFunction Stage = iota
	StageCommit
	StageReads
	StageTimestamp
	StageQueued
	StageBackoff
	stageCount
)

// Stopwatch charges each moment of a call to one stage. A nil Stopwatch measures nothing.
type Stopwatch struct {
	env   env.Env
	Began time.Time

	mu      sync.Mutex
	run     int             // the number of failed runs
	active  [stageCount]int // the spans of the current run that are in progress
	current Stage
	since   time.Time
	spent   [stageCount]time.Duration
	failed  [stageCount]time.Duration // spent at the end of the last failed run
}

// NewStopwatch returns a stopwatch that charges a stage until its first span.
func (l *Link) NewStopwatch(first Stage) *Stopwatch {
	now := l.Env.Now()
	return &Stopwatch{env: l.Env, Began: now, current: first, since: now}
}

// switchTo charges the elapsed time to the current stage, and starts the next. The caller holds the lock.
func (w *Stopwatch) switchTo(next Stage) {
	now := w.env.Now()
	w.spent[w.current] += now.Sub(w.since)
	w.current = next
	w.since = now
}

// count adds to the spans of a stage. The caller holds the lock.
func (w *Stopwatch) count(stage Stage, spans int) {
	w.active[stage] += spans
	next := stageCount - 1
	for next > StageFunction && w.active[next] == 0 {
		next--
	}
	w.switchTo(next)
}

// Span is a stage in progress.
type Span struct {
	watch *Stopwatch
	stage Stage
	run   int
}

// Start begins a span.
func (w *Stopwatch) Start(stage Stage) Span {
	if w == nil {
		return Span{}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count(stage, 1)
	return Span{watch: w, stage: stage, run: w.run}
}

// End ends the span. One that has outlived its run no longer counts.
func (s Span) End() {
	if w := s.watch; w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		if s.run == w.run {
			w.count(s.stage, -1)
		}
	}
}

// RecordQueued moves time from the current Stage to the queues. It may have been measured by a shard's clock, so it is
// limited to what the stage has taken in this run.
func (w *Stopwatch) RecordQueued(queued time.Duration) {
	if w == nil || queued <= 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.switchTo(w.current)
	queued = min(queued, w.spent[w.current]-w.failed[w.current])
	w.spent[w.current] -= queued
	w.spent[StageQueued] += queued
}

// RecordFailedRun marks the end of a run that had a conflict.
func (w *Stopwatch) RecordFailedRun() {
	if w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.switchTo(StageFunction)
		w.failed = w.spent
		w.active = [stageCount]int{}
		w.run++
	}
}

// Totals returns the time of each stage so far, and up to the end of the last failed run.
func (w *Stopwatch) Totals() (spent, failed [stageCount]time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.switchTo(w.current)
	return w.spent, w.failed
}

// QueuedAtShard returns how long a request was in the shard's wait queues.
func QueuedAtShard(response *pb.Response) time.Duration {
	return time.Duration(response.GetQueuedMicros()) * time.Microsecond
}

// Queued returns how long a read waited for its turn: at the shard, and in the router, which holds the tail of a long
// queue.
func (p *Part) Queued() time.Duration { return QueuedAtShard(p.Response) + p.sent.Held() }
