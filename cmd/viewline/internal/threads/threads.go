// Package threads tunes the Go runtime of a node's process: Adapt adjusts GOMAXPROCS to the load, and RaiseTimerSlack
// reduces timer wake-ups.
//
// With one thread per core, Go wakes extra threads for every small burst of messages. When several nodes share a few
// cores, that costs a quarter of their CPU time. A node therefore starts with one thread, and gets more as soon as its
// threads are saturated or its goroutines wait long to be scheduled.
package threads

import (
	"context"
	"os"
	"runtime"
	"runtime/metrics"
	"time"

	"github.com/viewline/viewline/internal/base/sys/platform"
)

const (
	// interval is the time between two samples of CPU usage.
	interval = 250 * time.Millisecond
	// idleSamplesMin is the number of consecutive samples with spare capacity after which one thread is removed.
	idleSamplesMin = 4
	// coresEvery is the number of intervals between two reads of the CPU limit. Each stops the world twice.
	coresEvery = 40
	// waitMax is the mean scheduler latency above which there are too few threads, however little CPU time a busy host grants them.
	// It takes long-running goroutines, such as a checkpoint, to reach it. Short requests stay far below it even on a saturated host,
	// where a second thread costs CPU time and adds no throughput.
	waitMax = 2 * time.Millisecond
)

// Adapt adjusts GOMAXPROCS until ctx ends, and then restores it. It does nothing if the environment variable GOMAXPROCS
// is set.
func Adapt(ctx context.Context) {
	if os.Getenv("GOMAXPROCS") != "" {
		return
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	c := controller{threads: 1}
	var queue runQueue
	for samples, before, began := 0, cpuTime(), time.Now(); ; samples++ {
		if samples%coresEvery == 0 {
			c.setCores(cores())
		}
		runtime.GOMAXPROCS(c.threads)
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		now, ended := cpuTime(), time.Now()
		c.observe(float64(now-before)/float64(ended.Sub(began)), queue.meanWait())
		before, began = now, ended
	}
}

// cores returns Go's default for GOMAXPROCS, which follows the CPU affinity and the quota of a container. Go stops tracking them once
// GOMAXPROCS was set, and reveals the default only by restoring it.
func cores() int {
	runtime.SetDefaultGOMAXPROCS()
	return runtime.GOMAXPROCS(0)
}

// cpuTime returns the CPU time of this process.
func cpuTime() time.Duration {
	spent, _ := platform.CPUTime() // 0 if it is not known
	return spent
}

// controller decides the number of threads. It doubles them under load, and removes them one at a time.
type controller struct {
	cores, threads int
	idleSamples    int // consecutive samples for which fewer threads would have sufficed
}

// setCores sets the number of cores.
func (c *controller) setCores(cores int) { c.cores, c.threads = cores, min(c.threads, cores) }

// observe takes one sample: the mean number of busy cores, and the mean time that runnable goroutines waited for a
// thread.
func (c *controller) observe(busy float64, wait time.Duration) {
	switch {
	case busy > 0.85*float64(c.threads) || wait > waitMax:
		c.threads, c.idleSamples = min(2*c.threads, c.cores), 0
	case c.threads > 1 && busy < 0.6*float64(c.threads-1) && wait < waitMax/4:
		c.idleSamples++
		if c.idleSamples >= idleSamplesMin {
			c.threads, c.idleSamples = c.threads-1, 0
		}
	default:
		c.idleSamples = 0
	}
}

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
