// Package seeds runs a range of simulator seeds in parallel and checks that the simulator is deterministic.
package seeds

import (
	"cmp"
	"context"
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
	var (
		adding  sync.Mutex
		next    atomic.Uint64
		workers sync.WaitGroup
	)
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			run, release := r.NewWorker()
			defer release()
			for i := next.Add(1) - 1; i < r.Count && ctx.Err() == nil; i = next.Add(1) - 1 {
				seed := r.Start + i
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
	workers.Wait()
}
