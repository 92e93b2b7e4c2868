package threads

import (
	"runtime/metrics"
	"time"
)

// runQueue measures how long runnable goroutines wait for a thread.
type runQueue struct {
	// The totals of the runtime's samples at the last call of meanWait.
	count   uint64
	seconds float64
}

// samplesMin is the smallest divisor of the mean, so that one delayed wake-up of an idle process does not count as load.
const samplesMin = 8

// meanWait returns the mean scheduler latency since the last call.
func (q *runQueue) meanWait() time.Duration {
	sample := []metrics.Sample{{Name: "/sched/latencies:seconds"}}
	metrics.Read(sample)
	return q.advance(sample[0].Value.Float64Histogram())
}

func (q *runQueue) advance(latencies *metrics.Float64Histogram) time.Duration {
	before := *q
	*q = runQueue{}
	for i, count := range latencies.Counts {
		q.count += count
		q.seconds += float64(count) * max(0, latencies.Buckets[i]) // the lower bound; the first one is -Inf
	}
	return time.Duration((q.seconds - before.seconds) / float64(max(q.count-before.count, samplesMin)) * float64(time.Second))
}
