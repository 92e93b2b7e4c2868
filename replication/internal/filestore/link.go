package filestore

import (
	"errors"
	"io/fs"
	"os"

	"github.com/viewline/viewline/internal/parts/checkpoint/filelink"
	"github.com/viewline/viewline/replication"
)

// Link implements filelink.Writer. It reads the file only if it has to copy it.
func (w *Writer) Link(id replication.FileID, path string) error {
	if w.err != nil {
		return w.err
	}
	w.linked[id] = true
	if w.Keep(id) {
		return nil
	}
	if file, ok := w.store.linkNew(id, path); ok {
		w.held, w.linkedBytes = append(w.held, file), w.linkedBytes+file.Size
		return nil
	}
	return filelink.CopyIn(w, id, path)
}

// linkNew links and holds a file that the Store does not know. A known one that cannot be kept may be damaged, and path
// may be another name of it.
func (s *Store) linkNew(id replication.FileID, path string) (File, bool) {
	status, err := os.Stat(path)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.entries[id] != nil { // rule: NoRelink
		return File{}, false
	}
	if err != nil || s.closed || s.fs.Link(path, FileName(id)) != nil {
		return File{}, false
	}
	s.entries[id] = &entry{holds: 1, intact: true, size: status.Size(), shared: true}
	return File{ID: id, Size: status.Size()}, true
}

// LinkTo implements filelink.Reader.
func (r *restoration) LinkTo(id replication.FileID, path string) error {
	file, err := r.find(id)
	if err != nil {
		return err
	}
	if file.Linked && r.checkpoint.store.fs.LinkTo(FileName(id), path) == nil {
		r.checkpoint.store.markShared(id)
		return nil
	}
	return filelink.CopyOut(r, id, path)
}

// markShared records that the state machine has a link to a held file.
func (s *Store) markShared(id replication.FileID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entries[id].shared = true
}

// VerifyLinked makes Load read the linked files too.
func (s *Store) VerifyLinked() { s.verifyLinked.Store(true) }

// verificationRequested reports whether the FS may have the file of filelink.RequestVerification.
func (s *Store) verificationRequested() bool {
	request, err := s.fs.Open(filelink.VerifyName)
	if err == nil {
		_ = request.Close() // it was only opened
	}
	return !errors.Is(err, fs.ErrNotExist) // rule: VerifyOnRequest
}

// verifyAtStart is verify, but normally accepts a linked file that has the right size.
func (s *Store) verifyAtStart(file File) error {
	if !file.Linked || s.verifyLinked.Load() || !s.hasSize(file) {
		return s.verify(file)
	}
	s.setIntact(file, true)
	return nil
}
