package vrtest

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
)

// Add starts a new replica as a learner and returns its ID, which is higher than all others. Reconfigure makes it a
// member.
func (g *Group) Add(ctx context.Context) (replication.ReplicaID, error) {
	primary, err := g.replicas.Primary(ctx)
	if err != nil {
		return 0, err
	}
	id := g.replicas.Add()
	g.joined.Store(id, primary.Replica.Status().Members)
	return id, g.Restart(id)
}

// Reconfigure makes these replicas the members, once the new ones have caught up. It retries if the primary changes. It
// returns when a member of the new configuration is the primary; from then on, f of the members may fail. If ctx ends
// first, the primary's Membership shows the outcome.
func (g *Group) Reconfigure(ctx context.Context, members ...replication.ReplicaID) (replication.Report, error) {
	members = slices.Sorted(slices.Values(members))
	change := replication.Change{}
	for _, id := range members {
		change.Members = append(change.Members, replication.Member{ID: id})
	}
	pause := time.NewTicker(vr.TickIntervalDefault)
	defer pause.Stop()
	for made := (replication.Report{}); ; {
		primary, err := g.replicas.Primary(ctx)
		if err != nil {
			return replication.Report{}, err
		}
		present := primary.Replica.Membership()
		if made.Epoch > 0 && present.Epoch >= made.Epoch && slices.Equal(present.IDs(), members) {
			return made, nil
		}
		change.Epoch = present.Epoch + 1
		report, err := primary.Replica.Reconfigure(ctx, change)
		switch {
		case err == nil:
			made = report
		case errors.Is(err, replication.ErrOutcomeUnknown):
			made.Epoch = change.Epoch
		case !isRetryable(err):
			return report, err
		}
		select {
		case <-pause.C:
		case <-ctx.Done():
			return report, errors.Join(err, ctxerr.Cause(ctx))
		}
	}
}

// isRetryable reports whether a rejected change may succeed a little later.
func isRetryable(err error) bool {
	for _, later := range []error{
		replication.ErrNewcomer, replication.ErrQuorum, replication.ErrReconfiguring, replication.ErrTransferUnderWay, replication.ErrNotPrimary,
		replication.ErrClosed,
	} {
		if errors.Is(err, later) {
			return true
		}
	}
	return false
}

// Remove removes a member from the group, waits until it is no longer needed, and stops it.
func (g *Group) Remove(ctx context.Context, id replication.ReplicaID) error {
	rest, err := g.membersExcept(ctx, id)
	if err != nil {
		return err
	}
	if _, err := g.Reconfigure(ctx, rest...); err != nil {
		return err
	}
	return g.killAfterLeaving(ctx, id)
}

// Replace replaces a running or stopped member with a new replica, stops the old one as Remove does, and returns the
// new ID.
func (g *Group) Replace(ctx context.Context, id replication.ReplicaID) (replication.ReplicaID, error) {
	rest, err := g.membersExcept(ctx, id)
	if err != nil {
		return 0, err
	}
	fresh, err := g.Add(ctx)
	if err != nil {
		return 0, err
	}
	if _, err := g.Reconfigure(ctx, append(rest, fresh)...); err != nil {
		return fresh, err
	}
	return fresh, g.killAfterLeaving(ctx, id)
}

// membersExcept returns the current members except one.
func (g *Group) membersExcept(ctx context.Context, id replication.ReplicaID) ([]replication.ReplicaID, error) {
	primary, err := g.replicas.Primary(ctx)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(primary.Replica.Status().Members, func(member replication.ReplicaID) bool { return member == id }), nil
}

// killAfterLeaving waits until a running replica has left the group, and stops it.
func (g *Group) killAfterLeaving(ctx context.Context, id replication.ReplicaID) error {
	pause := time.NewTicker(vr.TickIntervalDefault)
	defer pause.Stop()
	for replica := g.Replica(id); replica != nil && replica.Status().Protocol != "left"; {
		select {
		case <-pause.C:
		case <-ctx.Done():
			return ctxerr.Cause(ctx)
		}
	}
	if g.Replica(id) == nil {
		return nil
	}
	return g.Kill(id)
}
