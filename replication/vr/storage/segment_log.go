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
	// segmentBytesMax is the size at which a new segment is begun. Old entries are removed in units of that size too.
	segmentBytesMax = 8 << 20
	// growBytes is how much is filled with zeros ahead of the written part: an fsync within the existing length of a
	// file takes about half as long as one that makes the file longer.
	growBytes = 256 << 10
	// markIdle and markLatest say when replica.db records the end of the log: after markIdle without a batch, and at
	// the latest after markLatest.
	markIdle   = 20 * time.Millisecond
	markLatest = time.Second
)

// segmentOptions are parameters of a segmentLog; zero: the defaults above.
type segmentOptions struct {
	files            files
	bytes, grow      int64
	idle, markLatest time.Duration
}

func (o segmentOptions) orDefaults() segmentOptions {
	if o.files == nil {
		o.files = osFiles{}
	}
	if o.bytes == 0 {
		o.bytes = segmentBytesMax
	}
	if o.grow == 0 {
		o.grow = growBytes
	}
	if o.idle == 0 {
		o.idle = markIdle
	}
	if o.markLatest == 0 {
		o.markLatest = markLatest
	}
	return o
}

var _ entryLog = (*segmentLog)(nil)

// segmentLog stores entries in segments. A batch that only adds entries is appended to the last segment, with one
// fsync. Every other change is one transaction of replica.db that changes the list of segments: entries that belong
// to it are written to a new segment before, and files that it drops are removed afterwards. Written data is never
// overwritten, so a crash can only tear data that was not acknowledged.
//
// The list also says how much of the last segment certainly exists. That is recorded a moment later, and serves to
// distinguish damage from data torn by a crash: see load.
type segmentLog struct {
	directory string
	base      *database
	disk      *Disk // for usable and fail
	options   segmentOptions

	mu        sync.Mutex // guards what follows: the mark is written concurrently with Write
	list      segmentList
	is        extent
	hardState core.HardState // after the last change
	keep      core.OpNumber  // the first operation to keep, as far as known
	buffer    []byte
	found     found // the result of load, for the change that completes it
	loaded    bool
	settled   bool // what load found is durable; with damage, only once the log is replaced
	broken    bool // a write failed
	closed    bool

	// The last segment, if list.open.
	tail file
	salt uint64
	end  int64 // the position of the next batch
	size int64 // the length of the file

	timer    *time.Timer
	armed    bool
	appended time.Time // the time of the last batch
	marked   time.Time // the time of the last transaction
}

func newSegmentLog(disk *Disk, options segmentOptions) *segmentLog {
	return &segmentLog{directory: disk.directory, base: disk.database, disk: disk, options: options.orDefaults()}
}

func (l *segmentLog) kind() Log { return LogWAL }

func (l *segmentLog) version() uint32 { return segmentLogVersion }

func (l *segmentLog) read(state *bbolt.Bucket) (err error) {
	if l.list, err = decodeSegmentList(state.Get([]byte(keySegments))); err != nil {
		return damagedRecord(l.base.path, keySegments, err)
	}
	l.is = l.list.extent()
	return nil
}

func (l *segmentLog) extent() extent {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.is
}

func (l *segmentLog) write(c *change, put func(state *bbolt.Bucket) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.loaded {
		return errNotLoaded
	}
	err := l.perform(c, put)
	l.broken = l.broken || err != nil && !errors.Is(err, ErrGap)
	return err
}

func (l *segmentLog) perform(c *change, put func(state *bbolt.Bucket) error) error {
	if l.plain(c) {
		return l.append(c)
	}
	next, err := l.successor(c)
	if err != nil {
		return err
	}
	if err := l.commit(&next, c.hardState, put); err != nil {
		return err
	}
	l.settled = l.settled || c.settle || c.anew != nil
	return nil
}

// successor returns the result of a change that is more than an append.
func (l *segmentLog) successor(c *change) (successor, error) {
	next := successor{list: l.list, is: l.is}
	switch {
	case c.settle:
		next = l.current()
		return next, l.continueAfterLoad(&next)
	case l.settled:
		next = l.current()
		return next, l.plan(&next, c)
	case c.anew != nil:
		return next, errors.Join(l.sweep(), l.plan(&next, c))
	case len(c.batch.Entries) > 0 || c.batch.Truncate:
		return next, errUnsettled
	default:
		return next, nil // damaged data stays unchanged, and so does the rest
	}
}

// plain reports whether the batch can simply be appended: it adds entries or a commit-number, and removes nothing
// that has to go at once.
func (l *segmentLog) plain(c *change) bool {
	cuts := c.batch.Truncate && c.batch.TruncateAbove < l.is.last
	return !c.promise && c.anew == nil && !cuts && c.batch.TruncateBelow <= l.is.last && l.tail != nil &&
		l.end < l.options.bytes && len(frames(c.batch.Entries)) == 1
}

// append writes a batch at the end, and makes it durable.
func (l *segmentLog) append(c *change) error {
	entries := c.batch.Entries
	if err := checkJoin(&l.is, entries); err != nil {
		return err
	}
	l.keep = max(l.keep, c.batch.TruncateBelow)
	if len(entries) == 0 && c.hardState == l.hardState {
		return nil
	}
	header := batchHeader{salt: l.salt, first: l.is.last + 1, commit: c.hardState.Commit}
	l.buffer = appendBatch(l.buffer[:0], header, entries)
	written, size, err := l.extend(l.tail, l.buffer, l.end, l.size)
	if err != nil {
		return err
	}
	if cap(l.buffer) > bufferBytesMax {
		l.buffer = nil
	}
	l.end, l.size = written, size
	l.is.extend(entries)
	l.hardState = c.hardState
	l.markLater()
	return nil
}

// extend writes data at the end of a file and makes it durable. If the file is too short, it is filled with zeros
// first, so that a full disk is noticed before anything is written that looks like a batch.
func (l *segmentLog) extend(to file, data []byte, end, size int64) (newEnd, newSize int64, err error) {
	newEnd, newSize = end+int64(len(data)), size
	if newEnd > size {
		newSize = int64(roundUp(int(newEnd), int(l.options.grow)))
		if _, err := to.WriteAt(blank(newSize-size), size); err != nil {
			return end, size, err
		}
	}
	if _, err := to.WriteAt(data, end); err != nil {
		return end, size, err
	}
	l.base.syncs.Add(1)
	return newEnd, newSize, to.Sync()
}

// noBytes are zeros, and are never changed.
var noBytes [growBytes]byte

// blank returns so many of them, to be read only.
func blank(count int64) []byte {
	if count <= growBytes {
		return noBytes[:count]
	}
	return make([]byte, count)
}

// commit makes a successor the present state: first the new segment, then the transaction, then the removal of files
// that are no longer needed.
func (l *segmentLog) commit(next *successor, state core.HardState, put func(state *bbolt.Bucket) error) error {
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
		next.list.segments = append(next.list.segments, segment{id: header.id, end: uint64(end), last: next.is.last, lastHash: next.is.lastHash})
		next.list.next, next.list.open = header.id+1, true
	}
	err := l.base.update(func(tx *bbolt.Tx) error {
		bucket := tx.Bucket([]byte(bucketState))
		return errors.Join(put(bucket), bucket.Put([]byte(keySegments), encodeSegmentList(&next.list)))
	})
	if err != nil {
		return errors.Join(err, closeFile(tail))
	}
	if tail != nil {
		l.base.recordGeneration() // an earlier replica.db does not list the new segment, and would have it removed
	}
	before := l.list
	if tail != nil || !next.list.open {
		if err := closeFile(l.tail); err != nil {
			return err
		}
		l.tail, l.salt, l.end, l.size = tail, salt, end, size
	}
	l.list, l.is, l.hardState, l.found, l.marked = next.list, next.is, state, found{}, time.Now()
	return l.clear(&before)
}

// create makes a segment with these entries; it is not in the list yet.
func (l *segmentLog) create(header segmentHeader, commit core.OpNumber, entries []core.Entry) (to file, end, size int64, err error) {
	data := encodeSegmentHeader(header)
	for _, frame := range frames(entries) {
		data = appendBatch(data, batchHeader{salt: header.salt, first: frame[0].Op, commit: commit}, frame)
	}
	if to, err = l.options.files.create(segmentPath(l.directory, header.id)); err != nil {
		return nil, 0, 0, err
	}
	if end, size, err = l.extend(to, data, 0, 0); err == nil {
		l.base.syncs.Add(1)
		err = l.options.files.syncDirectory(l.directory)
	}
	if err != nil {
		return nil, 0, 0, errors.Join(err, to.Close())
	}
	return to, end, size, nil
}

// clear removes the files that are no longer in the list, and truncates the others, except the open one, to their
// valid length. A crash in between costs only space, until the next Load or for as long as the segment exists.
func (l *segmentLog) clear(before *segmentList) error {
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
	l.base.syncs.Add(1)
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

// close writes the mark, unless a write has failed, and closes the last segment.
func (l *segmentLog) close(whole bool) error {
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
	if whole {
		err = l.mark()
	}
	err = errors.Join(err, closeFile(l.tail))
	l.tail = nil
	return err
}

// successor is the state after a transaction.
type successor struct {
	list segmentList
	is   extent
	// entries are written to a new segment after those of the list.
	entries []core.Entry
}

// current returns a successor that changes nothing.
func (l *segmentLog) current() successor {
	next := successor{list: l.list, is: l.is}
	next.list.segments = append([]segment(nil), l.list.segments...)
	if n := len(next.list.segments); l.list.open {
		tail := &next.list.segments[n-1]
		tail.end, tail.last, tail.lastHash = uint64(l.end), l.is.last, l.is.lastHash
	}
	return next
}

// restart drops all entries; the new log begins after base.
func (s *successor) restart(base core.OpNumber, hash core.Hash) {
	s.list.segments, s.list.open = nil, false
	s.list.base, s.list.baseHash = base, hash
	s.is = extent{base: base, baseHash: hash, last: base, lastHash: hash}
}

// plan computes the result of a change, like logEdit.apply.
func (l *segmentLog) plan(next *successor, c *change) error {
	batch := &c.batch
	if c.anew != nil {
		l.keep = 0
		next.restart(c.anew.base, c.anew.baseHash)
	}
	if batch.Truncate && batch.TruncateAbove < next.is.last {
		if err := l.truncateAbove(next, batch.TruncateAbove); err != nil {
			return err
		}
	}
	if batch.TruncateBelow > next.is.last+1 && (len(batch.Entries) == 0 || batch.Entries[0].Op != next.is.last+1) {
		// A batch that removes the whole log need not connect to it.
		if base := batch.TruncateBelow - 1; c.checkpoint.Op != base {
			return fmt.Errorf("%w: the log would begin after operation %d, the newest checkpoint is of %d", ErrGap, base, c.checkpoint.Op)
		}
		next.restart(c.checkpoint.Op, c.checkpoint.Hash)
	}
	if err := checkJoin(&next.is, batch.Entries); err != nil {
		return err
	}
	next.entries = batch.Entries
	if batch.TruncateBelow > next.is.last || len(next.entries) > 0 {
		next.list.open = false
	}
	next.is.extend(next.entries)
	if err := l.truncateBelow(next, batch.TruncateBelow); err != nil {
		return err
	}
	next.is.join(c.checkpoint)
	next.list.baseHash = next.is.baseHash
	return nil
}

// truncateBelow drops the segments that have nothing to keep.
func (l *segmentLog) truncateBelow(next *successor, keep core.OpNumber) error {
	if keep > next.is.last+1 {
		return fmt.Errorf("%w: the log ends at operation %d, it cannot begin at %d", ErrGap, next.is.last, keep)
	}
	if keep == next.is.last+1 {
		next.entries = nil
		next.restart(next.is.last, next.is.lastHash)
		return nil
	}
	l.keep = max(l.keep, keep)
	next.list = next.list.truncateBelow(l.keep)
	next.is.base, next.is.baseHash = next.list.base, next.list.baseHash
	return nil
}

// truncateAbove makes the log end at keep. Later segments are dropped, and the one that contains keep is valid only
// up to there.
func (l *segmentLog) truncateAbove(next *successor, keep core.OpNumber) error {
	list := &next.list
	if keep < list.base {
		return fmt.Errorf("%w: the log begins after operation %d, it cannot end at %d", ErrGap, list.base, keep)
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
		cut, err := l.cut(&list.segments[n], list.first(n), keep)
		if err != nil {
			return err
		}
		list.segments[n] = cut
	}
	list.segments, list.open = list.segments[:n+1], false
	next.is.last, next.is.lastHash = keep, list.segments[n].lastHash
	return nil
}

// checkJoin returns an error if the entries do not follow the last one.
func checkJoin(is *extent, entries []core.Entry) error {
	for i := range entries {
		if want := is.last + 1 + core.OpNumber(i); entries[i].Op != want {
			return fmt.Errorf("%w: operation %d where %d belongs", ErrGap, entries[i].Op, want)
		}
	}
	return nil
}

// markLater schedules the mark: for when no more batches come, or for a little later at the latest.
func (l *segmentLog) markLater() {
	l.appended = time.Now()
	if l.armed {
		return
	}
	l.armed = true
	if l.timer == nil {
		l.timer = time.AfterFunc(math.MaxInt64, l.markNow)
	}
	l.timer.Reset(l.options.idle)
}

// markNow is called by the timer.
func (l *segmentLog) markNow() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.armed = false
	now := time.Now()
	if wait := l.options.idle - now.Sub(l.appended); wait > 0 && now.Sub(l.marked) < l.options.markLatest && !l.closed {
		l.armed = true
		l.timer.Reset(wait)
		return
	}
	if l.closed || l.disk.usable() != nil {
		return
	}
	if err := l.mark(); err != nil {
		_ = l.disk.fail(fmt.Errorf("storage: mark in %s: %w", l.base.path, err)) // the next call returns the error
	}
}

// mark records in replica.db how far the log goes, and drops segments that are no longer needed.
func (l *segmentLog) mark() error {
	if l.broken || !l.settled {
		return nil
	}
	next := l.current()
	next.list = next.list.truncateBelow(l.keep)
	next.is.base, next.is.baseHash = next.list.base, next.list.baseHash
	if len(next.list.segments) == len(l.list.segments) && l.markedAll() {
		return nil
	}
	state := l.hardState
	err := l.commit(&next, state, func(bucket *bbolt.Bucket) error { return bucket.Put([]byte(keyHardState), encodeHardState(state)) })
	l.broken = err != nil
	return err
}

// markedAll reports whether replica.db knows exactly how far the last segment goes.
func (l *segmentLog) markedAll() bool {
	n := len(l.list.segments)
	return !l.list.open || l.list.segments[n-1].end == uint64(l.end)
}

// files is the file system for segments: the real one, or one with faults in tests.
type files interface {
	// create makes a new file.
	create(path string) (file, error)
	// open opens an existing file for writing.
	open(path string) (file, error)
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
}

// osFiles uses the real file system.
type osFiles struct{}

func (osFiles) create(path string) (file, error) {
	return asFile(os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600))
}

func (osFiles) open(path string) (file, error) { return asFile(os.OpenFile(path, os.O_WRONLY, 0)) }

func (osFiles) remove(path string) error { return os.Remove(path) }

func (osFiles) truncate(path string, size int64) error { return os.Truncate(path, size) }

func (osFiles) syncDirectory(path string) error { return syncDirectory(path) }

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
