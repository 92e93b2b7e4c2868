package vr

import (
	"context"
	"time"

	"github.com/viewline/viewline/internal/env"
)

// throttleSleepMin is the shortest sleep, so that timers cost little.
const throttleSleepMin = 5 * time.Millisecond

// throttle limits the share of time that a checkpoint fetch or write keeps the disk or CPU busy. It measures how long
// the work takes, so the speed of the machine need not be configured.
type throttle struct {
	percent  int
	sleepMax time.Duration // a longer sleep would look like a stalled fetch
	debt     time.Duration
}

// sleep waits in proportion to work that took the given time. It returns the context's cause if ctx ends first.
func (d *throttle) sleep(ctx context.Context, e env.Env, took time.Duration) error {
	if pause := d.delay(took); pause > 0 {
		return env.Sleep(ctx, e, pause)
	}
	return nil
}

// delay returns how long to sleep now. Short delays accumulate until they are worth a timer.
func (d *throttle) delay(took time.Duration) time.Duration {
	d.debt += took * time.Duration(100-d.percent) / time.Duration(d.percent)
	if d.debt < throttleSleepMin {
		return 0
	}
	pause := min(d.debt, d.sleepMax)
	d.debt = 0
	return pause
}
