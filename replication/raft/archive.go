package raft

import (
	"errors"
	"io/fs"
	"math"
	"slices"
	"sync/atomic"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/replication/internal/telemetry"
)

// logPlaceholder is the type of an entry that has not been read yet. Its term is 0.
const logPlaceholder hraft.LogType = math.MaxUint8

// errArchived keeps a deposed leader from sending a snapshot, which hraft.ErrLogNotFound would cause.
var errArchived = errors.New("raft: only a leader reads the archive")

// catchUpLog is the log as the library sees it. On a leader it includes the archive of the wal, so that a lagging
// follower need not fetch a large snapshot. A follower's archive may end in a branch that alignLog has removed. Such a
// replica cannot be elected before the rest of that branch is replaced, which restarts the wal and its archive.
//
// The library reads BatchEntriesMax entries for each request, however large they are. A leader reads applied entries
// only to send them, so it gets placeholders, and fill reads as many as fit into the request.
type catchUpLog struct {
	*guard
	// leaderApplied returns the library's applied index if it leads, and otherwise 0.
	leaderApplied func() uint64
	notices       *telemetry.Notices
	// missing is the highest index that was not found in the archive.
	missing atomic.Uint64
}

func (r *Replica) newCatchUpLog(library *atomic.Pointer[hraft.Raft]) *catchUpLog {
	return &catchUpLog{guard: r.guard, notices: r.rpc.notices, leaderApplied: func() uint64 {
		made := library.Load()
		if made == nil {
			return 0
		}
		if applied := made.AppliedIndex(); made.State() == hraft.Leader {
			return applied
		}
		return 0
	}}
}

// GetLog implements hraft.LogStore.
func (c *catchUpLog) GetLog(index uint64, log *hraft.Log) error {
	cached, found := c.lookup(index)
	if cached != nil {
		*log = *cached
		return nil
	}
	archived := !found && c.mayBeArchived(index)
	switch {
	case (found || archived) && index <= c.leaderApplied():
		*log = hraft.Log{Index: index, Type: logPlaceholder}
		return nil
	case archived:
		return errArchived
	default:
		return c.guard.GetLog(index, log)
	}
}

func (c *catchUpLog) mayBeArchived(index uint64) bool {
	first, _ := c.bounds()
	return index < first && index > c.missing.Load() && c.archives()
}

// fill replaces the placeholders of a request, as far as limitAppend keeps them. After an error the library retries,
// and unless that was an I/O error, finds that it has to send a snapshot.
func (c *catchUpLog) fill(a *hraft.AppendEntriesRequest, bytesMax int) error {
	if a.PrevLogEntry > 0 && a.PrevLogTerm == 0 {
		var previous hraft.Log
		if err := c.read(a.PrevLogEntry, &previous); err != nil {
			return err
		}
		a.PrevLogTerm = previous.Term
	}
	if slices.ContainsFunc(a.Entries, func(entry *hraft.Log) bool { return entry.Type == logPlaceholder }) {
		a.Entries = slices.Clone(a.Entries) // or a request that is sent in parts would keep all of them in memory
	}
	for i, bytes := 0, 0; i < len(a.Entries) && bytes <= bytesMax; i++ {
		if placeholder := a.Entries[i]; placeholder.Type == logPlaceholder {
			a.Entries[i] = new(hraft.Log)
			if err := c.read(placeholder.Index, a.Entries[i]); err != nil {
				return err
			}
		}
		bytes += len(a.Entries[i].Data) + len(a.Entries[i].Extensions)
	}
	return nil
}

// read reads an entry from the log or the archive. Damage in the archive does not stop the replica.
func (c *catchUpLog) read(index uint64, log *hraft.Log) error {
	err := c.guard.GetLog(index, log)
	if err == nil || !c.mayBeArchived(index) {
		return err
	}
	if err = c.stores.wal.getArchived(index, c.leaderApplied(), log); err != nil {
		if !fsutil.IsIOError(err) || fsutil.IsFileFault(err) || errors.Is(err, fs.ErrNotExist) {
			storeMax(&c.missing, index)
		}
		if !errors.Is(err, hraft.ErrLogNotFound) {
			c.notices.Warn("archived log not readable", "", "error", err)
		}
	}
	return err
}

// archives reports whether the storage keeps removed prefixes in an archive.
func (g *guard) archives() bool { return g.stores.wal != nil && g.stores.wal.log.Archives() }

// retainForRestores keeps the entries that followers need after their snapshots, and returns the last index that may
// be removed, at most index. It prefers the archive to the log, which a restart has to read.
func (g *guard) retainForRestores(index uint64) uint64 {
	limit := g.retention.truncationLimit(index)
	switch {
	case !g.archives():
		return limit
	case limit < index:
		g.stores.wal.log.HoldArchive(limit + 1)
	default:
		g.stores.wal.log.HoldArchive(0)
	}
	return index
}

// CheckpointBytes implements wal.ArchiveLimits.
func (d *walDatabase) CheckpointBytes() int64 { return d.storage.snapshots.newestSize() }

// DiskSpace implements wal.ArchiveLimits.
func (d *walDatabase) DiskSpace() (free, total uint64, known bool) {
	return diskspace.Of(d.storage.directory, d.storage.space.Meter)
}
