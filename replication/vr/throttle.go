package vr

import (
	"context"
	"io"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/replication/internal/throttle"
)

const (
	// checkpointDutyPercent is the share of time in which a throttled checkpoint writer is busy. All replicas of a
	// group checkpoint at about the same time, so on a shared machine unthrottled writers would leave no CPU for
	// requests.
	checkpointDutyPercent = 20
	// checkpointSleepMax is the longest single sleep, so that a writer soon notices that it is unthrottled.
	checkpointSleepMax = 100 * time.Millisecond
	// urgentFraction keeps the log short: the throttle is lifted at 1/urgentFraction of the way to the next checkpoint.
	urgentFraction = 2
)

// unthrottleIfUrgent lifts the throttle of the checkpoint writer if anything waits for it or the next checkpoint is due
// soon.
func (l *eventLoop) unthrottleIfUrgent() {
	applied := uint64(l.dispatched - l.snapshotOp)
	awaited := len(l.checkpointWaiters)+len(l.nextCheckpointWaiters) > 0 || l.pendingFetch != nil
	if awaited || applied >= l.checkpointEvery()/urgentFraction || l.dispatchedBytes >= l.options.CheckpointBytes/urgentFraction {
		l.unthrottled.Store(true)
	}
}

// writeThrottle counts and throttles the writes of one checkpoint, and aborts them when the replica closes.
type writeThrottle struct {
	ctx         context.Context
	env         env.Env
	written     *atomic.Uint64
	unthrottled *atomic.Bool
	throttle    throttle.Limiter
	resumed     time.Time // the end of the last sleep
}

func (r *Replica) newWriteThrottle() *writeThrottle {
	return &writeThrottle{
		ctx: r.background, env: r.env, written: &r.counters.checkpointBytes, unthrottled: &r.unthrottled,
		throttle: throttle.Limiter{Percent: checkpointDutyPercent, SleepMax: checkpointSleepMax}, resumed: r.env.Now(),
	}
}

func (t *writeThrottle) wrap(to io.Writer) *throttledWriter {
	return &throttledWriter{writeThrottle: t, writer: to}
}

// throttledWriter writes the state of a checkpoint, its head or one of its files.
type throttledWriter struct {
	*writeThrottle
	writer io.Writer
	size   uint64
}

func (w *throttledWriter) Write(data []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	w.written.Add(uint64(len(data)))
	w.size += uint64(len(data))
	n, err := w.writer.Write(data)
	if err != nil || w.unthrottled.Load() {
		return n, err
	}
	if err := w.throttle.Sleep(w.ctx, w.env, w.env.Now().Sub(w.resumed)); err != nil {
		return n, err
	}
	w.resumed = w.env.Now()
	return n, nil
}
