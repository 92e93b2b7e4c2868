package wal

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
)

// Loaded is the result of Load.
type Loaded struct {
	// Damage is the first damage of the entries, or nil.
	Damage *DamageError
	// Commit is the newest commit-number that the database lacks, or 0.
	Commit uint64
}

// tailScan is the state in which load found the open segment.
type tailScan struct {
	// unconfirmed is the last batch, if it lies beyond the listed end. The previous process may have crashed before
	// syncing it. Earlier batches are durable, because each is synced before the next is written.
	unconfirmed *batchAt
	// before is the extent of the log without that batch.
	before Extent
	// torn means that invalid data follows the last batch.
	torn bool
	// replayed is the content of the segment from its listed end to the last batch that the journal has.
	replayed []byte
}

// batchAt is a batch and its position.
type batchAt struct {
	at, end int64
	header  batchHeader
	entries []Entry
}

// Load reads all segments and verifies their headers, checksums, op-numbers and hash chain, and that each segment ends
// where the list says. The open segment may extend beyond its listed end. Invalid data after its last complete batch is
//   - damage, if a valid batch follows it, because a batch is written only after the previous one is durable;
//   - damage, if it lies before the listed end;
//   - otherwise a torn write. An acknowledged batch that was damaged before the database recorded it looks the same.
//
// It passes the entries before the first damage to visit, a segment at a time. An intact log becomes writable with a
// Change that has AfterLoad. A damaged log stays unchanged until a Change restarts it.
func (l *Log) Load(visit func([]Entry)) (Loaded, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.loaded {
		// On a second Load, first record the end of everything that was written.
		if err := l.recordEnd(); err != nil {
			return Loaded{}, err
		}
	}
	if err := closeFile(l.tail); err != nil {
		return Loaded{}, err
	}
	l.tail, l.loaded, l.durable, l.scan, l.bounds = nil, false, false, tailScan{}, l.list.extent()
	if err := l.checkNotOldCopy(); err != nil {
		return Loaded{}, err
	}
	last, err := l.loadSegments(visit)
	var damage *DamageError
	switch {
	case errors.As(err, &damage):
		l.loaded, l.scan = true, tailScan{}
		return Loaded{Damage: damage}, nil
	case err != nil:
		return Loaded{}, err
	}
	l.bounds.Last, l.bounds.LastHash = last.Op, last.Hash
	l.loaded = true
	if l.scan.unconfirmed == nil {
		return Loaded{}, nil
	}
	return Loaded{Commit: l.scan.unconfirmed.header.commit}, nil
}

// loadSegments returns the last entry, or the first damage.
func (l *Log) loadSegments(visit func([]Entry)) (last Position, err error) {
	l.index = nil
	hashes := hashChain{owner: l.owner, previous: l.list.baseHash, next: l.list.base + 1}
	for n, s := range l.list.segments {
		var entries []Entry
		if l.isTail(s.id) {
			entries, err = l.loadLast(&hashes)
		} else {
			entries, err = l.loadClosed(n, &hashes)
		}
		visit(entries)
		if err != nil {
			return Position{}, err
		}
	}
	return Position{Op: hashes.next - 1, Hash: hashes.previous}, nil
}

// readSegment reads a segment and verifies its header, which must have this id and first operation.
func readSegment(path string, id uint64, first uint64) ([]byte, segmentHeader, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, segmentHeader{}, missing(path, first, err)
	} else if err != nil {
		return nil, segmentHeader{}, fmt.Errorf("storage: load: %w", err)
	}
	header, err := decodeSegmentHeader(data)
	if err == nil && (header.id != id || header.first != first) {
		err = fmt.Errorf("it identifies segment %d, starting at operation %d", header.id, header.first)
	}
	if err != nil {
		damage := damaged(path, first, "segment header")
		damage.Err = err
		return nil, header, damage
	}
	return data, header, nil
}

// scanBatches decodes the batches between the segment header and limit. It returns an error if it stops before limit.
func scanBatches(data []byte, salt uint64, limit int64) (batches []batchAt, end int64, err error) {
	end = SectorBytes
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
func (l *Log) loadClosed(n int, hashes *hashChain) (entries []Entry, err error) {
	s := &l.list.segments[n]
	hashes.file = SegmentPath(l.options.Directory, s.id)
	data, header, err := readSegment(hashes.file, s.id, hashes.next)
	if err != nil {
		return entries, err
	}
	batches, end, stopped := scanBatches(data, header.salt, min(int64(s.end), int64(len(data))))
	l.index.addSegment(header, batches)
	for i := range batches {
		if entries, err = hashes.addBatch(entries, &batches[i], s.last); err != nil {
			return entries, err
		}
	}
	if stopped != nil || end != int64(s.end) {
		return entries, damagedBatch(hashes, end, stopped)
	}
	if hashes.next-1 != s.last || hashes.previous != s.lastHash {
		return nil, l.mismatchedSegment(n, hashes)
	}
	return entries, nil
}

// loadLast reads the open segment.
func (l *Log) loadLast(hashes *hashChain) (entries []Entry, err error) {
	n := len(l.list.segments) - 1
	s := &l.list.segments[n]
	hashes.file = SegmentPath(l.options.Directory, s.id)
	data, header, err := readSegment(hashes.file, s.id, l.list.first(n))
	if err != nil {
		return entries, err
	}
	records, journalDamage, err := l.readJournal(header.salt, int64(s.end))
	if err != nil {
		return entries, err
	}
	data, replayedEnd := replay(data, records)
	batches, end, stopped := scanBatches(data, header.salt, int64(len(data)))
	l.index.addSegment(header, batches)
	rest := data[end:]
	later, last := findLaterBatch(rest, header.salt)
	l.bounds.Last = max(l.bounds.Last, last)
	known := false
	for i := range batches {
		l.scan.before = Extent{Last: hashes.next - 1, LastHash: hashes.previous}
		if entries, err = hashes.addBatch(entries, &batches[i], math.MaxUint64); err != nil {
			return entries, err
		}
		if batches[i].end == int64(s.end) {
			known = hashes.next-1 == s.last && hashes.previous == s.lastHash
		}
	}
	switch {
	case end >= int64(s.end) && !known:
		return nil, l.mismatchedSegment(n, hashes)
	case !known || later:
		return entries, damagedBatch(hashes, end, stopped)
	case journalDamage != nil: // rule: JournalRequired
		journalDamage.Op = hashes.next
		return entries, journalDamage
	}
	if replayedEnd > 0 {
		l.scan.replayed = data[s.end:replayedEnd]
	}
	l.scan.torn = !allZero(rest)
	if end > int64(s.end) {
		l.scan.unconfirmed = &batches[len(batches)-1]
	}
	l.salt, l.end, l.size = header.salt, end, int64(len(data))
	return entries, nil
}

// hashChain verifies that each entry follows the previous one.
type hashChain struct {
	owner          Owner
	file           string
	previous, next uint64
}

// addBatch appends a batch's entries up to last. Later entries were truncated.
func (c *hashChain) addBatch(entries []Entry, batch *batchAt, last uint64) ([]Entry, error) {
	if batch.header.first != c.next && c.next <= last {
		return entries, damaged(c.file, c.next, "the next batch starts at operation %d", batch.header.first)
	}
	for _, entry := range batch.entries {
		if c.next > last {
			break
		}
		if !c.owner.Follows(entry, c.previous) {
			return entries, damaged(c.file, entry.Op, "broken hash chain")
		}
		entries, c.previous, c.next = append(entries, entry), entry.Hash, c.next+1
	}
	return entries, nil
}

// mismatchedSegment reports a well-formed segment that does not match the list. None of its entries can be trusted.
func (l *Log) mismatchedSegment(n int, hashes *hashChain) *DamageError {
	return damaged(hashes.file, l.list.first(n), "the segment ends at operation %d, but its recorded end is %d",
		hashes.next-1, l.list.segments[n].last)
}

// findLaterBatch searches data, which starts with an invalid batch, for valid batches in later sectors. It returns the
// last op-number that it finds.
func findLaterBatch(data []byte, salt uint64) (found bool, last uint64) {
	for at := SectorBytes; at < len(data); at += SectorBytes {
		if header, entries, _, err := decodeBatch(data[at:], salt); err == nil {
			found, last = true, header.first-1+uint64(len(entries))
		}
	}
	return found, last
}

func damagedBatch(hashes *hashChain, at int64, err error) *DamageError {
	damage := damaged(hashes.file, hashes.next, "log entry (in the batch at byte %d)", at)
	damage.Err = err
	return damage
}

// continueAfterLoad prepares the log for writing. A last batch that may not be durable is rewritten to a new segment. A
// segment with a torn tail is closed before that tail. A segment is reopened only if it ends exactly at its listed end.
func (l *Log) continueAfterLoad(next *plannedState) error {
	if err := l.removeUnlisted(); err != nil {
		return err
	}
	if !l.list.open {
		return nil
	}
	n := len(next.list.segments) - 1
	if err := l.persistReplayed(&l.list.segments[n]); err != nil { // rule: ReplayDurable
		return err
	}
	last := &next.list.segments[n]
	switch {
	case l.scan.unconfirmed != nil: // rule: RewriteUnconfirmed
		last.end, last.last, last.lastHash = uint64(l.scan.unconfirmed.at), l.scan.before.Last, l.scan.before.LastHash
		next.entries = l.scan.unconfirmed.entries
		next.list.open = false
	case l.scan.torn, l.end > reopenedBytesMax:
		next.list.open = false
	default:
		var err error
		l.tail, err = l.options.Files.Open(SegmentPath(l.options.Directory, last.id))
		return err
	}
	return nil
}

// checkNotOldCopy returns an error if a segment is newer than the database, which is then an old copy that may lack
// later promises.
func (l *Log) checkNotOldCopy() error {
	names, err := SegmentNames(l.options.Directory)
	if err != nil {
		return fmt.Errorf("storage: load: %w", err)
	}
	for _, name := range names {
		path := filepath.Join(l.options.Directory, name)
		id, _ := SegmentID(name)
		newer := id > l.list.next
		if id == l.list.next { // a crash may have occurred before the segment was listed
			if newer, err = wasAppendedTo(path); err != nil {
				return fmt.Errorf("storage: load: %w", err)
			}
		}
		if newer {
			return damaged(path, 0, "the segment is newer than %s, whose next segment id is %d",
				l.options.Database, l.list.next)
		}
	}
	return nil
}

// wasAppendedTo reports whether a segment has batches from more than one write, which proves that it was listed. A
// single write has several batches only if it exceeds one frame.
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
		if batches[i].end-batches[i-1].at <= FrameBytesMax {
			return true, nil
		}
	}
	return false, nil
}

// removeUnlisted removes the segments that a crash left behind, before they were listed or after they were delisted.
func (l *Log) removeUnlisted() error {
	names, err := SegmentNames(l.options.Directory)
	if err != nil {
		return err
	}
	listed := map[uint64]bool{}
	for _, s := range l.list.segments {
		listed[s.id] = true
	}
	for _, name := range names {
		if id, _ := SegmentID(name); !listed[id] {
			err = errors.Join(err, l.options.Files.Remove(filepath.Join(l.options.Directory, name)))
		}
	}
	return err
}

// segmentPrefixUpTo returns the list entry for the part of a segment up to operation keep.
func (l *Log) segmentPrefixUpTo(s *segment, first, keep uint64) (segment, error) {
	path := SegmentPath(l.options.Directory, s.id)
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
