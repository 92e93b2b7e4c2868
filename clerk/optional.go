package clerk

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/txn"
)

// A retry waits for the keys of the previous run, but its function may no longer need them. So it waits for their shards
// only while those respond, and is refused only for a key that it asks for again.

// postponeRefusal takes the result of the wait before a retry. If it was refused at a key that the last run has read,
// the function runs once more, and gets the refusal when it reads that key.
func (u *updateCall) postponeRefusal(err error) error {
	refusal, refused := errors.AsType[refusalError](err)
	if !refused || u.refusal.hotKey != "" || !slices.Contains(u.rejected.reads, refusal.hotKey) {
		return err
	}
	if u.reservations.postponesRefusal() {
		u.refusal, u.rejected.reads, err = refusal, nil, nil
	}
	return err
}

func (r *reservations) postponesRefusal() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.turns.PostponesRefusal(r.moment())
}

// responsiveShards returns the shards that are responding, and a context that ends when one of them no longer is. The
// caller must call stop.
func (r *reservations) responsiveShards(ctx context.Context, all []txn.ShardID) (
	shards []txn.ShardID, limited context.Context, stop context.CancelFunc,
) {
	timeout := r.silenceTimeout()
	isSilent := func(shard txn.ShardID) bool { return !r.clerk.router.Responds(uint32(shard), timeout) }
	if shards = slices.DeleteFunc(all, isSilent); len(shards) == 0 { // rule: SkipSilentShard
		return nil, ctx, func() {}
	}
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
	return shards, limited, stop
}

// silenceTimeout returns how long a shard may be silent.
func (r *reservations) silenceTimeout() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Duration(r.turns.SilenceTimeout(r.moment()))
}
