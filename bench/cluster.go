package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/process"
	"github.com/viewline/viewline/internal/operator"
)

// ownReplicas is how many replicas each group has in a cluster that StartOwn starts.
const ownReplicas = 3

// healTimeout bounds how long a cluster may take until it is whole again after the faults of a run.
const healTimeout = time.Minute

// OwnOptions describe the cluster that StartOwn starts.
type OwnOptions struct {
	Shards int `json:"shards"`
	// Backend replicates every group: vr (the default) or raft.
	Backend string `json:"backend,omitempty"`
	// Leases: the primaries use leases for reads, if the backend has them.
	Leases bool `json:"leases"`
	// Log is the kind of the replicas' logs, as in cluster.toml; empty: the default.
	Log string `json:"log,omitempty"`
	// Regions delays what replicas and clients send each other; nil: nothing is delayed.
	Regions *Regions `json:"regions,omitempty"`
	// Cuttable allows the faults that cut links.
	Cuttable bool `json:"cuttable,omitempty"`
	// Together: three processes, each with a replica of every group, as on three machines; otherwise one process for each
	// replica, so that faults and regions are those of a single one.
	Together bool `json:"together,omitempty"`
	// TLS encrypts all connections.
	TLS bool `json:"tls,omitempty"`
	// Ranged: the objects are placed by range, and each shard has an equal part of so many names; 0: they are placed by their hash.
	// Such a cluster is for one run with that many Options.Names, whose Prefix is RangedPrefix.
	Ranged int `json:"ranged,omitempty"`
}

// RangedPrefix begins the names in a cluster that places them by range.
const RangedPrefix = "bench/ranged"

// Validate returns an error if there can be no such cluster.
func (o OwnOptions) Validate() error {
	_, err := o.layout("bench")
	return err
}

func (o OwnOptions) layout(directory string) (*cluster.Layout, error) {
	layout, err := cluster.LocalLayout(directory, ownReplicas, o.Shards, ownReplicas)
	if err != nil {
		return nil, err
	}
	layout.Backend, layout.Log = o.Backend, o.Log
	if !o.Leases {
		layout.Leases = &o.Leases
	}
	layout.TLS = o.TLS
	if o.Together {
		layout.ShareNodes()
	}
	if o.Ranged > 0 {
		layout.Placement = cluster.PlacementRange
		for i := 1; i < o.Shards; i++ {
			layout.Splits = append(layout.Splits, oidOf(RangedPrefix, o.Ranged*i/o.Shards))
		}
	}
	return layout, layout.Validate()
}

// Own is a cluster of processes for measurements only, in a temporary directory.
type Own struct {
	Target
	cluster   *process.Cluster
	network   *network // nil: the links are left alone
	killed    []process.Node
	directory string
}

// StartOwn starts three coordinators and a number of shards, with three replicas each, from a viewline binary. Close
// ends them and removes the directory.
func StartOwn(ctx context.Context, binary string, options OwnOptions) (*Own, error) {
	directory, err := os.MkdirTemp("", "viewline-bench-")
	if err != nil {
		return nil, fmt.Errorf("bench: %w", err)
	}
	return startIn(ctx, binary, directory, options)
}

// StartOwnIn is StartOwn in a directory with this name. What it has is removed first: the rest of a process that was killed before
// Close.
func StartOwnIn(ctx context.Context, binary, directory string, options OwnOptions) (*Own, error) {
	err := os.RemoveAll(directory)
	if err == nil {
		err = os.Mkdir(directory, 0o700)
	}
	if err != nil {
		return nil, fmt.Errorf("bench: %w", err)
	}
	return startIn(ctx, binary, directory, options)
}

func startIn(ctx context.Context, binary, directory string, options OwnOptions) (*Own, error) {
	own := &Own{directory: directory}
	if err := own.start(ctx, binary, options); err != nil {
		return nil, errors.Join(err, own.Close())
	}
	access := clerk.Options{Coordinators: own.cluster.Coordinators(), Identity: own.cluster.Identity()}
	if own.network != nil {
		access.DialOptions = own.network.dialOptions()
	}
	own.Target = TargetOf(access, nil)
	own.Meter = func(ctx context.Context) (Cost, error) { return MeterOf(own.cluster.Survey(ctx)) }
	own.Inflict, own.Repair = own.inflict, own.repair
	return own, nil
}

func (o *Own) start(ctx context.Context, binary string, options OwnOptions) error {
	layout, err := options.layout(o.directory)
	if err != nil {
		return err
	}
	processes := process.Options{Binary: binary, Layout: layout}
	if options.Regions != nil || options.Cuttable {
		if o.network, err = newNetwork(layout, options.Regions); err != nil {
			return err
		}
		processes.Launch = o.network.launch
	}
	if o.cluster, err = process.Start(ctx, processes); err == nil && options.Regions != nil && options.Regions.Primaries != "" {
		err = o.gatherPrimaries(ctx, options.Regions.leader())
	}
	return err
}

// gatherPrimaries makes the same replica of every group its primary.
func (o *Own) gatherPrimaries(ctx context.Context, replica uint32) error {
	for _, group := range o.cluster.Groups() {
		primary, err := o.cluster.Primary(ctx, group.ID)
		if err == nil && primary.Replica != replica {
			_, err = operator.Transfer(ctx, group, replica, o.cluster.Dial()...)
		}
		if err != nil {
			return fmt.Errorf("bench: to make replica %d of group %d its primary: %w", replica, group.ID, err)
		}
	}
	return nil
}

// inflict executes a fault. It returns the fault with the replica that it met.
func (o *Own) inflict(ctx context.Context, fault Fault) (Fault, error) {
	node := process.Node{Group: fault.Group, Replica: fault.Replica}
	if needsReplica(fault.Action) && fault.Replica == 0 {
		primary, err := o.cluster.Primary(ctx, fault.Group)
		if err != nil {
			return fault, err
		}
		node, fault.Replica = primary, primary.Replica
	}
	switch fault.Action {
	case kill:
		if slices.Contains(o.killed, node) { // by an earlier fault, which may have met it as the primary
			return fault, nil
		}
		o.killed = append(o.killed, node)
		return fault, o.cluster.Kill(node)
	case restart:
		return fault, o.restart(func(node process.Node) bool { return node.Group == fault.Group })
	case cut:
		if o.network == nil {
			return fault, fmt.Errorf("%w: links can only be cut in a cluster that was started Cuttable", ErrOptions)
		}
		o.network.isolate(node)
		return fault, nil
	case heal:
		if o.network != nil { // otherwise no link can have been cut
			o.network.heal(fault.Group)
		}
		return fault, nil
	default:
		return fault, o.transfer(ctx, fault.Group)
	}
}

// restart starts the killed replicas that match.
func (o *Own) restart(matches func(process.Node) bool) (err error) {
	o.killed = slices.DeleteFunc(o.killed, func(node process.Node) bool {
		if !matches(node) {
			return false
		}
		failure := o.cluster.Restart(node)
		err = errors.Join(err, failure)
		return failure == nil
	})
	return err
}

func (o *Own) transfer(ctx context.Context, group uint32) error {
	for _, of := range o.cluster.Groups() {
		if of.ID == group {
			_, err := operator.Transfer(ctx, of, 0, o.cluster.Dial()...)
			return err
		}
	}
	return fmt.Errorf("%w: there is no group %d", ErrOptions, group)
}

// repair ends all faults, and waits until the cluster is whole.
func (o *Own) repair(ctx context.Context) error {
	if err := o.restart(func(process.Node) bool { return true }); err != nil {
		return err
	}
	if o.network != nil {
		for _, group := range o.cluster.Groups() {
			o.network.heal(group.ID)
		}
	}
	limited, cancel := context.WithTimeout(ctx, healTimeout)
	defer cancel()
	return o.cluster.AwaitWhole(limited)
}

// Close ends the processes and removes their directories.
func (o *Own) Close() error {
	var err error
	if o.cluster != nil {
		err = o.cluster.Close()
	}
	if o.network != nil {
		err = errors.Join(err, o.network.Close())
	}
	return errors.Join(err, os.RemoveAll(o.directory))
}
