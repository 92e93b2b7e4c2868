package wal

import (
	"errors"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
)

const (
	// The archive takes up to 1/archiveDivisor of the size of the checkpoint, and up to neededBytesMax more for
	// entries that another replica is about to read.
	archiveDivisor = 4
	neededBytesMax = 1 << 30
	// readerTimeout is how long a segment counts as needed after a read.
	readerTimeout = 30 * time.Second
	// The archive shrinks to leave headroomPercent of the disk's headroom free, so it is gone before growth is refused.
	// Needed entries stay while neededBytesMax are free, or a replica could not move away from a nearly full disk.
	headroomPercent = 150
	// trimInterval is how often the limits are checked. Other writers can fill the disk while this log is idle.
	trimInterval = time.Second
)

// ArchiveLimits tells a log how large its archive may be. Its methods are called concurrently, and must not call the
// log.
type ArchiveLimits interface {
	// CheckpointBytes returns the size of the newest checkpoint, with all its files.
	CheckpointBytes() int64
	// DiskSpace measures the log's file system.
	DiskSpace() (free, total uint64, known bool)
}

// archive keeps segments that were truncated from the head of the log, so that a lagging replica need not fetch a
// large checkpoint. The log does not depend on it: it is not listed in the database, and a start reads only its file
// names. Any error just makes it shorter.
//
// Invariant: each segment ends at the base of the next, and the last at the base of the log.
type archive struct {
	limits ArchiveLimits

	mu       sync.Mutex // guards the fields below; it is not held during I/O
	segments []*archivedSegment
	held     uint64 // see Log.HoldArchive
	timer    *time.Timer
	closed   bool
}

// Archives reports whether the log keeps truncated segments. By default, its limit must allow for a whole one.
func (l *Log) Archives() bool {
	limits := l.options.Archive
	return limits != nil && (l.options.AlwaysArchive || limits.CheckpointBytes()/archiveDivisor >= l.options.Bytes)
}

// HoldArchive marks the entries from op on as needed, in place of those of the last call. 0 marks none.
func (l *Log) HoldArchive(op uint64) {
	l.archive.mu.Lock()
	defer l.archive.mu.Unlock()
	l.archive.held = op
}

// ReadArchived is like Read, but also finds archived entries. Reading those does not delay writes. After damage,
// the archive begins above the segment that has it.
func (l *Log) ReadArchived(op uint64) ([]Entry, error) {
	s := l.archive.use(op)
	if s == nil {
		if entries, err := l.Read(op); len(entries) > 0 || err != nil {
			return entries, err
		}
		if s = l.archive.use(op); s == nil { // it may have been archived meanwhile
			return nil, nil
		}
	}
	entries, err := s.read(op, l.owner)
	if err != nil && !fsutil.IsIOError(err) || errors.Is(err, os.ErrNotExist) {
		l.archive.drop(func() int { return slices.Index(l.archive.segments, s) + 1 })
	}
	return entries, err
}

// archiveTruncated moves the segments that precede the log's base to the archive, and returns their number.
func (l *Log) archiveTruncated(before *segmentList) int {
	base := Position{Op: before.base, Hash: before.baseHash}
	logBase := Position{Op: l.list.base, Hash: l.list.baseHash}
	if base == logBase {
		return 0
	}
	var moved []*archivedSegment
	for _, s := range before.segments {
		if s.last > logBase.Op || !l.Archives() {
			break
		}
		next := newArchivedSegment(l.options.Directory, base, Position{Op: s.last, Hash: s.lastHash}, int64(s.end))
		if os.Rename(SegmentPath(l.options.Directory, s.id), next.path) != nil {
			break
		}
		moved, base = append(moved, next), next.last
	}
	l.archive.extend(moved, logBase)
	return len(moved)
}

// openArchive finds the archive of a log that has become writable.
func (l *Log) openArchive() {
	if l.options.Archive == nil {
		return
	}
	l.archive.mu.Lock()
	l.archive.segments = nil
	l.archive.mu.Unlock()
	l.archive.extend(listArchive(l.options.Directory), Position{Op: l.list.base, Hash: l.list.baseHash})
}

// extend adds segments, and drops all that do not lead up to the base of the log: they may be an abandoned branch.
func (a *archive) extend(added []*archivedSegment, base Position) {
	a.drop(func() int {
		a.segments = append(a.segments, added...)
		for n, s := range slices.Backward(a.segments) {
			if s.last != base { // rule: ArchiveLinked
				return n + 1
			}
			base = s.base
		}
		return 0
	})
}

// drop removes the oldest segments. It calls count with mu held. It schedules a trim if any segment remains.
func (a *archive) drop(count func() int) {
	a.mu.Lock()
	if a.closed {
		a.mu.Unlock()
		return
	}
	n := count()
	dropped := slices.Clone(a.segments[:n])
	if a.segments = slices.Delete(a.segments, 0, n); len(a.segments) > 0 && a.timer == nil {
		a.timer = time.AfterFunc(trimInterval, a.trim)
	}
	a.mu.Unlock()
	for _, s := range dropped {
		_ = os.Remove(s.path) // the next start tries again
	}
}

// trim enforces the limits.
func (a *archive) trim() {
	limit := a.limits.CheckpointBytes() / archiveDivisor
	free, total, known := a.limits.DiskSpace()
	if !known {
		total = 0
	}
	a.drop(func() int {
		a.timer = nil
		return a.excess(limit, free, diskspace.Headroom(total)*headroomPercent/100, time.Now())
	})
}

// excess returns how many segments must go to meet a size limit, and to have freeMin bytes free. The caller holds mu.
func (a *archive) excess(limit int64, free, freeMin uint64, now time.Time) int {
	var size int64
	for _, s := range a.segments {
		size += s.bytes
	}
	needed := false
	for n, s := range a.segments {
		needed = needed || a.held > 0 && s.last.Op >= a.held || now.Sub(s.usedAt) < readerTimeout
		if size <= limit && free >= freeMin ||
			needed && size <= limit+neededBytesMax && free >= min(freeMin, neededBytesMax) {
			return n
		}
		size, free = size-s.bytes, free+uint64(s.bytes)
	}
	return len(a.segments)
}

// use returns the segment that has op, or nil, and records that it has a reader.
func (a *archive) use(op uint64) *archivedSegment {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.segments {
		if s.base.Op < op && op <= s.last.Op {
			s.usedAt = time.Now()
			return s
		}
	}
	return nil
}

func (a *archive) close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closed = true
	if a.timer != nil {
		a.timer.Stop()
	}
}
