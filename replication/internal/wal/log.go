package wal

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"sync"
	"time"
)

// Change is an atomic update of a log. It restarts, truncates above, appends and truncates below, in this order.
type Change struct {
	// Restart, if set, replaces the log with an empty one that starts after this position.
	Restart *Position
	// Truncate removes the entries above TruncateAbove.
	Truncate      bool
	TruncateAbove uint64
	Entries       []Entry
	// TruncateBelow allows the entries below it to be removed, which happens in whole segments. It may lie beyond the
	// end of the log if it directly follows Checkpoint.
	TruncateBelow uint64
	Checkpoint    Position
	// Commit is stored with the entries.
	Commit uint64
	// AfterLoad means that the change only makes the loaded state durable. It requires NeedsRecord.
	AfterLoad bool
	// NeedsRecord means that the database must be updated, even if the entries could be appended without that.
	NeedsRecord bool
}

// Log stores entries in segments. It is safe for concurrent use.
type Log struct {
	owner   Owner
	options Options

	mu           sync.Mutex // guards the fields below; the timer runs concurrently with Write
	list         segmentList
	index        batchIndex
	bounds       Extent
	commitNumber uint64 // after the last change
	keep         uint64 // the lowest op-number that must be retained
	buffer       []byte
	scan         tailScan // set by load, for continueAfterLoad
	loaded       bool
	durable      bool // the loaded state is durable; after damage, only once the log is replaced
	failed       bool // a write failed
	closed       bool

	// The last segment, if list.open.
	tail File
	salt uint64
	end  int64 // the position of the next batch
	size int64 // the length of the file

	journal journalUse
	archive archive

	timer      *time.Timer
	armed      bool
	recordedAt time.Time // the time of the last transaction
}

// Open returns a log on which Load has yet to be called. It reads no file, and fails only if the list is invalid.
func Open(owner Owner, stored Metadata, options Options) (*Log, error) {
	list, err := decodeSegmentList(stored.List)
	if err != nil {
		return nil, err
	}
	options.Tuning = options.orDefaults()
	l := &Log{owner: owner, options: options, list: list, bounds: list.extent()}
	l.journal.stored, l.archive.limits = stored.Journal, options.Archive
	return l, nil
}

// UseJournal sets Options.Journal, for the next Change with AfterLoad.
func (l *Log) UseJournal(journal *Journal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.options.Journal = journal
}

// Extent returns the log's bounds. Before Load, they are those of the list.
func (l *Log) Extent() Extent {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bounds
}

// Write applies a change durably. If it updates the database, it calls record in place of Owner.Record. After ErrGap,
// ErrNotLoaded and ErrNotRepaired nothing was written; after any other error the effect is unknown.
func (l *Log) Write(c *Change, record func(Metadata) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.loaded {
		return ErrNotLoaded
	}
	err := l.perform(c, record)
	l.failed = l.failed || err != nil && !errors.Is(err, ErrGap)
	return err
}

func (l *Log) perform(c *Change, record func(Metadata) error) error {
	if l.canAppend(c) {
		if err := l.append(c); err != nil || !l.hasObsoleteSegment() {
			return err
		}
		return l.recordEnd() // a short-lived process would never reach the timer
	}
	// rule: SegmentBeforeList
	if err := l.syncTail(nil, 0); err != nil {
		return err
	}
	next, err := l.planChange(c)
	if err != nil {
		return err
	}
	if !c.AfterLoad && c.Restart == nil {
		return l.commit(&next, c.Commit, record)
	}
	// After this change the segments contain the whole log, so the journal may be replaced.
	id := l.linkJournal()
	err = l.commit(&next, c.Commit, func(m Metadata) error {
		m.Journal = id
		return record(m)
	})
	if err != nil {
		return err
	}
	l.durable, l.journal.stored = true, id
	l.removeJournals()
	l.openArchive()
	return nil
}

// canAppend reports whether a change can be appended to the open segment: it adds entries or a commit-number, and any
// truncation can follow separately.
func (l *Log) canAppend(c *Change) bool {
	cuts := c.Truncate && c.TruncateAbove < l.bounds.Last
	return !c.NeedsRecord && c.Restart == nil && !cuts && c.TruncateBelow <= l.bounds.Last && l.tail != nil &&
		l.end < l.options.Bytes && len(splitFrames(c.Entries)) == 1
}

func (l *Log) hasObsoleteSegment() bool {
	return len(l.list.segments) > 1 && l.list.segments[0].last < l.keep
}

// append writes a batch at the end, and makes it durable.
func (l *Log) append(c *Change) error {
	entries := c.Entries
	if err := checkContiguous(&l.bounds, entries); err != nil {
		return err
	}
	l.keep = max(l.keep, c.TruncateBelow)
	if len(entries) == 0 && c.Commit == l.commitNumber {
		return nil
	}
	header := batchHeader{salt: l.salt, first: l.bounds.Last + 1, commit: c.Commit}
	l.buffer = appendBatch(l.buffer[:0], header, entries)
	at := l.end
	if err := l.appendDurably(l.buffer, len(entries)); err != nil {
		return err
	}
	l.index.add(indexedBatch{segment: l.list.next - 1, salt: l.salt, at: at, first: header.first})
	if cap(l.buffer) > bufferBytesMax {
		l.buffer = nil
	}
	l.bounds.extend(entries)
	l.commitNumber = c.Commit
	l.scheduleRecordEnd()
	return nil
}

// writeAndSync writes data at offset end of a file and syncs it. It first extends a short file with zeros, so that a
// full disk fails before any part of a batch is written.
func (l *Log) writeAndSync(to File, data []byte, entries int, end, size int64) (newEnd, newSize int64, err error) {
	newEnd, newSize = end+int64(len(data)), size
	if newEnd > size {
		newSize = int64(roundUp(int(newEnd), int(l.options.Grow)))
		if err := preallocate(to, size, newSize); err != nil {
			return end, size, err
		}
	}
	l.options.Syncs.Add(1)
	return newEnd, newSize, writeDurably(to, data, end, entries)
}

// commit makes next the current state. It writes the new segment, then commits the transaction, and then removes
// obsolete files.
func (l *Log) commit(next *plannedState, commitNumber uint64, record func(Metadata) error) error {
	var tail File
	var salt uint64
	var end, size int64
	if len(next.entries) > 0 {
		header := segmentHeader{id: next.list.next, salt: newSalt(), first: next.entries[0].Op}
		var err error
		if tail, end, size, err = l.create(header, commitNumber, next.entries); err != nil {
			return err
		}
		salt = header.salt
		next.list.segments = append(next.list.segments,
			segment{id: header.id, end: uint64(end), last: next.bounds.Last, lastHash: next.bounds.LastHash})
		next.list.next, next.list.open = header.id+1, true
	}
	err := record(Metadata{List: encodeSegmentList(&next.list), Journal: l.journal.stored, Commit: commitNumber})
	if err != nil {
		return errors.Join(err, closeFile(tail))
	}
	if tail != nil {
		l.index.add(indexedBatch{segment: next.list.next - 1, salt: salt, at: SectorBytes, first: next.entries[0].Op})
		l.owner.RecordGeneration() // an older database does not list the new segment, so Load would remove it
	}
	before := l.list
	if tail != nil || !next.list.open {
		if err := closeFile(l.tail); err != nil {
			return err
		}
		l.tail, l.salt, l.end, l.size = tail, salt, end, size
	}
	l.list, l.bounds, l.commitNumber = next.list, next.bounds, commitNumber
	l.scan, l.recordedAt = tailScan{}, time.Now()
	l.index.prune(&l.list)
	return l.removeObsolete(&before)
}

// create makes a segment with these entries; it is not in the list yet.
func (l *Log) create(header segmentHeader, commit uint64, entries []Entry) (to File, end, size int64, err error) {
	data := encodeSegmentHeader(header)
	for _, frame := range splitFrames(entries) {
		data = appendBatch(data, batchHeader{salt: header.salt, first: frame[0].Op, commit: commit}, frame)
	}
	if to, err = l.options.Files.Create(SegmentPath(l.options.Directory, header.id)); err != nil {
		return nil, 0, 0, err
	}
	if end, size, err = l.writeAndSync(to, data, len(entries), 0, 0); err == nil {
		l.options.Syncs.Add(1)
		err = l.options.Files.SyncDirectory(l.options.Directory)
	}
	if err != nil {
		return nil, 0, 0, errors.Join(err, to.Close())
	}
	return to, end, size, nil
}

// removeObsolete archives or removes the segments that are no longer listed, and truncates closed segments to their
// valid length. A crash before it finishes only wastes space, until the next Load or until the segment is removed.
func (l *Log) removeObsolete(before *segmentList) error {
	ends := map[uint64]uint64{}
	for _, s := range l.list.segments {
		ends[s.id] = s.end
	}
	archived := l.archiveTruncated(before)
	removed := archived > 0
	for n, s := range before.segments {
		if n < archived {
			continue
		}
		end, stays := ends[s.id]
		written := before.open && n == len(before.segments)-1
		var err error
		if path := SegmentPath(l.options.Directory, s.id); !stays {
			removed, err = true, l.options.Files.Remove(path)
			if errors.Is(err, fs.ErrNotExist) { // its loss is the damage that this change repairs
				err = nil
			}
		} else if !l.isTail(s.id) && (written || end != s.end) {
			err = l.options.Files.Truncate(path, int64(end))
		}
		if err != nil {
			return err
		}
	}
	if !removed {
		return nil
	}
	l.options.Syncs.Add(1)
	return l.options.Files.SyncDirectory(l.options.Directory)
}

func (l *Log) isTail(id uint64) bool {
	n := len(l.list.segments)
	return l.list.open && l.list.segments[n-1].id == id
}

func newSalt() uint64 {
	var salt [8]byte
	_, _ = rand.Read(salt[:]) // it never fails
	return binary.LittleEndian.Uint64(salt[:])
}

// Close records the end of the log, unless a write has failed, and closes the last segment.
func (l *Log) Close(healthy bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil
	}
	l.closed = true
	l.archive.close()
	if l.timer != nil {
		l.timer.Stop()
	}
	var err error
	if healthy {
		err = l.recordEnd()
	}
	err = errors.Join(err, l.leaveJournal(healthy), closeFile(l.tail))
	l.tail = nil
	return err
}

// scheduleRecordEnd starts the timer for recordEnd, unless it is running.
func (l *Log) scheduleRecordEnd() {
	if l.armed {
		return
	}
	l.armed = true
	if l.timer == nil {
		l.timer = time.AfterFunc(math.MaxInt64, l.onTimer)
	}
	l.timer.Reset(max(l.options.Delay, RecordEndInterval-time.Since(l.recordedAt)))
}

func (l *Log) onTimer() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.armed = false
	if l.closed || l.owner.Err() != nil {
		return
	}
	if err := l.maintain(); err != nil {
		l.owner.Fail(fmt.Errorf("record the end of the log: %w", err))
	}
}

// RecordEnd does at once what the timer does after a write.
func (l *Log) RecordEnd() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.maintain()
}

// maintain is the work of the timer.
func (l *Log) maintain() error {
	if err := l.recordEnd(); err != nil || l.failed || !l.durable {
		return err
	}
	err := l.renewJournal()
	l.failed = err != nil
	return err
}

// recordEnd records the end of the log in the database, and drops obsolete segments.
func (l *Log) recordEnd() error {
	if l.failed || !l.durable {
		return nil
	}
	if err := l.syncTail(nil, 0); err != nil { // rule: SegmentBeforeList
		l.failed = true
		return err
	}
	next := l.current()
	next.list = next.list.truncateBelow(l.keep)
	next.bounds.Base, next.bounds.BaseHash = next.list.base, next.list.baseHash
	if len(next.list.segments) == len(l.list.segments) && l.endRecorded() {
		return nil
	}
	err := l.commit(&next, l.commitNumber, l.owner.Record)
	l.failed = err != nil
	return err
}

// endRecorded reports whether the database has the current end of the last segment.
func (l *Log) endRecorded() bool {
	n := len(l.list.segments)
	return !l.list.open || l.list.segments[n-1].end == uint64(l.end)
}
