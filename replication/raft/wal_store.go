package raft

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/parts/checkpoint/repair"
	"github.com/viewline/viewline/replication/internal/wal"
)

// Journal lets the replicas of one process share the fsyncs of their logs, if CreateWAL has made their storages. Pass
// the same Journal to each Open. The zero value is ready to use, and needs no Close. It works like the Journal of
// replication/vr/storage, and a pointer to one can be converted to the other.
type Journal wal.Journal

// cachedRunsMax is the number of sequential readers, such as lagging followers, that read each entry only once.
const cachedRunsMax = 4

// walStore implements hraft.LogStore with a wal.Log. Changes must be serialized, and must keep the log contiguous.
type walStore struct {
	database *walDatabase
	log      *wal.Log
	// first and last are the bounds of the log; it is empty if first is larger. The segments may have older entries.
	first, last atomic.Uint64
	encoder     walEncoder
	// loadedTermEnds has the last entry of each term that openWAL has found. A repair cannot read the log.
	loadedTermEnds []repair.Position

	mu   sync.Mutex // guards runs, and is held while entries are read or removed
	runs runCache

	archiveMu   sync.Mutex // guards archiveRuns; changes of the log do not wait for it
	archiveRuns runCache
}

// openWAL verifies a storage's whole log, and changes nothing.
func openWAL(s *Storage, tuning wal.Tuning) (*walStore, error) {
	w := &walStore{database: &walDatabase{StableStore: s.bolt, storage: s}}
	stored, err := w.database.read()
	if err == nil {
		options := wal.Options{
			Directory: s.directory, Database: databaseName, Syncs: &s.syncs, Archive: w.database, Tuning: tuning,
			Pin: s.pin,
		}
		w.log, err = wal.Open(w.database, stored, options)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %s: record %s: %w", ErrDamaged, w.database.path(), keySegments, err)
	}
	loaded, err := w.log.Load(w.recordTermEnds)
	if err != nil {
		return nil, walError(err)
	}
	if loaded.Damage != nil {
		return nil, walError(loaded.Damage)
	}
	w.first.Store(w.database.first)
	w.last.Store(w.log.Extent().Last)
	return w, nil
}

// start makes the loaded log durable, because a killed process may have left its last write only in the page cache.
// Entries can be read and written afterwards.
func (w *walStore) start(journal *Journal) error {
	w.log.UseJournal((*wal.Journal)(journal))
	return w.write(&wal.Change{AfterLoad: true, NeedsRecord: true}, w.first.Load(), w.last.Load())
}

// write applies a change that results in the given bounds. Any error is permanent.
func (w *walStore) write(change *wal.Change, first, last uint64) error {
	if err := w.database.Err(); err != nil {
		return err
	}
	err := walError(w.log.Write(change, func(m wal.Metadata) error {
		w.database.first = first
		return w.database.Record(m)
	}))
	if err != nil {
		w.database.Fail(err)
		return err
	}
	w.first.Store(first)
	w.last.Store(last)
	return nil
}

func (w *walStore) close() error { return w.log.Close(w.database.Err() == nil) }

func (w *walStore) bounds() (first, last uint64) {
	if first, last = w.first.Load(), w.last.Load(); first > last {
		return 0, 0
	}
	return first, last
}

// FirstIndex returns the index of the oldest entry; 0: there is none.
func (w *walStore) FirstIndex() (uint64, error) {
	first, _ := w.bounds()
	return first, nil
}

// LastIndex returns the index of the newest entry; 0: there is none.
func (w *walStore) LastIndex() (uint64, error) {
	_, last := w.bounds()
	return last, nil
}

// StoreLog appends one entry.
func (w *walStore) StoreLog(log *hraft.Log) error { return w.StoreLogs([]*hraft.Log{log}) }

// StoreLogs appends entries durably. An empty log can start at any index.
func (w *walStore) StoreLogs(logs []*hraft.Log) error {
	defer w.encoder.reset()
	change := wal.Change{Entries: w.encoder.encode(logs)}
	first, _ := w.bounds()
	if first == 0 {
		first, change.Restart = logs[0].Index, &wal.Position{Op: logs[0].Index - 1}
	}
	return w.write(&change, first, logs[len(logs)-1].Index)
}

// DeleteRange removes a prefix or a suffix durably.
func (w *walStore) DeleteRange(from, to uint64) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.runs = nil
	switch first, last := w.bounds(); {
	case to < first || from > last:
		return nil
	case from <= first && to >= last:
		return w.write(&wal.Change{Restart: &wal.Position{Op: last}}, last+1, last)
	case from <= first:
		change := wal.Change{TruncateBelow: to + 1}
		change.NeedsRecord = true // rule: ExactPrefix
		return w.write(&change, to+1, last)
	case to >= last:
		return w.write(&wal.Change{Truncate: true, TruncateAbove: from - 1}, first, from-1)
	default:
		return fmt.Errorf("entries %d to %d are in the middle of the log", from, to)
	}
}

// GetLog reads an entry.
func (w *walStore) GetLog(index uint64, log *hraft.Log) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if index < w.first.Load() {
		return hraft.ErrLogNotFound
	}
	return w.runs.get(index, log, w.log.Read)
}

// getArchived reads a committed entry below the first index. It caches no later entry above committed.
func (w *walStore) getArchived(index, committed uint64, log *hraft.Log) error {
	w.archiveMu.Lock()
	defer w.archiveMu.Unlock()
	return w.archiveRuns.get(index, log, func(index uint64) ([]wal.Entry, error) {
		run, err := w.log.ReadArchived(index)
		return slices.DeleteFunc(run, func(e wal.Entry) bool { return e.Op > max(index, committed) }), err
	})
}

// runCache has recent results of reading a wal.Log, oldest first.
type runCache [][]wal.Entry

// get decodes an entry, and calls read unless a cached run has it.
func (c *runCache) get(index uint64, log *hraft.Log, read func(uint64) ([]wal.Entry, error)) error {
	n := slices.IndexFunc(*c, func(run []wal.Entry) bool { return run[0].Op <= index && index <= lastOp(run) })
	if n < 0 {
		run, err := read(index)
		if len(run) == 0 {
			return cmp.Or(walError(err), hraft.ErrLogNotFound)
		}
		if len(*c) == cachedRunsMax {
			*c = slices.Delete(*c, 0, 1)
		}
		n, *c = len(*c), append(*c, run)
	}
	run := (*c)[n]
	if index == lastOp(run) { // so nothing stays in memory after a reader has caught up
		*c = slices.Delete(*c, n, n+1)
	}
	return decodeWALEntry(run[index-run[0].Op], log)
}

func lastOp(run []wal.Entry) uint64 { return run[len(run)-1].Op }

// walError makes damage an ErrDamaged, and returns other errors unchanged.
func walError(err error) error {
	if _, is := errors.AsType[*wal.DamageError](err); is {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return err
}
