package backend

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/viewline/viewline/internal/parts/checkpoint/repair"
	"github.com/viewline/viewline/internal/parts/trace/vrtap"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/storage"
	"github.com/viewline/viewline/replication/vr/streams"
)

const (
	// dataReplicasMax is the largest number of replicas with a state machine in a group that has a witness.
	dataReplicasMax = 3
)

// Journal lets the logs of a node's replicas share their fsyncs.
type Journal = storage.Journal

// vrBackend is Viewstamped Replication.
type vrBackend struct{}

func (vrBackend) Name() string                   { return VR }
func (vrBackend) HandshakeName() string          { return "" }
func (vrBackend) CanForce() bool                 { return true }
func (vrBackend) DefaultLog() string             { return storage.LogWAL.String() }
func (vrBackend) JoinLog(reported string) string { return reported }

func (vrBackend) HasStorage(directory string) (bool, error) { return storage.Exists(directory) }

func (vrBackend) Validate(group *Group) error {
	_, err := vr.ParseDurability(group.Durability)
	if err == nil {
		_, err = storage.ParseLog(group.Log)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	count := len(witnesses(group.Members))
	switch others := len(group.Members) - count; {
	case count > 1:
		return fmt.Errorf("%w: %s has %d witnesses; a group can have only one", ErrConfig, group.Name, count)
	case count == 1 && (others == 0 || others > dataReplicasMax):
		return fmt.Errorf("%w: %s has a witness and %d other replicas; a witness requires 1 to %d others", ErrConfig, group.Name, others, dataReplicasMax)
	}
	return nil
}

func (vrBackend) CreateStorage(o StorageOptions) error {
	log, err := storage.ParseLog(o.Log)
	if err != nil {
		return err
	}
	if err := storage.CreateLog(o.Directory, log); err != nil && !errors.Is(err, storage.ErrFormatted) {
		return err
	}
	return nil
}

func (vrBackend) OpenStorage(o StorageOptions) (Storage, error) {
	durability, err := vr.ParseDurability(o.Durability)
	if err != nil {
		return nil, err
	}
	log, err := storage.ParseLog(o.Log)
	if err != nil {
		return nil, err
	}
	disk, err := storage.Open(o.Directory, storage.Options{
		Durability: durability, Log: log, Journal: o.Journal, DiskSpace: o.DiskSpace,
		AlwaysArchive: o.Memory.LogBytes > 0,
	})
	if err != nil {
		return nil, err
	}
	return &vrStorage{disk, durability, o.Memory}, nil
}

type vrStorage struct {
	vr.Storage
	durability vr.Durability
	memory     Memory
}

func (s *vrStorage) OpenReplica(o *ReplicaOptions) (Replica, error) {
	options := vr.Options{
		Cluster: o.Cluster, Group: o.Group, Self: o.Self, Incarnation: o.Incarnation,
		Members: replication.Membership{Members: o.Members}.IDs(),
		Joining: o.Joining, Witness: o.Witness, FirstView: firstView(o.Rotation, o.Members),
		Transport: streams.Of(o.Transport), Storage: s.Storage, Durability: s.durability, RefuseDamage: o.RefuseDamage || o.Repair,
		StateMachine: o.StateMachine, Logger: o.Logger, CheckpointEvery: o.CheckpointEvery,
		HeartbeatInterval: o.HeartbeatInterval, ViewChangeTimeoutMin: o.ViewChangeTimeoutMin, ViewChangeTimeoutMax: o.ViewChangeTimeoutMax,
	}
	options.Trace = vrtap.Hook(o.Trace)
	if o.Leases {
		options.LeaseDuration = cmp.Or(o.ViewChangeTimeoutMin, vr.ViewChangeTimeoutMinDefault) * 2 / 3
	}
	options.CheckpointEveryMax = o.checkpointEveryMax()
	s.memory.limitVR(&options)
	replica, err := vr.Open(options)
	if !o.RefuseDamage && errors.Is(err, repair.ErrDisabled) && repair.Of(err) == nil {
		options.RefuseDamage = false
		replica, err = vr.Open(options)
	}
	if err != nil {
		return nil, err
	}
	return vrReplica{replica, o.Repairs}, nil
}

type vrReplica struct {
	*vr.Replica
	repairs uint64
}

// Measure includes the repairs that preceded Open.
func (r vrReplica) Measure() replication.Measures {
	measures := r.Replica.Measure()
	measures.Values["damages"] += r.repairs
	measures.Values["repairs"] += r.repairs
	return measures
}

// Settled returns true, because a former member has no vote in a new epoch.
func (vrReplica) Settled() bool { return true }

// firstView returns a view whose primary is the one that ReplicaOptions.Rotation selects.
func firstView(rotation uint32, members []replication.Member) replication.ViewNumber {
	candidates := uint32(len(members) - len(witnesses(members)))
	if view := rotation % max(candidates, 1); view != 0 {
		return replication.ViewNumber(view)
	}
	return replication.ViewNumber(candidates) // has the same primary as view 0, which would select the default
}
