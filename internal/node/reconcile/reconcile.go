// Package reconcile makes the replicas of a node follow the coordinator's plan. A [Reconciler] reports them for each heartbeat, and
// carries out the assignments and orders in the response. The decisions are in package plan. The node's files are behind [Host], and
// its time behind env.Env, so that the cluster simulator runs this code too.
package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/plan"
	"github.com/viewline/viewline/internal/parts/roster"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

const (
	// JobTimeout limits one attempt to carry out an assignment or an order.
	JobTimeout = 15 * time.Second
	// problemTTL is how long the last failure of a job is reported.
	problemTTL = 10 * time.Second
	// catchUpTimeout is the time within which a learner must reach the primary's commit number to become a member.
	// Unlike a number of operations, it limits the lag whatever their size. catchUpInterval is the time between two
	// checks.
	catchUpTimeout  = 2 * time.Second
	catchUpInterval = 20 * time.Millisecond
)

// Host is a node. Calls for one group do not overlap, except with Replica.
type Host interface {
	// Create creates the directory of a replica that was never opened, and replaces what an interrupted call has left.
	Create(ctx context.Context, a roster.Assignment) error
	// Record durably makes a replica the node's last one of its group. If it is retired, a restart must delete its directory.
	Record(a roster.Assignment) error
	// Open opens a recorded replica, in place of a damaged one if that is open.
	Open(a roster.Assignment) error
	// Delete closes a replica if it is open, and deletes its directory unless an operator must decide about that.
	Delete(a roster.Assignment) error
	// Replica returns the open replica of a group, or nil.
	Replica(group uint32) *Replica
	// Go runs a job in a goroutine. Its context ends when the node stops.
	Go(job func(context.Context))
}

// Replica is an open replica. Its Replicator is a replication.Reconfigurer.
type Replica struct {
	*rpc.Replica
	// MembersMin is the smallest size that the group's durability allows.
	MembersMin uint32
	// Damaged is as in plan.Replica.
	Damaged bool
	// CheckMembers rejects a membership that the group's configuration does not allow.
	CheckMembers func([]replication.Member) error
	// UpgradeLearners, if set, makes the new ones of these members confirm the group's format.
	UpgradeLearners func(context.Context, []replication.Member) error
}

func (r *Replica) group() replication.Reconfigurer { return r.Replicator.(replication.Reconfigurer) }

// Reconciler is safe for concurrent use, but calls of Report must not overlap. Jobs run in their own goroutines, one for each group,
// so that they never delay a heartbeat.
type Reconciler struct {
	host   Host
	env    env.Env
	logger *slog.Logger
	// primaries has the groups whose serving primary was here in the last report. Only Report uses it.
	primaries map[uint32]*primaryHistory

	mu sync.Mutex
	// groups has an entry for each group that has a recorded replica or has had a job, ascending.
	groups    []*groupState
	problem   string
	problemAt time.Time
}

// groupState describes the last recorded replica of a group; its id is 0 if there is none. busy is set while a job runs.
type groupState struct {
	plan.Replica
	busy bool
	// obstacle is why the last order failed, and obstacleEpoch the epoch in which it did.
	obstacle      string
	obstacleEpoch uint64
}

// New returns the Reconciler of a node whose recorded replicas are open if they are present.
func New(host Host, e env.Env, logger *slog.Logger, recorded []plan.Replica) *Reconciler {
	r := &Reconciler{host: host, env: e, logger: logger}
	for _, replica := range recorded {
		r.group(replica.Group).Replica = replica
	}
	return r
}

// group returns the state of a group, which it adds if necessary. The caller holds mu.
func (r *Reconciler) group(id uint32) *groupState {
	at, found := slices.BinarySearchFunc(r.groups, id, func(g *groupState, id uint32) int { return cmp.Compare(g.Group, id) })
	if !found {
		r.groups = slices.Insert(r.groups, at, &groupState{Replica: plan.Replica{Group: id}})
	}
	return r.groups[at]
}

func (r *Reconciler) update(group uint32, change func(*groupState)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(r.group(group))
}

// inventory returns the recorded replicas. The caller holds mu.
func (r *Reconciler) inventory() (replicas []plan.Replica) {
	for _, g := range r.groups {
		if g.Replica.Replica != 0 {
			replicas = append(replicas, g.Replica)
		}
	}
	return replicas
}

// Apply starts the jobs that a response asks for. A later response repeats those that fail or must wait.
func (r *Reconciler) Apply(response *pb.HeartbeatResponse) {
	r.mu.Lock()
	defer r.mu.Unlock()
	replicas := r.inventory()
	for _, task := range plan.NewInventory().Tasks(replicas, wire.Each(response.GetAssignments(), wire.ParseAssignment)) {
		if task.Retired {
			r.startJob(task.Group, func(context.Context) error { return r.delete(task) })
		} else {
			r.startJob(task.Group, func(ctx context.Context) error { return r.create(ctx, task) })
		}
	}
	for _, replica := range replicas {
		if replica.Failed {
			r.startJob(replica.Group, func(context.Context) error {
				return r.open(roster.Assignment{Group: replica.Group, Replica: replica.Replica, Incarnation: replica.Incarnation})
			})
		}
	}
	for _, order := range response.GetOrders() {
		r.startJob(order.GetGroup(), func(ctx context.Context) error {
			r.execute(ctx, order)
			return nil // the next report shows the outcome
		})
	}
}

// startJob runs a job unless its group has one. The caller holds mu.
func (r *Reconciler) startJob(group uint32, job func(context.Context) error) {
	state := r.group(group)
	if state.busy {
		return
	}
	state.busy = true
	r.host.Go(func(running context.Context) {
		ctx, cancel := env.WithTimeout(running, r.env, JobTimeout)
		defer cancel()
		if err := job(ctx); err != nil && running.Err() == nil {
			r.Fail(fmt.Errorf("%s: %w", groupname.Label(group), err))
		}
		r.update(group, func(g *groupState) { g.busy = false })
	})
}

// Fail logs an error, unless it is nil or repeated, and reports it to the coordinator for a while.
func (r *Reconciler) Fail(err error) {
	if err == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err.Error() != r.problem {
		r.logger.Warn("cannot carry out a step of the plan; retrying", "error", err)
	}
	r.problem, r.problemAt = err.Error(), r.env.Now()
}

// record makes a replica the last one of its group. A retired one stays present until it is deleted.
func (r *Reconciler) record(task roster.Assignment) error {
	err := r.host.Record(task)
	if err == nil {
		r.update(task.Group, func(g *groupState) {
			g.Replica = plan.Replica{Group: task.Group, Replica: task.Replica, Incarnation: task.Incarnation, Present: g.Present || !task.Retired}
		})
	}
	return err
}

// create creates, records and opens a replica, in this order.
func (r *Reconciler) create(ctx context.Context, task roster.Assignment) error {
	if err := r.host.Create(ctx, task); err != nil {
		return err
	}
	if err := r.record(task); err != nil {
		return err
	}
	return r.open(task)
}

func (r *Reconciler) open(task roster.Assignment) error {
	err := r.host.Open(task)
	r.update(task.Group, func(g *groupState) {
		g.Failed, g.Problem = err != nil, ""
		if err != nil {
			g.Problem = "cannot be opened: " + err.Error()
		}
	})
	return err
}

// delete records a replica as retired, and then deletes it. On a full disk, only the deletion makes room for the
// record. That order is safe for a replica that is recorded already, because a missing directory is never created
// again.
func (r *Reconciler) delete(task roster.Assignment) error {
	unrecorded, exists := r.record(task), false
	r.update(task.Group, func(g *groupState) { exists = g.Replica.Replica == task.Replica })
	if !exists {
		return unrecorded
	}
	if err := r.host.Delete(task); err != nil {
		return errors.Join(unrecorded, err)
	}
	r.update(task.Group, func(g *groupState) { g.Present, g.Failed, g.Damaged = false, false, false })
	if unrecorded != nil {
		return r.record(task)
	}
	return nil
}
