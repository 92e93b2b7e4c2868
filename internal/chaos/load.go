package chaos

import (
	"context"
	"fmt"
	"sync"

	"github.com/viewline/viewline/internal/testkit/bank"
)

// load is the load that clerks put on the cluster. It can be stopped and started again.
type load struct {
	stop    context.CancelFunc
	phase   int // how often it was started
	working sync.WaitGroup
}

// startLoad starts the load. It continues until endLoad or the end of ctx.
func (r *run) startLoad(ctx context.Context) {
	l := &r.load
	ctx, l.stop = context.WithCancel(ctx)
	l.phase++
	phase := l.phase
	l.working.Go(func() {
		r.ledger.Run(ctx, r.clerks, bank.RunOptions{
			Callers: r.options.Clerks, Seed: r.options.Seed + uint64(phase), Prefix: fmt.Sprintf("chaos-%d", phase), HurriedTimeout: hurriedTimeout,
		})
	})
	l.working.Go(func() { r.mortals(ctx) })
	l.working.Go(func() { r.watch.run(ctx) })
	l.working.Go(func() { r.readAndWrite(ctx, phase) })
	l.working.Go(func() { r.useAll(ctx, phase) })
}

// endLoad stops the load and waits for operations in progress.
func (r *run) endLoad() {
	r.load.stop()
	r.load.working.Wait()
}

// calmly calls a function while the load is stopped.
func (r *run) calmly(ctx context.Context, do func() error) error {
	r.endLoad()
	defer r.startLoad(ctx)
	return do()
}
