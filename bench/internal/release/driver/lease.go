package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/recipes/lease"
)

// hold is the least time for which the next holder waits.
const hold = 10 * time.Millisecond

// leaseProbe measures from the start of one clerk's Release until the other's Acquire returns.
func leaseProbe(first, second *clerk.Clerk, random *rand.Rand) (alternate.Probe, error) {
	holder, holderErr := lease.New(first, "lease", lease.Options{})
	waiter, waiterErr := lease.New(second, "lease", lease.Options{})
	return func(ctx context.Context) (time.Duration, error) {
		held, err := holder.Acquire(ctx)
		if err != nil {
			return 0, err
		}
		var began time.Time
		released := make(chan error, 1)
		go func() {
			err := benchload.Pause(ctx, random, hold)
			began = time.Now()
			released <- errors.Join(err, held.Release(ctx))
		}()
		next, err := waiter.Acquire(ctx)
		acquired := time.Now()
		if err := errors.Join(err, <-released); err != nil {
			return 0, err
		}
		return acquired.Sub(began), next.Release(ctx)
	}, errors.Join(holderErr, waiterErr)
}
