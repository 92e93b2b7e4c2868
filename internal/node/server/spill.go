package server

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/logging/lograte"
	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/checkpoint/filelink"
	"github.com/viewline/viewline/internal/parts/rows/pebblerows"
	"github.com/viewline/viewline/internal/parts/rows/rowfiles"
	"github.com/viewline/viewline/replication"
)

const (
	// rowsDirectory, in a replica's directory, has the working copies of a spilled shard's tables.
	rowsDirectory = "rows"
	// unpinInterval is how often a replica checks whether a checkpoint would free the space of replaced tables.
	unpinInterval = 2 * time.Second
)

// rowCaches is the *pebblerows.Caches of the spilled shards. With that type in a field or in a method's signature,
// every package that mentions a node would compile Pebble's generic types again.
type rowCaches interface{ Resize() }

// WithoutSpilling makes durable shards refuse writes at their memory limit, like those with durability memory. It is
// for tests, which then need only one replica.
func WithoutSpilling(tuning Tuning) Tuning {
	tuning.withoutSpilling = true
	return tuning
}

// openDisk returns what a shard needs to spill, or nil if the replica is not durable.
func (r *localReplica) openDisk() (*rowfiles.Disk, error) {
	if r.config.Durability == "memory" || r.options.Tuning.withoutSpilling {
		return nil, nil
	}
	failure := make(chan error, 1) // a late report must not stop the replica's next run
	report := func(err error) {
		select {
		case failure <- err:
		default:
		}
	}
	caches, _ := r.node.caches.(*pebblerows.Caches)
	engine, err := pebblerows.New(pebblerows.Options{
		Directory: filepath.Join(r.directory.Pin().Path(), rowsDirectory), Caches: caches, DiskSpace: r.disk,
		Damaged: report, Unverified: func(err error) { r.tableUnverified(err, report) },
		Descriptors: r.node.descriptors, Pin: r.directory.Pin(),
		NoLinks: func(err error) {
			r.options.Logger.Warn("the file system has no hard links, so the data on disk are stored twice, "+
				"and each start copies them", "error", err)
		},
	}.WithTableBytes(r.options.test.tableBytes))
	if err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	r.onClose(engine.Close)
	r.tableFailure = failure
	var unpinner tasks
	unpinner.start(func(ctx context.Context) { unpinTables(ctx, r, engine) })
	measure := func() (free, total uint64, known bool) { return diskspace.Of(r.data.Probable(), r.disk) }
	account := r.node.disks.Open(r.config.Group, measure)
	r.onClose(func() error {
		account.Close()
		unpinner.stop()
		return nil
	})
	disk := &rowfiles.Disk{Engine: engine, Claim: account.Claim, Declines: r.declines, Failed: report}
	if wrap := r.options.test.wrapEngine; wrap != nil {
		disk.Engine = wrap(engine)
	}
	if r.config.Memory == config.MemoryAuto {
		disk.MemoryShare = r.node.memory.EqualShare
		disk.LoadShare = r.memory.LoadShare
	}
	if r.config.Memory != 0 && r.options.Tuning.CheckpointEvery == 0 {
		disk.LogBytesMax = r.memory.LogBytesMax
		disk.BackupWaits = r.memory.Bounds().Log > 0
	}
	return disk, nil
}

// hasCopy reports whether the replica knows of another member that has the data.
func (r *localReplica) hasCopy() bool {
	return slices.ContainsFunc(r.addresses.membership().Members, func(m replication.Member) bool {
		return uint32(m.ID) != r.config.Replica && !m.Witness
	})
}

// tableUnverified handles an error of the daily pass. A damaged or unreadable table stops the replica only if another
// one can repair it: otherwise the keys in its intact blocks would become unreadable too.
func (r *localReplica) tableUnverified(err error, stop func(error)) {
	switch {
	case fsutil.IsFileFault(err) && r.hasCopy():
		stop(err)
	case !errors.Is(err, filelink.ErrDamaged):
		r.options.Logger.Warn("cannot verify a data file; retrying", "error", err)
	case r.hasCopy() || r.options.RefuseDamage:
		stop(err)
	default:
		r.options.Logger.Error("a data file is damaged, and the shard has no other replica; "+
			"it serves until it reads the damaged part", "error", err)
	}
}

// unpinTables requests the checkpoints that free replaced tables, until ctx ends. An idle shard would write none.
// It also warns while compactions cannot free any.
func unpinTables(ctx context.Context, r *localReplica, engine *pebblerows.Engine) {
	var warnings lograte.Limiter
	for env.Pause(ctx, unpinInterval) {
		r.pinsTables.Store(engine.NeedsCheckpoint())
		if hosted := r.hosted.Load(); hosted != nil && r.pinsTables.Load() {
			_ = hosted.Replicator.Checkpoint(ctx) // the backend logs a failure
		}
		if !engine.Starved() {
			continue
		}
		if _, due := warnings.Allow(time.Now(), 1); due {
			r.options.Logger.Warn("a compaction lacks disk space, so deleted keys keep theirs; free up to 1 GiB")
		}
	}
}

// requestVerification makes the replica's next start read all files. That start finds the damage as it finds any other,
// or continues from the checkpoint if only the working copy was affected. An I/O error is left to countStrike.
func (r *localReplica) requestVerification(failure error) {
	if fsutil.IsIOError(failure) {
		return
	}
	r.options.Logger.Error("a data file cannot be read; the replica restarts and verifies its files", "error", failure)
	r.verifyAtNextStart()
}

func (r *localReplica) verifyAtNextStart() {
	if err := r.data.Use(filelink.RequestVerification); err != nil {
		r.options.Logger.Warn("cannot request a verification", "error", err)
	}
}

// openVerifying is open, with a second attempt if the first one meets a damaged table.
func (r *localReplica) openVerifying() (*rpc.Replica, error) {
	replica, err := r.open()
	if err == nil || len(r.tableFailure) == 0 {
		return replica, err
	}
	r.requestVerification(<-r.tableFailure)
	r.closeFailed()
	if err := r.openStorage(); err != nil {
		return nil, err
	}
	return r.open()
}
