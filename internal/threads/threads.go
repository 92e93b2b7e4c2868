// Package threads adapts the number of threads that run Go code at once (GOMAXPROCS) to what a node needs.
//
// With a thread for each core, Go wakes further threads for every small burst of messages. Where several nodes share a
// few cores, that costs a quarter of their CPU time. A node therefore begins with one thread and gets more as soon as it
// keeps those busy that it has, or its goroutines wait long for one.
package threads

import (
	"context"
	"os"
	"runtime"
	"runtime/metrics"
	"time"

	"github.com/viewline/viewline/internal/platform"
)

const (
	// interval is how often the CPU time is looked at.
	interval = 250 * time.Millisecond
	// patience is how many times in a row fewer threads must be enough before there are fewer.
	patience = 4
	// coresEvery is the number of intervals between two reads of the CPU limit. Each stops the world twice.
	coresEvery = 40
	// waitMax is the mean scheduler latency above which there are too few threads, however little CPU time a busy host grants them.
	// It takes long-running goroutines, such as a checkpoint, to reach it. Short requests stay far below it even on a saturated host,
	// where a second thread costs CPU time and adds no throughput.
	waitMax = 2 * time.Millisecond
)

// Adapt sets the number of threads of this process until ctx ends. It does nothing if the environment variable
// GOMAXPROCS has set it.
func Adapt(ctx context.Context) {
	if os.Getenv("GOMAXPROCS") != "" {
		return
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	n := need{threads: 1}
	var queue runQueue
	for looks, before, began := 0, used(), time.Now(); ; looks++ {
		if looks%coresEvery == 0 {
			n.limit(cores())
		}
		runtime.GOMAXPROCS(n.threads)
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		now, ended := used(), time.Now()
		n.look(float64(now-before)/float64(ended.Sub(began)), queue.meanWait())
		before, began = now, ended
	}
}

// cores returns Go's default for GOMAXPROCS, which follows the CPU affinity and the quota of a container. Go stops tracking them once
// GOMAXPROCS was set, and reveals the default only by restoring it.
func cores() int {
	runtime.SetDefaultGOMAXPROCS()
	return runtime.GOMAXPROCS(0)
}

// used returns the CPU time of this process.
func used() time.Duration {
	spent, _ := platform.CPUTime() // 0 if it is not known
	return spent
}

// need decides how many threads there should be.
type need struct {
	cores, threads int
	fewer          int // how many times in a row fewer threads were enough
}

// limit sets the number of cores.
func (n *need) limit(cores int) { n.cores, n.threads = cores, min(n.threads, cores) }

// look takes how many cores were busy lately, and how long runnable goroutines waited for a thread, both on average.
func (n *need) look(busy float64, wait time.Duration) {
	switch {
	case busy > 0.85*float64(n.threads) || wait > waitMax:
		n.threads, n.fewer = min(2*n.threads, n.cores), 0
	case n.threads > 1 && busy < 0.6*float64(n.threads-1) && wait < waitMax/4:
		if n.fewer++; n.fewer >= patience {
			n.threads, n.fewer = n.threads-1, 0
		}
	default:
		n.fewer = 0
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
