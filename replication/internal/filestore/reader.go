package filestore

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"

	"github.com/viewline/viewline/replication"
)

// verifier reads a held file at any offset, and hashes each byte once per pass. A read that reaches the end of the file fails
// unless the whole file matches its ID. It is not safe for concurrent use.
type verifier struct {
	store  *Store
	file   File
	in     ReadableFile // nil until the first read, and after close
	digest digest
	hashed int64
	offset int64 // of the next Read
}

func (s *Store) newVerifier(file File) *verifier {
	return &verifier{store: s, file: file, digest: newDigest()}
}

// verify reads a held file, and records whether it is intact.
func (s *Store) verify(file File) error {
	v := s.newVerifier(file)
	defer v.close()
	return v.readAt(nil, file.Size)
}

// readAt fills data, which must end within the file.
func (v *verifier) readAt(data []byte, offset int64) error {
	if err := v.open(); err != nil {
		return err
	}
	if offset == 0 && v.hashed == v.file.Size { // verify each pass, since the file may have been damaged meanwhile
		v.digest.reset()
		v.hashed = 0
	}
	var skipped []byte
	for v.hashed < offset {
		if skipped == nil {
			skipped = make([]byte, min(bufferBytes, offset-v.hashed))
		}
		if err := v.fill(skipped[:min(int64(len(skipped)), offset-v.hashed)], v.hashed); err != nil {
			return err
		}
	}
	if err := v.fill(data, offset); err != nil || offset+int64(len(data)) < v.file.Size {
		return err
	}
	if n, _ := v.in.ReadAt(make([]byte, 1), v.file.Size); n > 0 {
		return v.damaged("is too long")
	}
	if !v.digest.matches(v.file.ID) { // rule: VerifyRead
		return v.damaged("has a checksum mismatch")
	}
	v.store.setIntact(v.file, true)
	v.store.setCRC(v.file.ID, v.digest.crc)
	return nil
}

func (v *verifier) open() (err error) {
	if v.in == nil {
		v.in, err = v.store.fs.Open(FileName(v.file.ID))
	}
	if errors.Is(err, fs.ErrNotExist) {
		damage := v.damaged("is missing")
		damage.Err = err
		return damage
	}
	return err
}

// fill reads at an offset that is not above hashed.
func (v *verifier) fill(data []byte, offset int64) error {
	if n, err := v.in.ReadAt(data, offset); n < len(data) {
		if errors.Is(err, io.EOF) {
			return v.damaged("is truncated")
		}
		v.store.setIntact(v.file, false) // writing the file again may replace a bad sector
		return err
	}
	if end := offset + int64(len(data)); end > v.hashed {
		v.digest.add(data[v.hashed-offset:])
		v.hashed = end
	}
	return nil
}

// damaged also resets the hash, because a later checkpoint may replace the file.
func (v *verifier) damaged(reason string) *DamageError {
	v.store.setIntact(v.file, false)
	v.close()
	v.digest.reset()
	v.hashed = 0
	return &DamageError{Name: FileName(v.file.ID), Reason: reason}
}

// Read reads the file from its start.
func (v *verifier) Read(data []byte) (int, error) {
	data = data[:min(int64(len(data)), v.file.Size-v.offset)]
	if err := v.readAt(data, v.offset); err != nil {
		return 0, err
	}
	v.offset += int64(len(data))
	if v.offset == v.file.Size {
		return len(data), io.EOF
	}
	return len(data), nil
}

// close frees the descriptor. A later read opens the file again.
func (v *verifier) close() {
	if v.in != nil {
		_ = v.in.Close() // it was only read
		v.in = nil
	}
}

// Restore replaces the state of a machine with the checkpoint. Reads fail once stopErr, which may be nil, returns an
// error. The first failed read is returned even if the machine ignores it.
func (c *Checkpoint) Restore(machine replication.FileRestorer, stopErr func() error) error {
	r := &restoration{checkpoint: c, stopErr: stopErr}
	defer r.close()
	head := r.open(c.manifest.Head)
	err := machine.RestoreFiles(head, r)
	if err == nil {
		var rest int64
		if rest, err = io.Copy(io.Discard, head); err == nil && rest > 0 {
			err = fmt.Errorf("%w: %d bytes", ErrUnread, rest)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err != nil {
		return r.err
	}
	return err
}

// restoration implements replication.FileReader. Different files may be read concurrently.
type restoration struct {
	checkpoint *Checkpoint
	stopErr    func() error

	mu      sync.Mutex // guards the fields below
	readers []*fileReader
	err     error
}

// Open implements replication.FileReader.
func (r *restoration) Open(id replication.FileID) (io.ReadCloser, error) {
	file, err := r.find(id)
	if err != nil {
		return nil, err
	}
	return r.open(file), nil
}

func (r *restoration) find(id replication.FileID) (File, error) {
	files := r.checkpoint.manifest.Files
	i, found := slices.BinarySearchFunc(files, File{ID: id}, compareFiles)
	if !found {
		return File{}, fmt.Errorf("filestore: the checkpoint has no file %v: %w", id, fs.ErrNotExist)
	}
	return files[i], nil
}

func (r *restoration) open(file File) *fileReader {
	store := r.checkpoint.store
	v := &verifier{store: store, file: file, digest: store.restoreDigest(file.ID)}
	reader := &fileReader{restoration: r, verifier: v, buffer: bufio.NewReaderSize(v, int(min(file.Size, bufferBytes)))}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.readers = append(r.readers, reader)
	return reader
}

// close closes the files that the machine left open.
func (r *restoration) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, reader := range r.readers {
		_ = reader.Close() // it never fails
	}
}

// fileReader is a file that a state machine reads.
type fileReader struct {
	restoration *restoration
	verifier    *verifier
	buffer      *bufio.Reader // nil once closed
}

// Read implements io.Reader.
func (f *fileReader) Read(data []byte) (n int, err error) {
	r := f.restoration
	if f.buffer == nil {
		return 0, ErrClosed
	}
	if r.stopErr != nil {
		err = r.stopErr()
	}
	if err == nil {
		n, err = f.buffer.Read(data)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.err == nil {
			r.err = err
		}
	}
	return n, err
}

// Close implements io.Closer.
func (f *fileReader) Close() error {
	f.buffer = nil
	f.verifier.close()
	return nil
}
