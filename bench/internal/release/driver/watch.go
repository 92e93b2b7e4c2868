package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/measure/benchload"
)

// setUpWatches starts the watches on a clerk of their own. It returns the load's probe, if its kind has one.
func (w *workload) setUpWatches(ctx context.Context, target bench.Target, c config) (probe alternate.Probe, err error) {
	kind := benchload.Kind(c.load.Kind)
	if !c.hasProbe() && !c.watchAll && c.idleWatches == 0 {
		return nil, nil
	}
	other, err := target.Dial(ctx, clerk.Hooks{})
	if err != nil {
		return nil, err
	}
	w.clerks = append(w.clerks, other)
	if c.watchAll {
		w.startWatcher(other, clerk.Range{})
	}
	for i := range c.idleWatches {
		w.startWatcher(other, clerk.Key(fmt.Sprint("idle/", i)))
	}
	random := rand.New(rand.NewPCG(c.load.Seed, 0))
	if kind.TimesEvents() {
		within, keys := benchload.EventKeys(kind, c.load.Prefix, w.keys.OIDs())
		watcher := w.startWatcher(other, within)
		probe = func(ctx context.Context) (time.Duration, error) {
			key := keys[random.IntN(len(keys))]
			return watcher.TimePut(ctx, random, func(value []byte) error { return w.clerks[0].Put(ctx, key, value) })
		}
	} else if kind == benchload.Lease {
		if probe, err = leaseProbe(w.clerks[0], other, random); err != nil {
			return nil, err
		}
	}
	return probe, w.checkWatchers(ctx)
}

func (w *workload) startWatcher(c *clerk.Clerk, within clerk.Range) *benchload.Watcher {
	watcher := benchload.StartWatcher(benchload.WatchOn(c), within)
	w.watchers = append(w.watchers, watcher)
	return watcher
}

// checkWatchers fails unless all watches are running.
func (w *workload) checkWatchers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	for _, watcher := range w.watchers {
		if err := watcher.Check(ctx); err != nil {
			return err
		}
	}
	return nil
}
