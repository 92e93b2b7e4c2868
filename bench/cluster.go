package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/verify/process"
)

// The default and the largest number of replicas per group in a Cluster.
const defaultReplicas, replicasMax = 3, config.ReplicasMax

// healTimeout bounds the wait for a healthy cluster after the faults of a run.
const healTimeout = time.Minute

// OwnOptions configure the temporary cluster that StartCluster starts.
type OwnOptions struct {
	Shards int `json:"shards"`
	// Replicas is the size of every group, including the coordinator; 0 means 3.
	Replicas int `json:"replicas,omitempty"`
	// Backend replicates every group: vr (the default) or raft.
	Backend string `json:"backend,omitempty"`
	// Leases lets the primaries serve reads under a lease.
	Leases bool `json:"leases"`
	// Log is the kind of the replicas' logs, as in cluster.toml; empty: the default.
	Log string `json:"log,omitempty"`
	// Memory is the setting of that name in cluster.toml, such as "256MiB"; empty: the default.
	Memory string `json:"memory,omitempty"`
	// Regions adds latency between replicas and clients; nil: none.
	Regions *Regions `json:"regions,omitempty"`
	// Cuttable routes the links through proxies, so that faults can cut them.
	Cuttable bool `json:"cuttable,omitempty"`
	// Together runs processes that each have a replica of every group, as on separate machines. Otherwise each
	// replica has its own process, so that a fault or a region can apply to a single replica.
	Together bool `json:"together,omitempty"`
	// TLS encrypts all connections.
	TLS bool `json:"tls,omitempty"`
	// Ranged places keys by range, and splits this many keys evenly among the shards; 0 places them by hash. A ranged
	// cluster suits one run whose Options.Names equals Ranged and whose Prefix is RangedPrefix.
	Ranged int `json:"ranged,omitempty"`
	// HashTags places keys by their hash tags, unless Ranged is set.
	HashTags bool `json:"hash_tags,omitempty"`
}

// RangedPrefix is the key prefix in a cluster with range placement.
const RangedPrefix = "bench/ranged"

// Validate reports whether the options describe a valid cluster.
func (o OwnOptions) Validate() error {
	_, err := o.layout(&unboundNetwork{}, "bench")
	return err
}

// layout allocates the cluster's addresses on a network. A nil network is TCP.
func (o OwnOptions) layout(network config.Listener, directory string) (*cluster.Layout, error) {
	replicas := cmp.Or(o.Replicas, defaultReplicas)
	if replicas < 1 || replicas > replicasMax {
		return nil, fmt.Errorf("%w: %d replicas, need 1 to %d", ErrOptions, replicas, replicasMax)
	}
	if o.Regions != nil && len(o.Regions.Replicas) != replicas {
		return nil, fmt.Errorf("%w: the regions place %d replicas, but each group has %d",
			ErrOptions, len(o.Regions.Replicas), replicas)
	}
	layout, err := config.LayoutOn(network, directory, replicas, o.Shards, replicas)
	if err != nil {
		return nil, err
	}
	layout.Backend, layout.Log, layout.Leases = o.Backend, o.Log, &o.Leases
	if o.Memory != "" {
		if err := layout.Memory.UnmarshalTOML(o.Memory); err != nil {
			return nil, fmt.Errorf("%w: memory: %w", ErrOptions, err)
		}
	}
	layout.TLS = o.TLS
	if o.Together {
		layout.ShareNodes()
	}
	if o.HashTags {
		layout.Placement = cluster.PlacementHashTag
	}
	if o.Ranged > 0 {
		layout.Placement = cluster.PlacementRange
		for i := 1; i < o.Shards; i++ {
			layout.Splits = append(layout.Splits, oidOf(RangedPrefix, o.Ranged*i/o.Shards))
		}
	}
	return layout, layout.Validate()
}

// Cluster is a temporary cluster of local processes for benchmarks.
type Cluster struct {
	Target
	cluster   *process.Cluster
	network   *network // nil: no proxies
	processes nodeProcesses
	killed    []process.Node
	directory string
}

// StartCluster starts a coordinator and the shards from a viewline binary. Close stops them and removes their
// temporary directory.
func StartCluster(ctx context.Context, binary string, options OwnOptions) (*Cluster, error) {
	directory, err := os.MkdirTemp("", "viewline-bench-")
	if err != nil {
		return nil, fmt.Errorf("bench: %w", err)
	}
	return startIn(ctx, binary, directory, options)
}

// StartClusterIn is StartCluster in the given directory. It first removes the directory, which may be left over from a
// process that was killed before Close.
func StartClusterIn(ctx context.Context, binary, directory string, options OwnOptions) (*Cluster, error) {
	err := os.RemoveAll(directory)
	if err == nil {
		err = os.Mkdir(directory, 0o700)
	}
	if err != nil {
		return nil, fmt.Errorf("bench: %w", err)
	}
	return startIn(ctx, binary, directory, options)
}

func startIn(ctx context.Context, binary, directory string, options OwnOptions) (*Cluster, error) {
	c := &Cluster{directory: directory}
	if err := c.start(ctx, binary, options); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	access := clerk.Options{Coordinators: c.cluster.Coordinators(), Identity: c.cluster.Identity()}
	if c.network != nil {
		access.DialOptions = c.network.dialOptions()
	}
	c.Target = TargetOf(access, nil)
	c.Meter = func(ctx context.Context) (Cost, error) { return MeterOf(c.cluster.Survey(ctx)) }
	c.Inflict, c.Repair, c.Memory = c.inject, c.repair, c.processes.residentBytes
	c.cpuTime = c.processes.cpuTime
	if options.allowsRejoin() {
		c.rejoin = c.measureRejoin
	}
	return c, nil
}

func (c *Cluster) start(ctx context.Context, binary string, options OwnOptions) error {
	layout, err := options.layout(nil, c.directory)
	if err != nil {
		return err
	}
	c.processes.together = options.Together
	processes := process.Options{Binary: binary, Layout: layout, Launch: c.launch}
	if options.Regions != nil || options.Cuttable {
		if c.network, err = newNetwork(layout, options.Regions); err != nil {
			return err
		}
	}
	if c.cluster, err = process.Start(ctx, processes); err == nil && options.Regions != nil && options.Regions.Primaries != "" {
		err = c.movePrimaries(ctx, options.Regions.primaryReplica())
	}
	return err
}

// Coordinators returns the addresses of the coordinator's replicas.
func (c *Cluster) Coordinators() []string { return c.cluster.Coordinators() }

// launch starts the process of a node.
func (c *Cluster) launch(node process.Node, command *exec.Cmd) error {
	if c.network != nil {
		command.Args = append(command.Args, c.network.peerFlags(node)...)
	}
	if err := command.Start(); err != nil {
		return err
	}
	c.processes.add(node, command)
	return nil
}

// movePrimaries makes the given replica the primary of every group.
func (c *Cluster) movePrimaries(ctx context.Context, replica uint32) error {
	for _, group := range c.cluster.Groups() {
		primary, err := c.cluster.Primary(ctx, group.ID)
		if err == nil && primary.Replica != replica {
			_, err = operator.Transfer(ctx, group, replica, c.cluster.Dial()...)
		}
		if err != nil {
			return fmt.Errorf("bench: transfer the primary role to replica %d of group %d: %w", replica, group.ID, err)
		}
	}
	return nil
}

// inject injects a fault, and returns it with the number of the affected replica.
func (c *Cluster) inject(ctx context.Context, fault Fault) (Fault, error) {
	node := process.Node{Group: fault.Group, Replica: fault.Replica}
	if needsReplica(fault.Action) && fault.Replica == 0 {
		primary, err := c.cluster.Primary(ctx, fault.Group)
		if err != nil {
			return fault, err
		}
		node, fault.Replica = primary, primary.Replica
	}
	switch fault.Action {
	case kill:
		if slices.Contains(c.killed, node) { // an earlier fault killed it, perhaps as the primary
			return fault, nil
		}
		c.killed = append(c.killed, node)
		return fault, c.cluster.Kill(node)
	case restart:
		return fault, c.restart(func(node process.Node) bool { return node.Group == fault.Group })
	case cut:
		if c.network == nil {
			return fault, fmt.Errorf("%w: links can only be cut in a cluster that was started Cuttable", ErrOptions)
		}
		c.network.isolate(node)
		return fault, nil
	case heal:
		if c.network != nil { // otherwise no link can have been cut
			c.network.heal(fault.Group)
		}
		return fault, nil
	default:
		return fault, c.transfer(ctx, fault.Group)
	}
}

// restart starts the killed replicas that match.
func (c *Cluster) restart(matches func(process.Node) bool) (err error) {
	c.killed = slices.DeleteFunc(c.killed, func(node process.Node) bool {
		if !matches(node) {
			return false
		}
		failure := c.cluster.Restart(node)
		err = errors.Join(err, failure)
		return failure == nil
	})
	return err
}

func (c *Cluster) transfer(ctx context.Context, group uint32) error {
	for _, of := range c.cluster.Groups() {
		if of.ID == group {
			_, err := operator.Transfer(ctx, of, 0, c.cluster.Dial()...)
			return err
		}
	}
	return fmt.Errorf("%w: there is no group %d", ErrOptions, group)
}

// repair undoes all faults, and waits until the cluster is healthy.
func (c *Cluster) repair(ctx context.Context) error {
	if err := c.restart(func(process.Node) bool { return true }); err != nil {
		return err
	}
	if c.network != nil {
		for _, group := range c.cluster.Groups() {
			c.network.heal(group.ID)
		}
	}
	limited, cancel := context.WithTimeout(ctx, healTimeout)
	defer cancel()
	return c.cluster.AwaitHealthy(limited)
}

// Close stops the processes and removes their directories.
func (c *Cluster) Close() error {
	var err error
	if c.cluster != nil {
		err = c.cluster.Close()
	}
	if c.network != nil {
		err = errors.Join(err, c.network.Close())
	}
	return errors.Join(err, os.RemoveAll(c.directory))
}
