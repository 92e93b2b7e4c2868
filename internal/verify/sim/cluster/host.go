package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/node/reconcile"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/plan"
	"github.com/viewline/viewline/internal/parts/plan/planwire"
	"github.com/viewline/viewline/internal/parts/roster"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn/history"
)

// The planner's clock runs plannerClockRate times as fast as in production, and heartbeats are more frequent too. So
// a node is suspect after 300 ms, and ordinary faults cause wrong suspicions and needless repairs.
const (
	plannerClockRate  = 10
	heartbeatInterval = 125 * time.Millisecond
	heartbeatBusy     = 50 * time.Millisecond
	heartbeatTimeout  = 200 * time.Millisecond
)

var errNoPrimary = errors.New("cluster: the group has no primary")

// host is a node of `viewline start --join`: a machine whose replicas the coordinator assigns. It is the reconcile.Host of
// its process.
type host struct {
	cluster          *cluster
	machine          *virtual.Machine
	zone             string
	restarting, gone bool
	hostDisk

	// The state of the current process. created has the directories that are not recorded yet, by group.
	process  *virtual.Process
	sessions *rpc.StreamServer
	router   *route.Router
	created  map[uint32]*node
}

// hostDisk is what survives a host's process, but not a wipe.
type hostDisk struct {
	id roster.NodeID
	// registered is set once the coordinator has accepted the id.
	registered bool
	// record has the last replica of each group, and replicas those whose directories exist.
	record   []roster.Assignment
	replicas []*node
	// The coordinator's members, as last seen.
	coordinatorsEpoch uint64
	coordinators      []string
}

func (h *host) replicaOf(group uint32) *node {
	if at := slices.IndexFunc(h.replicas, func(n *node) bool { return n.group.id == group }); at >= 0 {
		return h.replicas[at]
	}
	return nil
}

func (h *host) start() {
	if h.gone || h.machine.Process() != nil {
		return
	}
	if h.process != nil {
		h.cluster.traceFault(h.machine, "restart", "restarts")
	}
	p := h.machine.Start()
	h.process, h.router, h.created = p, nil, map[uint32]*node{}
	for _, n := range h.replicas {
		n.reset(nil)
	}
	p.Go(func() { h.cluster.problem("%s stops: %v", h.machine.Name(), h.run(p)) })
}

// run opens the recorded replicas, the coordinator's first, and then sends heartbeats. It returns only after a failure.
func (h *host) run(p *virtual.Process) (err error) {
	if h.sessions, err = h.cluster.newSessions(p); err != nil {
		return err
	}
	h.redirectWatchers()
	var recorded []plan.Replica
	for _, a := range h.record {
		if a.Group != route.CoordinatorGroup {
			h.connect(p)
		}
		switch {
		case h.replicaOf(a.Group) == nil:
		case a.Retired:
			err = h.Delete(a)
		default:
			err = h.Open(a)
		}
		if err != nil {
			return err
		}
		recorded = append(recorded, plan.Replica{Group: a.Group, Replica: a.Replica, Incarnation: a.Incarnation, Present: h.replicaOf(a.Group) != nil})
	}
	h.connect(p)
	return h.sendHeartbeats(p, reconcile.New(h, p, slog.New(slog.DiscardHandler), recorded))
}

func (h *host) connect(p *virtual.Process) {
	if h.router != nil {
		return
	}
	options := h.cluster.routeOptions(p)
	options.CoordinatorsEpoch = h.coordinatorsEpoch
	options.Coordinators = append(slices.Clone(h.coordinators), slices.DeleteFunc(options.Coordinators, func(a string) bool { return slices.Contains(h.coordinators, a) })...)
	options.KeepCoordinators = func(epoch uint64, addresses []string) {
		if epoch > h.coordinatorsEpoch {
			h.coordinatorsEpoch, h.coordinators = epoch, slices.Clone(addresses)
		}
	}
	h.router = openRouter(p, options)
}

// sendHeartbeats returns only if the coordinator refuses the node. Some responses are applied again later, like those of a
// replaced primary.
func (h *host) sendHeartbeats(p *virtual.Process, reconciler *reconcile.Reconciler) error {
	c := h.cluster
	report := plan.Report{
		Node: h.id, Process: p.Uint64(), Address: h.machine.Name(), Zone: h.zone, ShardFormat: history.FormatNewest, CoordinatorFormat: state.FormatMoves,
		InitialPolicy: roster.Policy{Mode: roster.On, Replicas: fleetReplicas, DeadAfterMillis: uint64((plannerClockRate * c.params.Fleet.DeadAfter).Milliseconds())},
	}
	for {
		report.Sequence, report.Problem = report.Sequence+1, ""
		reconciler.Report(context.Background(), &report)
		for _, n := range h.replicas {
			n.observeMembers()
		}
		ctx, cancel := env.WithTimeout(context.Background(), p, heartbeatTimeout)
		result, err := h.router.Do(ctx, route.Call{Request: &pb.Request{Body: &pb.Request_Heartbeat{Heartbeat: planwire.Report(&report)}}, Resend: true})
		cancel()
		response, delay := result.GetHeartbeat(), heartbeatBusy
		switch {
		case response.GetRefusal() != "":
			return errors.New(response.GetRefusal())
		case err == nil && response.GetPending() == "":
			h.registered = true
			reconciler.Apply(response)
			if !response.GetBusy() {
				delay = heartbeatInterval
			}
			if c.faulty(c.params.Fleet.StaleResponses) {
				p.AfterFunc(c.random.Span(0, time.Second), func() { reconciler.Apply(response) })
			}
		}
		_ = env.Sleep(context.Background(), p, delay)
	}
}

// redirectWatchers sets the MapService for the time in which the host has no replica of the coordinator.
func (h *host) redirectWatchers() {
	pb.RegisterMapServiceServer(h.process, &reconcile.Redirector{Cluster: clusterID(), Router: func() *route.Router { return h.router }})
}

// fileOperation takes the time of an fsync, in which the host may crash.
func (h *host) fileOperation() {
	c := h.cluster
	_ = env.Sleep(context.Background(), h.process, c.random.Span(0, 2*time.Millisecond))
	if c.faulty(c.params.Fleet.CrashInStep) {
		c.nodes.Crashes++
		h.restartIn(c.random.Span(0, c.params.AwayMax))
		h.crash()
	}
}

// Create implements reconcile.Host. A learner starts with the members that the primary names.
func (h *host) Create(_ context.Context, a roster.Assignment) error {
	g := h.cluster.ensureGroup(a.Group)
	n := h.cluster.newNode(g, a.Replica, h.machine)
	n.host, n.incarnation, n.members = h, a.Incarnation-1, []replication.ReplicaID{replication.ReplicaID(a.Replica)}
	if !a.Founds() {
		primary := g.primary()
		if primary == nil {
			return errNoPrimary
		}
		n.joining, n.members = true, wire.Each(primary.replica.Membership().Members, func(m replication.Member) replication.ReplicaID { return m.ID })
		n.members = slices.DeleteFunc(n.members, func(id replication.ReplicaID) bool { return g.everNode(uint32(id)).machine == h.machine })
	}
	h.fileOperation()
	h.created[a.Group] = n
	return nil
}

// Record implements reconcile.Host.
func (h *host) Record(a roster.Assignment) error {
	h.record = append(slices.DeleteFunc(h.record, func(other roster.Assignment) bool { return other.Group == a.Group }), a)
	slices.SortFunc(h.record, func(a, b roster.Assignment) int { return int(a.Group) - int(b.Group) })
	if n := h.created[a.Group]; !a.Retired {
		if n.group.everNode(n.id) != nil {
			h.cluster.problem("%v is created twice", n)
		}
		h.replicas, n.group.nodes = append(h.replicas, n), append(n.group.nodes, n)
	}
	h.fileOperation()
	return nil
}

// Open implements reconcile.Host.
func (h *host) Open(a roster.Assignment) error {
	n := h.replicaOf(a.Group)
	h.machine.Tracef("opens %v", n)
	n.reset(h.process)
	err := n.run(h.process)
	if err != nil {
		h.cluster.problem("%v does not open: %v", n, err)
	}
	return err
}

// Delete implements reconcile.Host.
func (h *host) Delete(a roster.Assignment) error {
	n := h.replicaOf(a.Group)
	if n == nil {
		return nil
	}
	h.machine.Tracef("deletes %v", n)
	if replica := n.replica; replica != nil {
		h.sessions.RemoveReplica(a.Group)
		if a.Group == route.CoordinatorGroup {
			h.redirectWatchers()
		}
		server := n.hosted
		n.replica, n.hosted = nil, nil
		_ = errors.Join(n.server.Close(), server.Replicator.Close()) // an injected disk error does not matter now
	}
	n.checkDeletion()
	h.remove(n)
	h.fileOperation()
	return nil
}

// remove removes a replica's directory.
func (h *host) remove(n *node) {
	g := n.group
	n.reset(nil)
	h.replicas = slices.DeleteFunc(slices.Clone(h.replicas), func(other *node) bool { return other == n })
	g.nodes, g.former = slices.DeleteFunc(slices.Clone(g.nodes), func(other *node) bool { return other == n }), append(g.former, n)
}

// Replica implements reconcile.Host.
func (h *host) Replica(group uint32) *reconcile.Replica {
	n := h.replicaOf(group)
	if n == nil || n.hosted == nil {
		return nil
	}
	return &reconcile.Replica{Replica: n.hosted, MembersMin: 1, CheckMembers: func([]replication.Member) error { return nil }}
}

// Go implements reconcile.Host.
func (h *host) Go(job func(context.Context)) { h.process.Go(func() { job(context.Background()) }) }

// crash kills the process. Half of the crashes also lose unsynced writes.
func (h *host) crash() {
	if h.cluster.random.Below(2) == 0 {
		for _, n := range h.replicas {
			n.memory.PowerCut()
		}
	}
	h.cluster.crash(h.machine)
}

// restartIn is as for a node.
func (h *host) restartIn(wait time.Duration) {
	if h.restarting {
		return
	}
	h.restarting = true
	h.cluster.healAfter(wait, func() {
		h.restarting = false
		h.crash()
		h.start()
	})
}

// fixedFormat is the rpc.Formats of a replica whose format never changes.
type fixedFormat struct {
	group  replication.Reconfigurer
	format uint32
}

func (f fixedFormat) Reconfigure(ctx context.Context, change replication.Change) (replication.Report, error) {
	return f.group.Reconfigure(ctx, change)
}

func (f fixedFormat) Directory() uint32                 { return f.format }
func (fixedFormat) MovesEnabled() bool                  { return true }
func (fixedFormat) Confirm(uint32) error                { return rpc.ErrFormat }
func (fixedFormat) Raise(context.Context, uint32) error { return rpc.ErrFormat }

// String names the replica.
func (n *node) String() string { return fmt.Sprintf("replica %d of group %d", n.id, n.group.id) }
