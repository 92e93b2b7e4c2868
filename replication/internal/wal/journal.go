package wal

import (
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
)

// journalBytes is the size of a journal file.
const journalBytes = 16 << 20

// Journal lets the logs of one process share their fsyncs. A batch is durable once it is in the journal, whose writer
// syncs the pending batches of all logs together. The journal is one file per file system, with a hard link in each
// directory. The zero value is ready to use.
type Journal struct {
	// Logger, if set, gets a warning when a log cannot use the journal.
	Logger *slog.Logger

	mu    sync.Mutex     // guards files, and is held while a link is created or given up
	files []*journalFile // those that new logs may link
}

// journalFile is an open journal. Positions count the bytes that were written to the ring, across all laps.
type journalFile struct {
	id   uint64
	file File
	ring int64 // the size of the file without its header

	mu      sync.Mutex // guards the fields below; lock Journal.mu first
	links   map[*journalLink]bool
	head    int64         // the position of the next record
	next    *journalWrite // collects records until the writer takes it
	spare   []byte        // memory for next
	writing bool          // the writer is running
	retired bool          // no record is accepted anymore
}

// journalWrite is one write and fsync of consecutive records.
type journalWrite struct {
	at      int64
	data    []byte
	entries int
	syncs   *atomic.Uint64 // of the log that has the first record
	done    chan struct{}
	err     error // set before done is closed
}

// journalLink is one log's use of a journal file.
type journalLink struct {
	journal *Journal
	*journalFile
	path string
	// directory names the log in warnings.
	directory string
	// pinned means that the records from oldest on must not be overwritten, because the log's segment may lack them.
	// Both are guarded by journalFile.mu.
	pinned bool
	oldest int64
}

// warn reports why the log in a directory does without the journal.
func (j *Journal) warn(directory string, err error) {
	if j.Logger != nil {
		j.Logger.Warn("the journal is unavailable, so logs need more fsyncs until it is replaced",
			"directory", directory, "error", err)
	}
}

// link makes a durable link to a journal file in a directory. It creates a file if it can link none. After an error,
// the directory may contain an unused link.
func (j *Journal) link(directory string, options Tuning) (*journalLink, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.files = slices.DeleteFunc(j.files, (*journalFile).isRetired)
	n := slices.IndexFunc(j.files, func(f *journalFile) bool { return f.linkTo(directory, options.Files) == nil })
	if n < 0 {
		f, err := createJournalFile(directory, options)
		if err != nil {
			return nil, err
		}
		n, j.files = len(j.files), append(j.files, f)
	}
	f := j.files[n]
	link := &journalLink{journal: j, journalFile: f, path: filepath.Join(directory, journalName(f.id))}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.links[link] = true
	return link, nil
}

func createJournalFile(directory string, options Tuning) (*journalFile, error) {
	f := &journalFile{id: newSalt() | 1, ring: options.JournalBytes - SectorBytes, links: map[*journalLink]bool{}}
	var err error
	if f.file, err = options.Files.Create(filepath.Join(directory, journalName(f.id))); err != nil {
		return nil, err
	}
	if err = preallocate(f.file, 0, options.JournalBytes); err == nil {
		_, err = f.file.WriteAt(encodeJournalHeader(f.id, options.JournalBytes), 0)
	}
	if err == nil {
		err = f.file.Sync()
	}
	if err == nil {
		err = options.Files.SyncDirectory(directory)
	}
	if err != nil {
		return nil, errors.Join(err, f.file.Close())
	}
	return f, nil
}

func (f *journalFile) isRetired() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.retired
}

// linkTo links the file from the directory of any log that uses it. The caller holds Journal.mu.
func (f *journalFile) linkTo(directory string, files FileSystem) (err error) {
	f.mu.Lock()
	links := maps.Clone(f.links)
	f.mu.Unlock()
	for link := range links {
		if err = files.Link(f.file, link.path, filepath.Join(directory, journalName(f.id))); err == nil {
			return files.SyncDirectory(directory)
		}
	}
	return err
}

// append makes a record durable, and reports whether it did. If not, because the journal is full or has failed, the
// caller syncs its own segment. A record that became durable nevertheless is harmless, since it is only a copy.
func (l *journalLink) append(record journalRecord, entries int, syncs *atomic.Uint64) bool {
	write := l.enqueue(record, entries, syncs)
	if write == nil {
		return false
	}
	<-write.done
	if write.err != nil {
		cause := write.err
		if failed, ok := errors.AsType[*fs.PathError](cause); ok { // it has the pinned path of the file's first log
			cause = &fs.PathError{Op: failed.Op, Path: filepath.Base(l.path), Err: failed.Err}
		}
		l.journal.warn(l.directory, cause)
	}
	return write.err == nil // rule: JournalSynced (true)
}

// enqueue adds a record to the next write, and returns that write. It returns nil if the record does not fit.
func (l *journalLink) enqueue(record journalRecord, entries int, syncs *atomic.Uint64) *journalWrite {
	f := l.journalFile
	f.mu.Lock()
	defer f.mu.Unlock()
	at, size := f.head, int64(record.size())
	if rest := f.ring - at%f.ring; size > rest {
		at += rest
	}
	wraps := f.next != nil && at/f.ring != f.next.at/f.ring
	if f.retired || wraps || size > f.ring || f.overwrites(at+size) {
		return nil
	}
	if !l.pinned {
		l.pinned, l.oldest = true, at
	}
	if f.next == nil {
		f.next, f.spare = &journalWrite{at: at, data: f.spare, syncs: syncs, done: make(chan struct{})}, nil
	}
	f.head, f.next.data = at+size, appendJournalRecord(f.next.data, record)
	f.next.entries += entries
	if !f.writing {
		f.writing = true
		go f.run()
	}
	return f.next
}

// overwrites reports whether writing up to a position would overwrite a pinned record.
func (f *journalFile) overwrites(end int64) bool {
	for link := range f.links {
		if link.pinned && end > link.oldest+f.ring { // rule: JournalPinned
			return true
		}
	}
	return false
}

// run writes until no record is pending.
func (f *journalFile) run() {
	for more := true; more; {
		runtime.Gosched() // lets runnable logs add their records to this write
		f.mu.Lock()
		write := f.next
		f.next = nil
		f.mu.Unlock()
		write.syncs.Add(1)
		write.err = writeDurably(f.file, write.data, SectorBytes+write.at%f.ring, write.entries)
		f.mu.Lock()
		if write.err != nil {
			f.fail(write.err)
		}
		if cap(write.data) <= bufferBytesMax {
			f.spare = write.data[:0]
		}
		more = f.next != nil
		f.writing = more
		f.mu.Unlock()
		close(write.done)
	}
}

// fail retires the file and fails the pending write, because an fsync that follows a failed one proves nothing.
func (f *journalFile) fail(err error) {
	f.retired = true
	if f.next != nil {
		f.next.err = err
		close(f.next.done)
		f.next = nil
	}
}

// unpin allows the log's records to be overwritten, once they are durable in its segment.
func (l *journalLink) unpin() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pinned = false
}

// close ends the log's use of the journal, and leaves the link in its directory. If the log still needs records, the
// file is retired, so that they remain for its next Load.
func (l *journalLink) close() error {
	l.journal.mu.Lock()
	defer l.journal.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.links, l)
	if l.pinned { // rule: JournalRetired
		l.retired = true
	}
	if l.retired || len(l.links) == 0 {
		l.journal.files = slices.DeleteFunc(l.journal.files, func(f *journalFile) bool { return f == l.journalFile })
	}
	if len(l.links) > 0 {
		return nil
	}
	return l.file.Close()
}
