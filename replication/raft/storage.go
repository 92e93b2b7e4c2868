package raft

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	hraft "github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/boltfile"
	"github.com/viewline/viewline/replication/internal/filestore"
	"github.com/viewline/viewline/replication/internal/wal"
)

const (
	databaseName = "raft.db"
	// lockTimeout is how long to wait for an exiting process to release the database.
	lockTimeout = 2 * time.Second
)

// otherBackendNames are files that only a directory of Viewstamped Replication has.
func otherBackendNames() []string { return []string{"replica.db", "OWNER"} }

// Storage stores one replica's term, vote, log and snapshots. It belongs to one Replica at a time.
type Storage struct {
	directory string      // empty: in memory only
	pin       *dirpin.Dir // of directory, or nil
	marker    marker
	bolt      *raftboltdb.BoltStore // nil without a directory
	wal       *walStore             // nil if the log is in bolt or in memory
	disk      *fileBackend          // nil without a directory
	space     *diskspace.Gauge      // nil with DurabilityMemory
	crashed   bool                  // Crash was called
	unsynced  bool                  // see openBolt

	logs        hraft.LogStore
	stable      hraft.StableStore
	snapshots   *snapshotStore
	checksummed bool // logs has no checksums of its own, so one is added to each entry
	inMemory    bool // logs and snapshots are in memory
	syncs       atomic.Uint64
	markerMu    sync.Mutex // serializes concurrent calls of markJoined
}

// boltOptions returns the options of raft.db. With NoFreelistSync the freelist is not written with each transaction,
// but rebuilt by scanning the database when it is opened. The VR backend's log does the same.
func boltOptions() *bbolt.Options {
	return &bbolt.Options{Timeout: lockTimeout, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType}
}

// openBolt opens raft.db. unsynced disables fsync, for tests that only kill processes and run on busy disks.
func openBolt(directory string, unsynced bool) (bolt *raftboltdb.BoltStore, err error) {
	path := filepath.Join(directory, databaseName)
	err = catchPanic(func() error {
		bolt, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: boltOptions(), NoSync: unsynced})
		return err
	})
	switch {
	case errors.Is(err, bbolterrors.ErrTimeout):
		return nil, fmt.Errorf("%w: %s", ErrLocked, path)
	case errors.Is(err, bbolterrors.ErrInvalid), errors.Is(err, bbolterrors.ErrChecksum), errors.Is(err, bbolterrors.ErrVersionMismatch):
		return nil, fmt.Errorf("%w: %s: %w", ErrDamaged, path, err)
	case err != nil:
		return nil, fmt.Errorf("raft: open %s: %w", path, err)
	}
	return bolt, nil
}

// createBolt is openBolt, but removes a new file that it cannot complete, as on a full disk. bbolt could never open it.
func createBolt(directory string) (*raftboltdb.BoltStore, error) {
	path := filepath.Join(directory, databaseName)
	_, err := os.Lstat(path)
	isNew := errors.Is(err, os.ErrNotExist)
	bolt, err := openBolt(directory, false)
	if err != nil && isNew && !errors.Is(err, ErrLocked) {
		_ = os.Remove(path) // it may not exist
	}
	return bolt, err
}

// checkDatabase verifies raft.db before bbolt opens it.
func checkDatabase(path string) error {
	broken, err := boltfile.CheckFile(path, lockTimeout)
	switch {
	case errors.Is(err, bbolterrors.ErrTimeout):
		return fmt.Errorf("%w: %s", ErrLocked, path)
	case broken != nil, errors.Is(err, os.ErrNotExist):
		return fmt.Errorf("%w: %s: %w", ErrDamaged, path, errors.Join(broken, err))
	case err != nil:
		return fmt.Errorf("raft: open %s: %w", path, err)
	}
	if err := boltfile.CheckGeneration(path); errors.Is(err, boltfile.ErrOldCopy) {
		return fmt.Errorf("%w: %s was overwritten: %w", ErrDamaged, path, err)
	} else if err != nil {
		return fmt.Errorf("raft: open %s: %w", path, err)
	}
	return nil
}

// Create initializes an empty storage in an existing directory. This is the only way for a replica to start without
// state. Call it when the replica gets its identity, and never again: a replica that has lost its storage has lost its
// acknowledgements and its vote. It returns ErrExists if the directory already has a replica's files, of either
// backend. The log is kept in raft-boltdb, which needs two fsyncs per write.
func Create(directory string, durability Durability) error {
	return create(directory, marker{durability: durability})
}

// CreateWAL is like Create with DurabilitySync, but keeps the log in append-only files, with one fsync per write. If
// the last writes before a crash are corrupted, they look like a torn write and are dropped.
func CreateWAL(directory string) error { return create(directory, marker{wal: true}) }

func create(directory string, m marker) error {
	if m.durability >= durabilities {
		return fmt.Errorf("%w: unknown %v", ErrOptions, m.durability)
	}
	for _, name := range append([]string{markerName}, otherBackendNames()...) {
		if _, err := os.Stat(filepath.Join(directory, name)); err == nil {
			return fmt.Errorf("%w: %s already contains %s", ErrExists, directory, name)
		} else if !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("raft: create: %w", err)
		}
	}
	backend := newDiskBackend(directory)
	if complete, _, err := backend.names(); err != nil {
		return fmt.Errorf("raft: create: %w", err)
	} else if len(complete) > 0 {
		return fmt.Errorf("%w: %s contains a snapshot", ErrExists, directory)
	}
	if segments, err := wal.SegmentNames(directory); err != nil {
		return fmt.Errorf("raft: create: %w", err)
	} else if len(segments) > 0 {
		return fmt.Errorf("%w: %s already contains %s", ErrExists, directory, segments[0])
	}
	bolt, err := createBolt(directory)
	if err != nil {
		return err
	}
	// It may exist because of an interrupted Create; then it is empty.
	used, err := hraft.HasExistingState(bolt, bolt, hraft.NewInmemSnapshotStore())
	if err == nil && !used && m.wal {
		err = bolt.Set([]byte(keySegments), encodeSegmentsRecord(1, wal.Metadata{List: wal.EmptyList()}))
	}
	if err = errors.Join(err, bolt.Close()); err != nil {
		return fmt.Errorf("raft: create: %w", err)
	}
	if used {
		return fmt.Errorf("%w: %s contains a log but no marker file", ErrExists, directory)
	}
	if err := writeMarker(directory, m); err != nil {
		return fmt.Errorf("raft: create: %w", err)
	}
	return nil
}

// OpenStorage opens a storage that Create or CreateWAL initialized. Errors are ErrNoStorage, ErrLocked, ErrDamaged,
// and ErrOptions if the storage has another durability. The storage stays in that directory until it is closed, even if
// the path leads elsewhere later.
func OpenStorage(directory string, durability Durability) (*Storage, error) {
	pin, err := dirpin.Open(directory)
	if errors.Is(err, os.ErrNotExist) {
		return nil, noStorageError(directory)
	} else if err != nil {
		return nil, fmt.Errorf("raft: %w", err)
	}
	storage, err := openStorage(pin.Path(), durability, storageTuning{pin: pin})
	if err != nil {
		pin.Close()
	}
	return storage, withRecoveryHint(pin.Explain(err))
}

// storageTuning has the parameters that only tests change, or omit.
type storageTuning struct {
	unsynced bool // see openBolt
	segments wal.Tuning
	pin      *dirpin.Dir
}

func openStorage(directory string, durability Durability, tuning storageTuning) (*Storage, error) {
	m, err := readMarker(directory)
	if errors.Is(err, os.ErrNotExist) {
		return nil, noStorageError(directory)
	} else if err != nil {
		return nil, err
	}
	if m.durability != durability {
		return nil, fmt.Errorf("%w: %s was made for durability %v, not %v", ErrOptions, directory, m.durability, durability)
	}
	if err := checkDatabase(filepath.Join(directory, databaseName)); err != nil {
		return nil, err
	}
	s := &Storage{directory: directory, marker: m, disk: newDiskBackend(directory), unsynced: tuning.unsynced}
	s.pin = tuning.pin
	if s.bolt, err = openBolt(directory, tuning.unsynced); err != nil {
		return nil, err
	}
	if err := s.persistDatabase(); err != nil {
		return nil, errors.Join(fmt.Errorf("raft: open: %w", err), s.bolt.Close())
	}
	s.stable = s.bolt
	if durability == DurabilitySync {
		s.logs, s.checksummed, s.space = s.bolt, true, &diskspace.Gauge{Directory: directory, Pin: s.pin}
		files := filestore.Limited{FS: filestore.Dir(directory), Admit: s.space.AdmitCheckpoint}
		s.disk = newFileBackend(directory, files)
		s.snapshots = &snapshotStore{backend: s.disk}
	} else {
		s.logs, s.inMemory = hraft.NewInmemStore(), true
		s.snapshots = &snapshotStore{backend: newMemoryBackend()}
	}
	if m.wal {
		if s.wal, err = openWAL(s, tuning.segments); err != nil {
			return nil, errors.Join(err, s.bolt.Close())
		}
		s.logs, s.stable, s.checksummed = s.wal, s.wal.database, false
	}
	if err := s.load(); err != nil {
		return nil, errors.Join(err, s.bolt.Close())
	}
	return s, nil
}

// persistDatabase makes the last transaction of raft.db durable, even if its fsync has failed.
func (s *Storage) persistDatabase() error {
	if s.unsynced {
		return nil
	}
	return boltfile.Persist(filepath.Join(s.directory, databaseName))
}

// noStorageError returns the ErrNoStorage for a directory without a marker file.
func noStorageError(directory string) error {
	for _, name := range otherBackendNames() {
		if _, err := os.Stat(filepath.Join(directory, name)); err == nil {
			return fmt.Errorf("%w: %s is the directory of a replica of Viewstamped Replication: a group cannot change its backend", ErrNoStorage, directory)
		}
	}
	return fmt.Errorf("%w in %s: call Create before the replica's first start", ErrNoStorage, directory)
}

// load reads the newest snapshot's metadata and, after a clean shutdown with DurabilityMemory, the snapshot and the
// log.
func (s *Storage) load() error {
	_, partial, err := s.disk.names()
	if err = errors.Join(err, s.disk.remove(partial, "")); err != nil {
		return fmt.Errorf("raft: remove incomplete snapshots: %w", err)
	}
	switch {
	case !s.inMemory && s.lacksSnapshot():
		return nil // loading would remove the files of the missing snapshot
	case !s.inMemory:
		if err = s.snapshots.load(); needsReplacement(err) && s.snapshots.newest == nil {
			return s.offerRepair(err)
		}
		return err
	case s.marker.state == stateFresh:
		return s.checkUnused()
	case s.marker.state == stateClean:
		return s.loadClean()
	default:
		return nil
	}
}

// checkUnused returns an error if a storage with DurabilityMemory is marked as fresh but has data from a clean
// shutdown. The marker file is then an old copy, and the next clean shutdown would delete that data.
func (s *Storage) checkUnused() error {
	complete, _, err := s.disk.names()
	if err != nil {
		return fmt.Errorf("raft: snapshots: %w", err)
	}
	last, err := s.bolt.LastIndex()
	if err != nil {
		return fmt.Errorf("raft: read the log: %w", err)
	}
	if last > 0 || len(complete) > 0 {
		return fmt.Errorf("%w: %s is an old copy: it says that the log was never used", ErrDamaged, filepath.Join(s.directory, markerName))
	}
	return nil
}

// NewMemoryStorage makes a storage in memory, for tests of state machines. It survives its replica, but not the
// process. Its durability is DurabilitySync.
func NewMemoryStorage() *Storage {
	store := hraft.NewInmemStore()
	return &Storage{logs: store, stable: store, snapshots: &snapshotStore{backend: newMemoryBackend()}, inMemory: true}
}

// claim writes the replica's id into a storage that has no owner, and otherwise checks the owner.
func (s *Storage) claim(o Options) error {
	if o.Durability != s.marker.durability {
		return fmt.Errorf("%w: Durability is %v, the Storage is made for %v", ErrOptions, o.Durability, s.marker.durability)
	}
	want := s.marker
	want.cluster, want.group, want.replica, want.incarnation = o.Cluster, o.Group, o.Self, o.Incarnation
	if s.marker.replica == 0 {
		return s.setMarker(want)
	}
	if have := s.marker; have != want {
		return fmt.Errorf("%w: it belongs to replica %d (incarnation %d) of group %d in cluster %x, not to replica %d (incarnation %d) of group %d in cluster %x",
			ErrOwner, have.replica, have.incarnation, have.group, have.cluster, o.Self, o.Incarnation, o.Group, o.Cluster)
	}
	return nil
}

func (s *Storage) setMarker(m marker) error {
	if s.directory != "" {
		if err := writeMarker(s.directory, m); err != nil {
			return fmt.Errorf("raft: write the marker file: %w", err)
		}
		s.syncs.Add(2)
	}
	s.marker = m
	return nil
}

func (s *Storage) setState(to storageState) error {
	m := s.marker
	m.state = to
	return s.setMarker(m)
}

// countWrite counts the two fsyncs of a bbolt transaction: one for the data pages, one for the meta page.
func (s *Storage) countWrite(stable bool) {
	if s.bolt != nil && (stable || !s.inMemory && s.wal == nil) {
		s.syncs.Add(2)
	}
}

// Syncs returns the number of fsyncs since it was opened. A transaction of bbolt takes two.
func (s *Storage) Syncs() uint64 {
	if s.disk == nil {
		return 0
	}
	return s.syncs.Load() + s.disk.syncs.Load() + s.disk.files.Syncs()
}

// Log names the kind of log, for Status.
func (s *Storage) Log() string {
	switch {
	case s.bolt == nil, s.inMemory:
		return "memory"
	case s.wal != nil:
		return "wal"
	default:
		return "raft-boltdb"
	}
}

// Crash simulates a killed process in tests: the following Close of the replica does not write the log of a storage
// with DurabilityMemory to disk.
func (s *Storage) Crash() { s.crashed = true }

// Close closes a storage that no replica uses. A replica closes its own.
func (s *Storage) Close() error {
	if s.bolt == nil || s.pin.IsClosed() {
		return nil
	}
	defer s.pin.Close()
	s.disk.files.Close()
	var err error
	if s.wal != nil {
		err = s.wal.close()
	}
	// If a recorded transaction were lost with the page cache, raft.db would look like an old copy.
	durable := s.persistDatabase() == nil
	if err = errors.Join(err, s.bolt.Close()); err != nil {
		return fmt.Errorf("raft: close the storage: %w", s.pin.Explain(err))
	}
	if durable {
		boltfile.RecordGeneration(filepath.Join(s.directory, databaseName))
	}
	return nil
}

// begin prepares the storage for a replica that starts. It returns the term up to which the replica may lack entries
// that it acknowledged; 0: it lacks nothing.
func (s *Storage) begin(o Options) (lost uint64, err error) {
	last, err := s.logs.LastIndex()
	if err != nil {
		return 0, fmt.Errorf("raft: read the log: %w", err)
	}
	if s.bolt != nil { // opening it was a transaction, so every copy from before this start is refused from now on
		boltfile.RecordGeneration(filepath.Join(s.directory, databaseName))
	}
	if o.DiskSpace != nil && o.Durability == DurabilitySync {
		s.space = cmp.Or(s.space, &diskspace.Gauge{})
		s.space.Meter = o.DiskSpace
	}
	if s.wal != nil {
		if err := s.wal.start(o.Journal); err != nil {
			return 0, fmt.Errorf("raft: start the log: %w", err)
		}
	}
	if err := s.enterSnapshotTerm(); err != nil {
		return 0, fmt.Errorf("raft: write the term: %w", err)
	}
	blank := last == 0 && s.snapshots.newest == nil
	switch {
	case s.marker.state == stateFresh && o.joins():
		return 0, s.setState(stateJoining)
	case s.marker.state == stateJoining && blank:
		return 0, nil
	case s.marker.state == stateJoining:
		return 0, s.markJoined()
	case s.marker.state == stateFresh:
		if blank {
			err = s.bootstrap(o.Members)
		}
		if err != nil { // it stays fresh, because an empty storage in stateRunning counts as damaged
			return 0, err
		}
		return 0, s.setState(stateRunning)
	case s.marker.state == stateClean:
		return 0, s.setState(stateRunning)
	case s.marker.durability == DurabilityMemory:
		return s.beginRecovery()
	case blank:
		return 0, fmt.Errorf("%w: the log is empty, but the storage was used before", ErrDamaged)
	}
	first, err := s.logs.FirstIndex()
	if err != nil {
		return 0, fmt.Errorf("raft: read the log: %w", err)
	}
	if below := s.snapshots.newestIndex(); first > below+1 {
		return 0, fmt.Errorf("%w: the log begins at %d and the newest snapshot ends at %d", ErrDamaged, first, below)
	}
	return 0, nil
}

// markJoined moves a joining storage to stateRunning. It must be called after the first entry or snapshot is stored,
// because an empty storage in stateRunning counts as damaged, and before that is acknowledged.
func (s *Storage) markJoined() error {
	s.markerMu.Lock()
	defer s.markerMu.Unlock()
	if s.marker.state != stateJoining {
		return nil
	}
	return s.setState(stateRunning)
}

// bootstrap writes the first entry of every log, with the members. It may be repeated.
func (s *Storage) bootstrap(members []replication.ReplicaID) error {
	entry := &hraft.Log{Index: 1, Term: 1, Type: hraft.LogConfiguration, Data: hraft.EncodeConfiguration(bootstrap(members))}
	if s.checksummed {
		entry = addChecksum(entry)
	}
	err := s.stable.SetUint64([]byte(keyCurrentTerm), 1)
	if err == nil && len(members) == 1 && s.marker.durability == DurabilityMemory {
		err = s.stable.SetUint64([]byte(keySoleVoter), 1)
	}
	if err == nil {
		err = s.logs.StoreLog(entry)
	}
	if err != nil {
		return fmt.Errorf("raft: bootstrap the log: %w", err)
	}
	s.countWrite(true)
	s.countWrite(false)
	return nil
}

// beginRecovery increments the term of a replica that has lost its log, and returns the old term; see lostLog.
func (s *Storage) beginRecovery() (uint64, error) {
	if s.isSoleVoter() {
		return 0, fmt.Errorf("%w: the only replica of the group crashed with durability memory", ErrLogLost)
	}
	term, err := s.stable.GetUint64([]byte(keyCurrentTerm))
	if err == nil {
		err = s.stable.SetUint64([]byte(keyCurrentTerm), term+1)
	}
	if err != nil {
		return 0, fmt.Errorf("raft: increment the term for recovery: %w", err)
	}
	s.countWrite(true)
	return max(term, 1), nil
}

// isSoleVoter reports whether a replica with DurabilityMemory has always been the only voter of its group.
func (s *Storage) isSoleVoter() bool {
	if s.marker.durability != DurabilityMemory {
		return false
	}
	sole, err := s.stable.GetUint64([]byte(keySoleVoter))
	return err == nil && sole == 1 // most storages lack the key
}

// HasStorage reports whether the directory contains a Raft storage, including one from an interrupted Create.
func HasStorage(directory string) (bool, error) {
	for _, name := range []string{markerName, databaseName} {
		if _, err := os.Stat(filepath.Join(directory, name)); err == nil {
			return true, nil
		} else if !errors.Is(err, os.ErrNotExist) {
			return false, fmt.Errorf("raft: %w", err)
		}
	}
	return false, nil
}
