package raft

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/sys/diskspace"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/filestore"
)

// snapshotStore implements hraft.SnapshotStore. It keeps only the newest snapshot, on disk or in memory. An open
// snapshot stays readable even if a newer one replaces it.
type snapshotStore struct {
	backend *fileBackend
	lostLog *lostLog
	fail    func(error)
	halted  *atomic.Bool
	// align is called with each new snapshot, and at the start with the newest one.
	align func(index, term uint64) error
	// markJoined is called after a snapshot is committed; see Storage.markJoined.
	markJoined func() error

	// installing serializes install. mu is not held while it writes, because every AppendEntries request needs mu.
	installing sync.Mutex

	mu       sync.Mutex          // guards the fields below
	newest   *hraft.SnapshotMeta // nil: there is none
	files    *sharedFiles        // of newest; nil: it has none
	previous uint64              // the index of the previous one since the start; 0: none
}

// load verifies the newest snapshot in the backend, and removes what a crash left behind.
func (s *snapshotStore) load() (err error) {
	if s.newest, s.files, err = s.backend.newest(); err == nil {
		err = s.backend.files.Sweep()
	}
	if err != nil {
		return fmt.Errorf("raft: snapshots: %w", err)
	}
	return nil
}

// copyTo stores the newest snapshot, if there is one, in another store. Neither may be in use.
func (s *snapshotStore) copyTo(to *snapshotStore) error {
	if s.newest == nil {
		return nil
	}
	meta, state, err := s.Open(s.newest.ID)
	if err != nil {
		return err
	}
	w := &snapshotWriter{backend: to.backend, meta: *meta}
	_, err = io.Copy(w, state)
	if err = errors.Join(err, state.Close()); err != nil {
		w.abort()
		return err
	}
	if err := w.commit(); err != nil {
		return err
	}
	to.newest, to.files = meta, w.files
	return nil
}

// newestIndex returns the index of the newest snapshot's last entry; 0: there is none.
func (s *snapshotStore) newestIndex() uint64 {
	index, _ := s.lastEntry()
	return index
}

// newestSize returns the size of the newest snapshot; 0: there is none.
func (s *snapshotStore) newestSize() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest == nil {
		return 0
	}
	return s.newest.Size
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
	reader, err := s.backend.open(id, s.files)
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
	return &sink{snapshots: s, writer: &snapshotWriter{backend: s.backend, meta: meta}, meta: meta}, nil
}

// failed classifies a write error: a full disk or an invalid transfer only fails the snapshot, any other error stops
// the replica.
func (s *snapshotStore) failed(err error) error {
	err = fmt.Errorf("raft: write a snapshot: %w", err)
	if !diskspace.IsNoSpace(err) && !errors.Is(err, filestore.ErrStream) {
		s.fail(err)
	}
	return err
}

// sink implements hraft.SnapshotSink. It is not safe for concurrent use.
type sink struct {
	snapshots *snapshotStore
	writer    *snapshotWriter
	meta      hraft.SnapshotMeta
	ended     bool
	broken    error // why a write failed
}

func (s *sink) ID() string { return s.meta.ID }

// Write writes a part of the state.
func (s *sink) Write(data []byte) (int, error) {
	if s.snapshots.halted.Load() {
		s.broken = errHalted
		return 0, errHalted
	}
	n, err := s.writer.Write(data)
	s.meta.Size += int64(n)
	if err != nil {
		s.broken = s.snapshots.failed(err)
		return n, s.broken
	}
	return n, nil
}

// Close commits the snapshot.
func (s *sink) Close() error {
	if s.ended {
		return nil
	}
	if s.snapshots.halted.Load() || s.broken != nil {
		return s.cancel(errHalted)
	}
	s.ended = true
	if err := s.snapshots.install(s.writer, s.meta); err != nil {
		return err
	}
	return s.snapshots.align(s.meta.Index, s.meta.Term)
}

// install commits a snapshot, unless a later one was installed meanwhile, and removes the previous one.
func (s *snapshotStore) install(w *snapshotWriter, meta hraft.SnapshotMeta) error {
	s.installing.Lock()
	defer s.installing.Unlock()
	previous := s.newestIndex()
	if previous >= meta.Index {
		w.abort()
		return errSuperseded
	}
	if err := w.commit(); err != nil {
		return s.failed(err)
	}
	if err := s.markJoined(); err != nil {
		return s.failed(err) // the snapshot's files stay, as after a failed sync
	}
	s.mu.Lock()
	replaced := s.files
	s.newest, s.files, s.previous = &meta, w.files, previous
	s.lostLog.observeTerm(meta.Term)
	s.mu.Unlock()
	if err := errors.Join(s.backend.removeOthers(meta.ID), replaced.release()); err != nil {
		_ = s.failed(err) // the snapshot is installed nevertheless
	}
	return nil
}

// Cancel discards the snapshot.
func (s *sink) Cancel() error { return s.cancel(nil) }

func (s *sink) cancel(err error) error {
	if !s.ended {
		s.ended = true
		s.writer.abort()
	}
	return err
}

// The last entry of a snapshot is committed, and so is everything before it. Raft draws two conclusions from that (§7
// of the paper, and §5.4.3), which hashicorp/raft does not draw for a follower whose log differs from its leader's.
//
// First, if the log does not contain the snapshot's last entry, it has diverged from the log that produced the
// snapshot, and is removed up to that index. Later entries stay until the leader's entries replace them. The library
// keeps everything, so the follower could later, as a leader, replicate entries that were never committed.
//
// Second, no consistency check is needed up to the snapshot's last index, since every leader of the follower's term or
// a later one has all committed entries. The library checks against the log, or against its cached last entry. If that
// entry is gone, or was never committed, the library rejects the request and is sent the same snapshot repeatedly.
//
// Also, a follower must not treat its own entries above the snapshot as committed just because the leader's commit
// index is higher. The library uses the minimum of that index and its last log index, but the paper uses the last entry
// that the message covers (Figure 2). decodeAppend corrects that.

// alignLog removes the log entries that conflict with a local or received snapshot.
func (g *guard) alignLog(index, term uint64) error {
	g.writing.Lock()
	defer g.writing.Unlock()
	first, last := g.bounds()
	if last == 0 || first > index {
		return nil
	}
	if last >= index {
		var entry hraft.Log
		if err := g.GetLog(index, &entry); err != nil {
			return err
		}
		if entry.Term == term {
			return nil
		}
	}
	if g.halted.Load() {
		return errHalted
	}
	return g.remove(first, min(index, last))
}

// alignToNewest aligns the log with the newest snapshot, in case the replica crashed between writing it and alignLog.
func (s *snapshotStore) alignToNewest() error {
	index, term := s.lastEntry()
	if index == 0 {
		return nil
	}
	return s.align(index, term)
}

// trimAppend removes the entries that the newest snapshot covers from an AppendEntries request, and disables the
// request's consistency check.
func (s *snapshotStore) trimAppend(command any) {
	a, ok := command.(*hraft.AppendEntriesRequest)
	index, term := s.lastEntry()
	if !ok || a.PrevLogEntry > index || a.PrevLogEntry == index && a.PrevLogTerm != term {
		return
	}
	a.Entries = a.Entries[min(index-a.PrevLogEntry, uint64(len(a.Entries))):]
	a.PrevLogEntry, a.PrevLogTerm = 0, 0
}

// emptyAppend returns the request that replaces an InstallSnapshot if this replica already has that state or a later
// one. It only announces the leader. Its response serves as the response to InstallSnapshot.
func emptyAppend(from peer, m *pb.RaftMessage) *hraft.AppendEntriesRequest {
	return &hraft.AppendEntriesRequest{RPCHeader: header(from), Term: m.GetTerm()}
}

const (
	// checkpointWaitersMax bounds the waiting callers of Checkpoint.
	checkpointWaitersMax = 1024
	// snapshotRetry is the delay before retrying a snapshot that could not be started.
	snapshotRetry = 10 * time.Millisecond
)

// checkpointWaiters are the callers of Checkpoint that wait for the next snapshot.
type checkpointWaiters struct {
	mu      sync.Mutex
	waiting []chan<- error // guarded by mu; each channel has a buffer of one
	closed  error          // guarded by mu
}

func (c *checkpointWaiters) add(done chan<- error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.closed != nil:
		return c.closed
	case len(c.waiting) >= checkpointWaitersMax:
		return replication.ErrOverloaded
	}
	c.waiting = append(c.waiting, done)
	return nil
}

func (c *checkpointWaiters) take() []chan<- error {
	c.mu.Lock()
	defer c.mu.Unlock()
	waiting := c.waiting
	c.waiting = nil
	return waiting
}

func (c *checkpointWaiters) close(cause error) {
	c.mu.Lock()
	waiting := c.waiting
	c.closed, c.waiting = cause, nil
	c.mu.Unlock()
	for _, done := range waiting {
		done <- cause
	}
}

// Checkpoint implements replication.Replicator. It returns at once if nothing was applied since the last checkpoint.
func (r *Replica) Checkpoint(ctx context.Context) error {
	done := make(chan error, 1)
	if err := r.checkpointWaiters.add(done); err != nil {
		return err
	}
	r.requestSnapshot()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctxerr.Cause(ctx)
	}
}

// requestSnapshot requests a snapshot; it does not block.
func (r *Replica) requestSnapshot() { env.Notify(r.snapshotDue) }

// replaceDamagedSnapshot requests a snapshot in place of one that cannot be sent to a follower. The state is still in
// memory. The follower's next attempt repeats the request, which has an effect once another entry is applied.
func (r *Replica) replaceDamagedSnapshot(err error) {
	r.rpc.notices.Warn("the snapshot is damaged; a new one is written", "", "group", r.options.Group, "error", err)
	r.requestSnapshot()
}

// writeSnapshots writes a snapshot whenever one is requested.
func (r *Replica) writeSnapshots() {
	for {
		select {
		case <-r.snapshotDue:
			waiters := r.checkpointWaiters.take()
			err := r.options.Storage.pin.Explain(r.writeSnapshot())
			for _, done := range waiters {
				done <- err
			}
		case <-r.stopping:
			return
		}
	}
}

// writeSnapshot makes the library write a snapshot and truncate the log (guard.DeleteRange).
func (r *Replica) writeSnapshot() error {
	for {
		if err := r.stopErr(); err != nil {
			return err
		}
		before := r.options.Storage.snapshots.newestIndex()
		// The effects of an operation, such as a request for a checkpoint, are visible before Apply returns.
		if max(r.machine.applied.Load(), r.machine.dispatched.Load()) <= before {
			return nil
		}
		err := r.raft.Snapshot().Error()
		switch {
		case err == nil:
			r.options.Logger.Info("snapshot written", "group", r.options.Group, "replica", r.options.Self, "op", r.options.Storage.snapshots.newestIndex())
			return nil
		case errors.Is(err, hraft.ErrNothingNewToSnapshot):
			return nil
		case r.options.Storage.snapshots.newestIndex() > before:
			continue // a snapshot from the leader was installed meanwhile
		case isConfigurationPending(err):
		default:
			if stopped := r.stopErr(); stopped != nil {
				return stopped
			}
			r.options.Logger.Warn("snapshot failed", "group", r.options.Group, "replica", r.options.Self, "error", err)
			return err
		}
		select {
		case <-time.After(snapshotRetry):
		case <-r.stopping:
		}
	}
}

// isConfigurationPending reports whether a snapshot failed only because a configuration change is not applied yet.
func isConfigurationPending(err error) bool {
	return strings.HasPrefix(err.Error(), "cannot take snapshot now")
}
