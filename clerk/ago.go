package clerk

import (
	"context"
	"fmt"
	"time"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/txn"
)

// stampError is by how much the difference of two timestamps may be less than the time between them. They count milliseconds.
const stampError = 2 * time.Millisecond

// agoPatience is how long ViewAgo waits for the coordinator before it estimates its timestamp.
const agoPatience = 500 * time.Millisecond

// ViewAgo is View on a snapshot of a while ago: it contains every commit that was acknowledged at least age before the call. Any
// replica of a shard may answer its reads, so they go to the nearest one. The clerk asks the coordinator for nothing if it has had a
// timestamp within the age.
//
// After a shard or the coordinator has lost its majority, ViewAgo keeps working for the age less about a second, also in a new
// clerk. Without a primary of the coordinator, the age is measured by the clock of one of its replicas, and a user with grants
// is served for 10 seconds only.
//
// A read is never wrong, only slower, if its replica has not applied enough yet: then the primary answers.
//
// An age of 0 is View. ViewAgo returns ErrFutureTimestamp for a negative one. The reads return an ErrSnapshotTooOld, which is also
// a *txn.LimitError, if the shards do not keep any more what they need.
func (c *Clerk) ViewAgo(ctx context.Context, age time.Duration, read func(*Snapshot) error) error {
	switch {
	case age < 0:
		return fmt.Errorf("%w: the age is %v, the least is 0", ErrFutureTimestamp, age)
	case age == 0:
		return c.View(ctx, read)
	}
	began := c.env.Now()
	timestamp, estimated, err := c.ago(ctx, age)
	if err != nil {
		return err
	}
	return c.viewAt(began.Add(-age), &Snapshot{clerk: c, timestamp: timestamp, anywhere: true, estimated: estimated}, read)
}

// ago returns the timestamp of a while ago, by the clerk's clock since it asked for its last one. So it is never above the last one,
// and surely was issued. If the coordinator does not answer, the timestamp is estimated.
func (c *Clerk) ago(ctx context.Context, age time.Duration) (timestamp txn.Timestamp, estimated bool, err error) {
	if c.closed.Load() {
		return 0, false, ErrClosed
	}
	last, since := c.router.LastTimestamp()
	switch {
	case last == 0 || since > age:
		estimate := c.router.EstimateTimestamp(c.env.Now().Add(stampError - age))
		if estimate != 0 && c.router.Away(route.CoordinatorGroup) {
			c.router.AskTimestamp().Leave() // finds out when it is back
			return estimate, true, nil
		}
		limited := ctx
		if estimate != 0 {
			var cancel context.CancelFunc
			limited, cancel = env.WithTimeout(ctx, c.env, agoPatience)
			defer cancel()
		}
		if last, err = c.timestamp(limited); err != nil && limited.Err() != nil && ctx.Err() == nil {
			return estimate, true, nil
		} else if err != nil {
			return 0, false, err
		}
		since = 0
	case since > age/2:
		c.router.AskTimestamp().Leave() // for the next call
	}
	return max(last.Before(uint64(max(age-since-stampError, 0).Milliseconds())), 1), false, nil
}
