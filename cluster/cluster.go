package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"sync"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/internal/node/backend"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/server"
)

// Options describe a cluster inside one process. Only Directory is required.
type Options struct {
	// Directory is the parent of the nodes' directories.
	Directory string
	// Coordinators is the number of coordinator replicas, Shards the number of shards, and Replicas the number of
	// replicas of each shard. Defaults: 3, 2, 3.
	Coordinators, Shards, Replicas int
	// Backend is the replication backend of every group: BackendVR (the default) or BackendRaft.
	Backend string
	// Witnesses makes the last replica of every group with two to four replicas a witness; see Layout.MarkWitnesses.
	Witnesses bool
	// Leases lets the primaries serve reads without a quorum round; see Layout.
	Leases bool
	// Logger receives the nodes' log messages. By default they are discarded.
	Logger *slog.Logger
	// Tuning changes the timeouts of all nodes.
	Tuning Tuning
	// TLS creates certificates and encrypts all connections. Clients then need Cluster.Identity.
	TLS bool
	// Admin gives each node an admin port, on a free loopback port; see AdminAddrs.
	Admin bool
	// HashTags selects PlacementHashTag instead of PlacementHash.
	HashTags bool
	// ForRestore makes the cluster serve only `viewline restore` until a restore has finished.
	ForRestore bool
	// Network carries all connections of the cluster. The default is TCP on loopback; clustertest.Run sets an in-memory network.
	// Clients must connect with Cluster.ClerkOptions or Cluster.DialOptions.
	Network Network
}

// ErrOptions matches every error of Options.Validate.
var ErrOptions = errors.New("cluster: invalid options")

// Validate returns an error for the first invalid option, or nil.
func (o *Options) Validate() error {
	if o.Directory == "" {
		return fmt.Errorf("%w: no Directory", ErrOptions)
	}
	if _, err := backend.Lookup(o.Backend); err != nil {
		return fmt.Errorf("%w: %w", ErrOptions, err)
	}
	for _, field := range []struct {
		name       string
		value, max int
	}{{"Coordinators", o.Coordinators, ReplicasMax}, {"Shards", o.Shards, ShardsMax}, {"Replicas", o.Replicas, ReplicasMax}} {
		if field.value < 0 || field.value > field.max {
			return fmt.Errorf("%w: %s is %d, need 1 to %d", ErrOptions, field.name, field.value, field.max)
		}
	}
	return nil
}

func (o *Options) setDefaults() {
	o.Coordinators = cmp.Or(o.Coordinators, 3)
	o.Shards = cmp.Or(o.Shards, 2)
	o.Replicas = cmp.Or(o.Replicas, 3)
	o.Backend = cmp.Or(o.Backend, BackendVR)
}

// Cluster is a whole cluster inside this process, with real files, and listeners on loopback or on Options.Network.
type Cluster struct {
	options Options
	layout  *Layout
	pin     *dirpin.Dir // of Options.Directory
	faults  faults
	// identity is the directory of the first user's certificate, or empty without TLS. dial has its credentials and the dialer.
	identity string
	dial     []grpc.DialOption

	mu     sync.Mutex
	groups []Group               // with their current members, the coordinator's group first; guarded by mu
	nodes  map[string]*localNode // the running nodes, by NodeName
}

// localNode is a node and the gate that can block its connections.
type localNode struct {
	runningNode
	gate *gate
}

// runningNode is a *RunningNode. A field of that type would make every package that uses a Cluster compile the methods
// of all generic types that a node contains.
type runningNode interface {
	AdminAddr() string
	Drain(ctx context.Context) error
	Close() error
}

// Start creates a new cluster, and returns when every replica is healthy or ctx ends. It cannot reopen a directory; for a
// persistent store, use Open.
func Start(ctx context.Context, options Options) (*Cluster, error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	options.setDefaults()
	layout, err := config.LayoutOn(options.Network, options.Directory, options.Coordinators, options.Shards, options.Replicas)
	if err != nil {
		return nil, err
	}
	layout.Backend, layout.ForRestore = options.Backend, options.ForRestore
	if options.Witnesses {
		layout.MarkWitnesses()
	}
	if options.HashTags {
		layout.Placement = PlacementHashTag
	}
	layout.TLS, layout.Leases = options.TLS, &options.Leases
	set, err := Initialise(layout)
	if errors.Is(err, ErrLayoutChanged) {
		return nil, fmt.Errorf("%w; Start needs a new directory: use Open for a store that can be reopened", err)
	}
	if err != nil {
		return nil, err
	}
	c := &Cluster{options: options, layout: layout, groups: layout.Groups(), faults: newFaults(), nodes: map[string]*localNode{}}
	if set.TLS != nil {
		c.identity = dirpin.Abs(set.TLS.User)
		if c.dial, err = provision.DialWith(c.identity); err != nil {
			return nil, err
		}
	}
	if c.pin, err = dirpin.Open(layout.Directory); err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	c.dial = append(c.dial, server.DialThrough(options.Network, "")...)
	for _, group := range layout.Groups() {
		for _, member := range group.Members {
			if err := c.Restart(group.ID, member.Replica); err != nil {
				return nil, errors.Join(err, c.Close())
			}
		}
	}
	if err := c.AwaitHealthy(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// Restart starts a node that is not running.
func (c *Cluster) Restart(group, replica uint32) error {
	name := NodeName(group, replica)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.nodes[name] != nil {
		return fmt.Errorf("cluster: %s is already running", name)
	}
	config, err := ReadNodeConfig(c.nodeFile(group, replica))
	if err != nil {
		return err
	}
	listener, err := c.listen(config.Address())
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	if c.options.Admin {
		config.Admin = "127.0.0.1:0"
	}
	node := &localNode{gate: newGate()}
	node.runningNode, err = StartNode(config, server.WithSmallHistory(NodeOptions{
		Listener: &gatedListener{Listener: listener, gate: node.gate}, Logger: c.options.Logger, Tuning: c.options.Tuning, Pass: c.faults.pass,
		Network: c.options.Network,
	}))
	if err != nil {
		_ = listener.Close() // the node may already have closed it
		return err
	}
	c.nodes[name] = node
	return nil
}

func (c *Cluster) listen(address string) (net.Listener, error) {
	if c.options.Network != nil {
		return c.options.Network.Listen(address)
	}
	return net.Listen("tcp", address)
}

// Kill stops a node at once. Requests in flight get no response.
func (c *Cluster) Kill(group, replica uint32) error {
	node, err := c.removeNode(group, replica)
	if err != nil {
		return err
	}
	return node.Close()
}

// Drain shuts a node down gracefully. A paused node cannot finish its requests; it stops when ctx ends.
func (c *Cluster) Drain(ctx context.Context, group, replica uint32) error {
	node, err := c.removeNode(group, replica)
	if err != nil {
		return err
	}
	return node.Drain(ctx)
}

func (c *Cluster) removeNode(group, replica uint32) (*localNode, error) {
	name := NodeName(group, replica)
	c.mu.Lock()
	defer c.mu.Unlock()
	node := c.nodes[name]
	if node == nil {
		return nil, fmt.Errorf("cluster: %s is not running", name)
	}
	delete(c.nodes, name)
	c.faults.pause(endpoint{group, replica}, false)
	return node, nil
}

func (c *Cluster) replicas(group uint32) []uint32 {
	var replicas []uint32
	for _, g := range c.Groups() {
		if g.ID == group {
			for _, member := range g.Members {
				replicas = append(replicas, member.Replica)
			}
		}
	}
	return replicas
}

// Endpoints returns the addresses of the coordinator's replicas, for a clerk.
func (c *Cluster) Endpoints() []string {
	coordinators := c.Groups()[0].Members
	endpoints := make([]string, len(coordinators))
	for i, member := range coordinators {
		endpoints[i] = member.Address
	}
	return endpoints
}

// Shards returns the ids of all shards.
func (c *Cluster) Shards() []uint32 {
	shards := make([]uint32, len(c.layout.Shards))
	for i, shard := range c.layout.Shards {
		shards[i] = shard.ID
	}
	return shards
}

// NodeDirectory returns the directory with a node's configuration and data.
func (c *Cluster) NodeDirectory(group, replica uint32) string {
	return filepath.Join(c.pin.Current(), NodeName(group, replica))
}

func (c *Cluster) nodeFile(group, replica uint32) string {
	return filepath.Join(c.NodeDirectory(group, replica), NodeFile)
}

// Identity returns the identity directory of an administrator, for clerk.Options, or "" without TLS.
func (c *Cluster) Identity() string { return c.identity }

// Clerk connects a new clerk. The caller must close it.
func (c *Cluster) Clerk(ctx context.Context) (*clerk.Clerk, error) {
	options := c.ClerkOptions()
	options.Logger = c.options.Logger
	return clerk.Dial(ctx, options)
}

// ClerkOptions returns the options with which clerk.Dial reaches the cluster: its addresses, identity and network.
func (c *Cluster) ClerkOptions() clerk.Options {
	return clerk.Options{Coordinators: c.Endpoints(), Identity: c.identity, DialOptions: server.DialThrough(c.options.Network, "")}
}

// DialOptions returns the options for a gRPC connection to a node: the cluster's network and, with TLS, the credentials of Identity.
func (c *Cluster) DialOptions() []grpc.DialOption { return slices.Clone(c.dial) }

// Network returns Options.Network.
func (c *Cluster) Network() Network { return c.options.Network }

// Replica is the status of one replica. Group, Replica and Address identify it. If its node did not respond, Error says why and
// the other fields are empty. Serving, Role and Status describe its state, and View, Op, Commit, Applied and Checkpoint its
// progress. Lag is the number of operations by which it trails its group. Failure is the fatal error with which it stopped.
// StateHash is the hash of its state. Counters belong to the replica, and NodeCounters to its process.
type Replica = operator.Replica

// AdminAddrs returns the admin addresses of the running nodes, by NodeName.
func (c *Cluster) AdminAddrs() map[string]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	addresses := make(map[string]string, len(c.nodes))
	for name, node := range c.nodes {
		addresses[name] = node.AdminAddr()
	}
	return addresses
}

// Survey returns the status of every replica. Replica.Error is set for a node that does not respond within 2 s.
func (c *Cluster) Survey(ctx context.Context) []Replica {
	return operator.Survey(ctx, c.Groups(), c.dial...)
}

// SurveyStates is Survey with the hash of every replica's state.
func (c *Cluster) SurveyStates(ctx context.Context) []Replica {
	return operator.SurveyStates(ctx, c.Groups(), c.dial...)
}

// AwaitHealthy waits until all replicas of every group serve and have caught up.
func (c *Cluster) AwaitHealthy(ctx context.Context) error {
	return operator.AwaitHealthy(ctx, c.Groups(), c.dial...)
}

// Primary waits until a replica of the group serves as primary, and returns its id.
func (c *Cluster) Primary(ctx context.Context, group uint32) (uint32, error) {
	found, err := c.group(group)
	if err != nil {
		return 0, err
	}
	return operator.AwaitPrimary(ctx, found, c.dial...)
}

// Transfer moves the primary role of a group to the replica to or, if to is 0, to the most up-to-date replica. It returns the
// new primary.
func (c *Cluster) Transfer(ctx context.Context, group, to uint32) (primary uint32, err error) {
	found, err := c.group(group)
	if err != nil {
		return 0, err
	}
	done, err := operator.Transfer(ctx, found, to, c.dial...)
	return done.Primary, err
}

// Close stops every node and waits until all goroutines have ended. The directories remain. Closing twice is
// harmless.
func (c *Cluster) Close() error {
	defer c.pin.Close()
	c.mu.Lock()
	nodes := c.nodes
	c.nodes = map[string]*localNode{}
	c.mu.Unlock()
	var mu sync.Mutex
	var err error
	var wg sync.WaitGroup
	for _, node := range nodes {
		wg.Go(func() {
			failed := node.Close()
			mu.Lock()
			defer mu.Unlock()
			err = errors.Join(err, failed)
		})
	}
	wg.Wait()
	return err
}
