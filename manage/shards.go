package manage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// EnableMoves allows slots to move, which all changes of shards require. It cannot be undone, needs every replica to be
// running, and is safe to repeat. It is refused with durability async.
func (c *Client) EnableMoves(ctx context.Context, options ChangeOptions) error {
	groups := operator.GroupsOf(c.router.SettledMap(ctx))
	_, err := operator.Upgrade(ctx, groups, operator.UpgradeOptions{
		Moves: true, OnlyMoves: true, DryRun: options.DryRun, Dial: c.dial,
	})
	switch {
	case errors.Is(err, operator.ErrNotUpgraded):
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
	case err != nil:
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return nil
}

// Layout returns the shards, their slots, and the moves that are pending.
func (c *Client) Layout(ctx context.Context) (*Layout, error) {
	d, err := c.fetchDraft(ctx)
	if err != nil {
		return nil, err
	}
	return d.layout(), nil
}

// WaitForMoves waits until no move is pending. It calls progress, unless that is nil, several times a second. It succeeds
// only if the slots are where this client's last change wanted them or, without one, where they were to go when the
// wait began. The error is an ErrRefused if the moves were cancelled or changed, or if the coordinator has abandoned
// them, for example because a shard is full. Slots that have moved by then stay, and the Layout shows where they are.
func (c *Client) WaitForMoves(ctx context.Context, progress func(*Layout)) (*Layout, error) {
	const cancelled = "%w: the remaining moves were cancelled, and slots that have moved stay: %s"
	for requested := c.requested.Swap(nil); ; {
		d, err := c.fetchDraft(ctx)
		if err != nil {
			return nil, err
		}
		layout := d.layout()
		if requested == nil && (layout.Moving() || layout.Failure == "") { // otherwise the goal was abandoned already
			requested = d
		}
		switch {
		case layout.Moving() && progress != nil:
			progress(layout)
		case layout.Moving():
		case requested != nil && d.reaches(requested): // a Failure is that of a move which the goal does not need
			return layout, nil
		default:
			reason := cmp.Or(layout.Failure, "another command has changed the goal")
			return layout, fmt.Errorf(cancelled, ErrRefused, reason)
		}
		if err := env.Sleep(ctx, env.Machine(), pollInterval); err != nil {
			return layout, err
		}
	}
}

// AddShards adds shards, which the planner places on the nodes, and rebalances the slots. Unlike the other changes it is not
// safe to repeat: after ErrOutcomeUnknown, look at the Layout. It first calls EnableMoves if necessary.
func (c *Client) AddShards(ctx context.Context, count int, options ChangeOptions) (*Layout, error) {
	add := func(d *draft) error { return d.add(count) }
	if err := c.enableOnDemand(ctx, options, add); err != nil {
		return nil, err
	}
	return c.changeSlots(ctx, options, add)
}

// enableOnDemand enables moves, if nothing else prevents an edit.
func (c *Client) enableOnDemand(ctx context.Context, options ChangeOptions, edit func(*draft) error) error {
	d, err := c.fetchDraft(ctx)
	if err == nil && !d.current.GetEnabled() && !options.DryRun && edit(d) == nil {
		return c.EnableMoves(ctx, ChangeOptions{})
	}
	return err
}

// RemoveShards moves the slots of shards to the others. The shards are deleted when their transaction records have expired,
// about ten minutes after the last move. One that has lost its majority is deleted once no other shard has a
// transaction that waits for it; Layout.Stage names those.
func (c *Client) RemoveShards(ctx context.Context, shards []uint32, options ChangeOptions) (*Layout, error) {
	return c.changeSlots(ctx, options, func(d *draft) error {
		if options.Force {
			d.forced = shards
		}
		return d.remove(shards)
	})
}

// Rebalance gives all shards equally many slots, or ranges, with the fewest moves. Slots with pinned keys stay.
func (c *Client) Rebalance(ctx context.Context, options ChangeOptions) (*Layout, error) {
	return c.changeSlots(ctx, options, func(d *draft) error {
		d.rebalance()
		return nil
	})
}

// MoveSlots moves slots, from 0 to 1,023, to a shard. With range placement, the slot of a range is its index.
func (c *Client) MoveSlots(ctx context.Context, slots []int, to uint32, options ChangeOptions) (*Layout, error) {
	return c.changeSlots(ctx, options, func(d *draft) error { return d.move(slots, to) })
}

// CancelMoves cancels all moves and removals that are not done. Slots that have moved stay where they are.
func (c *Client) CancelMoves(ctx context.Context, options ChangeOptions) (*Layout, error) {
	return c.changeSlots(ctx, options, func(d *draft) error {
		d.goal, d.removing = slices.Clone(d.slots), nil
		return nil
	})
}

// Split starts a new range at a key, unless one begins there. If to is not 0, that range then moves to this shard. It needs range
// placement, and is refused while slots move.
func (c *Client) Split(ctx context.Context, key string, to uint32, options ChangeOptions) (*Layout, error) {
	if err := txn.CheckOID(key); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrRefused, err)
	}
	split := func(d *draft) error {
		if err := d.checkTarget(to); err != nil && to != 0 {
			return err
		}
		if slices.Contains(d.plan.Splits, key) {
			return nil
		}
		return d.changeRanges((*placement.Plan).Split, key)
	}
	move := func(d *draft) error {
		if at, found := slices.BinarySearch(d.plan.Splits, key); found && to != 0 {
			return d.move([]int{at + 1}, to)
		}
		return nil
	}
	if options.DryRun {
		return c.changeSlots(ctx, options, split, move)
	}
	if _, err := c.changeSlots(ctx, options, split); err != nil {
		return nil, err
	}
	return c.changeSlots(ctx, options, move)
}

// Merge joins the range that begins at a key with the one before it. If they are on different shards, it first moves the
// range, and waits for that as WaitForMoves does.
func (c *Client) Merge(ctx context.Context, key string, options ChangeOptions, progress func(*Layout)) (*Layout, error) {
	layout, err := c.changeSlots(ctx, options, func(d *draft) error {
		plan := d.plan // check the merge as if both ranges were on one shard
		if err := plan.Merge(key, make([]uint32, placement.SlotCount)); err != nil {
			return err
		}
		at, _ := slices.BinarySearch(d.plan.Splits, key)
		return d.move([]int{at + 1}, d.goal[at])
	})
	if err != nil || options.DryRun {
		return layout, err
	}
	if _, err := c.WaitForMoves(ctx, progress); err != nil {
		return nil, err
	}
	return c.changeSlots(ctx, options, func(d *draft) error { return d.changeRanges((*placement.Plan).Merge, key) })
}

func (c *Client) fetchDraft(ctx context.Context) (*draft, error) {
	response, err := c.router.Do(ctx, route.Call{Group: route.CoordinatorGroup, Request: &pb.Request{Body: &pb.Request_Moves{Moves: &pb.MovesRequest{}}}, Resend: true})
	switch {
	case errors.Is(err, route.ErrOutcomeUnknown): // a query has no effect
		return nil, errors.Join(fmt.Errorf("%w: it has not responded", ErrUnavailable), ctxerr.Cause(ctx))
	case errors.Is(err, route.ErrInvalidArgument):
		return nil, fmt.Errorf("%w: the coordinator runs a release that cannot move slots", ErrRefused)
	case err != nil:
		return nil, convertError(err)
	}
	return newDraft(response.GetMoves())
}

// editDraft applies edits to the current layout. Enabling moves cannot be undone, so it asks for that only if there is
// no other obstacle.
func (c *Client) editDraft(ctx context.Context, options ChangeOptions, edits ...func(*draft) error) (*draft, error) {
	d, err := c.fetchDraft(ctx)
	if err != nil {
		return nil, err
	}
	for _, edit := range edits {
		if err := edit(d); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrRefused, err)
		}
	}
	if !d.current.GetEnabled() && !options.DryRun {
		return nil, fmt.Errorf("%w: moves are not enabled; run viewline upgrade --moves first", ErrRefused)
	}
	return d, nil
}

// changeSlots applies edits to the current layout and logs the result. It starts again if another change came first.
func (c *Client) changeSlots(ctx context.Context, options ChangeOptions, edits ...func(*draft) error) (*Layout, error) {
	for {
		d, err := c.editDraft(ctx, options, edits...)
		if err != nil {
			return nil, err
		}
		if options.DryRun {
			return d.layout(), nil
		}
		response, err := c.router.Do(ctx, route.Call{Group: route.CoordinatorGroup, Request: &pb.Request{Body: &pb.Request_ChangeSlots{ChangeSlots: d.request()}}})
		if errors.Is(err, route.ErrStale) {
			continue
		} else if err != nil {
			return nil, convertError(err)
		}
		if d, err = newDraft(response.GetMoves()); err != nil {
			return nil, err
		}
		c.requested.Store(d)
		return d.layout(), nil
	}
}
