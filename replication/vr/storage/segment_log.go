package storage

import (
	"errors"
	"fmt"

	"go.etcd.io/bbolt"

	"github.com/viewline/viewline/replication/internal/wal"
	"github.com/viewline/viewline/replication/vr/core"
)

// Journal lets the logs of several replicas in one process share their fsyncs. It applies to LogWAL with
// DurabilitySync. Pass the same Journal to each Open. The zero value is ready to use, and needs no Close.
//
// A batch is durable once it is in the journal, whose writer syncs the pending batches of all logs together. Each log
// copies its batches to its own segment within a second. The journal is one file of 16 MiB per file system, with a hard
// link in each directory, so a directory can still be copied, moved or opened alone. While the journal is full,
// each log syncs its own segment instead. It does the same after a failure, until a new journal replaces the old one.
//
// If its field Logger, a *slog.Logger, is set, it gets a warning when a log cannot use the journal.
type Journal wal.Journal

var _ entryLog = (*segmentLog)(nil)

// segmentLog stores entries in a wal.Log, and that log's metadata in replica.db.
type segmentLog struct {
	disk    *Disk
	options wal.Options
	log     *wal.Log
	entries []wal.Entry // memory for write

	// These are as in replica.db. Only the log's callbacks change them, under its lock.
	hardState core.HardState
	journal   uint64
}

func newSegmentLog(disk *Disk, options Options) *segmentLog {
	o := wal.Options{Directory: disk.directory, Database: databaseName, Syncs: &disk.syncs, Tuning: options.segments}
	o.Pin = disk.pin
	if options.Durability == DurabilitySync {
		o.Journal = (*wal.Journal)(options.Journal)
	}
	l := &segmentLog{disk: disk, options: o}
	l.options.Archive, l.options.AlwaysArchive = l, options.AlwaysArchive
	return l
}

func (l *segmentLog) kind() Log { return LogWAL }

func (l *segmentLog) spare() uint64 { return 0 }

func (l *segmentLog) close(healthy bool) error { return l.log.Close(healthy) }

func (l *segmentLog) read(state *bbolt.Bucket) (err error) {
	if data := state.Get([]byte(keyJournal)); data != nil {
		if l.journal, err = decodeJournalRef(data); err != nil {
			return damagedRecord(l.disk.database.path, keyJournal, err)
		}
	}
	stored := wal.Metadata{List: state.Get([]byte(keySegments)), Journal: l.journal}
	if l.log, err = wal.Open(l, stored, l.options); err != nil {
		return damagedRecord(l.disk.database.path, keySegments, err)
	}
	return nil
}

func (l *segmentLog) extent() extent {
	e := l.log.Extent()
	return extent{
		base: core.OpNumber(e.Base), baseHash: core.Hash(e.BaseHash),
		last: core.OpNumber(e.Last), lastHash: core.Hash(e.LastHash),
	}
}

func (l *segmentLog) load() (entries []core.Entry, damage []*DamageError, commit core.OpNumber, err error) {
	loaded, err := l.log.Load(func(stored []wal.Entry) { entries = appendStored(entries, stored) })
	if err != nil {
		return nil, nil, 0, segmentError(err)
	}
	if loaded.Damage != nil {
		damage = damagedLog(l.extent(), segmentDamage(loaded.Damage))
	}
	return entries, damage, core.OpNumber(loaded.Commit), nil
}

func (l *segmentLog) write(c *change, put func(state *bbolt.Bucket) error) error {
	l.entries = l.entries[:0]
	for i := range c.batch.Entries {
		l.entries = append(l.entries, toStored(&c.batch.Entries[i]))
	}
	defer clear(l.entries)
	next := wal.Change{
		Truncate: c.batch.Truncate, TruncateAbove: uint64(c.batch.TruncateAbove), Entries: l.entries,
		TruncateBelow: uint64(c.batch.TruncateBelow), Commit: uint64(c.hardState.Commit),
		Checkpoint: wal.Position{Op: uint64(c.checkpoint.Op), Hash: uint64(c.checkpoint.Hash)},
		AfterLoad:  c.afterLoad, NeedsRecord: c.needsTxn,
	}
	if c.newBounds != nil {
		next.Restart = &wal.Position{Op: uint64(c.newBounds.base), Hash: uint64(c.newBounds.baseHash)}
	}
	return segmentError(l.log.Write(&next, func(m wal.Metadata) error {
		l.hardState = c.hardState
		return l.update(m, put)
	}))
}

// update stores the log's metadata, and calls put in the same transaction.
func (l *segmentLog) update(m wal.Metadata, put func(state *bbolt.Bucket) error) error {
	err := l.disk.database.update(func(tx *bbolt.Tx) error {
		state := tx.Bucket([]byte(bucketState))
		return errors.Join(put(state), l.putJournalRef(state, m.Journal), state.Put([]byte(keySegments), m.List))
	})
	if err == nil {
		l.journal = m.Journal
	}
	return err
}

// putJournalRef makes replica.db name the journal with this id, or none if it is 0. A journal raises replica.db to a
// version that older releases reject, since they would not replay it.
func (l *segmentLog) putJournalRef(state *bbolt.Bucket, id uint64) error {
	switch id {
	case l.journal:
		return nil
	case 0:
		return errors.Join(state.Delete([]byte(keyJournal)),
			state.Put([]byte(keyFormat), encodeFormat(segmentLogVersion)))
	default:
		return errors.Join(state.Put([]byte(keyJournal), encodeJournalRef(id)),
			state.Put([]byte(keyFormat), encodeFormat(journaledLogVersion)))
	}
}

// Record implements wal.Owner.
func (l *segmentLog) Record(m wal.Metadata) error {
	l.hardState.Commit = core.OpNumber(m.Commit)
	return l.update(m, func(state *bbolt.Bucket) error {
		return state.Put([]byte(keyHardState), encodeHardState(l.hardState))
	})
}

// RecordGeneration implements wal.Owner.
func (l *segmentLog) RecordGeneration() { l.disk.database.recordGeneration() }

// Follows implements wal.Owner.
func (l *segmentLog) Follows(stored wal.Entry, previous uint64) bool {
	entry := fromStored(stored)
	return entry.Follows(core.Hash(previous))
}

// Admit implements wal.Owner.
func (l *segmentLog) Admit(bytes uint64) error { return asDiskFull(l.disk.space.Admit(bytes)) }

// Err implements wal.Owner.
func (l *segmentLog) Err() error { return l.disk.checkWritable() }

// Fail implements wal.Owner. The next call of the Disk returns the error.
func (l *segmentLog) Fail(err error) {
	_ = l.disk.fail(fmt.Errorf("storage: %s: %w", l.disk.database.path, err))
}

// segmentError converts damage to a *DamageError, and returns other errors unchanged.
func segmentError(err error) error {
	if damage, is := errors.AsType[*wal.DamageError](err); is {
		return segmentDamage(damage)
	}
	return err
}

func segmentDamage(d *wal.DamageError) *DamageError {
	return &DamageError{File: d.File, Op: core.OpNumber(d.Op), What: d.What, Remedy: remedy, Err: d.Err}
}
