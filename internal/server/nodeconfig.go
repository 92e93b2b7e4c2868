package server

import (
	"encoding/hex"
	"fmt"
	"path/filepath"
	"time"

	"github.com/viewline/viewline/internal/node"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/shardserver"
)

// CoordinatorGroup is the id of the coordinator's group.
const CoordinatorGroup = 0

// incarnationMax is larger than every incarnation.
const incarnationMax = 1 << 62

// NodeConfig is the configuration file of one replica and its node. `viewline init` writes it.
type NodeConfig struct {
	// Cluster is the cluster's id, 32 hexadecimal digits.
	Cluster string `toml:"cluster"`
	// Group is 0 for a replica of the coordinator, otherwise the shard's number.
	Group   uint32 `toml:"group"`
	Replica uint32 `toml:"replica"`
	// Joining: the replica was added to an existing group. Members are then the replicas that it contacts first, and
	// Address is its own address. The field stays set after the replica has joined.
	Joining bool `toml:"joining,omitempty"`
	// Own is the address at which the group's members reach this replica. If empty, it is the replica's address in
	// Members.
	Own string `toml:"address,omitempty"`
	// Incarnation distinguishes this data directory from all others that were made for the same replica. 0 means 1,
	// the first incarnation, which only the initial members of a group have.
	Incarnation uint64 `toml:"incarnation,omitempty"`
	// Witness: the replica joins as a witness; see Member.Witness.
	Witness bool `toml:"witness,omitempty"`
	// Listen is the address on which the node listens. The default is the replica's own address in Members.
	Listen string `toml:"listen,omitempty"`
	// Admin is the loopback address on which the node serves /metrics and profiles over HTTP; port 0 means any free
	// port. If empty, it serves none.
	Admin string `toml:"admin,omitempty"`
	// Audit is a file for records of who changed users, members, primaries and formats, relative to this file. If empty, only the log has them.
	Audit string `toml:"audit,omitempty"`
	// Data is the replica's data directory, relative to this file.
	Data      string `toml:"data"`
	Placement string `toml:"placement"`
	// Splits and Pins are as in Layout. They are set where Shards is, except for a replica that joins.
	Splits []string `toml:"splits,omitempty"`
	// Backend is the group's replication backend: BackendVR or BackendRaft. It cannot be changed, and must be the
	// same on all nodes of a group.
	Backend    string `toml:"backend"`
	Durability string `toml:"durability"`
	// Leases is as in Layout; nil means true.
	Leases *bool `toml:"leases,omitempty"`
	// Log is the format of the log in the data directory, bbolt or wal. If empty, it is the format with which the
	// directory was created; any other format is refused.
	Log string `toml:"log,omitempty"`
	// SessionsMax and Timeouts are as in Layout. They may be changed here and take effect at the next start.
	SessionsMax int      `toml:"sessions_max,omitzero"`
	Timeouts    Timeouts `toml:"timeouts,omitempty"`
	// TLS says where the node's certificate is; nil: it speaks plaintext.
	TLS *TLS `toml:"tls,omitempty"`
	// Memory limits the memory for the shard's objects. While this replica is primary, it refuses writes above the limit that
	// make an object larger. 0 means no limit, and MemoryAuto a share of the process's memory. A coordinator has none.
	Memory Size `toml:"memory,omitzero"`
	// History is how long the shard keeps old versions, in memory, for watches and reads of the past; 0 means 2 minutes. A
	// read-only transaction may last a few seconds less.
	History time.Duration `toml:"history,omitzero"`
	// Members are the initial replicas of the group, including this one; or, for a joining replica, those that it
	// contacts first. The group itself keeps track of later membership changes.
	Members []Member `toml:"member"`
	// Peers are other replicas of the group, current or future members, for which this node uses a different address
	// than everyone else, such as that of a separate replication network or of a proxy.
	Peers []Member `toml:"peer,omitempty"`
	// Coordinators are the coordinator's replicas.
	Coordinators []Member `toml:"coordinator"`
	// Shards lists all shards. It is set for nodes of the coordinator, whose group creates the first map from it.
	Shards []ShardLayout `toml:"shard,omitempty"`
	Pins   []Pin         `toml:"pin,omitempty"`
}

// ReadNodeConfig reads and validates a node's configuration file. Unknown keys are errors.
func ReadNodeConfig(path string) (*NodeConfig, error) {
	config, err := readNodeConfig(path)
	if err == nil {
		return config, nil
	}
	if layout, failed := ReadLayout(path); failed == nil {
		return nil, fmt.Errorf("%w: %s describes a whole cluster, not a node: run `viewline init %[2]s`, which makes the nodes' directories in %s and prints their commands",
			ErrConfig, path, layout.Directory)
	}
	return config, err
}

func readNodeConfig(path string) (*NodeConfig, error) {
	config := &NodeConfig{}
	if err := readStrictly(path, config); err != nil {
		return nil, err
	}
	plainWords(&config.Cluster, &config.Placement, &config.Backend, &config.Durability, &config.Log)
	for _, members := range [][]Member{config.Members, config.Peers, config.Coordinators} {
		plainAddresses(members)
	}
	if !filepath.IsAbs(config.Data) {
		config.Data = filepath.Join(filepath.Dir(path), config.Data)
	}
	if config.Audit != "" && !filepath.IsAbs(config.Audit) {
		config.Audit = filepath.Join(filepath.Dir(path), config.Audit)
	}
	config.TLS.relativeTo(filepath.Dir(path))
	return config, inFile(path, config.Validate())
}

// usesLeases reports whether leases are enabled, which is the default.
func (c *NodeConfig) usesLeases() bool { return c.Leases == nil || *c.Leases }

// Validate returns an error for the first invalid field, or nil.
func (c *NodeConfig) Validate() error {
	if _, err := c.ClusterID(); err != nil {
		return err
	}
	if err := validatePlacement(c.Placement); err != nil {
		return err
	}
	if err := c.group(c.Members).validate(); err != nil {
		return err
	}
	if err := validateMembers("coordinator", c.Coordinators); err != nil {
		return err
	}
	if err := c.validateOwn(); err != nil {
		return err
	}
	if err := c.validatePeers(); err != nil {
		return err
	}
	if err := validateNode(c.Timeouts, c.SessionsMax, c.Memory, c.History); err != nil {
		return err
	}
	if err := c.TLS.validate(); err != nil {
		return err
	}
	if c.Data == "" {
		return fmt.Errorf("%w: no data directory", ErrConfig)
	}
	if c.Group == CoordinatorGroup && len(c.Shards) == 0 {
		return fmt.Errorf("%w: a coordinator's file names no shard", ErrConfig)
	}
	if c.Group != CoordinatorGroup || c.Joining {
		return nil
	}
	_, _, err := planOf(c.Placement, c.Splits, c.Pins, c.Shards)
	return err
}

// group returns the node's group, with the given members.
func (c *NodeConfig) group(members []Member) *groupConfig {
	return &groupConfig{
		name: groupName(c.Group), backend: c.Backend, durability: c.Durability, log: c.Log, leases: c.Leases, members: members,
		witness: c.Witness,
	}
}

// validateOwn checks the node's own address and, for a joining replica, the fields that identify it.
func (c *NodeConfig) validateOwn() error {
	switch {
	case c.Address() == "":
		return fmt.Errorf("%w: replica %d is not among its group's members", ErrConfig, c.Replica)
	case !c.Joining && (c.Own != "" || c.Incarnation > 1 || c.Witness):
		return fmt.Errorf("%w: only one that joins says its own address, incarnation, or that it is a witness", ErrConfig)
	case !c.Joining:
		return nil
	case c.Replica == 0 || c.Own == "" || c.Incarnation < 2 || c.Incarnation > incarnationMax:
		return fmt.Errorf("%w: replica %d at %q in incarnation %d cannot join", ErrConfig, c.Replica, c.Own, c.Incarnation)
	}
	for _, member := range c.Members {
		if member.Address == c.Own && member.Replica != c.Replica {
			return fmt.Errorf("%w: this node and replica %d both have address %s", ErrConfig, member.Replica, c.Own)
		}
	}
	return checkAddress(c.Own)
}

// validatePeers checks that the peers are other replicas, each listed once. They need not be members, because the
// membership may change while the configuration stays the same.
func (c *NodeConfig) validatePeers() error {
	if len(c.Peers) == 0 {
		return nil
	}
	for _, peer := range c.Peers {
		if peer.Replica == c.Replica {
			return fmt.Errorf("%w: peer %d is this replica", ErrConfig, peer.Replica)
		}
		if peer.Witness {
			return fmt.Errorf("%w: peer %d is only another address; the members say who is a witness", ErrConfig, peer.Replica)
		}
	}
	return validateMembers("peers", c.Peers)
}

// sessionsMax is the largest allowed SessionsMax.
const sessionsMax = 1 << 20

// historyMax is the longest History.
const historyMax = 24 * time.Hour

// validateNode checks the settings of a node that may be changed.
func validateNode(timeouts Timeouts, sessions int, memory Size, history time.Duration) error {
	switch {
	case history != 0 && (history < shardserver.DefaultVersionHorizonLag || history > historyMax):
		return fmt.Errorf("%w: history is %v, need %v to %v, with the unit: \"2h\"",
			ErrConfig, history, shardserver.DefaultVersionHorizonLag, historyMax)
	case history != 0 && timeouts.Snapshot != 0:
		return fmt.Errorf("%w: history is %v, and snapshot in [timeouts], its older name, is %v: leave snapshot out",
			ErrConfig, history, timeouts.Snapshot)
	}
	if sessions < 0 || sessions > sessionsMax {
		return fmt.Errorf("%w: sessions_max is %d, need 1 to %d", ErrConfig, sessions, sessionsMax)
	}
	if err := validateMemory(memory); err != nil {
		return err
	}
	return timeouts.validate()
}

// ClusterID parses the cluster's id.
func (c *NodeConfig) ClusterID() ([16]byte, error) {
	var id [16]byte
	bytes, err := hex.DecodeString(c.Cluster)
	if err != nil || len(bytes) != len(id) {
		return id, fmt.Errorf("%w: cluster %q is not 32 hexadecimal digits", ErrConfig, c.Cluster)
	}
	copy(id[:], bytes)
	return id, nil
}

// identity returns the identity that the node's data directory must have.
func (c *NodeConfig) identity() (node.Identity, error) {
	id, err := c.ClusterID()
	return node.Identity{Cluster: id, Group: c.Group, Replica: c.Replica, Incarnation: max(c.Incarnation, 1)}, err
}

// Address returns the address at which the group's members reach this replica, or "".
func (c *NodeConfig) Address() string {
	if c.Own != "" {
		return c.Own
	}
	return addressOf(c.Members, c.Replica)
}

func addressOf(members []Member, replica uint32) string {
	for _, member := range members {
		if member.Replica == replica {
			return member.Address
		}
	}
	return ""
}

func groupName(group uint32) string {
	if group == CoordinatorGroup {
		return "coordinator"
	}
	return fmt.Sprintf("shard %d", group)
}

// NodeName returns the name of a replica's directory, such as coordinator-1 or shard-2-3.
func NodeName(group, replica uint32) string {
	if group == CoordinatorGroup {
		return fmt.Sprintf("coordinator-%d", replica)
	}
	return fmt.Sprintf("shard-%d-%d", group, replica)
}

// shardMap returns the initial map of a new cluster, for a coordinator whose directory has a format. It is nil for one that joins a
// cluster which places objects by their names: the others have the map.
func (c *NodeConfig) shardMap(format uint32) (*pb.ShardMap, error) {
	if c.Joining && format >= node.FormatPlacement {
		return nil, nil //nolint:nilnil // there is none
	}
	method := c.Placement
	if c.Joining { // it has no splits
		method = PlacementHash
	}
	slots, plan, err := planOf(method, c.Splits, c.Pins, c.Shards)
	if err != nil {
		return nil, err
	}
	result := &pb.ShardMap{
		Version: 1, Technique: pb.Technique_TECHNIQUE_HASH, Coordinator: &pb.Group{Id: CoordinatorGroup, Members: pbMembers(c.Coordinators)},
		Slots: slots[:], Placement: wire.Placement(&plan),
	}
	for _, shard := range c.Shards {
		result.Shards = append(result.Shards, &pb.Group{Id: shard.ID, Members: pbMembers(shard.Replicas)})
	}
	if plan.ByHash() {
		return result, nil
	}
	if result.Technique = pb.Technique_TECHNIQUE_NAMES; format < node.FormatPlacement {
		return nil, fmt.Errorf("%w: the splits or pins were added after `viewline init`; they cannot be changed", ErrConfig)
	}
	return result, nil
}

func pbMembers(members []Member) []*pb.Member {
	result := make([]*pb.Member, len(members))
	for i, member := range members {
		result[i] = &pb.Member{Replica: member.Replica, Address: member.Address, Witness: member.Witness}
	}
	return result
}
