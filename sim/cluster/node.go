package cluster

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/viewline/viewline/coordinator"
	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/server/rpc"
	"github.com/viewline/viewline/internal/trace"
	"github.com/viewline/viewline/internal/trace/vrtap"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/storage"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/sim/virtual"
	"github.com/viewline/viewline/txn"
)

// group is a shard, or the coordinator.
type group struct {
	id     uint32
	nodes  []*node // by replica - 1
	starts int     // the number of process starts of its replicas
	// written holds every entry that any replica of the group has ever written, by op-number.
	written [][]core.Entry
}

// node is one replica, across its restarts.
type node struct {
	cluster          *cluster
	group            *group
	id               uint32
	machine          *virtual.Machine
	memory           *storage.Memory
	diskMin, diskMax time.Duration
	restarting       bool
	counters         map[string]uint64 // reused by describe

	// The state of the current process.
	transport *transport
	replica   *vr.Replica // nil until the replica is open
	shard     *shardserver.Server
	probe     *trace.Probe // nil unless the run has an eventSink
}

func address(group, id uint32) string { return fmt.Sprintf("group%d.replica%d:1", group, id) }

// start starts the node's process.
func (n *node) start() {
	if n.machine.Process() != nil {
		return
	}
	n.group.starts++
	p := n.machine.Start()
	n.transport, n.replica, n.shard = &transport{node: n, process: p}, nil, nil
	n.startProbe(p)
	p.Go(func() {
		if err := n.run(p); err != nil {
			n.cluster.problem("%s does not start: %v", n.machine.Name(), err)
		}
	})
}

// crash kills the process. Half of the crashes also lose unsynced writes.
func (n *node) crash() {
	c := n.cluster
	if c.random.Below(2) == 0 {
		n.memory.PowerCut()
	}
	n.cluster.crash(n.machine)
}

// restartIn restarts the node after a delay, and kills its process first if that is still running.
func (n *node) restartIn(wait time.Duration) {
	if n.restarting {
		return
	}
	n.restarting = true
	n.cluster.healAfter(wait, func() {
		n.restarting = false
		n.crash()
		n.start()
	})
}

func (n *node) run(p *virtual.Process) error {
	if n.group.id == 0 {
		return n.runCoordinator(p)
	}
	return n.runShard(p)
}

func (n *node) runCoordinator(p *virtual.Process) error {
	options := coordinator.Options{Cluster: clusterID(), Layout: n.cluster.layout, Env: p, Trace: n.probe, Omit: n.cluster.params.Omitted.Coordinator}
	if n.cluster.params.MoveEvery > 0 {
		options.Format, options.CallShard = state.FormatMoves, n.shardCaller(p)
	}
	s, err := coordinator.New(options)
	if err != nil {
		return err
	}
	replica, err := n.open(p, s.StateMachine())
	if err != nil {
		return err
	}
	s.Attach(replica)
	s.RegisterMapService(p)
	return n.serve(p, replica, s)
}

func (n *node) runShard(p *virtual.Process) error {
	router := n.cluster.connect(p)
	params := &n.cluster.params
	s, err := shardserver.New(shardserver.Options{
		Shard: txn.ShardID(n.group.id), Replica: replication.ReplicaID(n.id), Router: shardserver.OverRoute(router), Env: p,
		Format: params.Format, Trace: n.probe,
		AddressOf:  func(id replication.ReplicaID) string { return address(n.group.id, uint32(id)) },
		InDoubtAge: params.InDoubtAge, RedriveAge: params.RedriveAge,
		ThresholdLag: params.Threshold, VersionHorizonLag: params.Versions, RecordHorizonLag: params.Records,
		AdvanceInterval: 100 * time.Millisecond, CallTimeout: 300 * time.Millisecond,
		ReadStampsMax: params.ReadStampsMax, PreparedMax: params.PreparedMax, DecisionsMax: params.DecisionsMax, InFlightMax: params.InFlightMax,
		DecisionRunMax: 1 + int(n.id), // the layout of the records must influence no verdict and no hash
		PageBytesMax:   params.PageBytesMax, PeriodicMarks: params.PeriodicMarks,
		Omit: params.Omitted.Shard, OmitHistory: params.Omitted.History, OmitTerminator: params.Omitted.Terminator,
	})
	if err != nil {
		return err
	}
	replica, err := n.open(p, s.Machine())
	if err != nil {
		return err
	}
	n.shard = s
	s.Attach(replica)
	return n.serve(p, replica, &delayingHandler{Server: s, node: n, process: p})
}

// serve lets clients reach the replica.
func (n *node) serve(p *virtual.Process, replica *vr.Replica, handler rpc.Handler) error {
	n.replica = replica
	sessions, err := rpc.NewSessions(rpc.Options{Cluster: clusterID(), Env: p})
	if err != nil {
		return err
	}
	sessions.RegisterSessionService(p)
	sessionHandler, _ := handler.(rpc.SessionHandler)
	return sessions.AddReplica(rpc.Replica{
		Group: n.group.id, Replica: n.id, Handler: handler, SessionHandler: sessionHandler, Replicator: replica, Trace: n.probe,
		AddressOf: func(id replication.ReplicaID) string { return address(n.group.id, uint32(id)) },
	})
}

// open starts the replica.
func (n *node) open(p *virtual.Process, machine replication.StateMachine) (*vr.Replica, error) {
	params := &n.cluster.params
	lease := time.Duration(-1)
	if params.Leases {
		lease = 0
	}
	queueMax := 1 << 10
	if n.group.id > 0 {
		queueMax = cmp.Or(params.QueueMax, queueMax)
	}
	members := make([]replication.ReplicaID, len(n.group.nodes))
	for i := range members {
		members[i] = replication.ReplicaID(i + 1)
	}
	return vr.OpenIn(p, vr.Options{
		Group: replication.GroupID(n.group.id), Self: replication.ReplicaID(n.id), Members: members, Transport: n.transport,
		Storage: &disk{Memory: n.memory, node: n, process: p}, StateMachine: machine, CheckpointEvery: params.CheckpointEvery,
		LeaseDuration: lease, FetchTimeout: 300 * time.Millisecond, HoldTimeout: time.Second, Seed: p.Uint64() | 1,
		TickInterval: 50 * time.Millisecond, HeartbeatInterval: 100 * time.Millisecond, ViewChangeTimeoutMin: 200 * time.Millisecond, ViewChangeTimeoutMax: 400 * time.Millisecond,
		QueueMax: queueMax, ReadsMax: 1 << 10, MessagesMax: 1 << 10, Trace: vrtap.Hook(n.probe),
		AllAtOnce: n.cluster.gate != nil, // in the playground, as in the paper, every backup gets a PREPARE at once
	})
}

// connect opens a Router, and retries until that succeeds.
func (c *cluster) connect(p *virtual.Process) *route.Router {
	for {
		router, err := route.Open(context.Background(), c.routeOptions(p))
		if err == nil {
			return router
		}
		_ = env.Sleep(context.Background(), p, 10*time.Millisecond)
	}
}

func (c *cluster) routeOptions(p *virtual.Process) route.Options {
	options := route.Options{
		Cluster: clusterID(), Env: p, Connect: func(address string) (route.Connection, error) { return p.Connect(address), nil },
	}
	for _, n := range c.groups[0].nodes {
		options.Coordinators = append(options.Coordinators, n.machine.Name())
	}
	return options
}

// primary returns the node that reports leading the highest view, or nil.
func (g *group) primary() (best *node) {
	view := replication.ViewNumber(0)
	for _, n := range g.nodes {
		if n.replica == nil || n.machine.Process() == nil {
			continue
		}
		if status := n.replica.Status(); status.Leading && status.View > view {
			best, view = n, status.View
		}
	}
	return best
}
