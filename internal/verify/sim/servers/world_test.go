// This file builds the cluster for the tests. Package check verifies their histories.

package servers_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/coordinator"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/raft"
	"github.com/viewline/viewline/replication/raft/rafttest"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/storage"
	"github.com/viewline/viewline/replication/vr/vrtest"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn"
)

var clusterID = [16]byte{7}

type world struct {
	t        *testing.T
	shards   int
	replicas uint32 // of each group; see setReplicas
	leases   bool
	skews    []time.Duration
	layout   *pb.ShardMap
	clients  *memnet.Network          // connects clerks and routers to the nodes
	slow     map[uint32]time.Duration // how much longer a group's messages take; set before start
	byte     time.Duration            // the time per byte on the link of each client, instead of random pauses; set before start
	tune     func(*shardserver.Options)
	// roundTrip replaces the random pauses of client connections with a latency. checkpointEvery is the number of
	// operations between checkpoints; 0 means 100. Set both before start.
	roundTrip       func(client string) time.Duration
	checkpointEvery uint64

	mu      sync.Mutex
	random  *rand.Rand
	frozen  map[string]time.Time // the core's goroutine is paused
	stalled map[string]time.Time // replication's messages wait, both ways
	nets    map[uint32]network
	raft    bool
	nodes   map[string]*node
}

func address(group, id uint32) string { return fmt.Sprintf("g%d.r%d:1", group, id) }

func newWorld(t *testing.T, seed uint64, shards int) *world {
	w := &world{
		t: t, shards: shards, replicas: 3, clients: memnet.New(), random: rand.New(rand.NewPCG(seed, 1)),
		frozen: map[string]time.Time{}, stalled: map[string]time.Time{},
		nets: map[uint32]network{}, nodes: map[string]*node{},
	}
	w.clients.SetLatency(0)
	group := func(id uint32) *pb.Group {
		g := &pb.Group{Id: id}
		for r := uint32(1); r <= w.replicas; r++ {
			g.Members = append(g.Members, &pb.Member{Replica: r, Address: address(id, r)})
		}
		return g
	}
	w.layout = &pb.ShardMap{Version: 1, Technique: pb.Technique_TECHNIQUE_HASH, Coordinator: group(0)}
	var ids []uint32
	for s := uint32(1); s <= uint32(shards); s++ {
		ids = append(ids, s)
		w.layout.Shards = append(w.layout.Shards, group(s))
	}
	slots := placement.Even(ids)
	w.layout.Slots = slots[:]
	return w
}

// setReplicas reduces the size of all groups. Call it before start.
func (w *world) setReplicas(replicas uint32) {
	w.replicas = replicas
	for _, group := range append([]*pb.Group{w.layout.Coordinator}, w.layout.Shards...) {
		group.Members = group.Members[:replicas]
	}
}

func (w *world) below(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.random.IntN(n)
}

func (w *world) between(least, most time.Duration) time.Duration {
	return least + time.Duration(w.below(int(most-least)+1))
}

// start starts the cluster.
func (w *world) start() {
	w.startNodes()
	if w.raft { // its first election takes a random time, which must not count toward the limits of a test
		for g := range uint32(w.shards + 1) {
			testutil.Eventually(w.t, "the first election", func() bool { return w.primary(g) != nil })
		}
	}
}

func (w *world) startNodes() {
	for g := uint32(0); g <= uint32(w.shards); g++ {
		if w.raft {
			w.nets[g] = rafttest.NewNetwork()
		} else {
			w.nets[g] = vrtest.NewNetwork()
		}
		for r := uint32(1); r <= w.replicas; r++ {
			n := &node{w: w, group: g, id: r, address: address(g, r), storage: storage.NewMemory(), raftStorage: raft.NewMemoryStorage()}
			n.clock.Env = env.Machine()
			w.nodes[n.address] = n
			n.start()
		}
	}
}

func (w *world) close() {
	for g := uint32(w.shards) + 1; g > 0; g-- {
		for r := uint32(1); r <= w.replicas; r++ {
			w.nodes[address(g-1, r)].stop()
		}
	}
	time.Sleep(10 * time.Second) // gRPC may still be closing connections, for up to 5 s
}

func (w *world) until(of map[string]time.Time, addresses ...string) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	latest := time.Time{}
	for _, a := range addresses {
		if of[a].After(latest) {
			latest = of[a]
		}
	}
	return latest
}

func (w *world) set(of map[string]time.Time, address string, duration time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	of[address] = time.Now().Add(duration)
}

// dialer returns the option with which one client connects to the nodes.
func (w *world) dialer(client string) grpc.DialOption {
	if w.byte > 0 {
		w.clients.SetBandwidth(client, int(8*time.Second/w.byte))
	}
	if w.roundTrip != nil {
		w.clients.DelayEach(client, func() time.Duration { return w.roundTrip(client) })
	} else {
		w.clients.DelayEach(client, w.pause)
	}
	return w.clients.DialOption(client)
}

// pause draws the delay of a write on a client connection.
func (w *world) pause() time.Duration {
	if w.below(4) == 0 && w.byte == 0 && w.roundTrip == nil {
		return w.between(0, 2*time.Millisecond)
	}
	return 0
}

// mute makes a node's client connections carry nothing for a time, as if its process were paused.
func (w *world) mute(address string, duration time.Duration) {
	w.clients.Pause(address)
	time.AfterFunc(duration, func() { w.clients.Resume(address) })
}

// cutOff breaks all connections of a client, and prevents new ones.
func (w *world) cutOff(client string) {
	for address := range w.nodes {
		w.clients.Partition(client, address)
	}
	w.clients.Reset(client)
}

// delayedSender delays a replica's messages, in order, and blocks while the replica is frozen.
type delayedSender struct {
	pass    func(to uint32, payload []byte)
	w       *world
	group   uint32
	address string

	mu     sync.Mutex
	links  map[uint32]chan delayedMessage
	closed chan struct{}
	work   sync.WaitGroup
}

type vrEnd struct {
	vr.Transport
	lag *delayedSender
}

func (e vrEnd) Send(to core.ReplicaID, payload []byte) { e.lag.send(uint32(to), payload) }

type raftEnd struct {
	raft.Transport
	lag *delayedSender
}

func (e raftEnd) Send(to replication.ReplicaID, payload []byte) { e.lag.send(uint32(to), payload) }

// member is a replica of either backend.
type member interface {
	replication.Replicator
	replication.PrimaryTransferer
}

// network connects the replicas of a group.
type network interface {
	Isolate(replication.ReplicaID)
	Heal()
}

type delayedMessage struct {
	at      time.Time
	payload []byte
}

func (s *delayedSender) send(to uint32, payload []byte) {
	if until := s.w.until(s.w.frozen, s.address); time.Now().Before(until) {
		time.Sleep(time.Until(until))
	}
	s.mu.Lock()
	link := s.links[to]
	if link == nil {
		link = make(chan delayedMessage, 1<<14)
		s.links[to] = link
		s.work.Go(func() { s.carry(to, link) })
	}
	s.mu.Unlock()
	select {
	case link <- delayedMessage{at: time.Now().Add(s.w.slow[s.group] + s.w.between(50*time.Microsecond, time.Millisecond)), payload: payload}:
	default:
	}
}

func (s *delayedSender) carry(to uint32, link chan delayedMessage) {
	for {
		select {
		case p := <-link:
			at := p.at
			if until := s.w.until(s.w.stalled, s.address, address(s.group, to)); until.After(at) {
				at = until
			}
			if wait := time.Until(at); wait > 0 {
				select {
				case <-time.After(wait):
				case <-s.closed:
					return
				}
			}
			s.pass(to, p.payload)
		case <-s.closed:
			return
		}
	}
}

type handler interface {
	rpc.Handler
	Close() error
}

// node is one replica, across restarts.
type node struct {
	w         *world
	group, id uint32
	address   string
	storage   *storage.Memory

	raftStorage *raft.Storage
	clock       stoppingClock

	mu      sync.Mutex
	running bool
	replica member
	serving handler
	shard   *shardserver.Server
	router  *route.Router
	server  *rpc.Node
	served  chan error
	lag     *delayedSender
}

func (n *node) start() {
	w := n.w
	var machine replication.StateMachine
	var serving handler
	var attach func(replication.Replicator)
	var router *route.Router
	var shard *shardserver.Server
	if n.group == 0 {
		skew := time.Duration(0)
		if len(w.skews) > 0 {
			skew = w.skews[n.id-1]
		}
		s, err := coordinator.New(coordinator.Options{Cluster: clusterID, Layout: w.layout, Now: func() time.Time { return n.clock.Now().Add(skew) }})
		require.NoError(w.t, err)
		machine, serving, attach = s.StateMachine(), s, s.Attach
	} else {
		var err error
		for router == nil {
			ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
			dial := []grpc.DialOption{w.dialer("router of " + n.address), grpc.WithUserAgent(rpc.NodeUserAgent)}
			router, err = route.Open(ctx, route.Options{Coordinators: w.coordinators(), Cluster: clusterID, Dial: dial})
			cancel()
		}
		require.NoError(w.t, err)
		options := shardserver.Options{
			Shard: txn.ShardID(n.group), Replica: replication.ReplicaID(n.id), Router: shardserver.OverRoute(router),
			PeriodicMarks: true,
			AddressOf:     n.addressOf,
		}
		if w.tune != nil {
			w.tune(&options)
		}
		s, err := shardserver.New(options)
		require.NoError(w.t, err)
		machine, serving, attach, shard = s.Machine(), s, s.Attach, s
	}
	lag := &delayedSender{w: w, group: n.group, address: n.address, links: map[uint32]chan delayedMessage{}, closed: make(chan struct{})}
	replica := n.open(lag, machine)
	attach(replica)
	server := n.listen(serving, replica)
	served := make(chan error, 1)
	go func() { served <- server.Serve() }()
	n.mu.Lock()
	n.running, n.replica, n.serving, n.shard, n.router, n.server, n.served, n.lag = true, replica, serving, shard, router, server, served, lag
	n.mu.Unlock()
}

func (n *node) addressOf(id replication.ReplicaID) string { return address(n.group, uint32(id)) }

// listen returns the server through which clients reach the replica.
func (n *node) listen(serving handler, replica member) *rpc.Node {
	w := n.w
	w.clients.DelayEach(n.address, w.pause)
	listener, err := w.clients.Listen(n.address)
	require.NoError(w.t, err)
	server, err := rpc.Open(rpc.Options{Listener: listener, Advertise: n.address, Cluster: clusterID, Insecure: true})
	require.NoError(w.t, err)
	hosted := rpc.Replica{Group: n.group, Replica: n.id, Handler: serving, Replicator: replica, AddressOf: n.addressOf}
	hosted.StreamHandler, _ = serving.(rpc.StreamHandler)
	require.NoError(w.t, server.AddReplica(hosted))
	if s, ok := serving.(*coordinator.Server); ok {
		s.RegisterMapService(server.Registrar())
	}
	return server
}

func (n *node) open(lag *delayedSender, machine replication.StateMachine) member {
	w, self, members := n.w, replication.ReplicaID(n.id), []replication.ReplicaID{1, 2, 3}[:n.w.replicas]
	if w.raft {
		end := w.nets[n.group].(*rafttest.Network).Join(self)
		lag.pass = func(to uint32, payload []byte) { end.Send(replication.ReplicaID(to), payload) }
		replica, err := raft.Open(raft.Options{
			Group: replication.GroupID(n.group), Self: self, Members: members, Transport: raftEnd{end, lag},
			Storage: n.raftStorage, StateMachine: machine, CheckpointEvery: cmp.Or(w.checkpointEvery, 100),
			Leases: w.leases,
		})
		require.NoError(w.t, err)
		return replica
	}
	end := w.nets[n.group].(*vrtest.Network).Join(self)
	lag.pass = func(to uint32, payload []byte) { end.Send(core.ReplicaID(to), payload) }
	var lease time.Duration
	if w.leases {
		lease = vr.ViewChangeTimeoutMinDefault * 2 / 3
	}
	replica, err := vr.OpenIn(&n.clock, vr.Options{
		Group: replication.GroupID(n.group), Self: self, Members: members, Transport: vrEnd{end, lag}, Storage: n.storage,
		StateMachine: machine, CheckpointEvery: cmp.Or(w.checkpointEvery, 100), LeaseDuration: lease,
	})
	require.NoError(w.t, err)
	return replica
}

func (n *node) stop() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.running {
		return
	}
	n.running = false
	require.NoError(n.w.t, n.server.Close())
	<-n.served
	require.NoError(n.w.t, n.serving.Close())
	require.NoError(n.w.t, n.replica.Status().Failure)
	close(n.lag.closed)
	require.NoError(n.w.t, n.replica.Close())
	n.lag.work.Wait()
	if n.router != nil {
		require.NoError(n.w.t, n.router.Close())
	}
}

// clerk dials until it succeeds. name is its endpoint in the network.
func (w *world) clerk(t *testing.T, name string, tune ...func(*clerk.Options)) *clerk.Clerk {
	options := clerk.Options{
		Coordinators: w.coordinators(), Cluster: clusterID, Insecure: true, DialOptions: []grpc.DialOption{w.dialer(name)},
	}
	for _, change := range tune {
		change(&options)
	}
	for {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		c, err := clerk.Dial(ctx, options)
		cancel()
		if err == nil {
			return c
		}
	}
}

// keyOn returns a key that belongs to a shard.
func keyOn(c *clerk.Clerk, shard uint32, name string) string {
	for i := 0; ; i++ {
		if oid := fmt.Sprintf("%s-%d", name, i); c.ShardOf(oid) == shard {
			return oid
		}
	}
}

func (w *world) coordinators() []string {
	return []string{address(0, 1), address(0, 2), address(0, 3)}[:w.replicas]
}

// primary returns the replica that claims to be the primary of the group's newest view, or nil.
func (w *world) primary(group uint32) *node {
	var best *node
	view := replication.ViewNumber(0)
	for r := uint32(1); r <= w.replicas; r++ {
		n := w.nodes[address(group, r)]
		n.mu.Lock()
		if n.running {
			if status := n.replica.Status(); status.Leading && status.View > view {
				best, view = n, status.View
			}
		}
		n.mu.Unlock()
	}
	return best
}
