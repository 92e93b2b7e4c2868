// Package throttle limits the share of time in which a checkpoint fetch or write keeps the disk or CPU busy.
package throttle

import (
	"context"
	"time"

	"github.com/viewline/viewline/internal/base/env"
)

// sleepMin is the shortest sleep, so that timers cost little.
const sleepMin = 5 * time.Millisecond

// Limiter lets work take a share of the time. It measures how long the work takes, so
// the speed of the machine need not be configured.
type Limiter struct {
	Percent  int
	SleepMax time.Duration // a longer sleep would look like a stalled fetch
	debt     time.Duration
}

// Sleep waits in proportion to work that took the given time. It returns the context's error if ctx ends first.
func (l *Limiter) Sleep(ctx context.Context, e env.Env, took time.Duration) error {
	if pause := l.delay(took); pause > 0 {
		return env.Sleep(ctx, e, pause)
	}
	return nil
}

// delay returns how long to sleep now. Short delays accumulate until they are worth a timer.
func (l *Limiter) delay(took time.Duration) time.Duration {
	l.debt += took * time.Duration(100-l.Percent) / time.Duration(l.Percent)
	if l.debt < sleepMin {
		return 0
	}
	pause := min(l.debt, l.SleepMax)
	l.debt = 0
	return pause
}
