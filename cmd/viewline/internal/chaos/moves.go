package chaos

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/verify/bank"
	"github.com/viewline/viewline/internal/verify/workload"
	"github.com/viewline/viewline/manage"
)

const (
	// rangesPerShard is the number of ranges into which a shard's accounts are split, so that it keeps some while others move.
	rangesPerShard = 4
	// movedRatio is the fraction of the slots that one request names.
	movedRatio = 8
	// movePause is the delay after a request, which may have failed.
	movePause = 10 * time.Millisecond
)

// enableMoves prepares the cluster for moveSlots.
func (r *run) enableMoves(ctx context.Context) (err error) {
	options := r.clerkOptions()
	if r.manager, err = manage.Dial(ctx, manage.Options{Coordinators: options.Coordinators, Insecure: options.Insecure, DialOptions: options.DialOptions}); err != nil {
		return err
	}
	if err := r.manager.EnableMoves(ctx, manage.ChangeOptions{}); err != nil || r.options.Placement != cluster.PlacementRange {
		return err
	}
	for i, ranges := 1, rangesPerShard*r.options.Shards; i < ranges && err == nil; i++ {
		_, err = r.manager.Split(ctx, bank.KeyNextTo(i*r.options.Accounts/ranges, ""), 0, manage.ChangeOptions{})
	}
	return err
}

// moveSlots is a step of the load. It waits for the pending moves, and then moves random slots to the shard with the fewest.
// So every shard keeps accounts, and a fault can be followed by a commit on it.
func (r *run) moveSlots(ctx context.Context, client *workload.Client) error {
	layout, err := r.manager.WaitForMoves(ctx, nil)
	if err == nil {
		target, slots := layout.Shards[0], placement.SlotCount
		for _, shard := range layout.Shards {
			if shard.Slots < target.Slots {
				target = shard
			}
		}
		if len(layout.Ranges) > 0 {
			slots = len(layout.Ranges)
		}
		layout, err = r.manager.MoveSlots(ctx, client.Random.Perm(slots)[:max(slots/movedRatio, 1)], target.ID, manage.ChangeOptions{})
	}
	switch {
	case err == nil:
		r.moves.Add(int64(len(layout.Moves)))
	case !errors.Is(err, manage.ErrUnavailable) && !errors.Is(err, manage.ErrOutcomeUnknown):
		return fmt.Errorf("%w: %w", ErrMoves, err)
	}
	return nil
}

// awaitMoves waits until the moves that the load has requested are done. The load must be stopped, and the faults healed.
func (r *run) awaitMoves(ctx context.Context) error {
	if r.manager == nil {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	return operator.Poll(limited, func() error {
		layout, err := r.manager.Layout(limited)
		if err == nil && (layout.Moving() || layout.Failure != "") {
			err = fmt.Errorf("%w: %d are left; stage: %q; last failure: %q", ErrMoves, len(layout.Moves), layout.Stage, layout.Failure)
		}
		return err
	})
}

// checkMoved returns an ErrVoid if too few moves were requested to prove anything.
func (r *run) checkMoved() error {
	if moves := r.moves.Load(); r.options.Moves && moves < movesMin {
		return fmt.Errorf("%w: %d moves, need %d", ErrVoid, moves, movesMin)
	}
	return nil
}
