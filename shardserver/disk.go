package shardserver

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/logging/lograte"
	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/internal/parts/rows/rowfiles"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

const (
	// evictInterval separates the steps that remove keys from memory after the first fold.
	evictInterval = time.Millisecond
	// foldTimeout is how long a request for a checkpoint lasts before it is repeated.
	foldTimeout = time.Minute
	// overwriteFoldIntervalMax is how often a few overwrites are folded. Every fourth fold may cause a compaction.
	overwriteFoldIntervalMax = 4 * time.Minute
	// rowMemoryBytes is the approximate memory of a key that returns to memory, without its name and value.
	rowMemoryBytes = 256
	// recordBytes is the data on disk that cost a state hash as much as one more record.
	recordBytes = 1 << 10
)

// diskDriver does the I/O of spilling, whose decisions package history makes; see docs/internals/DISK.md.
type diskDriver struct {
	server *Server
	// inUse is set while there is a store, for Apply.
	inUse atomic.Bool

	// The remaining fields belong to the event loop.

	store rowfiles.Store // nil until the replica spills
	stats rowfiles.Stats // as of the last poll
	space diskSpace
	// busy is set while a store is being created, or a checkpoint is requested. After a failure, the next attempt waits
	// until retryAt.
	busy     bool
	retryAt  time.Time
	warnings lograte.Limiter
	// writing is closed when the checkpoint in progress ends. It is nil if there is none.
	writing  chan struct{}
	frozenAt time.Time
	log      logMeter
	// failure is the read error that has stopped the server.
	failure error

	folds, writesSlowed uint64
	slowedAt            time.Time
}

// poll follows the disk and the store. It repeats every AdvanceInterval, on backups too.
func (d *diskDriver) poll() {
	s := d.server
	if limit := s.options.Disk.LogBytesMax; limit != nil && s.state.Format() >= history.FormatFiles {
		d.log.bytesMax = limit() // older formats write the whole state each time
	}
	if d.store != nil {
		d.updateStats(d.store.Stats())
		d.fail(d.stats.Damage)
	}
	d.measure()
	if !d.isWorking() || !d.lacksMemory() {
		s.loop.Shortage().Ease()
	}
	if d.foldWouldFreeSpace() {
		d.freeze()
	}
	d.proceed()
	d.reclaim()
	s.after(s.options.AdvanceInterval, d.poll)
}

// foldWouldFreeSpace reports whether deleted, expired or overwritten rows have waited long enough to leave the disk. They
// must do so even if no writes follow. The size of the values that pending rows replace is unknown.
func (d *diskDriver) foldWouldFreeSpace() bool {
	s := d.server
	status, waited := s.primary.SpillStatus(), s.loop.Now().Sub(d.frozenAt)
	replacedMax := int64(status.PendingRows) * txn.ValueBytesMax
	switch {
	case d.space.room.Own >= rows.DiskFull:
		return status.Reclaimable || replacedMax > d.stats.DiskBytes/rows.FullWasteShare
	case status.Reclaimable:
		return waited >= s.options.VersionHorizonLag/4
	}
	interval := min(2*s.options.VersionHorizonLag, overwriteFoldIntervalMax)
	return replacedMax > d.stats.DiskBytes/rows.WasteShare && waited >= interval
}

// updateStats discounts one cache hit for each miss, because a request reads again what the warmer has just loaded.
// Otherwise half of all cold reads would count as hits.
func (d *diskDriver) updateStats(stats rowfiles.Stats) {
	stats.CacheHits = max(d.stats.CacheHits, stats.CacheHits-min(stats.CacheHits, stats.CacheMisses))
	d.stats = stats
}

// proceed starts what the state needs next: a store, a fold or another checkpoint.
func (d *diskDriver) proceed() {
	s := d.server
	if s.options.Disk == nil || d.detectFailure() {
		return
	}
	if d.isClaimOutdated() { // writers can fill a small disk between two polls
		d.measure()
	}
	status := s.primary.SpillStatus()
	if status.FreezeDue && !status.Frozen {
		d.freeze()
	}
	// A request also lifts a backend's throttle from the checkpoint in progress.
	logDue := d.isLogFull() || d.writing == nil && d.log.isCheckpointDue(s.loop.Now(), s.options.VersionHorizonLag)
	switch {
	case !status.SpillDue && !status.Frozen && !status.FreezeDue && !logDue:
	case !d.isIdle():
	case status.SpillDue:
		d.createStore()
	default:
		d.requestCheckpoint()
	}
}

// isIdle reports whether the driver may create a store or request a checkpoint.
func (d *diskDriver) isIdle() bool {
	loop := d.server.loop
	return !d.busy && d.failure == nil && loop.Replicator() != nil && !loop.Now().Before(d.retryAt)
}

// slowed records that a writer must wait for memory, and starts what frees some.
func (d *diskDriver) slowed() {
	d.writesSlowed++
	d.slowedAt = d.server.loop.Now()
	d.proceed()
	if d.isWorking() {
		d.server.loop.Shortage().Begin()
	}
}

// isWorking reports whether the driver waits for the disk, or for its next attempt after a failure.
func (d *diskDriver) isWorking() bool {
	return d.busy || d.writing != nil || d.server.loop.Now().Before(d.retryAt)
}

// lacksMemory reports whether writers would have to wait, also on a backup.
func (d *diskDriver) lacksMemory() bool {
	status := d.server.primary.SpillStatus()
	return status.Saturated || status.SpillDue || d.store != nil && !status.Spilled || d.isLogFull()
}

func (d *diskDriver) freeze() {
	d.server.state.Freeze()
	d.frozenAt = d.server.loop.Now()
}

func (d *diskDriver) createStore() {
	s, state := d.server, d.server.state
	d.busy = true
	s.loop.Call(foldTimeout, func(context.Context) func() {
		store, err := s.options.Disk.Engine.Create()
		return func() {
			switch {
			case err != nil:
			case s.state != state || s.loop.Replicator() == nil:
				d.discard(store)
			default:
				s.options.Logger.Info("the data have outgrown `memory`, and move to disk", "shard", s.options.Shard)
				state.Spill(progressStore{store, s.loop})
				d.setStore(store)
			}
			d.finish(err)
			d.proceed()
		}
	})
}

func (d *diskDriver) requestCheckpoint() {
	replicator, folds := d.server.loop.Replicator(), d.folds
	d.busy = true
	d.server.used = true
	d.server.loop.Call(foldTimeout, func(ctx context.Context) func() {
		err := replicator.Checkpoint(ctx)
		if ctx.Err() != nil { // a long fold continues
			err = nil
		}
		return func() {
			// A backend writes no second checkpoint of one op-number. The next operation then repeats the request.
			d.finish(err)
			if d.folds != folds {
				d.proceed()
			}
		}
	})
}

// finish ends createStore or requestCheckpoint.
func (d *diskDriver) finish(err error) {
	s := d.server
	d.busy = false
	if err == nil {
		return
	}
	d.retryAt = s.loop.Now().Add(s.options.AdvanceInterval)
	if _, due := d.warnings.Allow(s.loop.Now(), 1); due {
		s.options.Logger.Warn("cannot move data to disk", "shard", s.options.Shard, "error", err)
	}
}

// setStore replaces the store, which may be nil, and closes the previous one.
func (d *diskDriver) setStore(store rowfiles.Store) {
	if d.store != nil {
		d.discard(d.store)
	}
	d.store, d.stats = store, rowfiles.Stats{}
	if store != nil {
		d.stats = store.Stats()
	}
	d.inUse.Store(store != nil)
}

func (d *diskDriver) discard(store rowfiles.Store) {
	d.server.loop.Call(foldTimeout, func(context.Context) func() {
		d.closeStore(store)
		return func() {}
	})
}

func (d *diskDriver) closeStore(store rowfiles.Store) {
	if err := store.Close(); err != nil {
		d.server.options.Logger.Warn("cannot remove a working copy of the data on disk", "error", err)
	}
}

// checkpointed follows the checkpoint of a snapshot, which may have been a fold.
func (d *diskDriver) checkpointed(snapshot *history.Snapshot) {
	s := d.server
	before := s.primary.SpillStatus()
	s.state.Checkpointed(snapshot)
	if before.Frozen && !s.primary.SpillStatus().Frozen {
		d.folds++
		if !before.Spilled {
			d.evict()
		}
	}
}

func (d *diskDriver) evict() {
	if d.server.state.Evict() {
		d.server.after(evictInterval, d.evict)
	}
}

// awaitFold holds Apply back while the unfolded rows alone exceed the memory limit, as on a backup with a slow disk. It
// waits only for a checkpoint that has begun, because the backend takes its snapshots between calls of Apply.
func (d *diskDriver) awaitFold() {
	s := d.server
	var writing chan struct{}
	s.loop.Step(func() {
		if limit := s.options.MemoryMax; limit > 0 && s.primary.SpillStatus().UnfoldedBytes > limit {
			writing = d.writing
		}
	})
	if writing != nil { // rule: ApplyAwaitsFold
		env.Receive(s.warmer.ctx, s.options.Env, writing)
	}
}

// detectFailure stops the server after a failed read, and reports whether there was one. The state returns a key that
// it cannot read as absent, so this must precede every response and proposal.
func (d *diskDriver) detectFailure() bool {
	d.fail(d.server.state.Err()) // rule: StopAfterReadError
	return d.failure != nil
}

func (d *diskDriver) fail(err error) {
	if err == nil || d.failure != nil {
		return
	}
	s := d.server
	d.failure = fmt.Errorf("shardserver: shard %d cannot read its data on disk: %w", s.options.Shard, err)
	s.after(0, func() { // not after Close, which fails all reads
		s.onEvent(replication.Event{})
		if report := s.options.Disk.Failed; report != nil {
			s.loop.Then(func() { s.options.Env.Go(func() { report(d.failure) }) })
		}
	})
}

// failureResponse replaces every response after a failure. The request may already have proposed an operation.
func (d *diskDriver) failureResponse() *pb.Response {
	return errorResponse(&pb.Error{Code: pb.Code_CODE_OUTCOME_UNKNOWN, Message: d.failure.Error()})
}

// storeOpener opens or creates the store of a checkpoint that is being restored.
type storeOpener struct {
	disk      *diskDriver
	files     replication.FileReader
	memoryMax int64
	room      rows.Room // on the disk, when the restore began

	store        rowfiles.Store
	keep, warned bool
}

// open is history.Options.OpenRows. Data that need under half of the memory limit return to memory, if the disk
// has room for two uncompressed copies. Without a limit, nothing says that they would fit.
func (o *storeOpener) open(index [32]byte) (rows.Store, bool, error) {
	store, err := o.disk.server.options.Disk.Engine.Open(index, o.files)
	if err != nil {
		return nil, false, err
	}
	stats := store.Stats()
	bytes := max(stats.DiskBytes, stats.RowBytes) + rowMemoryBytes*stats.Rows
	o.store, o.keep = store, bytes >= o.memoryMax/2 || bytes > o.room.SpareBytes/2
	return progressStore{store, o.disk.server.loop}, o.keep, nil
}

// MemoryMax implements rows.LoadLimit.
func (o *storeOpener) MemoryMax(dataBytes int64, spilled bool) int64 {
	options, limit := &o.disk.server.options, o.memoryMax
	if share := options.Disk.LoadShare; share != nil {
		limit = share(dataBytes)
	}
	if !spilled {
		return limit
	}
	if limit > 0 && dataBytes > limit && !o.warned {
		o.warned = true
		options.Logger.Warn("the history in the checkpoint exceeds `memory`, and cannot move to disk yet; "+
			"if the process is killed, let the store idle for a while with more memory", "shard", options.Shard)
	}
	return o.memoryMax
}

// Create implements rows.LoadLimit.
func (o *storeOpener) Create() rows.Store {
	options := &o.disk.server.options
	if o.room.IfSpilled != rows.DiskAvailable {
		return nil
	}
	store, err := options.Disk.Engine.Create()
	if err != nil {
		options.Logger.Warn("cannot move data to disk", "shard", options.Shard, "error", err)
		return nil
	}
	options.Logger.Info("the data have outgrown `memory`, and move to disk", "shard", options.Shard)
	if o.store != nil { // its rows are in memory
		o.disk.closeStore(o.store)
	}
	o.store, o.keep = store, true
	return progressStore{store, o.disk.server.loop}
}

// records estimates the cost of hashing the data on disk, in versions.
func (d *diskDriver) records() int { return int(max(d.stats.Rows, d.stats.RowBytes/recordBytes)) }

func (d *diskDriver) canSpill() bool {
	return d.server.options.Disk != nil && d.server.state.Format() >= history.FormatSpill
}

func (d *diskDriver) describe(into map[string]uint64) {
	status := d.server.primary.SpillStatus()
	into["can_spill"] = counterOf(d.canSpill())
	into["spilling"] = counterOf(d.store != nil && !status.Spilled)
	into["spilled"] = counterOf(status.Spilled)
	into["disk_full"] = counterOf(d.space.room.IfSpilled >= rows.DiskFull)
	if d.server.options.Disk != nil {
		into["disk_spare_bytes"] = uint64(d.space.room.SpareBytes)
		into["disk_writable_bytes"] = uint64(d.space.room.WritableBytes)
	}
	into["disk_bytes"] = uint64(d.stats.DiskBytes)
	into["disk_rows"] = uint64(d.stats.Rows)
	into["disk_verified_at"] = uint64(d.stats.VerifiedAt)
	into["disk_row_bytes"] = uint64(d.stats.RowBytes)
	into["unfolded_bytes"] = uint64(status.UnfoldedBytes)
	into["folds"] = d.folds
	into["row_cache_hits"] = d.stats.CacheHits
	into["row_cache_misses"] = d.stats.CacheMisses
	into["lacks_memory"] = counterOf(d.lacksMemory())
	into["writes_slowed"] = d.writesSlowed
	into["writes_slowed_last_minute"] = counterOf(d.server.loop.Now().Sub(d.slowedAt) < time.Minute)
}

func counterOf(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}
