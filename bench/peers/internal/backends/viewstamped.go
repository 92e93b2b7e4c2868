package backends

import (
	"fmt"

	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/storage"
	"github.com/viewline/viewline/replication/vr/streams"
)

// viewstampedWAL is Viewstamped Replication with the default log.
func viewstampedWAL() backend {
	return backend{
		name:   "vr/wal",
		create: func(o openOptions) error { return storage.CreateLog(o.directory, storage.LogWAL) },
		open:   func(o openOptions) (Subject, error) { return openViewstamped(o, storage.DurabilitySync) },
	}
}

// openViewstamped opens a replica, which closes its storage itself.
func openViewstamped(o openOptions, durability storage.Durability) (Subject, error) {
	disk, err := storage.Open(o.directory, storage.Options{Durability: durability})
	if err != nil {
		return nil, err
	}
	replica, err := vr.Open(vr.Options{
		Self: o.self, Members: o.members, Transport: streams.Of(o.group), Storage: disk, Durability: durability,
		StateMachine: o.machine, Logger: o.logger,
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
