// Package seeds runs a range of seeds in parallel, and checks that a simulator is deterministic.
package seeds

import (
	"cmp"
	"context"
	"iter"
	"runtime"
	"sync"
	"sync/atomic"
)

// Range describes the seeds to run. R is the simulator's report of one seed.
type Range[R any] struct {
	Start, Count uint64
	// RepeatEvery selects the seeds that run twice: its multiples. Both runs must have the same event hash.
	RepeatEvery uint64
	// FailuresMax is the number of failures after which no more seeds are started; the default is 5.
	FailuresMax int
	// NewWorker is called once in each goroutine. It returns the function that runs a seed, and one that releases the memory that
	// the goroutine's seeds share.
	NewWorker func() (run func(seed uint64) (report R, eventHash uint64), release func())
	// Add receives each report and returns the number of failures so far. It is never called concurrently.
	Add func(report *R, deterministic bool) (failures int)
}

// Run runs the seeds on all cores until all are done, FailuresMax is reached, or ctx ends.
func (r Range[R]) Run(ctx context.Context) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var adding sync.Mutex
	Share(ctx, runtime.GOMAXPROCS(0), r.Start, r.Count, func(share iter.Seq[uint64]) {
		run, release := r.NewWorker()
		defer release()
		for seed := range share {
			report, hash := run(seed)
			again := hash
			if seed%r.RepeatEvery == 0 {
				_, again = run(seed)
			}
			adding.Lock()
			if r.Add(&report, again == hash) >= cmp.Or(r.FailuresMax, 5) {
				stop()
			}
			adding.Unlock()
		}
	})
}

// Share calls work in each of several goroutines, and waits for them. They take count seeds in order, until ctx ends.
// No seed is skipped, so the number of those that were taken tells where to continue.
func Share(ctx context.Context, workers int, start, count uint64, work func(share iter.Seq[uint64])) {
	var next atomic.Uint64
	share := func(yield func(uint64) bool) {
		for ctx.Err() == nil {
			if i := next.Add(1) - 1; i >= count || !yield(start+i) {
				return
			}
		}
	}
	var running sync.WaitGroup
	for range workers {
		running.Go(func() { work(share) })
	}
	running.Wait()
}
