package clerk

import (
	"context"
	"math"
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
	limited, stop = context.WithCancel(ctx)
	var check func()
	check = func() {
		left := r.untilSilent(shards)
		switch {
		case limited.Err() != nil:
		case left <= 0: // rule: LeaveSilentShard
			stop()
		default:
			r.clerk.env.AfterFunc(checkDelay(left), check)
		}
	}
	r.clerk.env.AfterFunc(checkDelay(r.silenceTimeout(0)/4), check)
	return limited, stop
}

// checkDelay returns the time until the next check. A shard can lose its primary at any moment.
func checkDelay(left time.Duration) time.Duration {
	return min(max(left, time.Millisecond), timeouts.Blocked)
}

// untilSilent returns the time after which the first of some shards counts as silent, unless it responds.
func (r *reservations) untilSilent(shards []txn.ShardID) time.Duration {
	left := time.Duration(math.MaxInt64)
	for _, shard := range shards {
		silence, hasPrimary := r.clerk.router.Silence(uint32(shard))
		if !hasPrimary {
			return 0
		}
		left = min(left, r.silenceTimeout(silence)-silence)
	}
	return left
}

// silenceTimeout returns how long a silence may last that began some time ago.
func (r *reservations) silenceTimeout(ago time.Duration) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	began := r.moment()
	began.Now -= int64(ago)
	return time.Duration(r.turns.SilenceTimeout(began))
}
