package backend

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/parts/checkpoint/repair"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/raft"
	"github.com/viewline/viewline/replication/raft/streams"
)

// The log formats in configuration files.
const (
	logWAL  = "wal"
	logBolt = "bbolt"
)

// raftBackend is hashicorp/raft. The log format applies only to a new storage; an existing one keeps its own.
type raftBackend struct{}

func (raftBackend) Name() string          { return Raft }
func (raftBackend) HandshakeName() string { return streams.Backend }
func (raftBackend) CanForce() bool        { return false }
func (raftBackend) DefaultLog() string    { return logWAL }

// JoinLog returns wal only if the members have it, so a cluster of an older release can still return to that release.
func (raftBackend) JoinLog(reported string) string {
	if reported == logWAL {
		return logWAL
	}
	return logBolt
}

func (raftBackend) HasStorage(directory string) (bool, error) { return raft.HasStorage(directory) }

func (raftBackend) Validate(group *Group) error {
	if !slices.Contains([]string{"", logBolt, logWAL}, group.Log) {
		return fmt.Errorf("%w: unknown log %q; use %s or %s", ErrConfig, group.Log, logBolt, logWAL)
	}
	unsupported := ""
	switch ids := witnesses(group.Members); {
	case group.Durability == "async":
		unsupported = "durability \"async\": use \"sync\" or \"memory\""
	case len(ids) > 0:
		unsupported = fmt.Sprintf("witnesses: remove the witness key from replica %d", ids[0])
	case group.JoinsAsWitness:
		unsupported = "witnesses: add the replica without --witness"
	}
	if unsupported != "" {
		return fmt.Errorf("%w: %s uses backend raft, which does not support %s; or use backend vr", ErrConfig, group.Name, unsupported)
	}
	if _, err := raft.ParseDurability(group.Durability); err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	return nil
}

func (b raftBackend) CreateStorage(o StorageOptions) error {
	durability, err := raft.ParseDurability(o.Durability)
	if err != nil {
		return err
	}
	if o.Log == logWAL && durability == raft.DurabilitySync {
		err = raft.CreateWAL(o.Directory)
	} else {
		err = raft.Create(o.Directory, durability)
	}
	if !errors.Is(err, raft.ErrExists) {
		return err
	}
	existing, err := b.OpenStorage(o)
	if err != nil {
		return err
	}
	return existing.Close()
}

func (raftBackend) OpenStorage(o StorageOptions) (Storage, error) {
	durability, err := raft.ParseDurability(o.Durability)
	if err != nil {
		return nil, err
	}
	disk, err := raft.OpenStorage(o.Directory, durability)
	if damage := repair.Of(err); damage != nil {
		return damagedStorage{damage}, nil //nolint:nilerr // OpenReplica returns it
	}
	if err != nil {
		return nil, err
	}
	journal := (*raft.Journal)(o.Journal)
	return &raftStorage{
		disk: disk, journal: journal, durability: durability, diskSpace: o.DiskSpace, memory: o.Memory,
	}, nil
}

// damagedStorage reports a repair.Error when VR does: once the replica has the transport that a repair needs.
type damagedStorage struct{ damage error }

func (s damagedStorage) OpenReplica(*ReplicaOptions) (Replica, error) { return nil, s.damage }
func (damagedStorage) Close() error                                   { return nil }

type raftStorage struct {
	disk           *raft.Storage
	durability     raft.Durability
	diskSpace      replication.DiskMeter
	journal        *raft.Journal
	memory         Memory
	ownedByReplica bool // a replica was opened, and closes disk
}

func (s *raftStorage) Close() error {
	if s.ownedByReplica {
		return nil
	}
	return s.disk.Close()
}

func (s *raftStorage) OpenReplica(o *ReplicaOptions) (Replica, error) {
	timeout, err := electionTimeout(o)
	if err != nil {
		return nil, err
	}
	options := raft.Options{
		Cluster: o.Cluster, Group: o.Group, Self: o.Self, Incarnation: o.Incarnation,
		Members: replication.Membership{Members: o.Members}.IDs(),
		Joining: o.Joining, FirstPrimary: firstPrimary(o), Journal: s.journal,
		Transport: streams.Of(o.Transport), Storage: s.disk, Durability: s.durability, StateMachine: o.StateMachine, Logger: o.Logger,
		ViewChangeTimeout: timeout, CommitInterval: o.HeartbeatInterval, CheckpointEvery: o.CheckpointEvery,
		CheckpointEveryMax: o.checkpointEveryMax(), Trace: raftHook(o.Trace), DiskSpace: s.diskSpace, Leases: o.Leases,
	}
	s.memory.limitRaft(&options)
	replica, err := raft.Open(options)
	if err != nil {
		return nil, err
	}
	s.ownedByReplica = true
	return replica, nil
}

// electionTimeout converts the view change timeouts. hashicorp/raft always randomizes its timeout between the configured value and
// twice that value, as VR does by default, so any other range is an error.
func electionTimeout(o *ReplicaOptions) (time.Duration, error) {
	shortest, longest := cmp.Or(o.ViewChangeTimeoutMin, raft.ViewChangeTimeoutDefault), o.ViewChangeTimeoutMax
	if longest != 0 && longest != 2*shortest {
		return 0, fmt.Errorf("%w: backend raft requires ViewChangeTimeoutMax to be twice ViewChangeTimeoutMin, and %v is not twice %v", ErrConfig, longest, shortest)
	}
	return shortest, nil
}

// firstPrimary returns the member that ReplicaOptions.Rotation selects.
func firstPrimary(o *ReplicaOptions) replication.ReplicaID {
	if o.Joining {
		return 0
	}
	return o.Members[int(o.Rotation)%len(o.Members)].ID
}
