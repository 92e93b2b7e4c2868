package storage

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"sync"
	"time"

	"go.etcd.io/bbolt"

	"github.com/viewline/viewline/replication/vr/core"
)

const (
	// segmentBytesMax is the size at which a new segment is started. The head of the log is truncated in whole
	// segments.
	segmentBytesMax = 8 << 20
	// growBytes is the step in which a segment is preallocated with zeros. An fsync takes about half as long if it does
	// not extend the file.
	growBytes = 256 << 10
	// The end of the log is recorded in replica.db recordEndDelay after a batch, but at most once per
	// recordEndInterval. That costs two fsyncs, which would otherwise triple the cost of a lightly loaded log.
	recordEndDelay    = 20 * time.Millisecond
	recordEndInterval = time.Second
)

// segmentOptions are the parameters of a segmentLog. Zero values select the defaults above.
type segmentOptions struct {
	files        fileSystem
	bytes, grow  int64
	delay        time.Duration
	journal      *Journal
	journalBytes int64
}

func (o segmentOptions) orDefaults() segmentOptions {
	if o.files == nil {
		o.files = osFileSystem{}
	}
	if o.bytes == 0 {
		o.bytes = segmentBytesMax
	}
	if o.grow == 0 {
		o.grow = growBytes
	}
	if o.journalBytes == 0 {
		o.journalBytes = journalBytes
	}
	if o.delay == 0 {
		o.delay = recordEndDelay
	}
	return o
}

var _ entryLog = (*segmentLog)(nil)

// segmentLog stores entries in segments. A batch that only adds entries is appended to the last segment, with one
// fsync. Any other change is a transaction in replica.db that updates the segment list. Its entries are first written
// to a new segment, and the files that it drops are removed afterwards. Data is never overwritten, so a crash can tear
// only an unacknowledged write. With a Journal, appended batches reach the segment later (segment_journal.go).
//
// The list also records how much of the last segment is known to be durable. A timer updates that within a second of
// a write, and load uses it to distinguish damage from a torn write.
type segmentLog struct {
	directory string
	db        *database
	disk      *Disk // for checkWritable and fail
	options   segmentOptions

	mu        sync.Mutex // guards the fields below; the timer runs concurrently with Write
	list      segmentList
	bounds    extent
	hardState core.HardState // after the last change
	keep      core.OpNumber  // the lowest op-number that must be retained
	buffer    []byte
	scan      tailScan // set by load, for continueAfterLoad
	loaded    bool
	durable   bool // the loaded state is durable; after damage, only once the log is replaced
	failed    bool // a write failed
	closed    bool

	// The last segment, if list.open.
	tail file
	salt uint64
	end  int64 // the position of the next batch
	size int64 // the length of the file

	journal journalUse

	timer      *time.Timer
	armed      bool
	recordedAt time.Time // the time of the last transaction
}

func newSegmentLog(disk *Disk, options segmentOptions) *segmentLog {
	return &segmentLog{directory: disk.directory, db: disk.database, disk: disk, options: options.orDefaults()}
}

func (l *segmentLog) kind() Log { return LogWAL }

func (l *segmentLog) version() uint32 { return segmentLogVersion }

func (l *segmentLog) read(state *bbolt.Bucket) (err error) {
	if l.list, err = decodeSegmentList(state.Get([]byte(keySegments))); err != nil {
		return damagedRecord(l.db.path, keySegments, err)
	}
	l.bounds = l.list.extent()
	return l.readJournalRef(state)
}

func (l *segmentLog) extent() extent {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bounds
}

func (l *segmentLog) write(c *change, put func(state *bbolt.Bucket) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.loaded {
		return errNotLoaded
	}
	err := l.perform(c, put)
	l.failed = l.failed || err != nil && !errors.Is(err, ErrGap)
	return err
}

func (l *segmentLog) perform(c *change, put func(state *bbolt.Bucket) error) error {
	if l.canAppend(c) {
		return l.append(c)
	}
	// rule: SegmentBeforeList
	if err := l.syncTail(nil); err != nil {
		return err
	}
	next, err := l.planChange(c)
	if err != nil {
		return err
	}
	if !c.afterLoad && c.newBounds == nil {
		return l.commit(&next, c.hardState, put)
	}
	// After this change the segments contain the whole log, so the journal may be replaced.
	id := l.linkJournal()
	err = l.commit(&next, c.hardState, func(state *bbolt.Bucket) error { return errors.Join(put(state), l.putJournalRef(state, id)) })
	if err != nil {
		return err
	}
	l.durable, l.journal.stored = true, id
	l.removeJournals()
	return nil
}

// planChange returns the state that results from a change that is not a plain append.
func (l *segmentLog) planChange(c *change) (plannedState, error) {
	next := plannedState{list: l.list, bounds: l.bounds}
	switch {
	case c.afterLoad:
		next = l.current()
		return next, l.continueAfterLoad(&next)
	case l.durable:
		next = l.current()
		return next, l.plan(&next, c)
	case c.newBounds != nil:
		return next, errors.Join(l.removeUnlisted(), l.plan(&next, c))
	case len(c.batch.Entries) > 0 || c.batch.Truncate:
		return next, errNotRepaired
	default:
		return next, nil // leave a damaged log unchanged
	}
}

// canAppend reports whether a change can be appended to the open segment: it adds entries or a commit-number, and any
// truncation can be deferred.
func (l *segmentLog) canAppend(c *change) bool {
	cuts := c.batch.Truncate && c.batch.TruncateAbove < l.bounds.last
	return !c.needsTxn && c.newBounds == nil && !cuts && c.batch.TruncateBelow <= l.bounds.last && l.tail != nil &&
		l.end < l.options.bytes && len(splitFrames(c.batch.Entries)) == 1
}

// append writes a batch at the end, and makes it durable.
func (l *segmentLog) append(c *change) error {
	entries := c.batch.Entries
	if err := checkContiguous(&l.bounds, entries); err != nil {
		return err
	}
	l.keep = max(l.keep, c.batch.TruncateBelow)
	if len(entries) == 0 && c.hardState == l.hardState {
		return nil
	}
	header := batchHeader{salt: l.salt, first: l.bounds.last + 1, commit: c.hardState.Commit}
	l.buffer = appendBatch(l.buffer[:0], header, entries)
	if err := l.appendDurably(l.buffer); err != nil {
		return err
	}
	if cap(l.buffer) > bufferBytesMax {
		l.buffer = nil
	}
	l.bounds.extend(entries)
	l.hardState = c.hardState
	l.scheduleRecordEnd()
	return nil
}

// writeAndSync writes data at offset end of a file and syncs it. It first extends a short file with zeros, so that a
// full disk fails before any part of a batch is written.
func (l *segmentLog) writeAndSync(to file, data []byte, end, size int64) (newEnd, newSize int64, err error) {
	newEnd, newSize = end+int64(len(data)), size
	if newEnd > size {
		newSize = int64(roundUp(int(newEnd), int(l.options.grow)))
		if err := preallocate(to, size, newSize); err != nil {
			return end, size, err
		}
	}
	if _, err := to.WriteAt(data, end); err != nil {
		return end, size, err
	}
	l.db.syncs.Add(1)
	return newEnd, newSize, to.Sync()
}

// preallocate fills a range of a file with zeros. Large writes would make Linux cache the file in large folios, all of
// whose blocks every later fsync visits.
func preallocate(to file, from, end int64) (err error) {
	const writeBytes = 16 << 10
	for at := from; at < end && err == nil; at += writeBytes {
		_, err = to.WriteAt(zeroBytes(min(writeBytes, end-at)), at)
	}
	return err
}

// zeroBuffer is never modified.
var zeroBuffer [growBytes]byte

// zeroBytes returns count zero bytes, which the caller must not modify.
func zeroBytes(count int64) []byte {
	if count <= growBytes {
		return zeroBuffer[:count]
	}
	return make([]byte, count)
}

// commit makes next the current state. It writes the new segment, then commits the transaction, and then removes
// obsolete files.
func (l *segmentLog) commit(next *plannedState, state core.HardState, put func(state *bbolt.Bucket) error) error {
	var tail file
	var salt uint64
	var end, size int64
	if len(next.entries) > 0 {
		header := segmentHeader{id: next.list.next, salt: newSalt(), first: next.entries[0].Op}
		var err error
		if tail, end, size, err = l.create(header, state.Commit, next.entries); err != nil {
			return err
		}
		salt = header.salt
		next.list.segments = append(next.list.segments, segment{id: header.id, end: uint64(end), last: next.bounds.last, lastHash: next.bounds.lastHash})
		next.list.next, next.list.open = header.id+1, true
	}
	err := l.db.update(func(tx *bbolt.Tx) error {
		bucket := tx.Bucket([]byte(bucketState))
		return errors.Join(put(bucket), bucket.Put([]byte(keySegments), encodeSegmentList(&next.list)))
	})
	if err != nil {
		return errors.Join(err, closeFile(tail))
	}
	if tail != nil {
		l.db.recordGeneration() // an older replica.db does not list the new segment, so Load would remove it
	}
	before := l.list
	if tail != nil || !next.list.open {
		if err := closeFile(l.tail); err != nil {
			return err
		}
		l.tail, l.salt, l.end, l.size = tail, salt, end, size
	}
	l.list, l.bounds, l.hardState, l.scan, l.recordedAt = next.list, next.bounds, state, tailScan{}, time.Now()
	return l.removeObsolete(&before)
}

// create makes a segment with these entries; it is not in the list yet.
func (l *segmentLog) create(header segmentHeader, commit core.OpNumber, entries []core.Entry) (to file, end, size int64, err error) {
	data := encodeSegmentHeader(header)
	for _, frame := range splitFrames(entries) {
		data = appendBatch(data, batchHeader{salt: header.salt, first: frame[0].Op, commit: commit}, frame)
	}
	if to, err = l.options.files.create(segmentPath(l.directory, header.id)); err != nil {
		return nil, 0, 0, err
	}
	if end, size, err = l.writeAndSync(to, data, 0, 0); err == nil {
		l.db.syncs.Add(1)
		err = l.options.files.syncDirectory(l.directory)
	}
	if err != nil {
		return nil, 0, 0, errors.Join(err, to.Close())
	}
	return to, end, size, nil
}

// removeObsolete removes the segments that are no longer listed, and truncates closed segments to their valid length. A
// crash before it finishes only wastes space, until the next Load or until the segment is removed.
func (l *segmentLog) removeObsolete(before *segmentList) error {
	ends := map[uint64]uint64{}
	for _, s := range l.list.segments {
		ends[s.id] = s.end
	}
	removed := false
	for n, s := range before.segments {
		end, stays := ends[s.id]
		written := before.open && n == len(before.segments)-1
		var err error
		if path := segmentPath(l.directory, s.id); !stays {
			removed, err = true, l.options.files.remove(path)
		} else if !l.isTail(s.id) && (written || end != s.end) {
			err = l.options.files.truncate(path, int64(end))
		}
		if err != nil {
			return err
		}
	}
	if !removed {
		return nil
	}
	l.db.syncs.Add(1)
	return l.options.files.syncDirectory(l.directory)
}

func (l *segmentLog) isTail(id uint64) bool {
	n := len(l.list.segments)
	return l.list.open && l.list.segments[n-1].id == id
}

func closeFile(open file) error {
	if open == nil {
		return nil
	}
	return open.Close()
}

func newSalt() uint64 {
	var salt [8]byte
	_, _ = rand.Read(salt[:]) // it never fails
	return binary.LittleEndian.Uint64(salt[:])
}

func (l *segmentLog) spare() uint64 { return 0 }

// close records the end of the log, unless a write has failed, and closes the last segment.
func (l *segmentLog) close(healthy bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil
	}
	l.closed = true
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

// plannedState is the state of a segmentLog after a transaction.
type plannedState struct {
	list   segmentList
	bounds extent
	// entries are written to a new segment after those of the list.
	entries []core.Entry
}

// current returns a copy of the current state.
func (l *segmentLog) current() plannedState {
	next := plannedState{list: l.list, bounds: l.bounds}
	next.list.segments = append([]segment(nil), l.list.segments...)
	if n := len(next.list.segments); l.list.open {
		tail := &next.list.segments[n-1]
		tail.end, tail.last, tail.lastHash = uint64(l.end), l.bounds.last, l.bounds.lastHash
	}
	return next
}

// restart drops all entries; the new log begins after base.
func (s *plannedState) restart(base core.OpNumber, hash core.Hash) {
	s.list.segments, s.list.open = nil, false
	s.list.base, s.list.baseHash = base, hash
	s.bounds = extent{base: base, baseHash: hash, last: base, lastHash: hash}
}

// plan computes the result of a change, like logEdit.apply.
func (l *segmentLog) plan(next *plannedState, c *change) error {
	batch := &c.batch
	if c.newBounds != nil {
		l.keep = 0
		next.restart(c.newBounds.base, c.newBounds.baseHash)
	}
	if batch.Truncate && batch.TruncateAbove < next.bounds.last {
		if err := l.truncateAbove(next, batch.TruncateAbove); err != nil {
			return err
		}
	}
	if batch.TruncateBelow > next.bounds.last+1 && (len(batch.Entries) == 0 || batch.Entries[0].Op != next.bounds.last+1) {
		// A batch that removes the whole log need not be contiguous with it.
		if base := batch.TruncateBelow - 1; c.checkpoint.Op != base {
			return fmt.Errorf("%w: the log would start after operation %d, but the newest checkpoint is at %d", ErrGap, base, c.checkpoint.Op)
		}
		next.restart(c.checkpoint.Op, c.checkpoint.Hash)
	}
	if err := checkContiguous(&next.bounds, batch.Entries); err != nil {
		return err
	}
	next.entries = batch.Entries
	if batch.TruncateBelow > next.bounds.last || len(next.entries) > 0 {
		next.list.open = false
	}
	next.bounds.extend(next.entries)
	if err := l.truncateBelow(next, batch.TruncateBelow); err != nil {
		return err
	}
	next.bounds.alignWith(c.checkpoint)
	next.list.baseHash = next.bounds.baseHash
	return nil
}

// truncateBelow drops the segments whose entries are all below keep.
func (l *segmentLog) truncateBelow(next *plannedState, keep core.OpNumber) error {
	if keep > next.bounds.last+1 {
		return fmt.Errorf("%w: the log ends at operation %d, so it cannot start at %d", ErrGap, next.bounds.last, keep)
	}
	if keep == next.bounds.last+1 {
		next.entries = nil
		next.restart(next.bounds.last, next.bounds.lastHash)
		return nil
	}
	l.keep = max(l.keep, keep)
	next.list = next.list.truncateBelow(l.keep)
	next.bounds.base, next.bounds.baseHash = next.list.base, next.list.baseHash
	return nil
}

// truncateAbove makes the log end at keep. Later segments are dropped, and the one that contains keep is valid only
// up to there.
func (l *segmentLog) truncateAbove(next *plannedState, keep core.OpNumber) error {
	list := &next.list
	if keep < list.base {
		return fmt.Errorf("%w: the log starts after operation %d, so it cannot end at %d", ErrGap, list.base, keep)
	}
	l.keep = 0
	n := 0
	for n < len(list.segments) && list.segments[n].last < keep {
		n++
	}
	switch {
	case keep == list.base:
		next.restart(list.base, list.baseHash)
		return nil
	case list.segments[n].last > keep:
		cut, err := l.segmentPrefixUpTo(&list.segments[n], list.first(n), keep)
		if err != nil {
			return err
		}
		list.segments[n] = cut
	}
	list.segments, list.open = list.segments[:n+1], false
	next.bounds.last, next.bounds.lastHash = keep, list.segments[n].lastHash
	return nil
}

// checkContiguous returns an ErrGap unless the entries directly follow the end of the log.
func checkContiguous(bounds *extent, entries []core.Entry) error {
	for i := range entries {
		if want := bounds.last + 1 + core.OpNumber(i); entries[i].Op != want {
			return fmt.Errorf("%w: got operation %d, want %d", ErrGap, entries[i].Op, want)
		}
	}
	return nil
}

// scheduleRecordEnd starts the timer for recordEnd, unless it is running.
func (l *segmentLog) scheduleRecordEnd() {
	if l.armed {
		return
	}
	l.armed = true
	if l.timer == nil {
		l.timer = time.AfterFunc(math.MaxInt64, l.onTimer)
	}
	l.timer.Reset(max(l.options.delay, recordEndInterval-time.Since(l.recordedAt)))
}

func (l *segmentLog) onTimer() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.armed = false
	if l.closed || l.disk.checkWritable() != nil {
		return
	}
	if err := l.recordEnd(); err != nil {
		_ = l.disk.fail(fmt.Errorf("storage: record the end of the log in %s: %w", l.db.path, err)) // the next call returns the error
	}
}

// recordEnd records the end of the log in replica.db, and drops obsolete segments.
func (l *segmentLog) recordEnd() error {
	if l.failed || !l.durable {
		return nil
	}
	if err := l.syncTail(nil); err != nil { // rule: SegmentBeforeList
		l.failed = true
		return err
	}
	next := l.current()
	next.list = next.list.truncateBelow(l.keep)
	next.bounds.base, next.bounds.baseHash = next.list.base, next.list.baseHash
	if len(next.list.segments) == len(l.list.segments) && l.endRecorded() {
		return nil
	}
	state := l.hardState
	err := l.commit(&next, state, func(bucket *bbolt.Bucket) error { return bucket.Put([]byte(keyHardState), encodeHardState(state)) })
	l.failed = err != nil
	return err
}

// endRecorded reports whether replica.db has the current end of the last segment.
func (l *segmentLog) endRecorded() bool {
	n := len(l.list.segments)
	return !l.list.open || l.list.segments[n-1].end == uint64(l.end)
}

// fileSystem abstracts the file operations on segments, so that tests can inject faults.
type fileSystem interface {
	// create makes a new file.
	create(path string) (file, error)
	// open opens an existing file for writing.
	open(path string) (file, error)
	// link makes a hard link, at path, to an open file that has the name source, and makes its link count durable.
	link(open file, source, path string) error
	remove(path string) error
	// truncate shortens a file to the given size.
	truncate(path string, size int64) error
	syncDirectory(path string) error
}

type file interface {
	io.WriterAt
	io.Closer
	// Sync makes written data and the length of the file durable.
	Sync() error
	Stat() (os.FileInfo, error)
}

// osFileSystem is the real file system.
type osFileSystem struct{}

func (osFileSystem) create(path string) (file, error) {
	return asFile(os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600))
}

func (osFileSystem) open(path string) (file, error) { return asFile(os.OpenFile(path, os.O_WRONLY, 0)) }

func (osFileSystem) link(open file, source, path string) error {
	if err := os.Link(source, path); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	linked, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	want, wantErr := open.Stat()
	got, gotErr := linked.Stat()
	if err = errors.Join(wantErr, gotErr); err == nil && !os.SameFile(want, got) {
		err = fmt.Errorf("%s is a copy of the open file", path)
	}
	if err == nil {
		err = linked.Sync()
	}
	return errors.Join(err, linked.Close())
}

func (osFileSystem) remove(path string) error { return os.Remove(path) }

func (osFileSystem) truncate(path string, size int64) error { return os.Truncate(path, size) }

func (osFileSystem) syncDirectory(path string) error { return syncDirectory(path) }

// asFile returns a nil interface for a nil handle.
func asFile(handle *os.File, err error) (file, error) {
	if err != nil {
		return nil, err
	}
	return dataFile{handle}, nil
}

// dataFile is a file whose Sync leaves out metadata that is not needed to read the data.
type dataFile struct{ *os.File }

func (f dataFile) Sync() error { return syncData(f.File) }
