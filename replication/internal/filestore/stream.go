package filestore

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
)

// Stream is a checkpoint as one sequence of bytes: the manifest, the head, and the files in the manifest's order. It
// holds the files until Close, and is safe for concurrent use.
type Stream struct {
	checkpoint *Checkpoint
	manifest   []byte
	files      []File
	ends       []int64 // the offset after each file

	mu        sync.Mutex  // guards the fields below
	verifiers []*verifier // by file, created on first use; nil after Close
	current   *verifier   // the only one with an open file
}

// OpenStream returns the checkpoint's stream. It must be called before Release.
func (c *Checkpoint) OpenStream() *Stream {
	s := &Stream{checkpoint: c.Clone(), manifest: c.manifest.Encode(), files: c.manifest.all()}
	end := int64(len(s.manifest))
	for _, file := range s.files {
		end += file.Size
		s.ends = append(s.ends, end)
	}
	s.verifiers = make([]*verifier, len(s.files))
	return s
}

// Size returns the length of the stream.
func (s *Stream) Size() int64 { return s.ends[len(s.ends)-1] }

// ReadAt implements io.ReaderAt. A read that includes the last byte of a damaged file returns a *DamageError.
func (s *Stream) ReadAt(data []byte, offset int64) (n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.verifiers == nil:
		return 0, ErrClosed
	case offset < 0:
		return 0, fmt.Errorf("filestore: negative offset %d", offset)
	case offset >= s.Size():
		return 0, io.EOF
	case offset < int64(len(s.manifest)):
		n = copy(data, s.manifest[offset:])
	}
	for n < len(data) {
		at := offset + int64(n)
		i, _ := slices.BinarySearch(s.ends, at+1)
		if i == len(s.files) {
			return n, io.EOF
		}
		part := data[n:][:min(int64(len(data)-n), s.ends[i]-at)]
		if err := s.use(i).readAt(part, at-(s.ends[i]-s.files[i].Size)); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

// use makes the verifier of a file the current one.
func (s *Stream) use(i int) *verifier {
	if s.verifiers[i] == nil {
		s.verifiers[i] = s.checkpoint.store.newVerifier(s.files[i])
	}
	if s.current != nil && s.current != s.verifiers[i] {
		s.current.close()
	}
	s.current = s.verifiers[i]
	return s.current
}

// Close releases the files. It is idempotent.
func (s *Stream) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current != nil {
		s.current.close()
	}
	s.verifiers, s.current = nil, nil
	return s.checkpoint.Release()
}

// Receiver stores a Stream of another Store. It allocates memory and disk space only for bytes that have arrived, and
// does not write a file that the FS already has intact. It is not safe for concurrent use, and must be ended with
// Finish or Abort.
type Receiver struct {
	builder
	offset   int64
	encoded  []byte // the received part of the manifest
	manifest *Manifest
	pending  []File   // the files not yet complete
	missing  int64    // the bytes that pending[0] lacks
	current  *newFile // receives pending[0]; nil if that is already stored
}

// NewReceiver starts receiving a checkpoint.
func (s *Store) NewReceiver() *Receiver { return &Receiver{builder: builder{store: s}} }

// Write receives the next bytes of the stream. An error is final; it matches ErrStream if the stream is invalid.
func (r *Receiver) Write(data []byte) (int, error) {
	rest := data
	for r.err == nil && len(rest) > 0 {
		var n int
		switch {
		case r.manifest == nil:
			n = r.receiveManifest(rest)
		case len(r.pending) == 0:
			r.err = fmt.Errorf("%w: trailing data after %d bytes", ErrStream, r.offset)
		default:
			n = r.receiveContent(rest)
		}
		rest, r.offset = rest[n:], r.offset+int64(n)
	}
	return len(data) - len(rest), r.err
}

// receiveManifest returns the number of bytes that it used.
func (r *Receiver) receiveManifest(data []byte) int {
	length := manifestPrefixBytes
	if len(r.encoded) >= length {
		if length, r.err = manifestLength(r.encoded); r.err != nil {
			return 0
		}
	}
	n := min(len(data), length-len(r.encoded))
	if r.encoded = append(r.encoded, data[:n]...); len(r.encoded) < length || length == manifestPrefixBytes {
		return n
	}
	manifest, err := DecodeManifest(r.encoded)
	if r.fail(err) == nil {
		r.manifest, r.pending, r.encoded = &manifest, manifest.all(), nil
		r.hold(r.pending...)
		r.startFile()
	}
	return n
}

// receiveContent returns the number of bytes that it used.
func (r *Receiver) receiveContent(data []byte) int {
	data = data[:min(int64(len(data)), r.missing)]
	if r.current != nil {
		if _, err := r.current.Write(data); err != nil {
			return 0
		}
	}
	r.missing -= int64(len(data))
	if r.missing == 0 {
		r.endFile()
		r.startFile()
	}
	return len(data)
}

// startFile prepares for the next file that is not empty, and stores the empty ones before it.
func (r *Receiver) startFile() {
	for r.err == nil && len(r.pending) > 0 {
		r.current, r.missing = nil, r.pending[0].Size
		if r.store.verify(r.pending[0]) != nil {
			r.current = r.create()
		}
		if r.missing > 0 {
			return
		}
		r.endFile()
	}
}

func (r *Receiver) endFile() {
	file := r.pending[0]
	r.pending = r.pending[1:]
	if r.current == nil {
		return
	}
	if r.current.file().ID != file.ID { // rule: VerifyReceived
		_ = r.fail(fmt.Errorf("%w: file %v has a checksum mismatch", ErrStream, file.ID))
	}
	_ = r.current.commit(file) // it records its error
}

// Finish makes the checkpoint durable. If it fails, it aborts.
func (r *Receiver) Finish() (*Checkpoint, error) {
	if r.manifest == nil || len(r.pending) > 0 {
		err := r.fail(fmt.Errorf("%w: the stream ends after %d bytes", ErrStream, r.offset))
		return nil, errors.Join(err, r.Abort())
	}
	return r.finish(*r.manifest)
}
