package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/internal/placement"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/sim/virtual"
)

const (
	// startup is the time in which all primaries are elected and published.
	startup = time.Second
	// networkLatency is the one-way latency within a data center. It is assumed, not measured.
	networkLatency = 100 * time.Microsecond
)

// setting describes a simulated run. The cluster has as many shards and clients as nodes.
type setting struct {
	Nodes   int `json:"nodes"`
	Callers int `json:"callers_per_client"`
	// Window is the measured time. The callers start one by one before it, during the first half of WarmUp.
	WarmUp time.Duration `json:"warm_up_ns"`
	Window time.Duration `json:"window_ns"`
}

// settings returns the published runs. Latency grows with the callers, so their runs must be longer.
func settings() (all []setting) {
	for _, nodes := range []int{3, 12, 48} {
		for _, callers := range []int{128, 512, 1024} {
			length := time.Duration(max(callers, 256)) * time.Microsecond
			all = append(all, setting{Nodes: nodes, Callers: callers, WarmUp: 400 * length, Window: 500 * length})
		}
	}
	return all
}

// simulated is the result of a run. Utilizations are fractions of the window.
type simulated struct {
	setting
	Rate        float64 `json:"commits_per_second"`
	PerCommit   usage   `json:"nodes_per_commit"`
	BusiestCPU  float64 `json:"busiest_node_cpu"`
	MeanCPU     float64 `json:"mean_node_cpu"`
	PrimaryCPU  float64 `json:"coordinator_primary_node_cpu"`
	BusiestDisk float64 `json:"busiest_disk"`
	ClientCPU   float64 `json:"busiest_client_cpu"`
}

type simulation struct {
	costs    costs
	replicas replication.ReplicaID // of each group
	layout   *pb.ShardMap
	nodes    []*node
	clients  []*host
	clerks   []*clerk.Clerk
	world    *virtual.World
	ledger   *ledger
	commits  []time.Duration // their times
	running  int             // goroutines started by spawn
	stopped  bool
	err      error
}

// nodeOf places each group on three consecutive nodes. So every node has one primary and two backups of shards, and the
// first three also have the coordinator.
func (s *simulation) nodeOf(group uint32, id replication.ReplicaID) *node {
	return s.nodes[(int(group)+int(id)-1)%len(s.nodes)]
}

// simulate measures one setting, and audits the accounts. The result depends only on the arguments.
func simulate(model costs, run setting) (simulated, error) {
	s := newSimulation(model, scaledTopology(run.Nodes))
	defer s.world.Close()
	s.advance(startup)
	if s.err == nil && s.running > 0 {
		s.err = errors.New("the cluster did not start")
	}
	for i, c := range s.clerks {
		for range run.Callers {
			h := s.clients[i]
			s.spawn(h, func() error { return s.call(h, c, run.WarmUp/2) })
		}
	}
	s.advance(run.WarmUp)
	result := s.measure(run)
	s.stopped = true
	s.drain()
	s.spawn(s.clients[0], func() error { return s.ledger.audit(context.Background(), s.clerks[0]) })
	s.drain()
	if s.err != nil {
		return simulated{}, fmt.Errorf("simulating %d nodes with %d callers per client: %w", run.Nodes, run.Callers, s.err)
	}
	return result, nil
}

// topology describes a simulated cluster and its clients.
type topology struct {
	nodes, shards, clients int
	replicas               replication.ReplicaID // of each group
	network                virtual.Network
	schedule               uint64 // varies the order of events
}

// scaledTopology has as many shards and clients as nodes, in one data center.
func scaledTopology(nodes int) topology {
	network := virtual.Network{LatencyMin: networkLatency, LatencyMax: networkLatency}
	return topology{nodes: nodes, shards: nodes, clients: nodes, replicas: groupSize, network: network}
}

func newSimulation(model costs, shape topology) *simulation {
	world := virtual.New(virtual.Options{Seed: 1 + shape.schedule, Network: shape.network, Codec: wire.BytesCodec{}})
	s := &simulation{costs: model, replicas: shape.replicas, ledger: newLedger(shape.nodes), world: world}
	for i := range shape.nodes {
		s.nodes = append(s.nodes, &node{host: newHost(s.world, address(i), model.Node), cluster: s})
	}
	s.layout = &pb.ShardMap{Version: 1, Technique: pb.Technique_TECHNIQUE_HASH, Coordinator: s.members(0)}
	var shards []uint32
	for shard := uint32(1); shard <= uint32(shape.shards); shard++ {
		shards = append(shards, shard)
		s.layout.Shards = append(s.layout.Shards, s.members(shard))
	}
	slots := placement.Even(shards)
	s.layout.Slots = slots[:]
	for _, n := range s.nodes {
		s.spawn(n.host, n.start)
	}
	s.clerks = make([]*clerk.Clerk, shape.clients)
	for i := range s.clerks {
		h := newHost(s.world, fmt.Sprint("client", i), model.Client)
		s.clients = append(s.clients, h)
		s.spawn(h, func() error {
			router, err := h.openRouter()
			if err == nil {
				var none omit.Set
				s.clerks[i] = clerk.Over(router, clerk.Options{Coordinators: []string{address(0)}}, none, none)
			}
			return err
		})
	}
	return s
}

// call is a closed-loop caller that starts after a random delay.
func (s *simulation) call(h *host, c *clerk.Clerk, delayMax time.Duration) error {
	h.sleep(time.Duration(h.Uint64() % uint64(delayMax)))
	for !s.stopped {
		if err := s.ledger.transfer(context.Background(), h, c, valueBytes); err != nil {
			return err
		}
		s.commits = append(s.commits, s.world.Now())
	}
	return nil
}

func (s *simulation) measure(run setting) simulated {
	s.commits = nil
	began := s.world.Now()
	before := map[*host]time.Duration{}
	for i, n := range s.nodes {
		n.used, n.diskBusy = usage{}, 0
		before[n.host], before[s.clients[i]] = n.busy(), s.clients[i].busy()
	}
	s.advance(run.Window)
	// Batches make commits arrive in waves. A Hann window, whose mean is 1, keeps the waves at the edges from biasing the rate.
	var commits float64
	for _, at := range s.commits {
		commits += 1 - math.Cos(2*math.Pi*float64(at-began)/float64(run.Window))
	}
	if commits == 0 {
		s.err = cmp.Or(s.err, errors.New("nothing committed"))
	}
	cpu := func(h *host) float64 { return float64(h.busy()-before[h]) / float64(run.Window) }
	r := simulated{setting: run, Rate: commits / run.Window.Seconds(), PrimaryCPU: cpu(s.nodeOf(0, 1).host)}
	for i, n := range s.nodes {
		r.PerCommit = r.PerCommit.plus(1/commits, n.used)
		r.MeanCPU += cpu(n.host) / float64(run.Nodes)
		r.BusiestCPU = max(r.BusiestCPU, cpu(n.host))
		r.BusiestDisk = max(r.BusiestDisk, n.diskBusy.Seconds()/run.Window.Seconds())
		r.ClientCPU = max(r.ClientCPU, cpu(s.clients[i]))
	}
	return r
}

func (s *simulation) spawn(h *host, run func() error) {
	s.running++
	h.Go(func() {
		err := run()
		s.err = cmp.Or(s.err, err)
		s.running--
	})
}

// advance lets virtual time pass, unless something has failed.
func (s *simulation) advance(by time.Duration) {
	if s.err == nil {
		err := s.world.Run(by)
		s.err = cmp.Or(s.err, err)
	}
}

// drain waits for all spawned goroutines.
func (s *simulation) drain() {
	for deadline := s.world.Now() + time.Minute; s.running > 0 && s.err == nil; s.advance(10 * time.Millisecond) {
		if s.world.Now() > deadline {
			s.err = fmt.Errorf("%d calls did not return", s.running)
		}
	}
}
