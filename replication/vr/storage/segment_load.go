package storage

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"

	"github.com/viewline/viewline/replication/vr/core"
)

// found is what load has learned about the last segment.
type found struct {
	// unproven is the last batch if replica.db does not know it: the previous process may have ended before the batch
	// was durable. Earlier batches are durable, since each was made durable before the next one was begun.
	unproven *batchAt
	// before is the extent of the log without that batch.
	before extent
	// torn: there is data behind the last batch that is not a batch.
	torn bool
}

// batchAt is a batch and its position.
type batchAt struct {
	at, end int64
	header  batchHeader
	entries []core.Entry
}

// load reads all segments and verifies everything that is valid: headers, checksums, numbering, the chain of hashes,
// and that each segment ends where the list says. The open segment may continue after that. What follows its last
// complete batch is
//   - damage, if a later batch of this segment exists, which would not have been begun before the missing one was
//     durable;
//   - damage, if replica.db knows of more than there is;
//   - torn otherwise: a batch that was being written during a crash. If that batch was acknowledged, and then damaged
//     before replica.db knew of it, the two cases look the same.
func (l *segmentLog) load() ([]core.Entry, []*DamageError, core.OpNumber, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.loaded {
		// This is a second Load of the same storage: from now on, replica.db knows everything that was written.
		if err := l.mark(); err != nil {
			return nil, nil, 0, err
		}
	}
	if err := closeFile(l.tail); err != nil {
		return nil, nil, 0, err
	}
	l.tail, l.loaded, l.settled, l.found, l.is = nil, false, false, found{}, l.list.extent()
	if err := l.checkAge(); err != nil {
		return nil, nil, 0, err
	}
	entries, err := l.loadSegments()
	var damage *DamageError
	switch {
	case errors.As(err, &damage):
		l.loaded, l.found = true, found{}
		return entries, damagedLog(l.is, damage), 0, nil
	case err != nil:
		return nil, nil, 0, err
	}
	l.is.extend(entries)
	l.loaded = true
	if l.found.unproven == nil {
		return entries, nil, 0, nil
	}
	return entries, nil, l.found.unproven.header.commit, nil
}

// loadSegments returns the entries before the first damage, and that damage.
func (l *segmentLog) loadSegments() (entries []core.Entry, err error) {
	follow := hashChain{previous: l.list.baseHash, next: l.list.base + 1}
	for n := range l.list.segments {
		if l.list.open && n == len(l.list.segments)-1 {
			entries, err = l.loadLast(entries, &follow)
		} else {
			entries, err = l.loadClosed(n, entries, &follow)
		}
		if err != nil {
			return entries, err
		}
	}
	return entries, nil
}

// readSegment reads a segment and verifies its header, which must have this id and first operation.
func readSegment(path string, id uint64, first core.OpNumber) ([]byte, segmentHeader, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, segmentHeader{}, damaged(path, first, "the file is gone")
	} else if err != nil {
		return nil, segmentHeader{}, fmt.Errorf("storage: load: %w", err)
	}
	header, err := decodeSegmentHeader(data)
	if err == nil && (header.id != id || header.first != first) {
		err = fmt.Errorf("it is of segment %d from operation %d", header.id, header.first)
	}
	if err != nil {
		damage := damaged(path, first, "its header")
		damage.Err = err
		return nil, header, damage
	}
	return data, header, nil
}

// scanBatches decodes the batches of data, from the end of the header up to limit, and returns why it stopped before.
func scanBatches(data []byte, salt uint64, limit int64) (batches []batchAt, end int64, err error) {
	end = sectorBytes
	for end < limit {
		header, entries, size, err := decodeBatch(data[end:limit], salt)
		if err != nil {
			return batches, end, err
		}
		batches = append(batches, batchAt{at: end, end: end + int64(size), header: header, entries: entries})
		end += int64(size)
	}
	return batches, end, nil
}

// loadClosed reads a segment that must be exactly as the list says.
func (l *segmentLog) loadClosed(n int, entries []core.Entry, follow *hashChain) ([]core.Entry, error) {
	s, before := &l.list.segments[n], len(entries)
	follow.file = segmentPath(l.directory, s.id)
	data, header, err := readSegment(follow.file, s.id, follow.next)
	if err != nil {
		return entries, err
	}
	batches, end, stopped := scanBatches(data, header.salt, min(int64(s.end), int64(len(data))))
	for i := range batches {
		if entries, err = follow.addBatch(entries, &batches[i], s.last); err != nil {
			return entries, err
		}
	}
	if stopped != nil || end != int64(s.end) {
		return entries, damagedBatch(follow, end, stopped)
	}
	if follow.next-1 != s.last || follow.previous != s.lastHash {
		return entries[:before], l.anotherSegment(n, follow)
	}
	return entries, nil
}

// loadLast reads the open segment.
func (l *segmentLog) loadLast(entries []core.Entry, follow *hashChain) ([]core.Entry, error) {
	n, before := len(l.list.segments)-1, len(entries)
	s := &l.list.segments[n]
	follow.file = segmentPath(l.directory, s.id)
	data, header, err := readSegment(follow.file, s.id, l.list.first(n))
	if err != nil {
		return entries, err
	}
	batches, end, stopped := scanBatches(data, header.salt, int64(len(data)))
	rest := data[end:]
	later, last := laterBatch(rest, header.salt)
	l.is.last = max(l.is.last, last)
	known := false
	for i := range batches {
		l.found.before = extent{last: follow.next - 1, lastHash: follow.previous}
		if entries, err = follow.addBatch(entries, &batches[i], math.MaxUint64); err != nil {
			return entries, err
		}
		if batches[i].end == int64(s.end) {
			known = follow.next-1 == s.last && follow.previous == s.lastHash
		}
	}
	switch {
	case end >= int64(s.end) && !known:
		return entries[:before], l.anotherSegment(n, follow)
	case !known || later:
		return entries, damagedBatch(follow, end, stopped)
	}
	l.found.torn = !zero(rest)
	if end > int64(s.end) {
		l.found.unproven = &batches[len(batches)-1]
	}
	l.salt, l.end, l.size = header.salt, end, int64(len(data))
	return entries, nil
}

// addBatch adds the entries of a batch up to last; later ones were cut off.
func (c *hashChain) addBatch(entries []core.Entry, batch *batchAt, last core.OpNumber) ([]core.Entry, error) {
	if batch.header.first != c.next && c.next <= last {
		return entries, damaged(c.file, c.next, "a batch from operation %d follows", batch.header.first)
	}
	for i := range batch.entries {
		if c.next > last {
			break
		}
		if broken := c.add(&batch.entries[i]); broken != nil {
			return entries, broken
		}
		entries = append(entries, batch.entries[i])
	}
	return entries, nil
}

// anotherSegment is the damage of a segment that is well formed, but is not what was written last: none of it can be
// trusted.
func (l *segmentLog) anotherSegment(n int, follow *hashChain) *DamageError {
	return damaged(follow.file, l.list.first(n), "it has operation %d where operation %d was the last one written", follow.next-1, l.list.segments[n].last)
}

// laterBatch looks for a batch behind the first sector of data, which is not a valid batch, and returns the last
// operation of all that it finds.
func laterBatch(data []byte, salt uint64) (found bool, last core.OpNumber) {
	for at := sectorBytes; at < len(data); at += sectorBytes {
		if header, entries, _, err := decodeBatch(data[at:], salt); err == nil {
			found, last = true, header.first-1+core.OpNumber(len(entries))
		}
	}
	return found, last
}

func damagedBatch(follow *hashChain, at int64, err error) *DamageError {
	damage := damaged(follow.file, follow.next, "log entry (of the batch at byte %d)", at)
	damage.Err = err
	return damage
}

// continueAfterLoad prepares the log for writing after load. A last batch that may not be durable is written again,
// to a new segment. A segment with a torn end is closed before that end. Only a segment that ends as replica.db says,
// with nothing behind it, is appended to again.
func (l *segmentLog) continueAfterLoad(next *successor) error {
	if err := l.sweep(); err != nil {
		return err
	}
	if !l.list.open {
		return nil
	}
	n := len(next.list.segments) - 1
	last := &next.list.segments[n]
	switch {
	case l.found.unproven != nil:
		last.end, last.last, last.lastHash = uint64(l.found.unproven.at), l.found.before.last, l.found.before.lastHash
		next.entries = l.found.unproven.entries
		next.list.open = false
	case l.found.torn:
		next.list.open = false
	default:
		var err error
		l.tail, err = l.options.files.open(segmentPath(l.directory, last.id))
		return err
	}
	return nil
}

// checkAge returns an error if a segment is newer than replica.db: then replica.db is an old copy, and lacks later
// promises.
func (l *segmentLog) checkAge() error {
	names, err := segmentNames(l.directory)
	if err != nil {
		return fmt.Errorf("storage: load: %w", err)
	}
	for _, name := range names {
		path := filepath.Join(l.directory, name)
		id, _ := segmentID(name)
		newer := id > l.list.next
		if id == l.list.next { // a crash may have left it before it was listed
			if newer, err = wasAppendedTo(path); err != nil {
				return fmt.Errorf("storage: load: %w", err)
			}
		}
		if newer {
			return damaged(path, 0, "it is of a later time than %s, whose next segment would be %d", databaseName, l.list.next)
		}
	}
	return nil
}

// wasAppendedTo reports whether a segment has batches of more than one write, which proves that it was listed. One
// write has several batches only if they do not fit into one frame.
func wasAppendedTo(path string) (bool, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return false, err
	}
	header, err := decodeSegmentHeader(data)
	if err != nil {
		return false, nil //nolint:nilerr // a crash tore its first write
	}
	batches, _, _ := scanBatches(data, header.salt, int64(len(data)))
	for i := 1; i < len(batches); i++ {
		if batches[i].end-batches[i-1].at <= frameBytesMax {
			return true, nil
		}
	}
	return false, nil
}

// sweep removes what a crash has left: segments that were not added to the list yet, or had been removed from it.
func (l *segmentLog) sweep() error {
	names, err := segmentNames(l.directory)
	if err != nil {
		return err
	}
	listed := map[uint64]bool{}
	for _, s := range l.list.segments {
		listed[s.id] = true
	}
	for _, name := range names {
		if id, _ := segmentID(name); !listed[id] {
			err = errors.Join(err, l.options.files.remove(filepath.Join(l.directory, name)))
		}
	}
	return err
}

// cut returns the part of a segment up to keep.
func (l *segmentLog) cut(s *segment, first, keep core.OpNumber) (segment, error) {
	path := segmentPath(l.directory, s.id)
	data, header, err := readSegment(path, s.id, first)
	if err != nil {
		return segment{}, err
	}
	batches, end, err := scanBatches(data, header.salt, min(int64(s.end), int64(len(data))))
	for i := range batches {
		for j := range batches[i].entries {
			if entry := &batches[i].entries[j]; entry.Op == keep {
				return segment{id: s.id, end: uint64(batches[i].end), last: keep, lastHash: entry.Hash}, nil
			}
		}
	}
	return segment{}, damagedBatch(&hashChain{file: path, next: keep}, end, err)
}
