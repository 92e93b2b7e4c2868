package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication/internal/telemetry"
)

// Local is a replica of this node.
type Local struct {
	Group   uint32
	Replica uint32 // not 0
	// Incarnation is sent in the handshake and in every frame.
	Incarnation uint64
	// FirstIncarnation is the Incarnation of a replica to which SetIncarnations gives 0. A group has only one.
	FirstIncarnation uint64
	// Detours overrides the addresses at which this node dials some replicas of the group, for example to use a proxy
	// or a separate network. They take precedence over Reach and over advertised addresses. The map is copied.
	Detours map[uint32]string
	// Backend is the name of the group's backend; empty: Viewstamped Replication. It is sent in the handshake;
	// replicas of a group with different backends do not receive each other's frames. At most 255 bytes.
	Backend string
}

// replicaKey identifies a replica of any group.
type replicaKey struct{ group, replica uint32 }

// registry is the set of local replicas. It is never changed; a new one replaces it.
type registry struct {
	groups map[replicaKey]*Group
	// hello is the handshake that names them. The pointer serves as the registry's version: a stream with another
	// handshake is replaced.
	hello *pb.PeerHello
}

// Transport carries the frames of all local replicas. Create one with New, and Close it after use.
type Transport struct {
	options  Options
	identity []grpc.DialOption // the credentials from Options.Identity, if it is set
	ctx      context.Context   // ends with Close
	cancel   context.CancelFunc
	registry atomic.Pointer[registry]
	counters counters
	notices  notices
	// streams and checkpoints are semaphores that bound the incoming streams.
	streams     chan struct{}
	checkpoints chan struct{}
	clones      cloneDetector

	mu      sync.Mutex
	peers   map[string]*peer // by address, all that are in use; guarded by mu, emptied by Close
	closed  bool             // guarded by mu; once set, nothing is added to running
	running sync.WaitGroup   // all goroutines of this package except the writers'
}

// New makes a Transport. It opens no connection until a local replica sends something.
func New(options Options) (*Transport, error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	options = options.withDefaults()
	identity, err := options.dialIdentity()
	if err != nil {
		return nil, err
	}
	t := &Transport{
		options:     options,
		identity:    identity,
		notices:     notices{telemetry.NewNotices(options.Logger)},
		streams:     make(chan struct{}, options.StreamsMax),
		checkpoints: make(chan struct{}, options.CheckpointsMax),
		peers:       map[string]*peer{},
		clones:      newCloneDetector(),
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.register(map[replicaKey]*Group{})
	return t, nil
}

// RegisterServer registers the PeerService, which receives frames from peers, with a gRPC server. You have to stop
// the server yourself; Close only ends the streams.
func (t *Transport) RegisterServer(registrar grpc.ServiceRegistrar) {
	pb.RegisterPeerServiceServer(registrar, &server{transport: t})
}

// Group registers a local replica and returns its handle. peers has the address of every configured member by replica
// id; it is used until Reach is called, and the replica's own entry is ignored. Errors are ErrOptions, ErrDuplicate and
// ErrClosed.
func (t *Transport) Group(local Local, peers map[uint32]string) (*Group, error) {
	if local.Replica == 0 {
		return nil, fmt.Errorf("%w: replica 0 of group %d", ErrOptions, local.Group)
	}
	if len(local.Backend) > backendBytesMax {
		return nil, fmt.Errorf("%w: backend name of %d bytes is too long", ErrOptions, len(local.Backend))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	groups := maps.Clone(t.registry.Load().groups)
	name := replicaKey{local.Group, local.Replica}
	switch {
	case t.closed:
		return nil, ErrClosed
	case groups[name] != nil:
		return nil, fmt.Errorf("%w: group %d, replica %d", ErrDuplicate, local.Group, local.Replica)
	}
	local.Detours = maps.Clone(local.Detours)
	g := &Group{transport: t, local: local, configured: maps.Clone(peers)}
	g.routes.reached = g.configured
	g.routes.contacts, g.routes.unknown = map[uint32]string{}, map[uint32]*unknownPeer{}
	for replica, address := range peers {
		if replica != local.Replica {
			g.routes.contacts[replica] = g.detour(replica, address)
		}
	}
	open := map[uint32]*peer{}
	for replica, address := range g.routes.contacts {
		p, err := t.peer(address)
		if err != nil {
			return nil, fmt.Errorf("%w: address %q of group %d, replica %d: %w", ErrOptions, address, local.Group, replica, err)
		}
		open[replica] = p
	}
	g.peers.Store(&open)
	g.members.Store(&g.configured)
	g.incarnations.Store(&map[uint32]uint64{})
	g.rejoined.Store(&map[uint32]*rejoinedPeer{})
	groups[name] = g
	t.register(groups)
	return g, nil
}

// register publishes a new set of local replicas.
func (t *Transport) register(groups map[replicaKey]*Group) {
	hello := &pb.PeerHello{Cluster: t.options.Cluster[:], Address: t.options.Address, Process: t.clones.process}
	hello.Version, hello.NewestVersion = Version, Version
	names := slices.SortedFunc(maps.Keys(groups), func(a, b replicaKey) int {
		return cmp.Or(cmp.Compare(a.group, b.group), cmp.Compare(a.replica, b.replica))
	})
	for _, name := range names {
		hello.Replicas = append(hello.Replicas, &pb.PeerReplica{
			Group: name.group, Replica: name.replica, Incarnation: groups[name].local.Incarnation, Backend: groups[name].local.Backend,
		})
	}
	t.registry.Store(&registry{groups: groups, hello: hello})
}

// unregister removes a local replica.
func (t *Transport) unregister(g *Group) {
	t.mu.Lock()
	defer t.mu.Unlock()
	groups := maps.Clone(t.registry.Load().groups)
	name := replicaKey{g.local.Group, g.local.Replica}
	if groups[name] == g {
		delete(groups, name)
		t.register(groups)
	}
}

// peer returns the connection to an address and increments its reference count. The caller holds mu.
func (t *Transport) peer(address string) (p *peer, err error) {
	if p = t.peers[address]; p == nil {
		if p, err = newPeer(t, address); err != nil {
			return nil, err
		}
		t.peers[address] = p
	}
	p.refs++
	return p, nil
}

// acquire calls peer with the lock.
func (t *Transport) acquire(address string) (*peer, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil, ErrClosed
	}
	return t.peer(address)
}

// release decrements a connection's reference count, and closes the connection at zero.
func (t *Transport) release(p *peer) {
	t.mu.Lock()
	p.refs--
	last := p.refs == 0 && !t.closed
	if last {
		delete(t.peers, p.address)
	}
	t.mu.Unlock()
	if last && !t.start(p.retire) {
		p.retire()
	}
}

// start runs a function in a goroutine that Close waits for. It returns false if the transport is closed already.
func (t *Transport) start(run func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	t.running.Go(run)
	return true
}

// Counters returns totals since the start, by name: frames, bytes, streams, refusals, and dropped frames by reason. It
// also returns which replicas have a clone, the number of connections to peers ("ways"), and the current size of their
// queues.
func (t *Transport) Counters() map[string]uint64 {
	values := t.counters.snapshot()
	t.clones.report(values)
	frames, bytes := 0, 0
	t.mu.Lock()
	values["ways"] = uint64(len(t.peers))
	for _, p := range t.peers {
		waiting, size := p.writer.Waiting()
		frames, bytes = frames+waiting, bytes+size
	}
	t.mu.Unlock()
	values["queue_frames"], values["queue_bytes"] = uint64(frames), uint64(bytes)
	return values
}

// Close closes all streams, drops queued frames, and waits for all goroutines. No receiver is called afterwards. Close
// is idempotent.
func (t *Transport) Close() error {
	t.mu.Lock()
	t.closed = true
	peers := t.peers
	t.peers = map[string]*peer{}
	t.mu.Unlock()
	t.cancel()
	var first error
	for _, p := range peers {
		if err := p.close(); err != nil && first == nil {
			first = err
		}
	}
	t.running.Wait()
	return first
}

// notices logs each warning at most once a minute for each subject, with the number of suppressed ones.
type notices struct{ *telemetry.Notices }

// warn logs a warning about a subject, given by its name and value.
func (n *notices) warn(message, subject string, value any, more ...any) {
	n.Warn(message, fmt.Sprint(value), append([]any{subject, value}, more...)...)
}

// Errors of Transport and Group; use errors.Is.
var (
	// ErrClosed: the transport or the group is closed.
	ErrClosed = errors.New("transport: closed")
	// ErrOptions: Options or Local are invalid; the message names the field.
	ErrOptions = errors.New("transport: bad options")
	// ErrDuplicate: that replica is registered already.
	ErrDuplicate = errors.New("transport: replica registered twice")
	// ErrUnknownPeer: the replica's address is unknown, because it is not a member and has not been heard from.
	ErrUnknownPeer = errors.New("transport: no address for that replica")
	// ErrDamaged: a checkpoint arrived corrupt or incomplete. The part that was read must not be used.
	ErrDamaged = errors.New("transport: checkpoint damaged in transfer")
	// ErrCut: Options.Pass blocks this pair of replicas.
	ErrCut = errors.New("transport: cut off by the fault hook")
)
