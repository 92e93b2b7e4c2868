package history

import (
	"bytes"
	"errors"
	"io"
	"slices"

	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/txn"
)

// From FormatFiles on, a checkpoint can be a head and immutable files, which consecutive checkpoints share. Each
// run of decisions (sealed.go) is a file.
//
// The versions are in a base file and in delta files. The base file has every key as compacted at one horizon. A delta
// file has the writes and compactions of one checkpoint interval, in log order. Restoring loads the base and replays
// the deltas, without the writes that the base contains. Compactions are replayed too, because the op-number of a
// compacted version depends on the horizons at which they ran.
//
// The base is rewritten when that at least halves the size of the files that it replaces. Base files therefore take
// no more writing than delta files, and loading new keys causes no rewrite at all. A rewrite must also save a
// quarter of the size of the files that stay, or a small, busy shard would rewrite its base at almost every checkpoint.
// On a nearly full disk, a much smaller saving is enough.

const (
	// deltaFilesMax limits the delta files of a checkpoint. At the limit, all versions are written again.
	deltaFilesMax = 512
	// fileEntryBytes is the approximate size of a write in a file, without its key and value.
	fileEntryBytes = 16
	// On a nearly full disk, the base is rewritten to save 1/fullSavingShare of its size.
	fullSavingShare = 16
)

// VersionFile is a record of a head that names a base or delta file.
type VersionFile struct{ ID [32]byte }

func (VersionFile) record() {}

// FileWriter collects the files of one checkpoint. Its methods are those of replication.FileWriter.
type FileWriter interface {
	Create(write func(io.Writer) error) ([32]byte, error)
	Keep(ids ...[32]byte) bool
}

// diskWriter is a FileWriter that knows the room on its disk.
type diskWriter interface {
	Room() rows.Room
}

// layout describes the base and delta files of one checkpoint. It is immutable.
type layout struct {
	base  basePoint
	files []storedFile    // the base file, then the delta files in log order
	end   journalPosition // the first change that the files lack
}

type storedFile struct {
	id     [32]byte
	bytes  int64
	newest txn.Timestamp // the highest timestamp of a write; 0 for a base file
	lastOp txn.OpNumber  // the highest op-number of a write; 0 for a base file
}

func (f *storedFile) add(c *change) {
	f.newest, f.lastOp = max(f.newest, c.TS), max(f.lastOp, c.Installed)
}

// basePoint is the version horizon and the op-number of the state from which a base file was written.
type basePoint struct {
	horizon txn.Timestamp
	applied txn.OpNumber
}

// contains reports whether the base includes the effect of a change.
func (b basePoint) contains(c *change) bool { return c.TS <= b.horizon && c.Installed <= b.applied }

// Format returns the format of the log at the time of the snapshot.
func (snap *Snapshot) Format() uint32 { return snap.data.header.Format }

// WriteFiles writes the snapshot as a checkpoint of files, which needs FormatFiles. It passes the records of the head
// to head: one Header, then VersionFile records, DecisionRun records without Data, Prepared records, and the Decision
// records that are in no run. Pass the snapshot to State.Checkpointed afterwards.
func (snap *Snapshot) WriteFiles(files FileWriter, head func(Record) error) error {
	if snap.Format() < FormatFiles {
		return checkpointError("log format %d has no checkpoint files", snap.Format())
	}
	w := versionWriter{Snapshot: snap, files: files}
	written, err := w.write()
	if err != nil {
		return err
	}
	if err := head(snap.data.header); err != nil {
		return err
	}
	for _, file := range written[0].files {
		if err := head(VersionFile{ID: file.id}); err != nil {
			return err
		}
	}
	for _, run := range snap.data.records.runs() {
		if err := storeRun(files, run); err != nil {
			return err
		}
		if err := head(DecisionRun{ID: run.ID, Replaced: run.Replaced}); err != nil {
			return err
		}
	}
	if err := snap.data.eachTransaction(head, openRecords); err != nil {
		return err
	}
	snap.written = written
	return nil
}

func storeRun(files FileWriter, run DecisionRun) error {
	if files.Keep(run.ID) {
		return nil
	}
	_, err := files.Create(func(to io.Writer) error {
		_, err := to.Write(run.Data)
		return err
	})
	return err
}

// Checkpointed lets later snapshots reuse the files that snap.WriteFiles has written, and frees the rows that it has
// folded. It ignores a snapshot of another state.
func (s *State) Checkpointed(snap *Snapshot) {
	if snap.source != s || snap.written == nil {
		return
	}
	if snap.Format() < FormatSpill && s.format >= FormatSpill { // rule: UpgradeRewrites
		return
	}
	s.versions.journal.layouts = snap.written
	s.versions.thaw(snap.data.base)
}

// versionWriter writes the base and delta files of a snapshot.
type versionWriter struct {
	*Snapshot
	files FileWriter
}

// write returns the new layout, followed by the one that it extends, if any.
func (w versionWriter) write() ([]layout, error) {
	if w.data.base != nil {
		if err := w.data.base.fold(); err != nil {
			return nil, err
		}
	}
	for _, previous := range w.journal.layouts {
		if len(previous.files) > deltaFilesMax {
			break
		}
		kept, rebase := w.plan(previous)
		ids := make([][32]byte, len(kept))
		for i := range kept {
			ids[i] = kept[i].id
		}
		if !w.files.Keep(ids...) { // rule: StoredFiles
			continue
		}
		next := layout{base: previous.base, files: kept, end: w.journal.end}
		err := w.extend(&next, rebase, func(fn func(*change) error) error { return previous.end.each(next.end, fn) })
		return []layout{next, previous}, err
	}
	next := layout{end: w.journal.end}
	err := w.extend(&next, true, w.eachChange)
	return []layout{next}, err
}

// point returns the point of a new base file.
func (w versionWriter) point() basePoint {
	if w.data.base != nil { // rule: PointOfFold
		return w.data.base.stored.point
	}
	return basePoint{horizon: w.data.header.VersionHorizon, applied: w.Applied()}
}

// plan returns the files of the previous checkpoint that the next one needs, and whether it rewrites the base.
func (w versionWriter) plan(previous layout) (kept []storedFile, rebase bool) {
	horizon, obsolete, keptBytes := w.point().horizon, int64(0), int64(0)
	for _, file := range previous.files {
		if file.newest > horizon || file.lastOp > w.point().applied { // rule: RecentDeltas
			kept, keptBytes = append(kept, file), keptBytes+file.bytes
		} else {
			obsolete += file.bytes
		}
	}
	if w.data.base != nil { // the base file only names the store
		return kept, true
	}
	// A new base also replaces the changes at or below the horizon that are not written yet.
	_ = previous.end.each(w.journal.end, func(c *change) error {
		if c.TS <= horizon {
			obsolete += int64(fileEntryBytes + len(c.oid) + len(c.Value))
		}
		return nil
	})
	base := w.compactedBytes + 2*fileEntryBytes // an empty base file is not quite empty
	if w.isWorthRewriting(base, obsolete-base, keptBytes) {
		return kept, true
	}
	return slices.Clone(previous.files), false
}

// isWorthRewriting decides on a new base file from its size, the space that it saves, and that of the files that stay.
func (w versionWriter) isWorthRewriting(base, saved, kept int64) bool {
	if disk, known := w.files.(diskWriter); known && disk.Room().Own >= rows.DiskFull {
		// A checkpoint that fails would not even truncate the log.
		return saved >= base/fullSavingShare && base <= disk.Room().FreeBytes
	}
	return saved >= max(base, kept/4)
}

// extend adds a new base file to a layout if rebase is set, and a delta file if the base lacks any of the changes.
func (w versionWriter) extend(l *layout, rebase bool, changes func(func(*change) error) error) error {
	if rebase {
		l.base = w.point()
		base, err := w.writeBase()
		if err != nil {
			return err
		}
		l.files = slices.Insert(l.files, 0, base)
	}
	found := errors.New("found")
	if changes(func(c *change) error {
		if l.base.contains(c) {
			return nil
		}
		return found
	}) == nil {
		return nil
	}
	var bounds storedFile
	delta, err := w.create(func(e *fileEncoder) error {
		return changes(func(c *change) error {
			if l.base.contains(c) {
				return nil
			}
			bounds.add(c)
			return e.change(c)
		})
	})
	delta.newest, delta.lastOp = bounds.newest, bounds.lastOp
	l.files = append(l.files, delta)
	return err
}

func (w versionWriter) writeBase() (storedFile, error) {
	if w.data.base != nil {
		return w.writeStore()
	}
	return w.create(func(e *fileEncoder) error {
		e.base(w.point())
		return w.eachVersionIn(0, w.data.header.VersionHorizon, e.change)
	})
}

func (w versionWriter) create(fill func(*fileEncoder) error) (file storedFile, err error) {
	file.id, err = w.files.Create(func(to io.Writer) error {
		e := newFileEncoder(to)
		err := fill(e)
		if err == nil {
			err = e.end()
		}
		file.bytes = e.written
		return err
	})
	return file, err
}

// eachChange calls fn for changes that lead from a new base file to the snapshot.
func (w versionWriter) eachChange(fn func(*change) error) error {
	if w.data.base != nil { // rule: RewritePendingRows
		if err := w.eachPending(fn); err != nil {
			return err
		}
	}
	return w.eachVersionIn(w.data.header.VersionHorizon, latest, fn)
}

// eachVersionIn calls fn for the versions in memory with timestamps in (after, upTo]. The keys are in no particular
// order, and the versions of a key ascend.
func (w versionWriter) eachVersionIn(after, upTo txn.Timestamp, fn func(*change) error) error {
	var c change
	for _, page := range w.data.objects.all {
		for i := range page.items {
			o := &page.items[i]
			for v := range w.data.archive.ascend(o, after, upTo) {
				c = change{oid: o.oid, Version: v.write()}
				if err := fn(&c); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// RestoreFiles is like Restore for the records that Snapshot.WriteFiles passed to its head. open opens a file of that
// checkpoint; its errors and those of reading are returned too.
func RestoreFiles(options Options, next func() (Record, error), open func(id [32]byte) (io.ReadCloser, error)) (*State, error) {
	return restoreRecords(options, next, &fileLoader{open: open, buffer: newFileBuffer()})
}

// fileLoader reads the files of a checkpoint, and restores the versions from the base and delta files.
type fileLoader struct {
	open    func(id [32]byte) (io.ReadCloser, error)
	buffer  []byte       // for the decoders
	content bytes.Buffer // for readAll
	ids     [][32]byte   // of the base and delta files
	state   *State
	horizon txn.Timestamp // the version horizon of the head
	layout  layout
	// unspilled is set if a store was loaded into memory. Later checkpoints lack its files.
	unspilled bool
	loadLimiter
}

// checkedReader counts the bytes of a file, and remembers a failure to read it.
type checkedReader struct {
	from  io.Reader
	bytes int64
	err   error
}

func (r *checkedReader) Read(p []byte) (int, error) {
	if r.err != nil {
		return 0, r.err
	}
	n, err := r.from.Read(p)
	r.bytes += int64(n)
	if !errors.Is(err, io.EOF) {
		r.err = err
	}
	return n, err
}

// read passes a file to parse and returns its size. If the file is damaged, it returns the error of the storage, not
// that of parse, so that the replica can tell damage from an invalid checkpoint.
func (l *fileLoader) read(id [32]byte, parse func(io.Reader) error) (int64, error) {
	file, err := l.open(id)
	if err != nil {
		return 0, err
	}
	defer func() { _ = file.Close() }() // it was only read
	checked := &checkedReader{from: file}
	if err = parse(checked); err != nil {
		_, _ = io.Copy(io.Discard, checked) // a checksum is verified at the end
	}
	if checked.err != nil {
		return 0, checked.err
	}
	return checked.bytes, err
}

// readAll returns the content of a file, without spare capacity.
func (l *fileLoader) readAll(id [32]byte) ([]byte, error) {
	l.content.Reset()
	_, err := l.read(id, func(from io.Reader) error {
		_, err := l.content.ReadFrom(from)
		return err
	})
	return bytes.Clone(l.content.Bytes()), err
}

// load loads the base file or, after that, a delta file.
func (l *fileLoader) load(id [32]byte) (err error) {
	file := storedFile{id: id}
	file.bytes, err = l.read(id, func(from io.Reader) error {
		d := newFileDecoder(from, l.buffer)
		if len(l.layout.files) == 0 {
			return l.loadBase(d)
		}
		return l.replay(d, &file)
	})
	l.layout.files = append(l.layout.files, file)
	return err
}

func (l *fileLoader) loadBase(d *fileDecoder) error {
	s, base := l.state, d.base()
	if base.horizon > l.horizon || base.applied > s.applied {
		return checkpointError("the base file is newer than the head: horizon %d, op-number %d", base.horizon, base.applied)
	}
	l.layout.base, s.versions.horizon = base, base.horizon
	if index, found := d.store(); found {
		return l.loadStore(index)
	}
	err := l.eachChange(d, l.installCompacted)
	l.position = 0
	return err
}

// installCompacted installs a key of the base file.
func (l *fileLoader) installCompacted(c *change) error {
	s, base := l.state, l.layout.base
	keys := s.objects.numbers.Len()
	if c.isCompaction() || !base.contains(c) || !l.wellFormed(c) {
		return checkpointError("the base file has an invalid version of %q @%d", c.oid, c.TS)
	}
	s.versions.install(c.oid, c.Version)
	repeated := s.objects.numbers.Len() == keys && s.versions.base == nil // a spilled state keeps no key
	if repeated || c.Kind != txn.Put || c.Expires != 0 && c.Expires <= base.horizon {
		return checkpointError("a version of %q @%d that should have been compacted", c.oid, c.TS)
	}
	return nil
}

// replay applies a delta file, and records its bounds.
func (l *fileLoader) replay(d *fileDecoder, file *storedFile) error {
	return l.eachChange(d, func(c *change) error {
		file.add(c)
		return l.replayChange(c)
	})
}

func (l *fileLoader) replayChange(c *change) error {
	if l.layout.base.contains(c) { // rule: SkipWritesInBase
		return nil
	}
	switch versions := &l.state.versions; {
	case c.isDrop() && l.state.format >= FormatMoves:
		versions.drop(c.oid, c.Installed)
	case c.isCompaction() && c.TS <= versions.horizon && l.ahead != nil: // compactAhead has run it
	case c.TS <= versions.horizon && !l.isImported(c):
		return checkpointError("a delta file has a change @%d, below the horizon %d", c.TS, versions.horizon)
	case c.isCompaction() && c.TS <= l.horizon:
		versions.compact(c.TS) // rule: ReplayCompactions
	case c.isCompaction() || !l.wellFormed(c):
		return checkpointError("a delta file has an invalid change of %q @%d", c.oid, c.TS)
	default:
		versions.install(c.oid, c.Version)
	}
	return nil
}

// isImported reports whether a change at or below the horizon is a compacted version that a move has added.
func (l *fileLoader) isImported(c *change) bool {
	s := l.state
	return s.format >= FormatMoves && c.Kind == txn.Put && (c.Expires == 0 || c.Expires > s.versions.horizon) && s.objects.find(c.oid) == noNumber
}

func (l *fileLoader) wellFormed(c *change) bool {
	return c.TS != 0 && !c.isDrop() && c.Installed <= l.state.applied && l.state.wellFormedVersion(&c.Version)
}

// loadAll loads the files up to the horizon of the head, and lets the next checkpoint reuse them.
func (l *fileLoader) loadAll(s *State) error {
	if len(l.ids) == 0 {
		return checkpointError("the head names no base file")
	}
	if s.format < FormatFiles {
		return checkpointError("log format %d has no checkpoint files", s.format)
	}
	versions := &s.versions
	l.state, l.horizon = s, versions.horizon
	for _, id := range l.ids {
		if err := l.load(id); err != nil {
			return err
		}
	}
	versions.compact(l.horizon)
	l.finishSpill()
	versions.journal.start()
	l.layout.end = versions.journal.end
	if !l.unspilled {
		versions.journal.layouts = []layout{l.layout}
	}
	return l.state.Err()
}
