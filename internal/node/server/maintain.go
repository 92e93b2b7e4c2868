package server

import (
	"context"
	"time"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/shardserver"
)

// coordinatorReplayOpsMax is the number of operations that maintain leaves without a checkpoint. Each may have a
// segment of its own, if the runs of a program end without a shutdown.
const coordinatorReplayOpsMax = 64

// maintain finishes the background work of an embedded store, for which a short-lived program may leave no time; see
// shardserver.Server.Maintain. The store works without it, so it only logs errors, and leaves the caller half of the
// time until the deadline of ctx.
func (s *Store) maintain(ctx context.Context) {
	if !s.isSingle() || s.embedded == nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if deadline, limited := ctx.Deadline(); limited {
		defer time.AfterFunc(time.Until(deadline)/2, cancel).Stop()
	}
	if err := s.node.forAll(func(r *localReplica) error { return r.maintain(ctx) }); err != nil {
		s.node.options.Logger.Warn("the store has not finished its checkpoints, so its next start may be slow",
			"error", err)
	}
}

// beforeDrain implements owner.
func (s *Store) beforeDrain(ctx context.Context) { s.maintain(ctx) }

func (r *localReplica) maintain(ctx context.Context) error {
	hosted := r.hosted.Load()
	if hosted == nil {
		return nil
	}
	if shard, ok := hosted.History.(*shardserver.Server); ok {
		return shard.Maintain(ctx)
	}
	status := hosted.Replicator.Status()
	if r.config.Group == config.CoordinatorGroup && status.Applied > status.Checkpoint+coordinatorReplayOpsMax {
		return hosted.Replicator.Checkpoint(ctx)
	}
	return nil
}
