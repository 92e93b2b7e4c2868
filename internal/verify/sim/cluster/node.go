package cluster

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/viewline/viewline/coordinator"
	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/trace"
	"github.com/viewline/viewline/internal/parts/trace/vrtap"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/storage"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// group is a shard, or the coordinator.
type group struct {
	id     uint32
	nodes  []*node // the replicas that exist; by replica - 1, except in a Fleet
	starts int     // the number of process starts of its replicas
	// written holds every entry that any replica of the group has ever written, by op-number.
	written [][]core.Entry
	// proposals are those of all primaries of a shard. terms are those of its final log.
	proposals []*proposal
	terms     []history.BeginTerm

	// In a Fleet: the replicas that were deleted or lost, the latest epoch, and the end of the log of a removed shard.
	former     []*node
	membership replication.Membership
	lastEntry  *core.Entry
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
	// members, joining and incarnation are as in vr.Options.
	members     []replication.ReplicaID
	joining     bool
	incarnation uint64
	// host is nil except in a Fleet. lostAt is when the replica's directory was lost, or 0.
	host   *host
	lostAt time.Duration

	// The state of the current process.
	transport *transport
	replica   *vr.Replica // nil until the replica is open
	shard     *shardserver.Server
	server    io.Closer
	hosted    *rpc.Replica
	probe     *trace.Probe // nil unless the run has an eventSink
}

func address(group, id uint32) string { return fmt.Sprintf("group%d.replica%d:1", group, id) }

func (c *cluster) newNode(g *group, id uint32, machine *virtual.Machine) *node {
	n := &node{cluster: c, group: g, id: id, machine: machine, memory: storage.NewMemory()}
	n.diskMin = c.random.Span(50*time.Microsecond, 500*time.Microsecond)
	n.diskMax = n.diskMin + c.random.Span(0, 2*time.Millisecond)
	return n
}

// node returns an existing replica, or nil.
func (g *group) node(id uint32) *node { return findNode(g.nodes, id) }

// everNode returns a replica that exists or has existed, or nil.
func (g *group) everNode(id uint32) *node { return cmp.Or(g.node(id), findNode(g.former, id)) }

func findNode(nodes []*node, id uint32) *node {
	for _, n := range nodes {
		if n.id == id {
			return n
		}
	}
	return nil
}

// addressOf returns the address of a replica. In a Fleet, it is "" unless this replica knows it as a member.
func (n *node) addressOf(id replication.ReplicaID) string {
	if n.host == nil {
		return address(n.group.id, uint32(id))
	}
	other := n.group.everNode(uint32(id))
	if other == nil || n.replica != nil && !slices.ContainsFunc(n.replica.Membership().Members, func(m replication.Member) bool { return m.ID == id }) {
		return ""
	}
	return other.machine.Name()
}

// reset forgets the state of the last process. p is the process that opens the replica next, or nil.
func (n *node) reset(p *virtual.Process) {
	n.transport, n.replica, n.shard, n.hosted = nil, nil, nil, nil
	if p != nil {
		n.group.starts++
		n.transport = &transport{node: n, process: p}
		n.startProbe(p)
	}
}

// start starts the node's process.
func (n *node) start() {
	if n.host != nil {
		n.host.start()
	}
	if n.machine.Process() != nil {
		return
	}
	p := n.machine.Start()
	n.reset(p)
	p.Go(func() {
		if err := n.run(p); err != nil {
			n.cluster.problem("%s does not start: %v", n.machine.Name(), err)
		}
	})
}

// crash kills the process. Half of the crashes also lose unsynced writes.
func (n *node) crash() {
	if n.host != nil {
		n.host.crash()
		return
	}
	if n.cluster.random.Below(2) == 0 {
		n.memory.PowerCut()
	}
	n.cluster.crash(n.machine)
}

// restartIn restarts the node after a delay, and kills its process first if that is still running.
func (n *node) restartIn(wait time.Duration) {
	if n.host != nil {
		n.host.restartIn(wait)
		return
	}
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
	options := coordinator.Options{Cluster: clusterID(), Layout: n.cluster.layout, Env: p, Trace: n.probe}
	n.cluster.params.Omit.Apply(&options)
	options.Format = state.FormatRoster
	if n.cluster.params.MoveEvery > 0 {
		options.Format, options.CallShard, options.MovePartBytes = state.FormatMoves, n.shardCaller(p), n.cluster.params.MovePartBytes
	}
	if n.host != nil {
		options.AddressOf, options.PlannerClockRate = n.addressOf, plannerClockRate
	}
	if n.joining {
		options.Layout = nil
	}
	s, err := coordinator.New(options)
	if err != nil {
		return err
	}
	replica, err := n.open(p, s.StateMachine())
	if err != nil {
		return err
	}
	n.server = s
	s.Attach(replica)
	s.RegisterMapService(p)
	return n.serve(p, replica, s)
}

// shardEnv gives a shard server its own random numbers. They are only IDs of terms, and must not change a schedule.
type shardEnv struct {
	*virtual.Process
	termIDs *virtual.Random
}

func (e shardEnv) Uint64() uint64 { return e.termIDs.Uint64() }

func (n *node) runShard(p *virtual.Process) error {
	router := n.connect(p)
	params := &n.cluster.params
	s, err := shardserver.New(omit.In(params.Omit, shardserver.Options{
		Shard: txn.ShardID(n.group.id), Replica: replication.ReplicaID(n.id), Router: shardserver.OverRoute(router),
		Env:          shardEnv{Process: p, termIDs: &n.cluster.termIDs},
		MovesEnabled: params.MoveEvery > 0, Trace: n.probe, Disk: n.spillDisk(p),
		AddressOf:  n.addressOf,
		InDoubtAge: params.InDoubtAge, RedriveAge: params.RedriveAge,
		ThresholdLag: params.Threshold, VersionHorizonLag: params.Versions, RecordHorizonLag: params.Records,
		AdvanceInterval: 100 * time.Millisecond, CallTimeout: 300 * time.Millisecond,
		ReadStampsMax: params.ReadStampsMax, PreparedMax: params.PreparedMax, DecisionsMax: params.DecisionsMax, InFlightMax: params.InFlightMax,
		DecisionRunMax: 1 + int(n.id), // the layout of the records must influence no verdict and no hash
		PageBytesMax:   params.PageBytesMax, PeriodicMarks: params.PeriodicMarks,
	}))
	if err != nil {
		return err
	}
	if params.spills {
		n.varyMemory(p, s)
	}
	replica, err := n.open(p, s.Machine())
	if err != nil {
		return err
	}
	n.shard, n.server = s, s
	s.Attach(observedReplica{replica, n.group})
	return n.serve(p, replica, &delayingHandler{Server: s, node: n, process: p})
}

// serve lets clients reach the replica.
func (n *node) serve(p *virtual.Process, replica *vr.Replica, handler rpc.Handler) error {
	n.replica = replica
	n.hosted = &rpc.Replica{Group: n.group.id, Replica: n.id, Handler: handler, Replicator: replica, Trace: n.probe, AddressOf: n.addressOf}
	n.hosted.Settled = func() bool { return true } // as with VR
	n.hosted.StreamHandler, _ = handler.(rpc.StreamHandler)
	if n.host != nil {
		format := uint32(history.FormatNewest)
		if n.group.id == 0 {
			format = state.FormatNewest
		}
		n.hosted.Formats = fixedFormat{replica, format}
		n.hosted.Handover, _ = handler.(rpc.HandoverPreparer)
		return n.host.sessions.AddReplica(*n.hosted)
	}
	sessions, err := n.cluster.newSessions(p)
	if err != nil {
		return err
	}
	return sessions.AddReplica(*n.hosted)
}

func (c *cluster) newSessions(p *virtual.Process) (*rpc.StreamServer, error) {
	sessions, err := rpc.NewStreamServer(rpc.Options{Cluster: clusterID(), Env: p, RequestObserver: c.requested.observe})
	if err == nil {
		sessions.RegisterSessionService(p)
	}
	return sessions, err
}

// open starts the replica.
func (n *node) open(p *virtual.Process, machine replication.StateMachine) (*vr.Replica, error) {
	params := &n.cluster.params
	const viewChangeTimeout = 200 * time.Millisecond
	var lease time.Duration
	if params.Leases {
		lease = viewChangeTimeout * 2 / 3
	}
	queueMax := 1 << 10
	if n.group.id > 0 {
		queueMax = cmp.Or(params.QueueMax, queueMax)
	}
	return vr.OpenIn(p, vr.Options{
		Group: replication.GroupID(n.group.id), Self: replication.ReplicaID(n.id), Members: n.members, Joining: n.joining, Incarnation: n.incarnation,
		Transport: n.transport,
		Storage:   &disk{Memory: n.memory, node: n, process: p}, StateMachine: machine, CheckpointEvery: params.CheckpointEvery,
		LeaseDuration: lease, FetchTimeout: 300 * time.Millisecond, HoldTimeout: time.Second, Seed: p.Uint64() | 1,
		TickInterval: 50 * time.Millisecond, HeartbeatInterval: 100 * time.Millisecond,
		ViewChangeTimeoutMin: viewChangeTimeout, ViewChangeTimeoutMax: 2 * viewChangeTimeout,
		QueueMax: queueMax, ReadsMax: 1 << 10, MessagesMax: 1 << 10, Trace: vrtap.Hook(n.probe),
	})
}

// connect returns the Router of the replica's process. The replicas of a host share one.
func (n *node) connect(p *virtual.Process) *route.Router {
	if n.host == nil {
		return n.cluster.connect(p)
	}
	p.Block(func() bool { return n.host.router != nil })
	return n.host.router
}

func (c *cluster) connect(p *virtual.Process) *route.Router { return openRouter(p, c.routeOptions(p)) }

// openRouter opens a Router, and retries until that succeeds.
func openRouter(p *virtual.Process, options route.Options) *route.Router {
	for {
		router, err := route.Open(context.Background(), options)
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
	for _, h := range c.hosts { // any node leads to the coordinator
		options.Coordinators = append(options.Coordinators, h.machine.Name())
	}
	for _, n := range c.groups[0].nodes {
		if n.host == nil {
			options.Coordinators = append(options.Coordinators, n.machine.Name())
		}
	}
	return options
}

// primary returns the node that reports leading the latest epoch and view, or nil.
func (g *group) primary() (best *node) {
	var latest replication.Status
	for _, n := range g.nodes {
		if n.replica == nil || n.machine.Process() == nil {
			continue
		}
		if status := n.replica.Status(); status.Leading && cmp.Or(cmp.Compare(status.Epoch, latest.Epoch), cmp.Compare(status.View, latest.View)) > 0 {
			best, latest = n, status
		}
	}
	return best
}
