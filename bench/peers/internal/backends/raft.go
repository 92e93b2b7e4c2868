package backends

import (
	"fmt"

	"github.com/viewline/viewline/replication/raft"
	"github.com/viewline/viewline/replication/raft/streams"
)

// raftBoltDB is hashicorp/raft with its log in bbolt.
func raftBoltDB() backend {
	return backend{
		name: "raft", wire: streams.Backend,
		create: func(o openOptions) error { return raft.Create(o.directory, raft.DurabilitySync) },
		open:   openRaft,
	}
}

// raftWAL is hashicorp/raft with the same kind of log as viewstampedWAL.
func raftWAL() backend {
	return backend{
		name: "raft/wal", wire: streams.Backend,
		create: func(o openOptions) error { return raft.CreateWAL(o.directory) },
		open:   openRaft,
	}
}

// openRaft opens a replica, which closes its storage itself.
func openRaft(o openOptions) (Subject, error) {
	const durability = raft.DurabilitySync
	disk, err := raft.OpenStorage(o.directory, durability)
	if err != nil {
		return nil, err
	}
	replica, err := raft.Open(raft.Options{
		Self: o.self, Members: o.members, Transport: streams.Of(o.group), Storage: disk, Durability: durability,
		StateMachine: o.machine, Logger: o.logger, ViewChangeTimeout: o.terms.ViewChangeTimeout,
		BatchEntriesMax: o.terms.BatchEntriesMax, BatchBytesMax: o.terms.BatchBytesMax, InFlightMax: o.terms.InFlightMax,
		CheckpointEvery: o.terms.CheckpointEvery, CheckpointBytes: o.terms.CheckpointBytes,
	})
	if err != nil {
		if closing := disk.Close(); closing != nil {
			err = fmt.Errorf("%w; and then %w", err, closing)
		}
		return nil, err
	}
	return replica, nil
}
