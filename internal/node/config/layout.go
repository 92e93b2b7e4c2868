package config

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/node/backend"
)

// Limits of a layout.
const (
	ReplicasMax = 7
	ShardsMax   = 1024

	// addressBytesMax is the longest address that the shard map and both backends accept.
	addressBytesMax = 255
)

// Layout describes a whole cluster. It is the file that `viewline init` reads.
type Layout struct {
	// Directory is where init creates one directory for each node, relative to the layout's file.
	Directory string `toml:"directory"`
	// Placement selects how keys are assigned to shards: PlacementHash (the default), PlacementHashTag or PlacementRange.
	// Placement, Splits and Pins describe a new cluster, and cannot be changed here later.
	Placement string `toml:"placement,omitempty"`
	// Splits are the boundaries between the shards' key ranges, in byte order, for PlacementRange. The first shard has the keys
	// below the smallest split, and each further shard starts at a split. N shards need N-1 splits.
	Splits []string `toml:"splits,omitempty"`
	// Backend is the replication backend of every group that does not name another: BackendVR (the default) or
	// BackendRaft. It cannot be changed later.
	Backend string `toml:"backend,omitempty"`
	// CoordinatorBackend is the backend of the coordinator's group. If empty, it is Backend.
	CoordinatorBackend string `toml:"coordinator_backend,omitempty"`
	// Durability says which failures an acknowledged write survives: sync (the default: a write is on the disks of a
	// majority before it is acknowledged), async or memory; see vr.Durability. async and memory need groups of at
	// least 3 replicas. Raft groups do not support async.
	Durability string `toml:"durability,omitempty"`
	// Leases lets a primary serve reads without a quorum round while a majority has promised not to elect another
	// primary. Such a read can be stale if a machine's clock stops; see package vr. nil means false.
	Leases *bool `toml:"leases,omitempty"`
	// Log is the format of the replicas' logs: bbolt or wal; see storage.Log. init creates the directories with it, and it
	// cannot be changed later. By default new groups have wal.
	Log string `toml:"log,omitempty"`
	// SessionsMax limits the concurrent client streams of a node; 0 means 4,096. Each client uses one stream.
	SessionsMax int `toml:"sessions_max,omitzero"`
	// Memory limits the memory of each shard replica; see NodeConfig. ReadLayout defaults it to MemoryAuto.
	Memory Size `toml:"memory,omitzero"`
	// History is how long shards keep old versions; see NodeConfig. For a new cluster, 0 means HistoryAuto.
	History  time.Duration `toml:"history,omitzero"`
	Timeouts Timeouts      `toml:"timeouts,omitempty"`

	// TLS makes init create certificates for the cluster. It is not a key of the file.
	TLS bool `toml:"-"`

	Coordinator []Member      `toml:"coordinator"`
	Shards      []ShardLayout `toml:"shard"`
	// Pins assign individual keys to shards, overriding Placement. The limit is placement.PinsMax.
	Pins []Pin `toml:"pin,omitempty"`
	// ForRestore makes the cluster serve only `viewline restore` until a restore has finished. It is not a key of the file.
	ForRestore bool `toml:"-"`
	// Managed sets NodeConfig.Managed. It is not a key of the file.
	Managed bool `toml:"-"`
}

// Member is one replica of a group.
type Member struct {
	// Replica is the member's id in the group, starting at 1. Ids are never reused.
	Replica uint32 `toml:"replica"`
	// Address is the HOST:PORT at which the replica listens and is reached. Replicas of different groups that share an address
	// run in one process.
	Address string `toml:"address"`
	// Witness makes the replica a witness, which votes and stores the log entries that the others may need, but has no state
	// machine and is never primary; see vr.Options. A group may have one witness, beside one to three other replicas.
	Witness bool `toml:"witness,omitempty"`
}

// ShardLayout describes one shard.
type ShardLayout struct {
	ID uint32 `toml:"id"`
	// Backend is the shard's replication backend. If empty, it is the layout's Backend.
	Backend  string   `toml:"backend,omitempty"`
	Replicas []Member `toml:"replica"`
}

// The names of the backends in configuration files. A group cannot change its backend.
const (
	BackendVR   = backend.VR
	BackendRaft = backend.Raft
)

// ErrConfig matches every error about a configuration file.
var ErrConfig = backend.ErrConfig

// ReadLayout reads and validates a layout file. Unknown keys are errors.
func ReadLayout(path string) (*Layout, error) {
	file := struct {
		Layout
		History historyValue `toml:"history"` // as in nodeFile
	}{Layout: Layout{Memory: MemoryAuto}}
	if err := decodeFile(path, &file); err != nil {
		return nil, err
	}
	layout := &file.Layout
	layout.History = time.Duration(file.History)
	layout.normalize()
	SetDefaults(layout)
	if !filepath.IsAbs(layout.Directory) {
		layout.Directory = filepath.Join(filepath.Dir(path), layout.Directory)
	}
	return layout, withPath(path, layout.Validate())
}

// normalize makes keywords case-insensitive, and trims keywords and addresses.
func (l *Layout) normalize() {
	NormalizeKeywords(&l.Placement, &l.Backend, &l.CoordinatorBackend, &l.Durability, &l.Log)
	trimAddresses(l.Coordinator)
	for i := range l.Shards {
		NormalizeKeywords(&l.Shards[i].Backend)
		trimAddresses(l.Shards[i].Replicas)
	}
}

// SetDefaults fills in the unset fields of a layout.
func SetDefaults(l *Layout) {
	for _, field := range []struct {
		value    *string
		standard string
	}{{&l.Directory, "viewline-data"}, {&l.Placement, PlacementHash}, {&l.Backend, BackendVR}, {&l.Durability, "sync"}} {
		if *field.value == "" {
			*field.value = field.standard
		}
	}
}

// Validate returns an error for the first invalid field, or nil.
func (l *Layout) Validate() error {
	if err := validatePlacement(l.Placement); err != nil {
		return err
	}
	if _, err := backend.Lookup(l.Backend); err != nil {
		return err
	}
	if err := validateSettings(l.Timeouts, l.SessionsMax, l.Memory, l.History); err != nil {
		return err
	}
	if err := checkShardCount(len(l.Shards)); err != nil {
		return err
	}
	if err := l.group(CoordinatorGroup, l.CoordinatorBackend, l.Coordinator).validate(); err != nil {
		return err
	}
	for i, shard := range l.Shards {
		if shard.ID == 0 || i > 0 && l.Shards[i-1].ID >= shard.ID {
			return fmt.Errorf("%w: shard ids must be positive and ascending, and %d is not", ErrConfig, shard.ID)
		}
		if err := l.group(shard.ID, shard.Backend, shard.Replicas).validate(); err != nil {
			return err
		}
	}
	_, _, err := buildPlan(l.Placement, l.Splits, l.Pins, l.Shards)
	return err
}

func checkShardCount(count int) error {
	if count < 1 || count > ShardsMax {
		return fmt.Errorf("%w: %d shards, need 1 to %d", ErrConfig, count, ShardsMax)
	}
	return nil
}

// group returns the configuration of one group.
func (l *Layout) group(id uint32, backend string, members []Member) *groupConfig {
	return &groupConfig{
		name: groupname.Label(id), backend: cmp.Or(backend, l.Backend), durability: l.Durability, log: l.Log, members: members,
		growing: l.Managed,
	}
}

// NodeConfigs returns the node.toml of every replica of a new cluster with the given id, the coordinator's first.
func NodeConfigs(l *Layout, id string) []*NodeConfig {
	var configs []*NodeConfig
	add := func(group uint32, backend string, members []Member) {
		for _, member := range members {
			cfg := &NodeConfig{
				Cluster: id, Group: group, Replica: member.Replica, Listen: member.Address, Data: DataDirectory, Placement: l.Placement,
				Backend: cmp.Or(backend, l.Backend), Durability: l.Durability, Log: l.Log, Members: members, Coordinators: l.Coordinator,
				SessionsMax: l.SessionsMax, Timeouts: l.Timeouts, Managed: l.Managed,
			}
			SetLeases(cfg, l.Leases != nil && *l.Leases)
			if l.TLS {
				cfg.TLS = &TLS{Directory: filepath.Join("..", NodesDirectory, CertificateDirectory(member.Address)), Administrators: []string{FirstUser}}
			}
			if group == CoordinatorGroup {
				cfg.Shards = withoutBackends(l.Shards)
				cfg.Splits, cfg.Pins = slices.Sorted(slices.Values(l.Splits)), sortedPins(l.Pins)
			} else {
				cfg.Memory, cfg.History = l.Memory, l.History
			}
			configs = append(configs, cfg)
		}
	}
	add(CoordinatorGroup, l.CoordinatorBackend, l.Coordinator)
	for _, shard := range l.Shards {
		add(shard.ID, shard.Backend, shard.Replicas)
	}
	return configs
}

// withoutBackends returns a copy of shards without their backends, which the coordinator does not need.
func withoutBackends(shards []ShardLayout) []ShardLayout {
	shards = slices.Clone(shards)
	for i := range shards {
		shards[i].Backend = ""
	}
	return shards
}

// Groups returns all groups of the layout, the coordinator's first.
func (l *Layout) Groups() []Group {
	members := func(members []Member) []GroupMember {
		result := make([]GroupMember, len(members))
		for i, member := range members {
			result[i] = GroupMember{Replica: member.Replica, Address: member.Address, Witness: member.Witness}
		}
		return result
	}
	groups := []Group{{ID: CoordinatorGroup, Members: members(l.Coordinator)}}
	for _, shard := range l.Shards {
		groups = append(groups, Group{ID: shard.ID, Members: members(shard.Replicas)})
	}
	return groups
}

// MarkWitnesses makes the last replica of every group its witness. A group with a single replica cannot have one
// and stays unchanged.
func (l *Layout) MarkWitnesses() {
	mark := func(members []Member) {
		if len(members) > 1 {
			members[len(members)-1].Witness = true
		}
	}
	mark(l.Coordinator)
	for _, shard := range l.Shards {
		mark(shard.Replicas)
	}
}

// ShareNodes places replica n of every group on one node, so that one process runs them all. The node takes its address from
// the first group that has a replica n, starting with the coordinator.
func (l *Layout) ShareNodes() {
	nodes := map[uint32]string{}
	share := func(members []Member) {
		for i := range members {
			member := &members[i]
			if address, known := nodes[member.Replica]; known {
				member.Address = address
			}
			nodes[member.Replica] = member.Address
		}
	}
	share(l.Coordinator)
	for _, shard := range l.Shards {
		share(shard.Replicas)
	}
}

// CertificateDirectory returns the name of the identity directory of the node at an address.
func CertificateDirectory(address string) string {
	return strings.NewReplacer("[", "", "]", "", ":", "_").Replace(address)
}

// FirstUser is the administrator that init creates for a cluster with TLS.
const FirstUser = "admin"

// Names of the entries that init creates in a node's directory.
const (
	// NodeFile is the name of the configuration file in each node's directory.
	NodeFile      = "node.toml"
	DataDirectory = "data"
)

// NodesDirectory holds the nodes' identity directories, inside the cluster's directory.
const NodesDirectory = "nodes"
