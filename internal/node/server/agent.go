package server

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/formats"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/reconcile"
	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/plan"
	"github.com/viewline/viewline/internal/parts/plan/planwire"
	"github.com/viewline/viewline/internal/parts/roster"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

const (
	// heartbeatInterval is the time between two heartbeats, and heartbeatIntervalBusy the time while the planner has work.
	heartbeatInterval     = time.Second
	heartbeatIntervalBusy = 200 * time.Millisecond
	// heartbeatTimeout limits one heartbeat.
	heartbeatTimeout = 2 * time.Second
	// The policy of a new roster.
	defaultReplicas  = 3
	defaultDeadAfter = 5 * time.Minute
)

// agent sends the heartbeats of a node. It is the reconcile.Host with which their responses are carried out.
type agent struct {
	node       *RunningNode
	store      *Store
	id         roster.NodeID
	reconciler *reconcile.Reconciler
	// mode is the planner's mode in the last response, or 0. registered is closed once the first response is
	// recorded.
	mode       atomic.Uint32
	registered chan struct{}
	// unready is what the node must take over before it is ready, or nil before the first response. Once empty, it
	// stays so.
	unready atomic.Pointer[string]
	// alone is as in the last response, and lonely the verdict of watchWhileAlone, or nil before the first.
	alone  atomic.Bool
	lonely atomic.Pointer[string]
	// chores has room for one element. disk is measured after each heartbeat.
	chores chan chores
	disk   atomic.Pointer[diskSize]
	// Only run uses these.
	sequence  uint64
	warned    bool
	locations locations
	moves     []*pb.AddressChange // that the dialer follows
	dialer    *probeDialer        // for probes while the coordinator is unreachable

	// deleting is set while deleteSuperseded has work in the background.
	deleting atomic.Bool

	writeMu sync.Mutex                       // serializes changes of the record
	record  atomic.Pointer[provision.Record] // immutable, and as on disk
}

// startAgent starts the agent of a node whose recorded replicas are open, unless their directories are lost.
func (s *Store) startAgent(record *provision.Record) *agent {
	a := &agent{node: s.node, store: s, id: record.ID(), registered: make(chan struct{}), locations: locations{}}
	a.dialer, a.chores = s.newProbeDialer(), make(chan chores, 1)
	a.measureDisk()
	a.record.Store(record)
	a.reconciler = reconcile.New(a, env.Machine(), s.node.options.Logger, wire.Each(record.Replicas, s.initialState))
	a.applyLocations(s.node.ownMoves())
	s.agent.Store(a)
	s.node.tasks.start(a.run)
	s.node.tasks.start(a.doChores)
	s.node.tasks.start(a.watchWhileAlone)
	s.node.tasks.start(a.watchOwnAddress)
	s.node.tasks.start(a.watchFormerAddress)
	return a
}

// initialState describes a recorded replica at the start. A directory that was not opened counts as a failed replica,
// so the reconciler tries to open it, or deletes it if it is retired.
func (s *Store) initialState(r provision.RecordedReplica) plan.Replica {
	open := s.node.localOf(r.Group) != nil
	failed := !open && !r.Deleted && datadir.Exists(r.Directory(s.options.Directory), ".")
	return plan.Replica{
		Group: r.Group, Replica: r.Replica, Incarnation: r.Incarnation, Present: open || failed, Failed: failed,
	}
}

// run sends heartbeats. It never waits for the disk; see housekeeping.go.
func (a *agent) run(ctx context.Context) {
	logger, logged := a.node.options.Logger, ""
	for ctx.Err() == nil {
		delay := heartbeatIntervalBusy
		report := a.report(ctx)
		response, err := a.heartbeat(ctx, report)
		diskWork := chores{replicas: report.Replicas}
		waiting := response.GetPending()
		switch {
		case ctx.Err() != nil:
		case err != nil:
			waiting = "the coordinator is unreachable"
			logger.Debug("a heartbeat failed", "error", err)
			if a.hasLostFounder(a.locateFromProbes(ctx)) {
				waiting += ", and the cluster has not formed: " + lostFounderAdvice(a.store.options.Join[0])
			}
		case response.GetCopy():
			a.node.end(a.store.markAsCopy(response.GetRefusal()))
			return
		case response.GetRefusal() != "":
			a.node.end(refusalError(response.GetRefusal()))
			return
		case waiting == "":
			a.apply(response)
			diskWork.response = response
			if !response.GetBusy() {
				delay = heartbeatInterval
			}
		}
		a.delegate(diskWork)
		if waiting != logged && waiting != "" {
			logger.Info("waiting for the coordinator", "reason", waiting)
			a.store.options.waiting(waiting)
		}
		logged = waiting
		env.Pause(ctx, delay)
	}
}

func (a *agent) heartbeat(ctx context.Context, report *plan.Report) (*pb.HeartbeatResponse, error) {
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

// report returns the node's next heartbeat.
func (a *agent) report(ctx context.Context) *plan.Report {
	a.sequence++
	report := &plan.Report{
		Node: a.id, Process: a.node.processID, Sequence: a.sequence, Address: a.store.Address, Zone: a.store.zone(),
		MemoryBytes: uint64(a.node.memory.Budget()),
		ShardFormat: datadir.FormatNewest, CoordinatorFormat: datadir.FormatMovesCoordinator, InitialPolicy: a.initialPolicy(),
		ReadsSlowly: a.node.diskState().ReadDelay >= health.SlowLatency,
	}
	disk := a.disk.Load()
	report.DiskBytes, report.DiskFreeBytes, report.History = disk.total, disk.free, a.currentRecord().History
	report.KeptDirectories = a.node.keptDirectories()
	a.reconciler.Report(ctx, report)
	return report
}

// initialPolicy leaves a cluster alone whose replicas an operator has placed.
func (a *agent) initialPolicy() roster.Policy {
	policy := roster.Policy{Mode: roster.On, Replicas: defaultReplicas, DeadAfterMillis: uint64(defaultDeadAfter.Milliseconds())}
	if !a.currentRecord().Formed {
		policy.Expect = uint32(a.store.options.Expect)
	}
	if a.mode.Load() == 0 && !a.isFounder() {
		policy.Mode = roster.Off
		for _, r := range a.node.local() {
			policy.Replicas = max(policy.Replicas, uint32(len(r.addresses.membership().Members))|1)
		}
	}
	return policy
}

// isFounder reports whether the node has the only replicas of a store that viewline start has created.
func (a *agent) isFounder() bool {
	return !a.currentRecord().Adopted && a.node.localOf(config.CoordinatorGroup) != nil && a.node.isOnlyMember()
}

func (a *agent) currentRecord() *provision.Record { return a.record.Load() }

// apply acts on the response to a heartbeat.
func (a *agent) apply(response *pb.HeartbeatResponse) {
	policy := wire.ParsePolicy(response.GetPolicy())
	a.dialer.slowLookups.Store(false) // otherwise the name of a lost node could delay heartbeats after every failover
	a.locateFromCoordinator(response)
	a.alone.Store(response.GetAlone())
	if !a.warned && len(a.store.options.Join) == 0 && !a.node.isOnlyMember() {
		a.warned = true
		a.node.options.Logger.Warn("other nodes have joined: add --join with their addresses to this node's command line; " +
			"without it, the node starts a new, empty cluster if its directory is lost")
	}
	a.mode.Store(uint32(max(policy.Mode, roster.Off)))
	if before := a.unready.Load(); before == nil || *before != "" {
		a.unready.Store(new(response.GetUnready()))
	}
	a.reconciler.Apply(response)
}

// joining returns why a node whose replicas the coordinator assigns is not ready yet, or "". Otherwise an empty node
// would be ready at once, and a rolling restart would stop the next one while groups lack a member.
func (s *Store) joining() string {
	if !s.isManaged() {
		return ""
	}
	switch a := s.agent.Load(); {
	case a == nil || a.unready.Load() == nil:
		return "the coordinator has not registered this node yet"
	case a.mode.Load() != 0 && !a.currentRecord().Formed:
		return cmp.Or(*a.unready.Load(), "the node has not recorded that the cluster has formed")
	default:
		return cmp.Or(*a.unready.Load(), a.loneliness())
	}
}

// changeRecord writes and installs a changed record.
func (a *agent) changeRecord(change func(*provision.Record) *provision.Record) (err error) {
	defer a.node.storePin().ExplainResult(&err)
	a.writeMu.Lock()
	defer a.writeMu.Unlock()
	if err := a.store.checkDirectory(); err != nil {
		return err
	}
	next := change(a.currentRecord())
	err = next.Write(a.store.options.Directory)
	if err == nil {
		a.record.Store(next)
	}
	return err
}

// checkDirectory returns an error while the node's directory is missing. A write would create another in its place.
func (s *Store) checkDirectory() error {
	if err := s.node.followRemount(); err != nil {
		return err
	}
	if directory := s.options.Directory; !provision.HasRecord(directory) {
		return missingError(directory)
	}
	return nil
}

func (a *agent) directory(task roster.Assignment) string {
	return provision.RecordedReplica{Group: task.Group, Replica: task.Replica}.Directory(a.store.options.Directory)
}

// Create implements reconcile.Host.
func (a *agent) Create(ctx context.Context, task roster.Assignment) (err error) {
	defer a.node.storePin().ExplainResult(&err)
	if err := a.store.checkDirectory(); err != nil {
		return err
	}
	current := a.node.router.connected().Map() // a heartbeat has succeeded
	groupOf := func(id uint32) config.Group {
		return config.Group{ID: id, Cluster: a.store.Cluster, Members: wire.Each(current.Members(id), func(m route.Member) config.GroupMember {
			return config.GroupMember{Replica: m.Replica, Address: m.Address, Witness: m.Witness}
		})}
	}
	options := provision.AssignedOptions{
		Assignment: task, Directory: a.directory(task), Address: a.store.Address, Dial: a.node.dial,
		Coordinator: groupOf(config.CoordinatorGroup), Source: groupOf(task.Group), Shard: groupOf(uint32(current.Owner(0))),
	}
	options.Identity, _ = a.store.directory.unpinned(a.store.tls.directory) // node.toml stores it
	if task.Founds() {
		options.Source = options.Shard
	}
	return provision.CreateAssigned(ctx, options)
}

// Record implements reconcile.Host.
func (a *agent) Record(task roster.Assignment) error {
	replica := provision.RecordedReplica{Group: task.Group, Replica: task.Replica, Incarnation: task.Incarnation, Deleted: task.Retired}
	return a.changeRecord(func(r *provision.Record) *provision.Record { return r.With(replica) })
}

// Open implements reconcile.Host.
func (a *agent) Open(task roster.Assignment) (err error) {
	defer a.node.storePin().ExplainResult(&err)
	cfg, err := config.UpdateNodeConfig(filepath.Join(a.directory(task), config.NodeFile), a.store.options.Settings)
	if err != nil {
		return err
	}
	if damaged := a.node.localOf(task.Group); damaged != nil {
		if err := a.node.removeReplica(damaged); err != nil {
			damaged.options.Logger.Warn("closing a damaged replica", "error", err)
		}
	}
	return a.node.addReplica(cfg)
}

// Delete implements reconcile.Host.
func (a *agent) Delete(task roster.Assignment) (err error) {
	defer a.node.storePin().ExplainResult(&err)
	if r := a.node.localOf(task.Group); r != nil {
		r.tasks.stop() // so that it neither resumes nor marks its directory meanwhile
		if err := r.markContradiction(); err != nil && !r.data.IsAbsent() {
			return err
		}
		if err := a.node.removeReplica(r); err != nil {
			r.options.Logger.Warn("closing a retired replica", "error", err)
		}
	}
	if a.store.mustKeep(a.directory(task)) {
		a.node.options.Logger.Warn("keeping a retired replica that has contradicted its group; "+health.ContradictionRemedy,
			"directory", a.directory(task))
		return nil
	}
	if err := deleteReplica(a.directory(task)); err != nil {
		return err
	}
	a.node.options.Logger.Info("deleted a retired replica", "directory", a.directory(task))
	return nil
}

// deleteReplica removes a replica's directory. node.toml goes first, so that what a crash leaves is never opened.
func deleteReplica(directory string) error {
	err := os.Remove(filepath.Join(directory, config.NodeFile))
	if err == nil {
		err = fsutil.SyncDir(directory)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return errors.Join(os.RemoveAll(directory), fsutil.SyncDir(filepath.Dir(directory)))
}

// Replica implements reconcile.Host.
func (a *agent) Replica(group uint32) *reconcile.Replica {
	r := a.node.localOf(group)
	if r == nil {
		return nil
	}
	replica := &reconcile.Replica{
		Replica: r.hosted.Load(), MembersMin: config.MembersMin(r.config.Durability),
		CheckMembers: func(members []replication.Member) error { return config.CheckMembers(r.config, members) },
	}
	replica.Damaged = needsRebuild(replica.Replicator)
	if upgrader, can := replica.Formats.(*formats.Upgrader); can {
		replica.UpgradeLearners = upgrader.UpgradeLearners
	}
	return replica
}

// Go implements reconcile.Host.
func (a *agent) Go(job func(context.Context)) { a.node.tasks.start(job) }
