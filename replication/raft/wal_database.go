package raft

import (
	"path/filepath"
	"sync"
	"sync/atomic"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/replication/internal/boltfile"
	"github.com/viewline/viewline/replication/internal/wal"
)

// walDatabase is raft.db in a storage with a wal. It implements wal.Owner and hraft.StableStore.
type walDatabase struct {
	hraft.StableStore
	storage *Storage
	first   uint64 // the log's first index; guarded by the lock of the wal.Log
	failure atomic.Pointer[error]
	// writing keeps RecordGeneration from seeing a transaction that is not durable yet.
	writing sync.Mutex
}

func (d *walDatabase) path() string { return filepath.Join(d.storage.directory, databaseName) }

func (d *walDatabase) read() (stored wal.Metadata, err error) {
	data, err := d.Get([]byte(keySegments))
	if err == nil {
		d.first, stored, err = decodeSegmentsRecord(data)
	}
	return stored, err
}

// Set implements hraft.StableStore.
func (d *walDatabase) Set(key, value []byte) error {
	return d.update(func() error { return d.StableStore.Set(key, value) })
}

// SetUint64 implements hraft.StableStore.
func (d *walDatabase) SetUint64(key []byte, value uint64) error {
	return d.update(func() error { return d.StableStore.SetUint64(key, value) })
}

// update runs a transaction, unless a write has failed: the previous transaction may then not be durable.
func (d *walDatabase) update(transaction func() error) error {
	d.writing.Lock()
	defer d.writing.Unlock()
	if err := d.Err(); err != nil {
		return err
	}
	err := transaction()
	if err != nil {
		d.Fail(err)
	}
	return err
}

// Record implements wal.Owner.
func (d *walDatabase) Record(m wal.Metadata) error {
	d.storage.countWrite(true)
	return catchPanic(func() error { return d.Set([]byte(keySegments), encodeSegmentsRecord(d.first, m)) })
}

// RecordGeneration implements wal.Owner.
func (d *walDatabase) RecordGeneration() {
	d.writing.Lock()
	defer d.writing.Unlock()
	if d.Err() == nil {
		boltfile.RecordGeneration(d.path())
	}
}

// Follows implements wal.Owner; see walEncoder.
func (*walDatabase) Follows(entry wal.Entry, _ uint64) bool { return entry.Hash == entry.View }

// Admit implements wal.Owner.
func (d *walDatabase) Admit(bytes uint64) error { return d.storage.space.Admit(bytes) }

// Err implements wal.Owner.
func (d *walDatabase) Err() error {
	if failure := d.failure.Load(); failure != nil {
		return *failure
	}
	return nil
}

// Fail implements wal.Owner. The next write returns the error, which stops the replica.
func (d *walDatabase) Fail(err error) { d.failure.CompareAndSwap(nil, &err) }
