package cluster

import (
	"context"
	"time"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/server"
)

// The names of the backends in configuration files. A group cannot change its backend.
const (
	// BackendVR is Viewstamped Replication, the default: package replication/vr.
	BackendVR = config.BackendVR
	// BackendRaft is hashicorp/raft: package replication/raft.
	BackendRaft = config.BackendRaft
)

// The values of Layout.Placement.
const (
	// PlacementHash distributes keys evenly by their hash. It is the default.
	PlacementHash = config.PlacementHash
	// PlacementHashTag is like PlacementHash, but hashes only the part of a key between its first '{' and the next '}',
	// if that is not empty. Keys with the same tag are on one shard.
	PlacementHashTag = config.PlacementHashTag
	// PlacementRange assigns each shard the keys between two of Layout.Splits.
	PlacementRange = config.PlacementRange
)

// MemoryAuto is a value of Layout.Memory and NodeConfig.Memory. It divides half of a process's memory among its shards.
const MemoryAuto = config.MemoryAuto

// HistoryAuto is a value of Layout.History and NodeConfig.History, and the default of a new cluster. Shards keep old
// versions for two minutes, and for up to a day while that is cheap.
const HistoryAuto = config.HistoryAuto

// Limits of a layout.
const (
	ReplicasMax = config.ReplicasMax
	ShardsMax   = config.ShardsMax
)

// CoordinatorGroup is the id of the coordinator's group.
const CoordinatorGroup = config.CoordinatorGroup

// NodeFile is the name of the configuration file in each node's directory.
const NodeFile = config.NodeFile

var (
	// ErrBackend means that a data directory was created for a different backend than the one in its node's file.
	ErrBackend = provision.ErrBackend
	// ErrConfig matches every error about a configuration file.
	ErrConfig = config.ErrConfig
	// ErrDataMissing means that a replica's data directory is missing in a cluster that was set up before.
	ErrDataMissing = provision.ErrDataMissing
	// ErrForce means that there are too few directories, or that they do not belong to one group.
	ErrForce = provision.ErrForce
	// ErrForceBackend means that the group's backend cannot continue from the surviving data.
	ErrForceBackend = provision.ErrForceBackend
	// ErrJoin means that Join created no directory. The message says why, and what to do.
	ErrJoin = provision.ErrJoin
	// ErrLayoutChanged means that the cluster already exists and was set up from a different layout.
	ErrLayoutChanged = provision.ErrLayoutChanged
)

type (
	// Layout describes a whole cluster. It is the file that `viewline init` reads.
	Layout = config.Layout
	// ShardLayout describes one shard of a Layout.
	ShardLayout = config.ShardLayout
	// Member is one replica of a group in a Layout or NodeConfig: its id, its Address, and whether it is a Witness.
	Member = config.Member
	// Pin assigns one key to a shard, overriding the placement method of a Layout.
	Pin = config.Pin
	// Timeouts control failure detection within a group.
	Timeouts = config.Timeouts
	// Size is a number of bytes. In a file it is a number with a unit, such as "2GiB", or 0; or "auto".
	Size = config.Size
	// NodeConfig is the configuration file of one replica and its node. `viewline init` writes it.
	NodeConfig = config.NodeConfig
	// NodeOptions are the options of a node that are not in its configuration file. The zero value is valid.
	NodeOptions = server.NodeOptions
	// Network replaces TCP, for tests. It has the methods Listen(address) and Dial(ctx, from, to).
	Network = server.Network
	// Tuning holds the timeouts and sizes that tests and experiments change, such as ViewChangeTimeoutMin, CheckpointEvery and
	// InDoubtAge. A zero field selects the default.
	Tuning = server.Tuning
	// RunningNode is one running node with its replicas. StartNode returns one; Drain or Close stops it.
	RunningNode = server.RunningNode
	// InitResult is the result of Initialise.
	InitResult = provision.InitResult
	// JoinOptions describe the new replica for which Join creates a directory. Groups, Group and Address are required.
	JoinOptions = provision.JoinOptions
	// JoinResult describes the directory of a new replica.
	JoinResult = provision.JoinResult
	// ForcePlan is the plan for restarting a group that has lost data on more than a minority of its replicas.
	ForcePlan = provision.ForcePlan
	// ForcedReplica describes the content of one directory of a ForcePlan.
	ForcedReplica = provision.ForcedReplica
)

// Group is a replica group: its ID (0 for the coordinator) and its Members, ascending.
type Group = operator.Group

// GroupMember is a replica of a Group, with the Address of its node.
type GroupMember = operator.Member

// ReadLayout reads and validates a layout file. Unknown keys are errors.
func ReadLayout(path string) (*Layout, error) { return config.ReadLayout(path) }

// LocalLayout returns the layout of a cluster on free loopback ports. Other local clusters avoid them for five minutes.
func LocalLayout(directory string, coordinators, shards, replicas int) (layout *Layout, err error) {
	return config.LocalLayout(directory, coordinators, shards, replicas)
}

// FreeAddress returns a free loopback address for another node of a local cluster. It is chosen as in LocalLayout.
func FreeAddress() (string, error) { return config.FreeAddress() }

// Initialise creates a cluster's id and one directory for each node. Running it again with the same layout changes nothing. If a run was
// interrupted, the next run completes it.
func Initialise(layout *Layout) (*InitResult, error) { return provision.Initialise(layout) }

// Join fetches a group's configuration from a running cluster, and creates the directory of a new replica.
func Join(ctx context.Context, options JoinOptions) (*JoinResult, error) {
	return provision.Join(ctx, options)
}

// PlanForce examines the directories of a group's nodes, given as directories or node files. All nodes must be stopped.
func PlanForce(paths []string) (*ForcePlan, error) { return provision.PlanForce(paths) }

// ReadNodeConfig reads and validates a node's configuration file. Unknown keys are errors.
func ReadNodeConfig(path string) (*NodeConfig, error) { return config.ReadNodeConfig(path) }

// NodeName returns the name of a replica's directory, such as coordinator-1 or shard-2-3.
func NodeName(group, replica uint32) string { return config.NodeName(group, replica) }

// StartNode opens a node's data directory and starts serving.
func StartNode(config *NodeConfig, options NodeOptions) (*RunningNode, error) {
	return server.StartNode(config, options)
}

// Run runs a node until ctx ends, and then drains it for at most the duration drain. The replica stops when its disk
// fails or is full, and is reopened once the disk works.
func Run(ctx context.Context, config *NodeConfig, options NodeOptions, drain time.Duration) error {
	return server.Run(ctx, config, options, drain)
}
