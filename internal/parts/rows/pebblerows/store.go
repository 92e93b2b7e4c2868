package pebblerows

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/internal/parts/rows/rowfiles"
	"github.com/viewline/viewline/replication"
)

// The names in a tableFS.
const (
	databaseDirectory = "/database"
	batchDirectory    = "/batch"
	savedDirectory    = "/saved"
	markerName        = "/marker" + tableSuffix
)

// store implements rowfiles.Store.
type store struct {
	engine  *Engine
	fs      *tableFS
	options *pebble.Options
	cache   *cachedRows
	// opened is the metadata of the checkpoint from which the store was opened.
	opened map[string][]byte

	ctx        context.Context // ends when Close begins
	cancel     context.CancelFunc
	closeOnce  sync.Once
	maintainer sync.WaitGroup
	changed    chan struct{} // wakes the maintainer
	damage     atomic.Pointer[error]

	// gate is held for reading during every use of db and of a handle, because Pebble panics on a use after Close.
	gate sync.RWMutex
	db   *pebble.DB
	// handles has the open snapshots and iterators as keys. A snapshot's value is batches at its creation.
	handles sync.Map

	// sizing orders the changes of the three sizes with those of the tables.
	sizing                    sync.Mutex
	diskBytes, rows, rowBytes atomic.Int64
	batches                   atomic.Int64 // the number that were ingested
	hits, misses              atomic.Uint64
	verifiedAt                atomic.Int64
}

func newStore(e *Engine, directory string) *store {
	s := &store{engine: e, cache: newCachedRows(&e.options.Caches.rows), changed: make(chan struct{}, 1)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.fs = &tableFS{
		FS: vfs.NewMem(), ctx: s.ctx, disk: e.options.disk, directory: directory, space: &e.space,
		tables: map[string]*table{}, descriptors: e.options.Descriptors, turn: &e.options.Caches.turn,
	}
	s.options = s.pebbleOptions(e.options.Caches.acquire())
	return s
}

// open opens the database with the content of an index.
func (s *store) open(saved *index, files replication.FileReader) error {
	if err := s.extract(saved, files); err != nil {
		return fmt.Errorf("rows: %w", err)
	}
	s.opened, s.options.ErrorIfNotExists = saved.Metadata, files != nil
	err := s.use(func() (err error) {
		s.db, err = pebble.Open(databaseDirectory, s.options)
		return err
	})
	if err != nil {
		return err
	}
	s.signalChange()
	s.maintainer.Go(s.maintain)
	s.maintainer.Go(s.verifyByClock)
	return nil
}

// err returns why the store is unusable, or nil.
func (s *store) err() error {
	if s.ctx.Err() != nil {
		return rows.ErrClosed
	}
	if damage := s.damage.Load(); damage != nil { // rule: Damage
		return *damage
	}
	return nil
}

// fail makes the store unusable.
func (s *store) fail(cause error) {
	err := fmt.Errorf("rows: a data file in %s is damaged: %w", s.fs.directory, cause)
	if fsutil.IsIOError(cause) {
		err = fmt.Errorf("rows: cannot access a data file in %s: %w", s.fs.directory, cause)
	}
	err = s.engine.options.Pin.Explain(err)
	if s.ctx.Err() == nil && s.damage.CompareAndSwap(nil, &err) && s.engine.options.Damaged != nil {
		s.engine.options.Damaged(err)
	}
}

func (s *store) compactionEnded(info pebble.CompactionInfo) {
	if info.Reason != "delete-only" { // that writes nothing, and may run beside another one
		s.fs.turn.release(s.fs)
	}
	s.signalChange()
}

func (s *store) backgroundFailed(err error) {
	if diskspace.IsNoSpace(err) {
		s.fs.starved.Store(true)
	} else {
		s.fail(err)
	}
}

// whileOpen calls do unless the store is unusable, and delays Close meanwhile. Calls must not be nested.
func (s *store) whileOpen(do func() error) error {
	s.gate.RLock()
	defer s.gate.RUnlock()
	if err := s.err(); err != nil {
		return err
	}
	return do()
}

// use is whileOpen for a call whose failure makes the store unusable.
func (s *store) use(do func() error) error {
	return s.whileOpen(func() error {
		if err := do(); err != nil {
			s.fail(err)
		}
		return s.err()
	})
}

// closeHandle closes a snapshot or an iterator, unless Close has done so.
func (s *store) closeHandle(handle io.Closer) {
	s.gate.RLock()
	defer s.gate.RUnlock()
	if _, open := s.handles.LoadAndDelete(handle); open {
		_ = handle.Close() // it repeats the error of a read
	}
}

// Stats implements rowfiles.Store.
func (s *store) Stats() rowfiles.Stats {
	stats := rowfiles.Stats{
		DiskBytes: s.diskBytes.Load(), Rows: s.rows.Load(), RowBytes: s.rowBytes.Load(),
		CacheHits: s.hits.Load(), CacheMisses: s.misses.Load(), VerifiedAt: s.verifiedAt.Load(),
	}
	if damage := s.damage.Load(); damage != nil {
		stats.Damage = *damage
	}
	return stats
}

// Close implements rowfiles.Store.
func (s *store) Close() (err error) {
	s.closeOnce.Do(func() {
		s.cancel()
		s.maintainer.Wait()
		s.gate.Lock()
		defer s.gate.Unlock()
		for handle := range s.handles.Range {
			_ = handle.(io.Closer).Close() // it repeats the error of a read
		}
		s.handles.Clear()
		if s.db != nil {
			err = s.db.Close()
		}
		err = errors.Join(err, s.fs.disk.RemoveAll(s.fs.directory))
		s.engine.options.Caches.release()
		s.engine.unregister(s)
	})
	return err
}
