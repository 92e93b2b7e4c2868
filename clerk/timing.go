package clerk

import (
	"sync"
	"time"

	"github.com/viewline/viewline/internal/env"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Timing says where the time of a call of Update or View went. The durations do not overlap, and cover the whole call.
// Function, Reads, Timestamp and Commit belong to the last run of the function.
type Timing struct {
	// Function is the time in the caller's code.
	Function time.Duration
	// Reads is the time in reads and scans, including waits for the decisions of earlier writers.
	Reads time.Duration
	// Queues is the time that the reads, commits and retries of all runs waited for their turn on hot keys, or for
	// admission during an overload. Nodes of earlier releases do not report the turns: a read that waited then counts in
	// full, and a commit not at all.
	Queues time.Duration
	// Timestamp is the wait for the coordinator. It is zero if the timestamp arrived during the reads, or a shard
	// fetched it.
	Timestamp time.Duration
	// Commit is the time for validation and replication, including waits for the decisions of earlier writers.
	Commit time.Duration
	// Backoff is the pause before the retries that did not wait in a queue.
	Backoff time.Duration
	// FailedRuns is the time of the runs that ended with a conflict, except for their time in queues.
	FailedRuns time.Duration
}

// stage is what a call spends time on.
type stage uint8

const (
	stageFunction stage = iota
	stageReads
	stageTimestamp
	stageCommit
	stageQueued
	stageBackoff
	stageCount
)

// stopwatch charges each moment of a call to one stage. A nil stopwatch measures nothing.
type stopwatch struct {
	env   env.Env
	began time.Time

	mu      sync.Mutex // a goroutine that the function has started may outlive its run
	current stage
	since   time.Time
	spent   [stageCount]time.Duration
	failed  [stageCount]time.Duration // spent at the end of the last failed run
}

func (c *Clerk) newStopwatch() *stopwatch {
	now := c.env.Now()
	return &stopwatch{env: c.env, began: now, since: now}
}

// switchTo charges the elapsed time to the current stage, and starts the next. The caller holds the lock.
func (w *stopwatch) switchTo(next stage) {
	now := w.env.Now()
	w.spent[w.current] += now.Sub(w.since)
	w.current, w.since = next, now
}

// span is a stage in progress, which has interrupted an outer one.
type span struct {
	watch        *stopwatch
	stage, outer stage
}

func (w *stopwatch) start(next stage) span {
	if w == nil {
		return span{}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	s := span{watch: w, stage: next, outer: w.current}
	w.switchTo(next)
	return s
}

// end resumes the outer stage, unless another goroutine has moved on meanwhile.
func (s span) end() {
	if w := s.watch; w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.current == s.stage {
			w.switchTo(s.outer)
		}
	}
}

// recordQueued moves time from the current stage to the queues. It may have been measured by a shard's clock, so it is
// limited to what the stage has taken in this run.
func (w *stopwatch) recordQueued(queued time.Duration) {
	if w == nil || queued <= 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.switchTo(w.current)
	queued = min(queued, w.spent[w.current]-w.failed[w.current])
	w.spent[w.current] -= queued
	w.spent[stageQueued] += queued
}

// recordFailedRun marks the end of a run that had a conflict.
func (w *stopwatch) recordFailedRun() {
	if w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.switchTo(stageFunction)
		w.failed = w.spent
	}
}

// totals returns the time of each stage so far, and up to the end of the last failed run.
func (w *stopwatch) totals() (spent, failed [stageCount]time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.switchTo(w.current)
	return w.spent, w.failed
}

// reportTiming calls Hooks.Timed at the end of a call.
func (c *Clerk) reportTiming(w *stopwatch) {
	if c.options.Hooks.Timed == nil {
		return
	}
	spent, failed := w.totals()
	last := func(s stage) time.Duration { return spent[s] - failed[s] }
	c.options.Hooks.Timed(Timing{
		Function: last(stageFunction), Reads: last(stageReads), Timestamp: last(stageTimestamp),
		Commit: last(stageCommit), Queues: spent[stageQueued], Backoff: spent[stageBackoff],
		FailedRuns: failed[stageFunction] + failed[stageReads] + failed[stageTimestamp] + failed[stageCommit],
	})
}

// queuedAtShard returns how long a request was in the shard's wait queues.
func queuedAtShard(response *pb.Response) time.Duration {
	return time.Duration(response.GetQueuedMicros()) * time.Microsecond
}

// queued returns how long a read waited for its turn: at the shard, and in the router, which holds the tail of a long
// queue.
func (p *readPart) queued() time.Duration { return queuedAtShard(p.response) + p.sent.Held() }
