package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"

	"go.etcd.io/bbolt"

	"github.com/viewline/viewline/internal/parts/checkpoint/repair"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// readState reads the metadata records. The format comes first, because it determines the kind of log.
func (d *Disk) readState(options Options) error {
	path := d.database.path
	return d.database.view(func(tx *bbolt.Tx) error {
		state := tx.Bucket([]byte(bucketState))
		if state == nil {
			return damaged(path, 0, "bucket %q is missing", bucketState)
		}
		version, err := decodeFormat(state.Get([]byte(keyFormat)))
		if err != nil {
			return damagedRecord(path, keyFormat, err)
		}
		layout, known := schemaOf(version)
		if !known {
			return &FormatError{File: path, Found: version, Want: newestVersion}
		}
		if err := layout.check(tx, path); err != nil {
			return err
		}
		if options.Log != 0 && options.Log != layout.log {
			return &LogError{File: path, Found: layout.log, Want: options.Log}
		}
		if d.hardState, err = decodeHardState(state.Get([]byte(keyHardState))); err != nil {
			return damagedRecord(path, keyHardState, err)
		}
		if membership := state.Get([]byte(keyMembership)); membership != nil {
			if d.hardState.Membership, err = decodeMembership(membership); err != nil {
				return damagedRecord(path, keyMembership, err)
			}
		}
		d.log = d.newLog(layout.log, options)
		if err := d.log.read(state); err != nil {
			return err
		}
		return d.readMarker(state)
	})
}

var errFreshWritten = errors.New("the log is marked as fresh, but has data")

func (d *Disk) readMarker(state *bbolt.Bucket) (err error) {
	untouched := d.hardState == (core.HardState{}) && d.log.extent() == (extent{})
	if d.marker, err = decodeMarker(state.Get([]byte(keyMarker))); err == nil && d.marker.status == statusFresh && !untouched {
		err = errFreshWritten
	}
	if err != nil {
		return damagedRecord(d.database.path, keyMarker, err)
	}
	return nil
}

func damagedRecord(file, name string, err error) error {
	damage := damaged(file, 0, "record %s", name)
	damage.Err = err
	return damage
}

// Load verifies and returns the stored state. It checks each entry's checksum, the op-numbers, the hash chain, the
// log's bounds, the whole checkpoint, and that the checkpoint covers the truncated entries. If nothing is damaged, it
// makes the result durable, clears the shutdown marker and removes unused checkpoint files. Otherwise it does not modify
// the disk.
func (d *Disk) Load() (vr.Loaded, error) {
	if err := d.checkWritable(); err != nil {
		return vr.Loaded{}, err
	}
	loaded, err := d.readAll()
	if err == nil && len(loaded.Damage) == 0 {
		err = d.persistLoaded(loaded.HardState)
	}
	return loaded, d.pin.Explain(err)
}

// readAll is the read-only part of Load. The error of failedRead comes with what else it has found.
func (d *Disk) readAll() (vr.Loaded, error) {
	findings, err := d.verifyCheckpoint()
	if err != nil {
		return vr.Loaded{}, err
	}
	entries, damage, commit, err := d.log.load()
	if err != nil {
		return vr.Loaded{}, err
	}
	if d.marker.status == statusFresh && len(entries) > 0 {
		return vr.Loaded{}, damagedRecord(d.database.path, keyMarker, errFreshWritten)
	}
	loaded := vr.Loaded{HardState: d.hardState, Entries: entries, Checkpoint: d.checkpointMeta(), Clean: d.marker.complete()}
	loaded.Fresh = d.marker.status == statusFresh && loaded.Checkpoint.Op == 0 && len(findings) == 0
	if err = d.checkBase(loaded.Checkpoint); err != nil {
		return vr.Loaded{}, err
	}
	if loaded.Forced, err = readForced(d.directory); err != nil {
		return vr.Loaded{}, err
	}
	findings = salvage(d.directory, d.log.extent(), &loaded, append(findings, damage...))
	loaded.Damage = toVRDamage(d.explainDamage(findings))
	if e := d.log.extent(); len(damage) == 0 && len(loaded.Damage) == 1 {
		lost := &loaded.Damage[0]
		d.repair = &repair.Error{
			Err: lost.Err, Checkpoint: uint64(lost.Last), LogBase: uint64(e.base), LogEnd: uint64(e.last),
		}
		lost.Err = d.repair
	}
	if len(loaded.Damage) == 0 {
		// With damage, only the commit-number in replica.db counts, because Force may have lowered it.
		loaded.HardState.Commit = max(loaded.HardState.Commit, commit)
	} else if err := d.store.Preserve(); err != nil {
		return vr.Loaded{}, fmt.Errorf("storage: %w", err)
	}
	return loaded, d.failedRead()
}

// persistLoaded makes the loaded state durable, because the replica will acknowledge it. If the previous process was
// killed between a write and its fsync, the data may be only in the page cache. The hard state is rewritten rather than
// synced, because the kernel marks unwritten pages clean after a failed fsync. The directory is synced for the names of
// the log and the newest checkpoint. The same transaction records the new durability mode and marks the log as in use.
func (d *Disk) persistLoaded(state core.HardState) error {
	next := shutdownMarker{durability: d.durability, status: statusRunning}
	if d.marker.status == statusFresh {
		next.status = statusFresh
	}
	c := change{batch: vr.Batch{HardState: &state}, checkpoint: d.checkpointMeta(), marker: next, afterLoad: true}
	if err := d.write(&c); err != nil {
		return err
	}
	d.database.recordGeneration()
	d.syncs.Add(1)
	if err := syncDirectory(d.directory); err != nil {
		return d.fail(err)
	}
	return d.sweepFiles()
}

func (d *Disk) checkpointMeta() core.CheckpointMeta {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.checkpoint
}

// checkBase returns an error if an intact log and an intact checkpoint contradict each other, which means that one of
// them belongs to another replica.
func (d *Disk) checkBase(checkpoint core.CheckpointMeta) error {
	if checkpoint.Op > 0 && checkpoint.Op == d.log.extent().base && checkpoint.Hash != d.log.extent().baseHash {
		return damaged(d.database.path, d.log.extent().base, "the log's base hash does not match the checkpoint")
	}
	return nil
}

// readLog verifies a log with extent e run by run. It returns the entries before the first damage, and that damage.
func readLog(file string, e extent, runs iter.Seq2[[]byte, []byte]) ([]core.Entry, []*DamageError) {
	entries := make([]core.Entry, 0, e.last-e.base)
	hashes := hashChain{file: file, previous: e.baseHash, next: e.base + 1}
	for key, value := range runs {
		before := len(entries)
		// Copy the data, because the entries outlive the file's mapping; the payloads share the copy.
		read, err := decodeRun(key, append([]byte(nil), value...), entries)
		entries = read[:before]
		for i := range read[before:] {
			if broken := hashes.add(&read[before+i]); broken != nil {
				return entries, damagedLog(e, broken)
			}
			entries = read[:before+i+1]
		}
		if err != nil {
			return entries, damagedLog(e, damagedEntry(file, hashes.next, key, err))
		}
	}
	if hashes.next-1 == e.last && hashes.previous == e.lastHash {
		return entries, nil
	}
	damage := damaged(file, hashes.next, "the log ends at operation %d, but its recorded end is %d", hashes.next-1, e.last)
	if hashes.next > e.last {
		// The entries are well formed, but are not those that were written last, so none of them can be trusted.
		damage.Op, entries = e.base+1, nil
	}
	return entries, damagedLog(e, damage)
}

func damagedEntry(file string, op core.OpNumber, key []byte, err error) *DamageError {
	damage := damaged(file, op, "log entry")
	if len(key) == 8 {
		damage.What = fmt.Sprintf("log entry (in the run that starts at operation %d)", binary.BigEndian.Uint64(key))
	}
	damage.Err = err
	return damage
}
