package chaos

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testkit/bank"
)

const (
	// mortalLife is how long a mortal clerk runs, and mortalCallers the largest number of transfers that it
	// abandons.
	mortalLife    = 100 * time.Millisecond
	mortalCallers = 8
	mortalPause   = 200 * time.Millisecond
)

// mortals closes one clerk after another in the middle of its transfers, until ctx ends. The shards must finish the
// transactions that these leave prepared.
func (r *run) mortals(ctx context.Context) {
	for ; ctx.Err() == nil; r.mortal++ {
		if err := r.oneMortal(ctx, r.mortal); err != nil && ctx.Err() == nil {
			r.watch.fail(err)
			return
		}
		pause := time.NewTimer(mortalPause)
		select {
		case <-pause.C:
		case <-ctx.Done():
			pause.Stop()
		}
	}
}

func (r *run) oneMortal(ctx context.Context, n int) error {
	options := r.clerkOptions()
	options.DrainTimeout, options.Hooks = time.Nanosecond, r.hooks()
	c, err := clerk.Dial(ctx, options)
	if err != nil {
		return fmt.Errorf("chaos: a mortal clerk: %w", err)
	}
	life, end := context.WithTimeout(ctx, mortalLife)
	defer end()
	left := make(chan struct{})
	go func() {
		defer close(left)
		r.ledger.Run(life, []*clerk.Clerk{c}, bank.RunOptions{
			Callers: mortalCallers, Seed: r.options.Seed + uint64(n), Prefix: fmt.Sprintf("mortal-%d", n),
		})
	}()
	<-life.Done()
	err = c.Close() // transfers are still in progress
	<-left
	return errors.Join(err, context.Cause(ctx))
}
