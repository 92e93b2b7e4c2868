package clerk

import (
	"context"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/timeouts"
	"github.com/viewline/viewline/txn"
)

// A retry waits for the keys of the previous run, but its function may no longer need them. So it waits for their shards
// only while those respond.

// responsiveShards returns the shards that are responding, and a context that ends when one of them no longer is. The
// caller must call stop.
func (r *reservations) responsiveShards(ctx context.Context, all []txn.ShardID) (
	shards []txn.ShardID, limited context.Context, stop context.CancelFunc,
) {
	patience := r.patience()
	isSilent := func(shard txn.ShardID) bool { return !r.clerk.router.Responds(uint32(shard), patience) }
	if shards = slices.DeleteFunc(all, isSilent); len(shards) == 0 { // rule: SkipSilentShard
		return nil, ctx, func() {}
	}
	limited, stop = context.WithCancel(ctx)
	interval := min(patience/4, timeouts.Blocked)
	var check func()
	check = func() {
		switch {
		case limited.Err() != nil:
		case slices.ContainsFunc(shards, isSilent): // rule: LeaveSilentShard
			stop()
		default:
			r.clerk.env.AfterFunc(interval, check)
		}
	}
	r.clerk.env.AfterFunc(interval, check)
	return shards, limited, stop
}

// patience returns how long a shard may be silent. One that works responds to a blocked request within half of the
// request's timeout, which is limited by the call's deadline.
func (r *reservations) patience() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	patience := timeouts.Unreachable
	if deadline := r.deadline(); !deadline.IsZero() { // rule: PatienceFollowsDeadline
		patience = min(patience, deadline.Sub(r.clerk.env.Now())*5/8)
	}
	return max(patience, 0) + r.roundTrip + time.Millisecond
}
