package filestore

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/viewline/viewline/replication"
)

const (
	// bufferBytes is the size of reads and writes.
	bufferBytes = 64 << 10
	// syncBytes is the most unsynced data of a file. The log's fsyncs wait while a file is synced, so syncing a large
	// one at once could outlast an election timeout.
	syncBytes = 1 << 20
)

// builder is the common part of Writer and Receiver: it holds the files of an unfinished checkpoint.
type builder struct {
	store   *Store
	held    []File
	open    []*newFile // the temporary files
	written int64
	err     error // the first error, which all later calls return
}

// Written returns the number of bytes written to files so far.
func (b *builder) Written() int64 { return b.written }

// fail records an error, unless it is nil or there is an earlier one, and returns the recorded error.
func (b *builder) fail(err error) error {
	if b.err == nil {
		b.err = err
	}
	return b.err
}

func (b *builder) hold(files ...File) {
	b.store.hold(files...)
	b.held = append(b.held, files...)
}

// finish makes the files durable, and passes the holds to a Checkpoint. If it fails, it aborts.
func (b *builder) finish(manifest Manifest) (*Checkpoint, error) {
	if b.err == nil {
		b.err = b.store.syncNames() // rule: SyncNames
	}
	if err := b.err; err != nil {
		return nil, errors.Join(err, b.Abort())
	}
	b.store.hold(manifest.all()...)
	err := b.store.release(b.held, false)
	b.held, b.err = nil, ErrClosed
	return &Checkpoint{store: b.store, manifest: manifest}, err
}

// Abort removes the files that nothing else holds. It does nothing after Finish or Abort.
func (b *builder) Abort() error {
	var err error
	for len(b.open) > 0 {
		err = errors.Join(err, b.open[0].discard())
	}
	err = errors.Join(err, b.store.release(b.held, true))
	b.held, b.err = nil, ErrClosed
	return err
}

// newFile is a file that is being written under a temporary name. It records its errors in its builder.
type newFile struct {
	*builder
	name     string
	out      WritableFile // nil once closed
	digest   digest
	size     int64
	unsynced int
}

// create starts a file. If that fails, so do all its writes.
func (b *builder) create() *newFile {
	f := &newFile{builder: b, digest: newDigest()}
	if b.err == nil {
		if f.name, f.out, b.err = b.store.createTemporary(); b.err == nil {
			b.open = append(b.open, f)
		}
	}
	return f
}

// Write implements io.Writer.
func (f *newFile) Write(data []byte) (int, error) {
	if f.err == nil && f.out == nil {
		return 0, ErrClosed
	}
	rest := data
	for f.err == nil && len(rest) > 0 {
		part := rest[:min(len(rest), syncBytes-f.unsynced)]
		if _, f.err = f.out.Write(part); f.err != nil {
			break
		}
		f.digest.add(part)
		rest, f.size, f.written = rest[len(part):], f.size+int64(len(part)), f.written+int64(len(part))
		f.unsynced += len(part)
		if f.unsynced == syncBytes {
			f.err = f.sync()
		}
	}
	return len(data) - len(rest), f.err
}

func (f *newFile) sync() error {
	f.unsynced = 0
	f.store.syncs.Add(1)
	return f.out.Sync()
}

// file describes what was written.
func (f *newFile) file() File { return File{ID: f.digest.id(), Size: f.size} }

// commit syncs the file and names it. The builder must hold it.
func (f *newFile) commit(file File) error {
	if f.err == nil {
		f.err = f.sync() // rule: SyncContent
	}
	if f.err == nil {
		f.err, f.out = f.out.Close(), nil
	}
	if f.err == nil {
		f.err = f.store.publish(f.name, file)
	}
	if f.err == nil {
		f.store.setCRC(f.digest.id(), f.digest.crc)
		f.forget()
	}
	return f.err
}

// discard removes the temporary file.
func (f *newFile) discard() error {
	if f.out != nil {
		_ = f.out.Close() // the content is not needed
		f.out = nil
	}
	f.forget()
	return f.store.removeTemporary(f.name)
}

func (f *newFile) forget() {
	f.open = slices.DeleteFunc(f.open, func(other *newFile) bool { return other == f })
}

// Writer writes one checkpoint. It implements replication.FileWriter, and is not safe for concurrent use. It must be
// ended with Finish or Abort.
type Writer struct {
	builder
	head        *newFile
	headBuffer  *bufio.Writer
	damage      error
	linked      map[replication.FileID]bool
	linkedBytes int64 // of the new links
}

// NewWriter verifies a part of the stored files, and starts a checkpoint.
func (s *Store) NewWriter() *Writer {
	w := &Writer{builder: builder{store: s}, damage: s.scrub(), linked: map[replication.FileID]bool{}}
	w.head = w.create()
	w.headBuffer = bufio.NewWriterSize(w.head, bufferBytes)
	return w
}

// Damage returns the errors of the stored files that NewWriter could not verify, or nil. They do not fail the checkpoint,
// which cannot keep those files.
func (w *Writer) Damage() error { return w.damage }

// Head returns the writer of the head.
func (w *Writer) Head() io.Writer { return w.headBuffer }

// Err returns the first error of the storage, or ErrClosed after Finish or Abort. If it is nil, an error of WriteFiles
// is the state machine's own.
func (w *Writer) Err() error { return w.err }

// Create implements replication.FileWriter.
func (w *Writer) Create(write func(io.Writer) error) (replication.FileID, error) {
	f := w.create()
	if w.err != nil {
		return replication.FileID{}, w.err
	}
	buffer := bufio.NewWriterSize(f, bufferBytes)
	if err := write(buffer); err != nil {
		_ = w.fail(f.discard()) // Err reports it
		return replication.FileID{}, err
	}
	file, err := w.add(f, buffer)
	return file.ID, err
}

// add adds a written file to the checkpoint. An intact file with the same content is used instead, since it may be
// open for reading.
func (w *Writer) add(f *newFile, buffer *bufio.Writer) (File, error) {
	if err := w.fail(buffer.Flush()); err != nil {
		return File{}, err
	}
	file := f.file()
	w.hold(file)
	if w.store.verify(file) == nil {
		return file, w.fail(f.discard())
	}
	return file, f.commit(file)
}

// Keep implements replication.FileWriter.
func (w *Writer) Keep(ids ...replication.FileID) bool {
	if w.err != nil {
		return false
	}
	files, ok := w.store.holdIntact(ids)
	w.held = append(w.held, files...)
	return ok
}

// Finish makes the head and the files durable. If it fails, it aborts.
func (w *Writer) Finish() (*Checkpoint, error) {
	files := slices.Compact(slices.SortedFunc(slices.Values(w.held), compareFiles))
	for i := range files {
		files[i].Linked = w.linked[files[i].ID]
	}
	if len(files) > FilesMax {
		_ = w.fail(fmt.Errorf("filestore: the checkpoint has %d files, the limit is %d", len(files), FilesMax))
	}
	head, _ := w.add(w.head, w.headBuffer) // finish returns the error
	w.store.scrubber.written.Store(w.written + w.linkedBytes)
	return w.finish(Manifest{Head: head, Files: files})
}
