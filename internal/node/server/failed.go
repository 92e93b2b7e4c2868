package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/checkpoint/repair"
	"github.com/viewline/viewline/internal/parts/health"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// tolerates reports whether the node starts although this replica cannot be opened. That takes an error of its disk or
// files: a wrong setting, owner or release must not cause a replacement. A standalone store needs its coordinator
// and a shard.
func (r *localReplica) tolerates(err error) bool {
	home := r.node.home
	managed := r.node.owner.isManaged()
	switch {
	case r.repairOf(err) != nil, contradictionOf(err) != nil:
		return true
	case home == nil, !managed && r.config.Group == config.CoordinatorGroup, home.forming:
		return false
	case isDamaged(err) && !managed && len(r.node.local()) <= 2: // it has only the coordinator besides
		return false
	case isDamaged(err), managed && errors.Is(err, datadir.ErrNotInitialized):
		return !r.options.RefuseDamage
	}
	return config.IsDiskError(err)
}

// openOrFail is open, but returns a stand-in if the node tolerates the error of that, or of openStorage.
func (r *localReplica) openOrFail() (*rpc.Replica, error) {
	err := r.storageErr
	if err == nil {
		var replica *rpc.Replica
		if replica, err = r.openVerifying(); err == nil || !r.tolerates(err) {
			return replica, err
		}
	}
	return r.standIn(err), nil
}

func (r *localReplica) replaceWithStandIn(cause error) {
	_ = r.node.rpc.ReplaceReplica(*r.standIn(cause)) // it is valid
}

// adviseRestore adds the remedy for a lone replica to damage that a start has found.
func adviseRestore(damage error) error {
	return fmt.Errorf("%w; if its group has no other replica, restore a backup", damage)
}

// closeFailed closes what is open of a replica that has failed.
func (r *localReplica) closeFailed() {
	if err := r.close(); err != nil {
		r.options.Logger.Warn("cannot close the stopped replica", "error", err)
	}
}

// classOf classifies the error for which a replica is closed.
func (r *localReplica) classOf(cause error) failureClass {
	facts := failureFacts{absent: r.data.IsAbsent(), mayRepair: r.mayRepair()}
	if !r.options.RefuseDamage { // it forbids every repair
		facts.strikes = r.strikes
	}
	return classify(cause, facts)
}

// standIn returns a failedReplica that reports why the replica is not open. It closes what is open of it, unless a
// repair needs that.
func (r *localReplica) standIn(cause error) *rpc.Replica {
	cause = r.data.Pin().Explain(cause)
	failed := &failedReplica{status: replication.Status{
		Group: replication.GroupID(r.config.Group), Replica: replication.ReplicaID(r.config.Replica),
		Protocol: "stopped",
		Backend:  r.config.Backend, Durability: r.config.Durability, Failure: cause,
	}}
	class := r.classOf(cause)
	message, logged := "the replica has stopped; it restarts and checks its files", cause
	switch class {
	case diskFailure:
		message, cause = "the replica has stopped; it restarts when its disk works", withoutDamage(cause, r.config.Data)
		failed.status.Failure, logged = fmt.Errorf("%s: %w", health.AwaitsDisk, cause), cause
	case checkpointFailure:
		message, logged = "the checkpoint is damaged; it is fetched from another replica", repair.Of(cause)
		failed.status.Protocol, failed.status.Reason, failed.status.Failure = "transferring", repairReason, nil
	case damageFailure:
		message, cause = "the replica cannot be opened; the node runs without it", adviseRestore(cause)
		failed.status.Failure, logged = cause, cause
	case persistentFailure:
		message = "the replica keeps failing although its disk works; it is kept until it is rebuilt"
		failed.status.Failure = adviseRestore(fmt.Errorf("a file keeps failing although the disk works: %w", cause))
	case contradictionFailure:
		message, cause = "the replica has stopped, and keeps its data; "+health.ContradictionRemedy, contradictionOf(cause)
		failed.status.Failure = cause
	case noFailure, otherFailure:
	}
	if class != r.closedAs || r.closedBy.Error() != cause.Error() {
		r.options.Logger.Error(message, "data", r.config.Data, "error", logged)
	}
	r.closedBy, r.closedAs, failed.class = cause, class, class
	if failed.status.Failure != nil {
		r.closeFailed()
	}
	hosted := &rpc.Replica{
		Group: r.config.Group, Replica: r.config.Replica, Incarnation: max(r.config.Incarnation, 1),
		AddressOf: r.addresses.lookup, Handler: failed, Replicator: failed, Settled: failed.Settled,
		Condition: failed.condition,
	}
	r.hosted.Store(hosted)
	return hosted
}

// failure returns why the replica has stopped, or nil.
func (r *localReplica) failure() error {
	if hosted := r.hosted.Load(); hosted != nil {
		return hosted.Replicator.Status().Failure
	}
	return nil
}

// failedReplica stands in for a replica that is closed, and for its server. The node reports it like any
// replica that has stopped.
type failedReplica struct {
	status replication.Status
	class  failureClass
}

// needsRebuild reports whether the planner is to replace a replica without waiting for it. It does no I/O.
func needsRebuild(replica replication.Replicator) bool {
	if failed, is := replica.(*failedReplica); is {
		return failed.class == damageFailure || failed.class == persistentFailure
	}
	return classify(replica.Status().Failure, failureFacts{running: true}) == damageFailure
}

func isStandIn(replica *rpc.Replica) bool {
	_, is := replica.Replicator.(*failedReplica)
	return is
}

func (f *failedReplica) closedError() error {
	return fmt.Errorf("%w: %w", replication.ErrClosed, cmp.Or(f.status.Failure, errors.New(f.status.Reason)))
}

// condition returns the cause of the stand-in's failure or reason.
func (f *failedReplica) condition() health.Condition {
	if found := contradictionOf(f.status.Failure); found != nil {
		return health.Condition{Cause: found.cause}
	}
	causes := map[failureClass]health.Cause{
		diskFailure: health.DiskFailing, checkpointFailure: health.CheckpointDamaged,
	}
	return health.Condition{Cause: causes[f.class]}
}

// Submit implements replication.Replicator.
func (f *failedReplica) Submit(_ replication.ViewNumber, _ []byte, done func(replication.Result)) {
	done(replication.Result{Err: f.closedError()})
}

// ReadBarrier implements replication.Replicator.
func (f *failedReplica) ReadBarrier(_ replication.ViewNumber, done func(error)) {
	done(f.closedError())
}

// Checkpoint implements replication.Replicator.
func (f *failedReplica) Checkpoint(context.Context) error { return f.closedError() }

// Events implements replication.Replicator.
func (*failedReplica) Events() <-chan replication.Event { return nil }

// Status implements replication.Replicator.
func (f *failedReplica) Status() replication.Status { return f.status }

// Close implements replication.Replicator.
func (*failedReplica) Close() error { return nil }

// Settled returns false, because the group may have other members.
func (*failedReplica) Settled() bool { return false }

// Handle implements rpc.Handler.
func (f *failedReplica) Handle(_ *pb.Request, _ time.Time, respond func(*pb.Response)) {
	rejection := &pb.Error{Code: pb.Code_CODE_UNAVAILABLE, Message: f.closedError().Error()}
	respond(&pb.Response{Body: &pb.Response_Error{Error: rejection}})
}

// Describe implements rpc.Handler.
func (*failedReplica) Describe(*pb.ReplicaStatus, bool) {}
