package clerk

import (
	"context"
	"fmt"
	"time"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/txn"
)

// timestampResolution bounds the error of a duration that is computed from two timestamps, which count milliseconds.
const timestampResolution = 2 * time.Millisecond

// staleTimestampTimeout is how long ViewAgo waits for the coordinator before it estimates the timestamp.
const staleTimestampTimeout = 500 * time.Millisecond

// ViewAgo is View with bounded staleness: the snapshot contains every commit that was acknowledged at least age before
// the call. Reads go to the nearest replica of each shard. No request to the coordinator is needed if the clerk has
// obtained a timestamp within the age.
//
// After a shard or the coordinator loses its quorum, ViewAgo keeps working for about the age minus one second, even in
// a new clerk. Without a coordinator primary, the age is measured by the clock of a coordinator replica, and users with
// grants are served for only 10 seconds.
//
// If a replica has not applied enough of its log, the primary serves the read instead.
//
// An age of 0 is equivalent to View, and a negative age returns ErrFutureTimestamp. If the shards no longer retain the
// versions, reads return an ErrSnapshotTooOld that is also a *txn.LimitError.
func (c *Clerk) ViewAgo(ctx context.Context, age time.Duration, read func(*Snapshot) error) error {
	switch {
	case age < 0:
		return fmt.Errorf("%w: the age is %v; it must not be negative", ErrFutureTimestamp, age)
	case age == 0:
		return c.View(ctx, read)
	}
	began, watch := c.beginView()
	defer c.reportTiming(watch)
	timestamp, estimated, err := c.staleTimestamp(ctx, age)
	if err != nil {
		return err
	}
	snapshot := &Snapshot{clerk: c, watch: watch, timestamp: timestamp, anywhere: true, estimated: estimated}
	return c.viewAt(ctx, began.Add(-age), snapshot, read)
}

// staleTimestamp returns the timestamp of age ago, computed from the clerk's last timestamp and the local time since.
// It is never above that last timestamp, so it has been issued. If the coordinator does not respond, the timestamp is
// estimated.
func (c *Clerk) staleTimestamp(ctx context.Context, age time.Duration) (timestamp txn.Timestamp, estimated bool, err error) {
	if c.closed.Load() {
		return 0, false, ErrClosed
	}
	last, since := c.router.LastTimestamp()
	switch {
	case last == 0 || since > age:
		estimate := c.router.EstimateTimestamp(c.env.Now().Add(timestampResolution - age))
		if estimate != 0 && c.router.Unreachable(route.CoordinatorGroup) {
			c.router.PrefetchTimestamp().Discard() // detects when the coordinator is back
			return estimate, true, nil
		}
		limited := ctx
		if estimate != 0 {
			var cancel context.CancelFunc
			limited, cancel = env.WithTimeout(ctx, c.env, staleTimestampTimeout)
			defer cancel()
		}
		if last, err = c.timestamp(limited); err != nil && limited.Err() != nil && ctx.Err() == nil {
			return estimate, true, nil
		} else if err != nil {
			return 0, false, err
		}
		since = 0
	case since > age/2:
		c.router.PrefetchTimestamp().Discard() // for the next call
	}
	return max(last.Before(uint64(max(age-since-timestampResolution, 0).Milliseconds())), 1), false, nil
}
