// Package scale runs the shipped servers and clerks in virtual time, on machines with limited CPU time. Its end-to-end
// tests compare the concurrency modes under contention and overload; `make bench-random` runs the longest.
package scale

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// startup is the time in which all primaries are elected and published.
const startup = time.Second

type simulation struct {
	costs    costs
	replicas replication.ReplicaID // of each group
	layout   *pb.ShardMap
	nodes    []*node
	clients  []*host
	clerks   []*clerk.Clerk
	world    *virtual.World
	running  int // goroutines started by spawn
	stopped  bool
	err      error
}

// nodeOf places each group on three consecutive nodes. So every node has one primary and two backups of shards, and the
// first three also have the coordinator.
func (s *simulation) nodeOf(group uint32, id replication.ReplicaID) *node {
	return s.nodes[(int(group)+int(id)-1)%len(s.nodes)]
}

// topology describes a simulated cluster and its clients.
type topology struct {
	nodes, shards, clients int
	replicas               replication.ReplicaID // of each group
	network                virtual.Network
	schedule               uint64 // varies the order of events
}

func newSimulation(model costs, shape topology) *simulation {
	world := virtual.New(virtual.Options{Seed: 1 + shape.schedule, Network: shape.network, Codec: wire.BytesCodec{}})
	s := &simulation{costs: model, replicas: shape.replicas, world: world}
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
				s.clerks[i], _ = clerk.Dial(route.With(context.Background(), router), clerk.Options{Coordinators: []string{address(0)}}) // cannot fail
			}
			return err
		})
	}
	return s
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
