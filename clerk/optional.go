package clerk

import (
	"context"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/txn"
)

// A retry waits for the keys of the previous run, but its function may no longer need them. So it waits for their shards
// only while those respond.

// whileResponsive returns a context that ends when one of some shards is silent. The caller must call stop.
func (r *reservations) whileResponsive(ctx context.Context, shards []txn.ShardID) (
	limited context.Context, stop context.CancelFunc,
) {
	if len(shards) == 0 {
		return ctx, func() {}
	}
	timeout := r.silenceTimeout()
	isSilent := func(shard txn.ShardID) bool { return !r.clerk.router.Responds(uint32(shard), timeout) }
	limited, stop = context.WithCancel(ctx)
	interval := min(timeout/4, timeouts.Blocked)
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
	return limited, stop
}

// silenceTimeout returns how long a shard may be silent.
func (r *reservations) silenceTimeout() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Duration(r.turns.SilenceTimeout(r.moment()))
}
