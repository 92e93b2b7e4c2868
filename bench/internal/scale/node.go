package scale

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/coordinator"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/wire/frame"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/storage"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn"
)

const groupSize = 3

func clusterID() [16]byte { return [16]byte{1} }

func address(node int) string { return fmt.Sprintf("node%d:1", node) }

// node is a simulated server. Its replicas share the CPU, the disk and the connections, as in `viewline node`.
type node struct {
	*host
	cluster  *simulation
	sessions *rpc.StreamServer
	journal  *frame.Writer[*syncedWrite]
	links    map[linkKey]*frame.Writer[peerFrame]
	deliver  map[uint32]func(core.ReplicaID, []byte) // by group
}

// start starts the node's replicas.
func (n *node) start() (err error) {
	n.links, n.deliver = map[linkKey]*frame.Writer[peerFrame]{}, map[uint32]func(core.ReplicaID, []byte){}
	n.journal = frame.NewWriter(frame.Options[*syncedWrite]{Env: n.host, Size: func(w *syncedWrite) int { return w.bytes }}, n.sync)
	if n.sessions, err = rpc.NewStreamServer(rpc.Options{Cluster: clusterID(), Env: n.host}); err != nil {
		return err
	}
	n.sessions.RegisterSessionService(n.host)
	if r := n.replicaOf(0); r != nil {
		s, err := coordinator.New(coordinator.Options{Cluster: clusterID(), Layout: n.cluster.layout, Env: n.host})
		if err != nil {
			return err
		}
		s.RegisterMapService(n.host)
		if err := r.serve(s, s.StateMachine()); err != nil {
			return err
		}
	}
	router, err := n.openRouter()
	if err != nil {
		return err
	}
	for _, shard := range n.cluster.layout.GetShards() {
		r := n.replicaOf(shard.GetId())
		if r == nil {
			continue
		}
		s, err := shardserver.New(shardserver.Options{
			Shard: txn.ShardID(r.group), Replica: r.id, Router: shardserver.OverRoute(router), Env: n.host,
			AddressOf: r.addressOf, PeriodicMarks: true,
		})
		if err != nil {
			return err
		}
		if err := r.serve(s, s.Machine()); err != nil {
			return err
		}
	}
	return nil
}

type syncedWrite struct {
	bytes int
	done  bool
}

// sync makes the pending writes of all logs durable with one fsync, as storage.Journal does.
func (n *node) sync(writes []*syncedWrite) error {
	n.charge(workFsync, 1)
	n.sleep(n.cluster.costs.Fsync)
	n.await(polling)
	for _, w := range writes {
		w.done = true
	}
	return nil
}

// linkKey identifies a stream to another node. Heartbeats have their own.
type linkKey struct {
	to    *node
	ahead bool
}

type peerFrame struct {
	group   uint32
	from    core.ReplicaID
	payload []byte
}

// link returns the writer that batches the frames of all groups on one stream, as package transport does.
func (n *node) link(key linkKey) *frame.Writer[peerFrame] {
	if w := n.links[key]; w != nil {
		return w
	}
	var inFlight [][]peerFrame // keeps the order, which Post does not
	arrive := func() {
		key.to.await(polling)
		frames := inFlight[0]
		inFlight = inFlight[1:]
		key.to.chargeFrames(frames)
		for _, f := range frames {
			if deliver := key.to.deliver[f.group]; deliver != nil {
				deliver(f.from, f.payload)
			}
		}
	}
	options := frame.Options[peerFrame]{Env: n.host, Size: func(f peerFrame) int { return len(f.payload) }}
	n.links[key] = frame.NewWriter(options, func(frames []peerFrame) error {
		n.chargeFrames(frames)
		inFlight = append(inFlight, slices.Clone(frames))
		n.Post(key.to.Machine(), arrive)
		return nil
	})
	return n.links[key]
}

func (n *node) chargeFrames(frames []peerFrame) {
	n.charge(workMessage, 1)
	for _, f := range frames {
		n.charge(workKiB, float64(len(f.payload))/1024)
	}
}

// replica is the vr.Transport and the vr.Storage of one replica.
type replica struct {
	*storage.Memory
	node  *node
	group uint32
	id    replication.ReplicaID
}

// replicaOf returns the node's replica of a group, or nil.
func (n *node) replicaOf(group uint32) *replica {
	for id := replication.ReplicaID(1); id <= n.cluster.replicas; id++ {
		if n.cluster.nodeOf(group, id) == n {
			return &replica{Memory: storage.NewMemory(), node: n, group: group, id: id}
		}
	}
	return nil
}

type server interface {
	rpc.Handler
	Attach(replication.Replicator)
}

// serve opens the replica with the options that a node uses on separate hosts. Replica 1 is the primary.
func (r *replica) serve(s server, machine replication.StateMachine) error {
	replicator, err := vr.OpenIn(r.node.host, vr.Options{
		Group: replication.GroupID(r.group), Self: r.id, Members: []replication.ReplicaID{1, 2, 3}[:r.node.cluster.replicas],
		FirstView: groupSize, Transport: r, Storage: r, StateMachine: machine, Seed: r.node.Uint64() | 1,
	})
	if err != nil {
		return err
	}
	s.Attach(replicator)
	sessionHandler, _ := s.(rpc.StreamHandler)
	return r.node.sessions.AddReplica(rpc.Replica{
		Group: r.group, Replica: uint32(r.id), Handler: s, StreamHandler: sessionHandler, Replicator: replicator, AddressOf: r.addressOf,
	})
}

func (r *replica) addressOf(id replication.ReplicaID) string {
	return r.node.cluster.nodeOf(r.group, id).Machine().Name()
}

func (r *replica) Write(batch vr.Batch) error {
	r.node.charge(workEntry, float64(len(batch.Entries)))
	if batch.Sync {
		w := &syncedWrite{}
		for _, e := range batch.Entries {
			w.bytes += len(e.Payload)
		}
		if !r.node.journal.Put(w) {
			return errors.New("the journal's queue is full")
		}
		r.node.Block(func() bool { return w.done })
	}
	return r.Memory.Write(batch)
}

func (r *replica) put(to core.ReplicaID, payload []byte, ahead bool) {
	r.node.link(linkKey{r.node.cluster.nodeOf(r.group, replication.ReplicaID(to)), ahead}).Put(peerFrame{r.group, core.ReplicaID(r.id), payload})
}

func (r *replica) Send(to core.ReplicaID, payload []byte)       { r.put(to, payload, false) }
func (r *replica) SendAhead(to core.ReplicaID, payload []byte)  { r.put(to, payload, true) }
func (r *replica) Receive(deliver func(core.ReplicaID, []byte)) { r.node.deliver[r.group] = deliver }
func (r *replica) Reach([]core.Member)                          {}
func (r *replica) ServeCheckpoints(vr.OpenFunc)                 {}

// FetchCheckpoint fails, because no replica falls behind a checkpoint in so short a run.
func (r *replica) FetchCheckpoint(context.Context, core.ReplicaID, replication.CheckpointRequest) ([]byte, replication.ChunkReader, error) {
	return nil, nil, errors.ErrUnsupported
}

// members describes a group for the shard map.
func (s *simulation) members(group uint32) *pb.Group {
	g := &pb.Group{Id: group}
	for id := replication.ReplicaID(1); id <= s.replicas; id++ {
		g.Members = append(g.Members, &pb.Member{Replica: uint32(id), Address: s.nodeOf(group, id).Machine().Name()})
	}
	return g
}
