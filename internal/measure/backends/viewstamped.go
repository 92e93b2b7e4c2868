package backends

import (
	"fmt"
	"time"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/storage"
	"github.com/viewline/viewline/replication/vr/streams"
)

// viewstamped is Viewstamped Replication with the same kind of log as Raft's: in bbolt, with the same options.
func viewstamped() backend { return viewstampedOf("vr", storage.LogBolt, Sync, Memory) }

// viewstampedWAL needs one fsync for a batch, where bbolt needs two.
func viewstampedWAL() backend { return viewstampedOf("vr/wal", storage.LogWAL, Sync) }

func viewstampedOf(name string, log storage.Log, durabilities ...string) backend {
	return backend{
		name: name, wal: log == storage.LogWAL, durabilities: durabilities,
		create: func(o openOptions) error { return storage.CreateLog(o.directory, log) },
		open:   openViewstamped,
	}
}

// openViewstamped opens a replica, which closes its storage itself.
func openViewstamped(o openOptions) (Subject, error) {
	durability := storage.DurabilitySync
	if o.durability == Memory {
		durability = storage.DurabilityMemory
	}
	disk, err := storage.Open(o.directory, storage.Options{Durability: durability, LockTimeout: lockTimeout})
	if err != nil {
		return nil, err
	}
	replica, err := vr.Open(vr.Options{
		Self: o.self, Members: o.members, Transport: streams.Of(o.group), Storage: disk, Durability: durability,
		StateMachine: o.machine, Logger: o.logger, FirstView: firstView(o),
		HeartbeatInterval: o.terms.Heartbeat, ViewChangeTimeoutMin: o.terms.ViewChangeTimeout, ViewChangeTimeoutMax: 2 * o.terms.ViewChangeTimeout,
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

// firstView returns a view whose primary is o.primary, or 0 for the default.
func firstView(o openOptions) replication.ViewNumber {
	if o.primary == 0 {
		return 0
	}
	return replication.ViewNumber(len(o.members) + int(o.primary) - 1)
}

// lockTimeout is how long the files of a process that was just killed may stay locked.
const lockTimeout = 2 * time.Second
