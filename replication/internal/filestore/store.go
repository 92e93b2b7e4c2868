package filestore

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/viewline/viewline/internal/parts/checkpoint/filelink"
	"github.com/viewline/viewline/replication"
)

const (
	filePrefix      = "file-"
	temporarySuffix = ".tmp"
)

// FileName returns the name of a file in its FS.
func FileName(id replication.FileID) string { return filePrefix + id.String() }

// Store manages the checkpoint files in one FS, which may contain other files too. It is safe for concurrent use.
type Store struct {
	fs       FS
	syncs    atomic.Uint64
	scrubber scrubber
	// verifyLinked is set from a request for verification until the next Sweep.
	verifyLinked atomic.Bool

	// mu guards the fields below. It is also held while a file is named or removed, so that removing a file cannot race
	// with storing the same content again.
	mu          sync.Mutex
	entries     map[replication.FileID]*entry
	temporaries uint64          // the number of temporary files so far
	writing     map[string]bool // the temporary files in use
	preserved   map[string]bool // see Preserve
	closed      bool
}

// entry is the state of a file that is held.
type entry struct {
	holds int
	// intact is set once the file is written or verified, and cleared when damage is found. size is valid if it is set.
	intact bool
	size   int64
	// shared is set if the file is another name of a state machine's own, which that verifies.
	shared bool
	// crc is that of the intact content, if hasCRC is set; see digest.
	crc    uint32
	hasCRC bool
}

// New returns the Store of an FS. It does no I/O.
func New(fs FS) *Store {
	return &Store{fs: fs, entries: map[replication.FileID]*entry{}, writing: map[string]bool{}}
}

// Syncs returns the number of syncs so far.
func (s *Store) Syncs() uint64 { return s.syncs.Load() }

// Close stops the Store from creating, naming and removing files, so that another Store can use the FS.
func (s *Store) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
}

// Load verifies the files of a stored manifest and holds them. It changes nothing in the FS, even if it fails. Of
// a linked file it checks only the size, unless verification was requested.
func (s *Store) Load(manifest Manifest) (*Checkpoint, error) {
	if manifest.hasLinks() && s.verificationRequested() {
		s.VerifyLinked()
	}
	files := manifest.all()
	s.hold(files...)
	if err := s.verifyAllAtStart(files); err != nil {
		return nil, errors.Join(err, s.release(files, false))
	}
	return &Checkpoint{store: s, manifest: manifest}, nil
}

// Preserve keeps the files that exist now until the next Sweep. It is for a damaged checkpoint, whose files nothing
// holds: an aborted replacement would remove those that it shares with it.
func (s *Store) Preserve() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	names, err := s.fs.List()
	s.preserved = map[string]bool{}
	for _, name := range names {
		s.preserved[name] = true
	}
	return err
}

// Sweep removes abandoned temporary files, the files that nothing holds, and a request for verification that Load has
// followed.
func (s *Store) Sweep() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return ErrClosed
	}
	names, err := s.fs.List()
	if err != nil {
		return err
	}
	s.preserved = nil
	var unused []string
	verified := s.verifyLinked.Swap(false)
	for _, name := range names {
		if s.isUnused(name) || verified && name == filelink.VerifyName {
			unused = append(unused, name)
		}
	}
	if len(unused) == 0 {
		return nil
	}
	// A killed process may have stored its manifest without syncing the directory.
	err = s.syncNames() // rule: SyncBeforeSweep
	for i := 0; err == nil && i < len(unused); i++ {
		err = s.fs.Remove(unused[i])
	}
	return err
}

// isUnused reports whether a file belongs to the Store and is not held. The caller holds mu.
func (s *Store) isUnused(name string) bool {
	rest, ours := strings.CutPrefix(name, filePrefix)
	if !ours {
		return false
	}
	if number, temporary := strings.CutSuffix(rest, temporarySuffix); temporary {
		_, err := strconv.ParseUint(number, 10, 64)
		return err == nil && !s.writing[name]
	}
	id, err := hex.DecodeString(rest)
	return err == nil && len(id) == len(replication.FileID{}) && s.entries[replication.FileID(id)] == nil
}

func (s *Store) syncNames() error {
	s.syncs.Add(1)
	return s.fs.Sync()
}

// hold prevents the removal of files, which need not exist yet.
func (s *Store) hold(files ...File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, file := range files {
		if s.entries[file.ID] == nil {
			s.entries[file.ID] = &entry{}
		}
		s.entries[file.ID].holds++
	}
}

// holdIntact holds the files if all of them are intact, and returns them with their sizes.
func (s *Store) holdIntact(ids []replication.FileID) ([]File, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	files := make([]File, len(ids))
	for i, id := range ids {
		e := s.entries[id]
		if e == nil {
			return nil, false
		}
		files[i] = File{ID: id, Size: e.size}
		if !e.intact || !s.hasSize(files[i]) { // rule: KeepIntact
			return nil, false
		}
	}
	for _, id := range ids {
		s.entries[id].holds++
	}
	return files, true
}

// hasSize reports whether a file exists with its size. It reads at most two bytes.
func (s *Store) hasSize(file File) bool {
	in, err := s.fs.Open(FileName(file.ID))
	if err != nil {
		return false
	}
	defer func() { _ = in.Close() }() // it was only read
	offset := max(file.Size-1, 0)
	n, _ := in.ReadAt(make([]byte, 2), offset) // an error shows in n
	return offset+int64(n) == file.Size
}

// release undoes hold. With remove, it removes the files that are no longer held.
func (s *Store) release(files []File, remove bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var errs error
	for _, file := range files {
		e := s.entries[file.ID]
		e.holds--
		if e.holds > 0 { // rule: Held
			continue
		}
		delete(s.entries, file.ID)
		if !remove || s.closed || s.preserved[FileName(file.ID)] {
			continue
		}
		if err := s.fs.Remove(FileName(file.ID)); !errors.Is(err, fs.ErrNotExist) {
			errs = errors.Join(errs, err)
		}
	}
	return errs
}

// publish gives a temporary file the name of a held file.
func (s *Store) publish(temporary string, file File) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return ErrClosed
	}
	if err := s.fs.Rename(temporary, FileName(file.ID)); err != nil {
		return err
	}
	e := s.entries[file.ID]
	e.intact, e.size, e.shared = true, file.Size, false
	delete(s.writing, temporary)
	return nil
}

// createTemporary creates a file with an unused name.
func (s *Store) createTemporary() (string, WritableFile, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return "", nil, ErrClosed
	}
	s.temporaries++
	name := fmt.Sprintf("%s%d%s", filePrefix, s.temporaries, temporarySuffix)
	out, err := s.fs.Create(name)
	if err == nil {
		s.writing[name] = true
	}
	return name, out, err
}

// removeTemporary removes a temporary file, unless its name may belong to another Store by now.
func (s *Store) removeTemporary(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.writing, name)
	if s.closed {
		return nil
	}
	return s.fs.Remove(name)
}

// setIntact records the result of reading a file.
func (s *Store) setIntact(file File, intact bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// A read with another size, from an invalid manifest, says nothing about an intact file.
	if e := s.entries[file.ID]; e != nil && (!e.intact || e.size == file.Size) {
		e.intact, e.size = intact, file.Size
	}
}

// Checkpoint holds the files of one manifest until Release. It is safe for concurrent use.
type Checkpoint struct {
	store    *Store
	manifest Manifest
	released atomic.Bool
}

// Manifest returns the manifest, which must not be changed.
func (c *Checkpoint) Manifest() Manifest { return c.manifest }

// Clone returns another hold on the same files. It must be called before Release.
func (c *Checkpoint) Clone() *Checkpoint {
	c.store.hold(c.manifest.all()...)
	return &Checkpoint{store: c.store, manifest: c.manifest}
}

// Release removes the files that nothing else holds. It does nothing on nil or when repeated. Do not release a
// checkpoint whose manifest could be the newest one after a crash.
func (c *Checkpoint) Release() error {
	if c == nil || c.released.Swap(true) {
		return nil
	}
	return c.store.release(c.manifest.all(), true)
}
