package raft

import (
	"bytes"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	hraft "github.com/hashicorp/raft"
)

// snapshotStore implements hraft.SnapshotStore. It keeps only the newest snapshot, in a file or in memory. An open
// snapshot stays readable even if a newer one replaces it.
type snapshotStore struct {
	backend snapshotBackend
	lostLog *lostLog
	fail    func(error)
	halted  *atomic.Bool
	// align is called with each new snapshot, and at the start with the newest one.
	align func(index, term uint64) error
	// markJoined is called before a snapshot is committed; see Storage.markJoined.
	markJoined func() error

	mu       sync.Mutex          // guards the fields below
	newest   *hraft.SnapshotMeta // nil: there is none
	previous uint64              // the index of the previous one since the start; 0: none
}

// snapshotBackend stores snapshots, in files or in memory.
type snapshotBackend interface {
	// create begins a snapshot; meta.Size is not known yet.
	create(meta hraft.SnapshotMeta) (snapshotWriter, error)
	// open opens the snapshot that was committed last.
	open(meta hraft.SnapshotMeta) (io.ReadCloser, error)
}

// snapshotWriter writes one snapshot. It must be finished with either commit or abort.
type snapshotWriter interface {
	io.Writer
	// commit durably makes it the newest snapshot.
	commit() error
	abort()
}

// newestIndex returns the index of the newest snapshot's last entry; 0: there is none.
func (s *snapshotStore) newestIndex() uint64 {
	index, _ := s.lastEntry()
	return index
}

// lastEntry returns index and term of the newest snapshot's last entry; 0: there is none.
func (s *snapshotStore) lastEntry() (index, term uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest == nil {
		return 0, 0
	}
	return s.newest.Index, s.newest.Term
}

// newestState returns the last index of the newest snapshot, and its configuration.
func (s *snapshotStore) newestState() (uint64, *hraft.Configuration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest == nil {
		return 0, nil
	}
	configuration := s.newest.Configuration.Clone()
	return s.newest.Index, &configuration
}

// indexes returns the indexes of the newest snapshot and of the previous one.
func (s *snapshotStore) indexes() (newest, previous uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest == nil {
		return 0, 0
	}
	return s.newest.Index, s.previous
}

// List returns the newest snapshot, if there is one.
func (s *snapshotStore) List() ([]*hraft.SnapshotMeta, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest == nil {
		return nil, nil
	}
	meta := *s.newest
	return []*hraft.SnapshotMeta{&meta}, nil
}

// Open opens the newest snapshot.
func (s *snapshotStore) Open(id string) (*hraft.SnapshotMeta, io.ReadCloser, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest == nil || s.newest.ID != id {
		return nil, nil, fmt.Errorf("raft: snapshot %q no longer exists", id)
	}
	meta := *s.newest
	reader, err := s.backend.open(meta)
	if err != nil {
		return nil, nil, err
	}
	return &meta, reader, nil
}

func snapshotID(index, term uint64) string { return fmt.Sprintf("%020d-%020d", index, term) }

// Create begins a snapshot.
func (s *snapshotStore) Create(version hraft.SnapshotVersion, index, term uint64, configuration hraft.Configuration, configurationIndex uint64, _ hraft.Transport) (hraft.SnapshotSink, error) {
	if s.halted.Load() {
		return nil, errHalted
	}
	meta := hraft.SnapshotMeta{
		Version: version, ID: snapshotID(index, term), Index: index, Term: term,
		Configuration: configuration, ConfigurationIndex: configurationIndex,
	}
	d, err := s.backend.create(meta)
	if err != nil {
		return nil, s.failed(err)
	}
	return &sink{snapshots: s, writer: d, meta: meta}, nil
}

// failed classifies a write error: a full disk only fails the snapshot, any other error stops the replica.
func (s *snapshotStore) failed(err error) error {
	err = fmt.Errorf("raft: write a snapshot: %w", err)
	if !isNoSpace(err) {
		s.fail(err)
	}
	return err
}

// sink implements hraft.SnapshotSink. It is not safe for concurrent use.
type sink struct {
	snapshots *snapshotStore
	writer    snapshotWriter
	meta      hraft.SnapshotMeta
	ended     bool
	broken    error // why a write failed
}

func (k *sink) ID() string { return k.meta.ID }

// Write writes a part of the state.
func (k *sink) Write(data []byte) (int, error) {
	if k.snapshots.halted.Load() {
		k.broken = errHalted
		return 0, errHalted
	}
	n, err := k.writer.Write(data)
	if k.meta.Size += int64(n); err != nil {
		k.broken = k.snapshots.failed(err)
		return n, k.broken
	}
	return n, nil
}

// Close commits the snapshot.
func (k *sink) Close() error {
	if k.ended {
		return nil
	}
	if k.snapshots.halted.Load() || k.broken != nil {
		return k.cancel(errHalted)
	}
	k.ended = true
	if err := k.snapshots.install(k.writer, k.meta); err != nil {
		return err
	}
	return k.snapshots.align(k.meta.Index, k.meta.Term)
}

// install commits a snapshot, unless a later one was installed meanwhile.
func (s *snapshotStore) install(d snapshotWriter, meta hraft.SnapshotMeta) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest != nil && s.newest.Index >= meta.Index {
		d.abort()
		return errSuperseded
	}
	if err := s.markJoined(); err != nil {
		d.abort()
		return s.failed(err)
	}
	if err := d.commit(); err != nil {
		return s.failed(err)
	}
	if s.newest != nil {
		s.previous = s.newest.Index
	}
	s.newest = &meta
	s.lostLog.observeTerm(meta.Term)
	return nil
}

// Cancel discards the snapshot.
func (k *sink) Cancel() error { return k.cancel(nil) }

func (k *sink) cancel(err error) error {
	if !k.ended {
		k.ended = true
		k.writer.abort()
	}
	return err
}

// memoryBackend keeps a snapshot in memory.
type memoryBackend struct {
	mu   sync.Mutex
	data []byte // of the newest one; guarded by mu, and never changed
}

type memoryWriter struct {
	backend *memoryBackend
	data    []byte
}

func (m *memoryBackend) create(hraft.SnapshotMeta) (snapshotWriter, error) {
	return &memoryWriter{backend: m}, nil
}

func (m *memoryBackend) open(hraft.SnapshotMeta) (io.ReadCloser, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return io.NopCloser(bytes.NewReader(m.data)), nil
}

func (d *memoryWriter) Write(data []byte) (int, error) {
	d.data = append(d.data, data...)
	return len(data), nil
}

func (d *memoryWriter) commit() error {
	d.backend.mu.Lock()
	defer d.backend.mu.Unlock()
	d.backend.data = d.data
	return nil
}

func (d *memoryWriter) abort() {}
