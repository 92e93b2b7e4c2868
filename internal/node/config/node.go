package config

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/parts/access/certs"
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
	// Joining is set if the replica was added to an existing group, and stays set afterwards. Members are then the replicas
	// that it contacts first, and Own is its address.
	Joining bool `toml:"joining,omitempty"`
	// Managed is set if `viewline start --join` has created the replica. Members may then be fewer than the durability requires.
	Managed bool `toml:"managed,omitempty"`
	// Own is the address at which the group's members reach this replica. If empty, it is the replica's address in
	// Members.
	Own string `toml:"address,omitempty"`
	// Incarnation distinguishes this data directory from all others that were created for the same replica. 0 means 1, which
	// only the initial members of a group have.
	Incarnation uint64 `toml:"incarnation,omitempty"`
	// Witness makes a joining replica a witness; see Member.Witness.
	Witness bool `toml:"witness,omitempty"`
	// Listen is the address on which the node listens. The default is the replica's own address in Members.
	Listen string `toml:"listen,omitempty"`
	// Admin is the address of the HTTP port for metrics, health checks and profiles. Port 0 selects a free port, and ""
	// disables it.
	Admin string `toml:"admin,omitempty"`
	// Audit is the path, relative to this file, of the audit log, which records who changed users, members, primaries and
	// formats. If it is empty, the records go only to the node's log.
	Audit string `toml:"audit,omitempty"`
	// Data is the replica's data directory, relative to this file.
	Data      string `toml:"data"`
	Placement string `toml:"placement"`
	// Splits and Pins are as in Layout. Only the initial members of the coordinator have them.
	Splits []string `toml:"splits,omitempty"`
	// Backend is the group's replication backend: BackendVR or BackendRaft. It cannot be changed, and must be the
	// same on all nodes of a group.
	Backend    string `toml:"backend"`
	Durability string `toml:"durability"`
	// Leases is as in Layout. In a file, true counts only if the same directory has a file named LEASES.
	Leases *bool `toml:"leases,omitempty"`
	// Log is the format of the log in the data directory, bbolt or wal. If empty, it is the format with which the
	// directory was created. VR refuses any other format, and Raft ignores it.
	Log string `toml:"log,omitempty"`
	// SessionsMax and Timeouts are as in Layout. They may be changed here and take effect at the next start.
	SessionsMax int      `toml:"sessions_max,omitzero"`
	Timeouts    Timeouts `toml:"timeouts,omitempty"`
	// TLS locates the node's certificate. nil disables TLS.
	TLS *TLS `toml:"tls,omitempty"`
	// Memory limits the memory for the shard's data. Data beyond it spill to disk or, if the shard cannot spill, are
	// refused. 0 means no limit, and MemoryAuto a share of the process's memory. It does not apply to the coordinator.
	Memory Size `toml:"memory,omitzero"`
	// History is how long the shard retains old versions in memory, for watches and historical reads; 0 means 2 minutes. A
	// read-only transaction must finish a few seconds sooner. It may also be HistoryAuto.
	History time.Duration `toml:"history,omitzero"`
	// Members are the initial replicas of the group, including this one; or, for a joining replica, those that it
	// contacts first. The group itself keeps track of later membership changes.
	Members []Member `toml:"member"`
	// Peers override the addresses at which this node dials current or future members of the group, for example to use a
	// separate replication network or a proxy.
	Peers []Member `toml:"peer,omitempty"`
	// Coordinators are the coordinator's replicas.
	Coordinators []Member `toml:"coordinator"`
	// Shards lists all shards. It is set for nodes of the coordinator, whose group creates the first map from it.
	Shards []ShardLayout `toml:"shard,omitempty"`
	Pins   []Pin         `toml:"pin,omitempty"`
}

// ReadNodeConfig reads and validates a node's configuration file. Unknown keys are errors.
func ReadNodeConfig(path string) (*NodeConfig, error) {
	cfg, err := readNodeConfig(path)
	if err == nil {
		return cfg, nil
	}
	if layout, failed := ReadLayout(path); failed == nil {
		return nil, fmt.Errorf("%w: %s describes a whole cluster, not a node: run `viewline init %[2]s`, "+
			"which creates the node directories in %s and prints the commands that start them",
			ErrConfig, path, layout.Directory)
	}
	return cfg, err
}

func readNodeConfig(path string) (*NodeConfig, error) {
	cfg, err := decodeNodeFile(path)
	if err != nil {
		return nil, err
	}
	NormalizeKeywords(&cfg.Cluster, &cfg.Placement, &cfg.Backend, &cfg.Durability, &cfg.Log)
	for _, members := range [][]Member{cfg.Members, cfg.Peers, cfg.Coordinators} {
		trimAddresses(members)
	}
	if !filepath.IsAbs(cfg.Data) {
		cfg.Data = dirpin.Join(filepath.Dir(path), cfg.Data)
	}
	if cfg.Audit != "" && !filepath.IsAbs(cfg.Audit) {
		cfg.Audit = dirpin.Join(filepath.Dir(path), cfg.Audit)
	}
	cfg.TLS.resolve(filepath.Dir(path))
	return cfg, withPath(path, cfg.Validate())
}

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
	if err := c.validateSelf(); err != nil {
		return err
	}
	if err := c.validatePeers(); err != nil {
		return err
	}
	if err := validateSettings(c.Timeouts, c.SessionsMax, c.Memory, c.History); err != nil {
		return err
	}
	if err := c.TLS.validate(); err != nil {
		return err
	}
	if c.Data == "" {
		return fmt.Errorf("%w: no data directory", ErrConfig)
	}
	if c.Group == CoordinatorGroup && len(c.Shards) == 0 {
		return fmt.Errorf("%w: the node.toml of a coordinator must list the shards", ErrConfig)
	}
	if c.Group != CoordinatorGroup || c.Joining {
		return nil
	}
	_, _, err := buildPlan(c.Placement, c.Splits, c.Pins, c.Shards)
	return err
}

// group returns the node's group, with the given members.
func (c *NodeConfig) group(members []Member) *groupConfig {
	return &groupConfig{
		name: groupname.Label(c.Group), backend: c.Backend, durability: c.Durability, log: c.Log, members: members,
		joinsAsWitness: c.Witness, growing: c.Managed,
	}
}

// validateSelf checks the node's own address and, for a joining replica, the fields that identify it.
func (c *NodeConfig) validateSelf() error {
	switch {
	case c.Address() == "":
		return fmt.Errorf("%w: replica %d is not among its group's members", ErrConfig, c.Replica)
	case !c.Joining && (c.Own != "" || c.Incarnation > 1 || c.Witness):
		return fmt.Errorf("%w: address, incarnation and witness are allowed only with joining = true", ErrConfig)
	case !c.Joining:
		return nil
	case c.Replica == 0 || c.Own == "" || c.Incarnation < 2 || c.Incarnation > incarnationMax:
		return fmt.Errorf("%w: invalid joining replica: id %d, address %q, incarnation %d", ErrConfig, c.Replica, c.Own, c.Incarnation)
	}
	for _, member := range c.Members {
		if member.Address == c.Own && member.Replica != c.Replica {
			return fmt.Errorf("%w: this node and replica %d both have address %s", ErrConfig, member.Replica, c.Own)
		}
	}
	return CheckAddress(c.Own)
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
			return fmt.Errorf("%w: peer %d cannot be marked as a witness; set witness in its [[member]] table", ErrConfig, peer.Replica)
		}
	}
	return validateMembers("peers", c.Peers)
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

// Identity returns the identity that the node's data directory must have.
func Identity(c *NodeConfig) (datadir.Identity, error) {
	id, err := c.ClusterID()
	return datadir.Identity{Cluster: id, Group: c.Group, Replica: c.Replica, Incarnation: max(c.Incarnation, 1)}, err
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

// NodeName returns the name of a replica's directory, such as coordinator-1 or shard-2-3.
func NodeName(group, replica uint32) string {
	if group == CoordinatorGroup {
		return fmt.Sprintf("coordinator-%d", replica)
	}
	return fmt.Sprintf("shard-%d-%d", group, replica)
}

// InitialWitness returns the witness that the backend is configured with: the group's initial witness, the replica itself if it
// joins as a witness, or 0.
func InitialWitness(c *NodeConfig) uint32 {
	switch {
	case !c.Joining:
		return WitnessOf(c.Members)
	case c.Witness:
		return c.Replica
	default:
		return 0
	}
}

// IsWitness reports whether the configured replica is a witness.
func IsWitness(c *NodeConfig) bool { return InitialWitness(c) == c.Replica }

// The values of TLS.Mode.
const (
	TLSRequire = "require"
	TLSPrefer  = "prefer"
)

// TLS is the [tls] table of node.toml. Without it the node uses plaintext.
type TLS struct {
	// Directory contains ca.crt, tls.crt and tls.key, which may be replaced while the node runs. It is relative to node.toml.
	Directory string `toml:"directory"`
	// Mode is TLSRequire (the default) or TLSPrefer, which is for migrating a running cluster to TLS: the node then also
	// accepts plaintext, and falls back to it for nodes that do not use TLS yet.
	Mode string `toml:"mode,omitempty"`
	// Administrators are users whose certificates have full access, regardless of the cluster's user table.
	Administrators []string `toml:"administrators,omitempty"`
}

// resolve normalizes the mode, and makes Directory relative to the directory of node.toml.
func (t *TLS) resolve(directory string) {
	if t == nil {
		return
	}
	NormalizeKeywords(&t.Mode)
	if t.Directory != "" && !filepath.IsAbs(t.Directory) {
		t.Directory = dirpin.Join(directory, t.Directory)
	}
}

func (t *TLS) validate() error {
	if t == nil {
		return nil
	}
	if t.Directory == "" {
		return fmt.Errorf("%w: [tls] has no directory", ErrConfig)
	}
	if t.Mode != "" && t.Mode != TLSRequire && t.Mode != TLSPrefer {
		return fmt.Errorf("%w: mode in [tls] is %q, need %s or %s", ErrConfig, t.Mode, TLSRequire, TLSPrefer)
	}
	for _, name := range t.Administrators {
		if err := certs.CheckUser(name); err != nil {
			return fmt.Errorf("%w: administrators in [tls]: %w", ErrConfig, err)
		}
	}
	return nil
}

// String returns a canonical form, by which the settings of the replicas in one process are compared.
func (t *TLS) String() string {
	if t == nil {
		return ""
	}
	mode := cmp.Or(t.Mode, TLSRequire)
	return strings.Join(append([]string{filepath.Clean(t.Directory), mode}, Administrators(t)...), " ")
}

// Administrators returns the names in t, sorted and without duplicates. t may be nil.
func Administrators(t *TLS) []string {
	if t == nil {
		return nil
	}
	return slices.Compact(slices.Sorted(slices.Values(t.Administrators)))
}

// AllowsPlaintext reports whether a node with TLS also accepts plaintext connections.
func AllowsPlaintext(t *TLS) bool { return t != nil && t.Mode == TLSPrefer }
