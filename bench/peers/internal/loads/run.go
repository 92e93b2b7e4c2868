package loads

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/viewline/viewline/bench/peers/internal/side"
	"github.com/viewline/viewline/internal/base/env"
)

// wholeRun is a load that runs without interruption.
type wholeRun struct {
	*load
	isCounting atomic.Bool // from the start of the measured part
	isOver     atomic.Bool
	done       atomic.Uint64
}

// Run implements side.Subject.
func (l *load) Run(ctx context.Context) (side.Figures, error) {
	ctx, cancel := context.WithTimeout(ctx, l.spec.WarmUp+l.spec.Duration+timeout)
	defer cancel()
	r := &wholeRun{load: l}
	latencies := make([]*hdrhistogram.Histogram, len(l.callers))
	var callers sync.WaitGroup
	for i, call := range l.callers {
		callers.Go(func() { latencies[i] = r.repeat(ctx, call) })
	}
	figures, err := r.measure(ctx)
	r.isOver.Store(true)
	callers.Wait()
	if err != nil {
		return nil, errors.Join(err, l.failure)
	}
	all := newHistogram()
	for _, latency := range latencies {
		all.Merge(latency)
	}
	figures[side.P50] = float64(all.ValueAtQuantile(50)) / 1000
	figures[side.P99] = float64(all.ValueAtQuantile(99)) / 1000
	return figures, nil
}

// repeat runs a caller, and returns the latencies of the operations that were in flight during the measured part.
func (r *wholeRun) repeat(ctx context.Context, call caller) *hdrhistogram.Histogram {
	latency := newHistogram()
	for !r.isOver.Load() {
		began := time.Now()
		if r.complete(ctx, call) != nil {
			break
		}
		r.done.Add(1)
		if r.isCounting.Load() { // also if it began in the warm-up, as the slowest operations do
			_ = latency.RecordValue(max(1, time.Since(began).Microseconds())) // it fails only beyond the timeout
		}
	}
	return latency
}

// measure waits for the warm-up and the measured part, and returns the rate and the costs of the latter.
func (r *wholeRun) measure(ctx context.Context) (side.Figures, error) {
	if err := env.Sleep(ctx, env.Machine(), r.spec.WarmUp); err != nil {
		return nil, err
	}
	before, err := r.Counters(ctx)
	if err != nil {
		return nil, err
	}
	r.isCounting.Store(true)
	began, doneBefore := time.Now(), r.done.Load()
	if err := env.Sleep(ctx, env.Machine(), r.spec.Duration); err != nil {
		return nil, err
	}
	elapsed, done := time.Since(began), float64(r.done.Load()-doneBefore)
	if done == 0 {
		return nil, errors.New("no operation completed")
	}
	after, err := r.Counters(ctx)
	figures := side.Figures{side.Rate: done / elapsed.Seconds()}
	figures.SetCosts(before, after, done)
	return figures, err
}

// newHistogram returns a histogram of microseconds.
func newHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(1, int64(2*timeout/time.Microsecond), 3)
}
