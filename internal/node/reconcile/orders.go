package reconcile

import (
	"context"
	"errors"
	"slices"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/plan/planwire"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// errCopying is no obstacle: the order is repeated until the copy is done.
var errCopying = errors.New("a learner has not caught up")

// execute carries out an order if this node still has the group's primary, and records why that fails.
func (r *Reconciler) execute(ctx context.Context, order *pb.GroupOrder) {
	replica := r.host.Replica(order.GetGroup())
	if replica == nil || !replica.Replicator.Status().Leading {
		return
	}
	var err error
	epoch := replica.group().Membership().Epoch
	switch primary, can := replica.Replicator.(replication.PrimaryTransferer); {
	case can && order.GetTransferTo() != 0:
		replica.prepareHandover(ctx)
		err = primary.TransferPrimary(ctx, replication.ReplicaID(order.GetTransferTo()))
		r.logger.Info("primary transfer ordered by the planner",
			"group", order.GetGroup(), "to", order.GetTransferTo(), "error", err)
	case order.GetEpoch() == epoch+1:
		err = r.changeMembers(ctx, replica, order)
		r.logger.Debug("membership change ordered by the planner",
			"group", order.GetGroup(), "epoch", epoch+1, "error", err)
	}
	r.update(order.GetGroup(), func(g *groupState) {
		g.obstacle, g.obstacleEpoch = "", epoch
		if err != nil && !errors.Is(err, errCopying) {
			g.obstacle = err.Error()
		}
	})
}

func (r *Replica) prepareHandover(ctx context.Context) {
	if r.Handover != nil {
		r.Handover.PrepareHandover(ctx)
	}
}

// changeMembers begins the order's epoch, if its new members catch up.
func (r *Reconciler) changeMembers(ctx context.Context, replica *Replica, order *pb.GroupOrder) error {
	change := replication.Change{Epoch: order.GetEpoch()}
	change.Members = wire.Each(order.GetMembers(), func(m *pb.MemberReport) replication.Member {
		id := replication.ReplicaID(m.GetReplica())
		return replication.Member{ID: id, Incarnation: m.GetIncarnation() - 1, Address: m.GetAddress()}
	})
	if err := replica.CheckMembers(change.Members); err != nil {
		return err
	}
	copying := r.awaitLearners(ctx, replica, change)
	if replica.UpgradeLearners != nil { // also during the copy, because it tells an unreachable learner from a slow one
		if err := replica.UpgradeLearners(ctx, change.Members); err != nil {
			return err
		}
	}
	if copying != nil {
		return copying
	}
	replica.prepareHandover(ctx)
	_, err := replica.Formats.Reconfigure(ctx, change)
	return err
}

// awaitLearners waits until the new members of a change have all operations that are committed now, and the backend
// would accept it.
func (r *Reconciler) awaitLearners(ctx context.Context, replica *Replica, change replication.Change) error {
	committed, deadline := replica.Replicator.Status().Commit, r.env.Now().Add(catchUpTimeout)
	for change.DryRun = true; ; {
		report, err := replica.group().Reconfigure(ctx, change)
		learners := slices.DeleteFunc(report.Replicas, func(row replication.ReplicaReport) bool { return row.Was })
		switch silent := slices.IndexFunc(learners, func(row replication.ReplicaReport) bool { return !row.Heard }); {
		case silent >= 0:
			return planwire.LearnerError(uint32(learners[silent].ID), "does not respond to the primary")
		case !slices.ContainsFunc(learners, func(row replication.ReplicaReport) bool {
			return !row.Ready || row.Op < committed
		}):
			return err
		case r.env.Now().After(deadline) || env.Sleep(ctx, r.env, catchUpInterval) != nil:
			return errCopying
		}
	}
}
