package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/fsutil"
	"github.com/viewline/viewline/internal/plan"
	"github.com/viewline/viewline/internal/plan/planwire"
	"github.com/viewline/viewline/internal/roster"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/server/config"
	"github.com/viewline/viewline/internal/server/datadir"
	"github.com/viewline/viewline/internal/server/provision"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

const (
	// heartbeatInterval is the time between two heartbeats, and heartbeatIntervalBusy the time while the planner has work.
	heartbeatInterval     = time.Second
	heartbeatIntervalBusy = 200 * time.Millisecond
	// heartbeatTimeout limits one heartbeat.
	heartbeatTimeout = 2 * time.Second
	// jobTimeout limits one attempt to carry out an assignment or an order.
	jobTimeout = 15 * time.Second
	// problemTTL is how long the last failure of a job is reported.
	problemTTL = 10 * time.Second
	// lagMax is the number of operations by which a replica may trail and still become a member, or the primary.
	lagMax = 10_000
)

// agent sends the heartbeats of a node, and carries out the assignments and orders in their responses. The decisions are in
// package plan. Jobs run in their own goroutines, one for each group, so that they never delay a heartbeat.
type agent struct {
	node  *RunningNode
	store *Standalone
	id    roster.NodeID
	// mode is the planner's mode in the last response, or 0. registered is closed at the first response.
	mode       atomic.Uint32
	registered chan struct{}
	reporter   reporter // used only by run

	// writeMu serializes changes of the record, and is acquired before mu.
	writeMu sync.Mutex
	mu      sync.Mutex
	record  *provision.Record // immutable, and as on disk
	// groups has an entry for each group of the record, and for each that has had a job.
	groups    map[uint32]*groupState
	problem   string
	problemAt time.Time
}

// groupState is the volatile state of a group's last replica.
type groupState struct {
	// present is set while its directory exists, failed if it could not be opened, and busy while a job runs.
	present, failed, busy bool
}

// startAgent starts the agent of a node whose recorded replicas are open, unless their directories are lost.
func (n *RunningNode) startAgent(record *provision.Record) *agent {
	a := &agent{node: n, store: n.standalone, id: record.ID(), record: record, groups: map[uint32]*groupState{}, registered: make(chan struct{})}
	for _, replica := range record.Replicas {
		a.groups[replica.Group] = &groupState{present: n.localOf(replica.Group) != nil}
	}
	a.store.setMoves(n.ownMoves())
	n.agent.Store(a)
	n.agentTasks.start(a.run)
	return a
}

func (a *agent) run(ctx context.Context) {
	logger, logged := a.node.options.Logger, ""
	for ctx.Err() == nil {
		delay := heartbeatIntervalBusy
		response, err := a.heartbeat(ctx)
		waiting := response.GetPending()
		switch {
		case ctx.Err() != nil:
		case err != nil:
			waiting = "the coordinator is unreachable"
			if refusal := (*route.Error)(nil); errors.As(err, &refusal) && refusal.Code == pb.Code_CODE_VERSION {
				waiting = refusal.Message
				a.upgradeCoordinator(ctx)
			}
			logger.Debug("a heartbeat failed", "error", err)
			a.findMovedNodes(ctx)
		case response.GetRefusal() != "":
			a.node.end(refusalError(response.GetRefusal()))
			return
		case waiting == "":
			if a.apply(response); !response.GetBusy() {
				delay = heartbeatInterval
			}
		}
		if waiting != logged && waiting != "" {
			logger.Info("waiting for the coordinator", "reason", waiting)
			a.store.options.waiting(waiting)
		}
		logged = waiting
		sleep(ctx, delay)
	}
}

func (a *agent) heartbeat(ctx context.Context) (*pb.HeartbeatResponse, error) {
	report := a.report(ctx)
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	router, err := a.node.router.await(ctx)
	if err != nil {
		return nil, err
	}
	request := &pb.Request{Body: &pb.Request_Heartbeat{Heartbeat: planwire.Report(report)}}
	response, err := router.Do(ctx, route.Call{Group: config.CoordinatorGroup, Request: request, Resend: true})
	return response.GetHeartbeat(), err
}

// upgradeCoordinator raises the format of a store that an earlier release has created. A coordinator with other members is left
// to viewline upgrade, because their operator may still want to roll back.
func (a *agent) upgradeCoordinator(ctx context.Context) {
	if r := a.node.localOf(config.CoordinatorGroup); r != nil && a.isFounder() {
		ctx, cancel := context.WithTimeout(ctx, jobTimeout)
		defer cancel()
		if err := r.hosted.Load().Formats.Raise(ctx, datadir.FormatRoster); err != nil {
			a.node.options.Logger.Warn("cannot upgrade the coordinator's log; retrying", "error", err)
		}
	}
}

// isFounder reports whether the node has the only replicas of a store that viewline start has created.
func (a *agent) isFounder() bool {
	return !a.currentRecord().Adopted && a.node.localOf(config.CoordinatorGroup) != nil && a.node.isOnlyMember()
}

func (a *agent) currentRecord() *provision.Record {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.record
}

// apply starts the jobs that a response asks for. A later response repeats those that fail or must wait.
func (a *agent) apply(response *pb.HeartbeatResponse) {
	policy := wire.ParsePolicy(response.GetPolicy())
	a.store.setMoves(append(response.GetMoves(), a.node.ownMoves()...))
	if policy.Expect == 0 && !a.currentRecord().Formed {
		a.fail(a.endFormation())
	}
	if a.mode.Swap(uint32(max(policy.Mode, roster.Off))) == 0 {
		close(a.registered)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	replicas := a.inventory()
	for _, task := range plan.NewInventory(plan.Options{}).Tasks(replicas, wire.Each(response.GetAssignments(), wire.ParseAssignment)) {
		if task.Retired {
			a.startJob(task.Group, func(context.Context) error { return a.delete(task) })
		} else {
			a.startJob(task.Group, func(ctx context.Context) error { return a.create(ctx, task) })
		}
	}
	for _, replica := range a.record.Replicas {
		if a.groups[replica.Group].failed && !replica.Deleted {
			a.startJob(replica.Group, func(context.Context) error { return a.open(replica) })
		}
	}
	for _, order := range response.GetOrders() {
		a.startJob(order.GetGroup(), func(ctx context.Context) error { return a.execute(ctx, order) })
	}
}

func (a *agent) endFormation() error {
	err := a.changeRecord(func(record *provision.Record) *provision.Record {
		next := *record
		next.Formed = true
		return &next
	}, func() {})
	if err == nil {
		a.node.rpc.EndFormation()
	}
	return err
}

// inventory returns the recorded replicas. The caller holds mu.
func (a *agent) inventory() (replicas []plan.Replica) {
	for _, r := range a.record.Replicas {
		g := a.groups[r.Group]
		replicas = append(replicas, plan.Replica{Group: r.Group, Replica: r.Replica, Incarnation: r.Incarnation, Present: g.present, Failed: g.failed})
	}
	return replicas
}

// startJob runs a job unless its group has one. The caller holds mu.
func (a *agent) startJob(group uint32, job func(context.Context) error) {
	if a.groups[group] == nil {
		a.groups[group] = &groupState{}
	}
	state := a.groups[group]
	if state.busy {
		return
	}
	state.busy = true
	a.node.agentTasks.start(func(running context.Context) {
		ctx, cancel := context.WithTimeout(running, jobTimeout)
		defer cancel()
		if err := job(ctx); err != nil && running.Err() == nil {
			a.fail(fmt.Errorf("%s: %w", config.GroupName(group), err))
		}
		a.locked(func() { state.busy = false })
	})
}

func (a *agent) locked(do func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	do()
}

// fail logs an error, unless it is nil or repeated, and reports it to the coordinator for a while.
func (a *agent) fail(err error) {
	if err == nil {
		return
	}
	a.locked(func() {
		if err.Error() != a.problem {
			a.node.options.Logger.Warn("cannot carry out a step of the plan; retrying", "error", err)
		}
		a.problem, a.problemAt = err.Error(), time.Now()
	})
}

// changeRecord writes a changed record. It then installs it and calls also, both under mu.
func (a *agent) changeRecord(change func(*provision.Record) *provision.Record, also func()) error {
	a.writeMu.Lock()
	defer a.writeMu.Unlock()
	next := change(a.currentRecord())
	if err := next.Write(a.store.options.Directory); err != nil {
		return err
	}
	a.locked(func() {
		a.record = next
		also()
	})
	return nil
}

// create creates, records and opens a replica, in this order.
func (a *agent) create(ctx context.Context, task roster.Assignment) error {
	current := a.node.router.connected().Map() // a heartbeat has succeeded
	groupOf := func(id uint32) config.Group {
		return config.Group{ID: id, Cluster: a.store.Cluster, Members: wire.Each(current.Members(id), func(m route.Member) config.GroupMember {
			return config.GroupMember{Replica: m.Replica, Address: m.Address, Witness: m.Witness}
		})}
	}
	replica := provision.RecordedReplica{Group: task.Group, Replica: task.Replica, Incarnation: task.Incarnation}
	options := provision.AssignedOptions{
		Assignment: task, Directory: replica.Directory(a.store.options.Directory), Address: a.store.Address, Dial: a.node.dial, Identity: a.store.tls.directory,
		Coordinator: groupOf(config.CoordinatorGroup), Source: groupOf(task.Group), Shard: groupOf(uint32(current.Owner(0))),
	}
	if task.Founds() {
		options.Source = options.Shard
	}
	if err := provision.CreateAssigned(ctx, options); err != nil {
		return err
	}
	if err := a.changeRecord(func(r *provision.Record) *provision.Record { return r.With(replica) }, func() { a.groups[task.Group].present = true }); err != nil {
		return err
	}
	return a.open(replica)
}

func (a *agent) open(replica provision.RecordedReplica) error {
	cfg, err := config.ReadNodeConfig(filepath.Join(replica.Directory(a.store.options.Directory), config.NodeFile))
	if err == nil {
		err = a.node.addReplica(cfg)
	}
	a.locked(func() { a.groups[replica.Group].failed = err != nil })
	return err
}

// delete records a retired replica as deleted, and then closes and deletes it. A restart completes the deletion.
func (a *agent) delete(task roster.Assignment) error {
	replica := provision.RecordedReplica{Group: task.Group, Replica: task.Replica, Incarnation: task.Incarnation, Deleted: true}
	if err := a.changeRecord(func(r *provision.Record) *provision.Record { return r.With(replica) }, func() {}); err != nil {
		return err
	}
	if r := a.node.localOf(task.Group); r != nil {
		if err := a.node.removeReplica(r); err != nil {
			r.options.Logger.Warn("closing a retired replica", "error", err)
		}
	}
	directory := replica.Directory(a.store.options.Directory)
	if err := errors.Join(os.RemoveAll(directory), fsutil.SyncDir(a.store.options.Directory)); err != nil {
		return err
	}
	a.node.options.Logger.Info("deleted a retired replica", "directory", directory)
	a.locked(func() { a.groups[task.Group].present, a.groups[task.Group].failed = false, false })
	return nil
}

// execute carries out an order, if this node still has the group's primary and the new members have caught up.
func (a *agent) execute(ctx context.Context, order *pb.GroupOrder) error {
	r := a.node.localOf(order.GetGroup())
	if r == nil || !r.hosted.Load().Replicator.Status().Leading {
		return nil
	}
	hosted := r.hosted.Load()
	prepareHandover := func() {
		if hosted.Handover != nil {
			hosted.Handover.PrepareHandover(ctx)
		}
	}
	if primary, can := hosted.Replicator.(replication.PrimaryTransferer); can && order.GetTransferTo() != 0 {
		prepareHandover()
		err := primary.TransferPrimary(ctx, replication.ReplicaID(order.GetTransferTo()))
		r.options.Logger.Info("primary transfer ordered by the planner", "to", order.GetTransferTo(), "error", err)
		return nil
	}
	change := replication.Change{Epoch: order.GetEpoch(), DryRun: true, Members: wire.Each(order.GetMembers(), func(m *pb.MemberReport) replication.Member {
		return replication.Member{ID: replication.ReplicaID(m.GetReplica()), Incarnation: m.GetIncarnation() - 1, Address: m.GetAddress()}
	})}
	if change.Epoch != r.addresses.membership().Epoch+1 {
		return nil
	}
	if err := config.CheckMembers(r.config, change.Members); err != nil {
		return err
	}
	report, err := hosted.Formats.Reconfigure(ctx, change)
	if errors.Is(err, replication.ErrMembership) && change.Epoch == r.addresses.membership().Epoch+1 {
		return err
	}
	for _, row := range report.Replicas {
		if row.Will && !row.Was && row.Lag > lagMax {
			err = replication.ErrNewcomer
		}
	}
	if err == nil {
		prepareHandover()
		change.DryRun = false
		_, err = hosted.Formats.Reconfigure(ctx, change)
	}
	r.options.Logger.Debug("membership change ordered by the planner", "epoch", change.Epoch, "error", err)
	return nil // the next report shows the outcome
}
