package cluster

import (
	"context"
	"time"

	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/server"
)

// The names of the backends in configuration files. A group cannot change its backend.
const (
	// BackendVR is Viewstamped Replication, the default: package replication/vr.
	BackendVR = server.BackendVR
	// BackendRaft is hashicorp/raft: package replication/raft.
	BackendRaft = server.BackendRaft
)

// The values of Layout.Placement.
const (
	// PlacementHash gives every shard an equal part of all hashes. It is the default.
	PlacementHash = server.PlacementHash
	// PlacementRange gives every shard the names between two of Layout.Splits.
	PlacementRange = server.PlacementRange
)

// MemoryAuto as Layout.Memory or NodeConfig.Memory: the shards of a process share half of its memory.
const MemoryAuto = server.MemoryAuto

// Limits of a layout.
const (
	ReplicasMax = server.ReplicasMax
	ShardsMax   = server.ShardsMax
)

// CoordinatorGroup is the id of the coordinator's group.
const CoordinatorGroup = server.CoordinatorGroup

// NodeFile is the name of the configuration file in each node's directory.
const NodeFile = server.NodeFile

var (
	// ErrBackend means that a data directory was created for a different backend than the one in its node's file.
	ErrBackend = server.ErrBackend
	// ErrConfig matches every error about a configuration file.
	ErrConfig = server.ErrConfig
	// ErrDataMissing means that a replica's data directory is missing in a cluster that was set up before.
	ErrDataMissing = server.ErrDataMissing
	// ErrForce means that there are too few directories, or that they do not belong to one group.
	ErrForce = server.ErrForce
	// ErrForceBackend means that the group's backend cannot continue from the data of a minority.
	ErrForceBackend = server.ErrForceBackend
	// ErrJoin means that no directory was created for a new replica. The text says why, and what to do.
	ErrJoin = server.ErrJoin
	// ErrLayoutChanged means that the cluster already exists and was set up from a different layout.
	ErrLayoutChanged = server.ErrLayoutChanged
)

type (
	// Layout describes a whole cluster. It is the file that `viewline init` reads.
	Layout = server.Layout
	// ShardLayout describes one shard of a Layout.
	ShardLayout = server.ShardLayout
	// Member is one replica of a group in a Layout or NodeConfig: its id, its Address, and whether it is a Witness.
	Member = server.Member
	// Pin places one object of a Layout on a shard, whatever the placement of the others.
	Pin = server.Pin
	// Timeouts say how long the replicas of a group wait for each other.
	Timeouts = server.Timeouts
	// Size is a number of bytes. In a file it is a number with a unit, such as "2GiB", or 0; or "auto".
	Size = server.Size
	// NodeConfig is the configuration file of one replica and its node. `viewline init` writes it.
	NodeConfig = server.NodeConfig
	// NodeOptions are the options of a node that are not in its configuration file. The zero value is valid.
	NodeOptions = server.NodeOptions
	// Network replaces TCP, for tests. It has the methods Listen(address) and Dial(ctx, from, to).
	Network = server.Network
	// Tuning holds the times and sizes that tests and experiments change, such as ViewChangeTimeoutMin, CheckpointEvery and
	// InDoubtAge. Zero means the default.
	Tuning = server.Tuning
	// RunningNode is one running node with its replicas. StartNode returns one; Drain or Close stops it.
	RunningNode = server.RunningNode
	// Initialised is the result of Initialise.
	Initialised = server.Initialised
	// JoinOptions describe the new replica for which Join creates a directory. Groups, Group and Address are required.
	JoinOptions = server.JoinOptions
	// Joined describes the directory of a new replica.
	Joined = server.Joined
	// Forcing is the plan for restarting a group that has lost data on more than a minority of its replicas.
	Forcing = server.Forcing
	// ForcedReplica describes the content of one directory of a Forcing.
	ForcedReplica = server.ForcedReplica
)

// Group is a replica group: its ID (0 for the coordinator) and its Members, ascending.
type Group = operator.Group

// GroupMember is a replica of a Group, with the Address of its node.
type GroupMember = operator.Member

// ReadLayout reads and validates a layout file. Unknown keys are errors.
func ReadLayout(path string) (*Layout, error) { return server.ReadLayout(path) }

// LocalLayout returns the layout of a cluster on free loopback ports. Other local clusters avoid them for five minutes.
func LocalLayout(directory string, coordinators, shards, replicas int) (layout *Layout, err error) {
	return server.LocalLayout(directory, coordinators, shards, replicas)
}

// FreeAddress returns a free loopback address for another node of a local cluster. It is chosen as in LocalLayout.
func FreeAddress() (string, error) { return server.FreeAddress() }

// Initialise creates a cluster's id and one directory for each node. Running it again with the same layout changes nothing. If a run was
// interrupted, the next run completes it.
func Initialise(layout *Layout) (*Initialised, error) { return server.Initialise(layout) }

// Join asks a running cluster for the data that a new replica needs, and creates the directory of its node.
func Join(ctx context.Context, options JoinOptions) (*Joined, error) {
	return server.Join(ctx, options)
}

// PlanForce examines the directories of a group's nodes, given as directories or node files. All nodes must be stopped.
func PlanForce(paths []string) (*Forcing, error) { return server.PlanForce(paths) }

// ReadNodeConfig reads and validates a node's configuration file. Unknown keys are errors.
func ReadNodeConfig(path string) (*NodeConfig, error) { return server.ReadNodeConfig(path) }

// NodeName returns the name of a replica's directory, such as coordinator-1 or shard-2-3.
func NodeName(group, replica uint32) string { return server.NodeName(group, replica) }

// StartNode opens a node's data directory and serves. The error says what is wrong with the configuration, the directory or the network.
func StartNode(config *NodeConfig, options NodeOptions) (*RunningNode, error) {
	return server.StartNode(config, options)
}

// Run runs a node until ctx ends, and then drains it for at most the duration drain. While the disk is full the replica is stopped; it is
// opened again when there is space.
func Run(ctx context.Context, config *NodeConfig, options NodeOptions, drain time.Duration) error {
	return server.Run(ctx, config, options, drain)
}
