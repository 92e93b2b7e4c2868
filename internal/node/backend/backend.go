// Package backend adapts each replication backend to the one interface through which a node validates its configuration, creates
// its storage and opens its replicas. The package comment of internal/node/server says how to add a backend.
package backend

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/parts/trace"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/raft"
	"github.com/viewline/viewline/replication/transport"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/storage"
)

// The names of the backends in configuration files. A group cannot change its backend.
const (
	// VR is Viewstamped Replication, the default: package replication/vr.
	VR = "vr"
	// Raft is hashicorp/raft: package replication/raft.
	Raft = "raft"
)

// ErrConfig matches every error about a configuration file. Package config exports it too.
var ErrConfig = errors.New("cluster: invalid configuration")

// All returns every backend.
func All() []Backend { return []Backend{vrBackend{}, raftBackend{}} }

// Lookup returns the backend with the given name; "" selects VR. The error is an ErrConfig.
func Lookup(name string) (Backend, error) {
	var known []string
	for _, b := range All() {
		if b.Name() == cmp.Or(name, VR) {
			return b, nil
		}
		known = append(known, b.Name())
	}
	return nil, fmt.Errorf("%w: unknown backend %q; the backends are %s", ErrConfig, name, strings.Join(known, " and "))
}

// IsDamaged reports whether a replica has failed because its storage lacks data that it once had.
func IsDamaged(err error) bool {
	return slices.ContainsFunc([]error{
		vr.ErrDamaged, core.ErrRestored, core.ErrForgotten, storage.ErrNotFormatted,
		raft.ErrDamaged, raft.ErrLogLost, raft.ErrNoStorage,
	}, func(damage error) bool { return errors.Is(err, damage) })
}

// IsLogConflict reports whether a replica has stopped because another log contradicts what it has committed.
func IsLogConflict(err error) bool {
	return errors.Is(err, core.ErrReplaced) || errors.Is(err, raft.ErrReplaced)
}

// Backend is a replication protocol with its storage.
type Backend interface {
	// Name returns the backend's name in configuration files.
	Name() string
	// HandshakeName returns the backend's name in the transport handshake. Replicas that differ in it do not communicate.
	HandshakeName() string
	// Validate returns an ErrConfig, with advice, if the backend does not support a group's configuration.
	Validate(group *Group) error
	// DefaultLog returns the log format of a new group whose layout names none.
	DefaultLog() string
	// JoinLog returns the log format for the node.toml of a joining replica, given the format that the members report.
	JoinLog(reported string) string
	// HasStorage reports whether a data directory contains storage of this backend.
	HasStorage(directory string) (bool, error)
	// CreateStorage creates a replica's empty storage. It keeps whatever an interrupted call has already created.
	CreateStorage(options StorageOptions) error
	// OpenStorage opens existing storage. It must fail, not create any, if there is none.
	OpenStorage(options StorageOptions) (Storage, error)
	// CanForce reports whether `viewline force` can restart a group from the surviving data.
	CanForce() bool
}

// Storage is the open storage of one replica.
type Storage interface {
	// OpenReplica starts the replica, which must be closed before the storage.
	OpenReplica(options *ReplicaOptions) (Replica, error)
	// Close closes the storage.
	Close() error
}

// Replica is an open replica.
type Replica interface {
	replication.Replicator
	replication.Reconfigurer
	// Settled reports whether only the members of the group vote. It is required, because a log format must not be raised,
	// nor a former member deleted, while that still votes.
	Settled() bool
}

// Group is the part of a group's configuration whose support depends on the backend.
type Group struct {
	Name            string // for error messages
	Durability, Log string
	Members         []replication.Member
	JoinsAsWitness  bool // the replica being configured joins the group as a witness
}

// witnesses returns the ids of the witnesses among members.
func witnesses(members []replication.Member) (ids []replication.ReplicaID) {
	for _, member := range members {
		if member.Witness {
			ids = append(ids, member.ID)
		}
	}
	return ids
}

// StorageOptions locate and describe a replica's storage. Durability and Log are the values from node.toml.
type StorageOptions struct {
	Directory, Durability, Log string
	// Journal is shared by the replicas of a node, or nil.
	Journal *Journal
	// DiskSpace replaces the file system's own figures, or is nil.
	DiskSpace replication.DiskMeter
	// Memory also applies to the replica that is opened on the storage.
	Memory Memory
}

// ReplicaOptions are the arguments for opening a replica. Zero durations and counts select the backend's defaults.
type ReplicaOptions struct {
	Cluster [16]byte
	Group   replication.GroupID
	Self    replication.ReplicaID
	// Incarnation counts from 0, as in a membership.
	Incarnation uint64
	// Members are the group's initial members or, if Joining is set, the members to contact first.
	Members []replication.Member
	Joining bool
	// Rotation selects the first primary: the member at this index, modulo the number of those that can be primary.
	Rotation uint32
	// Witness is the initial witness, the replica itself if it joins as a witness, or 0.
	Witness      replication.ReplicaID
	Leases       bool
	RefuseDamage bool
	// Repair makes OpenReplica fail with a repair.Error, if that applies, in place of any other recovery. Repairs counts
	// those that the node has completed.
	Repair  bool
	Repairs uint64

	Transport    *transport.Group
	StateMachine replication.StateMachine // nil for a witness
	Logger       *slog.Logger
	Trace        *trace.Probe // may be nil

	HeartbeatInterval, ViewChangeTimeoutMin, ViewChangeTimeoutMax time.Duration
	CheckpointEvery                                               uint64
}

// largeCheckpointEvery is the longest checkpoint interval. It applies to a large state that is written whole: rewriting a shard
// every 65,536 operations would take a quarter of its CPU time.
const largeCheckpointEvery = 1 << 18

// checkpointEveryMax returns the backends' CheckpointEveryMax. A configured interval always applies.
func (o *ReplicaOptions) checkpointEveryMax() uint64 {
	if o.CheckpointEvery != 0 {
		return 0
	}
	return largeCheckpointEvery
}
