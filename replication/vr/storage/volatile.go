package storage

import (
	"errors"
	"fmt"
	"io"

	"github.com/viewline/viewline/replication/internal/wal"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

var (
	_ vr.Storage = (*volatile)(nil)

	errNotLoaded   = wal.ErrNotLoaded
	errNotRepaired = wal.ErrNotRepaired
)

// volatile implements DurabilityMemory. It keeps the log and the checkpoint in memory, and only the promises on disk.
// The log, checkpoint and commit-number on disk are those of the last clean shutdown, whose committed prefix is useful
// to a recovering replica.
type volatile struct {
	disk   *Disk
	memory *Memory
	loaded bool
}

func newVolatile(disk *Disk) *volatile { return &volatile{disk: disk, memory: NewMemory()} }

// Load reads everything into memory.
func (v *volatile) Load() (vr.Loaded, error) {
	if v.loaded {
		return v.memory.Load()
	}
	loaded, err := v.disk.Load()
	if err != nil {
		return vr.Loaded{}, err
	}
	data := contents{hardState: loaded.HardState, extent: v.disk.log.extent(), entries: loaded.Entries, status: v.disk.marker.status}
	data.extent.setEnd(data.entries) // a damaged log ends earlier
	if data.checkpoint = loaded.Checkpoint; data.checkpoint.Op > 0 {
		if err := v.readCheckpoint(&data); err != nil {
			return vr.Loaded{}, v.disk.pin.Explain(err)
		}
	}
	v.memory.setContents(data)
	v.loaded = true
	return loaded, nil
}

// readCheckpoint copies the disk's checkpoint into data.
func (v *volatile) readCheckpoint(data *contents) error {
	if held := v.disk.holdFiles(); held != nil {
		data.files = held.files
		return errors.Join(fileError(held.directory, held.meta.Op, v.memory.copyFiles(data)), held.files.Release())
	}
	_, body, err := v.disk.OpenCheckpoint()
	if err != nil {
		return err
	}
	data.state, err = io.ReadAll(body)
	return errors.Join(err, body.Close())
}

// Write keeps a batch in memory. Promises are written to disk before it returns, and the first Write also records
// that the log is in use.
func (v *volatile) Write(batch vr.Batch) error {
	if err := v.disk.checkWritable(); err != nil {
		return err
	}
	if !v.loaded {
		return errNotLoaded
	}
	if err := v.memory.Write(batch); err != nil {
		return err
	}
	state := v.disk.hardState
	if batch.HardState != nil {
		state = core.HardState{
			View: batch.HardState.View, LastNormalView: batch.HardState.LastNormalView, Membership: batch.HardState.Membership, Commit: state.Commit,
		}
	}
	if batch.Replace != nil {
		// The log on disk is outdated anyway. If it is damaged, keep only the intact checkpoint.
		newest := v.disk.checkpointMeta()
		return v.disk.Write(vr.Batch{HardState: &state, Replace: &newest, Sync: true})
	}
	if state == v.disk.hardState && v.disk.marker.status == statusRunning {
		return nil
	}
	return v.disk.Write(vr.Batch{HardState: &state, Sync: true})
}

// CreateCheckpoint starts a checkpoint in memory.
func (v *volatile) CreateCheckpoint(meta core.CheckpointMeta) (vr.CheckpointWriter, error) {
	if err := v.disk.checkWritable(); err != nil {
		return nil, err
	}
	return v.memory.CreateCheckpoint(meta)
}

// OpenCheckpoint opens the newest checkpoint in memory.
func (v *volatile) OpenCheckpoint() (core.CheckpointMeta, io.ReadCloser, error) {
	return v.memory.OpenCheckpoint()
}

// WriteFileCheckpoint writes a checkpoint of files in memory.
func (v *volatile) WriteFileCheckpoint(meta core.CheckpointMeta, write writeFilesFunc) error {
	if err := v.disk.checkWritable(); err != nil {
		return err
	}
	return v.memory.WriteFileCheckpoint(meta, write)
}

// ReadFileCheckpoint reads the newest checkpoint in memory.
func (v *volatile) ReadFileCheckpoint(read readFilesFunc) error {
	return v.memory.ReadFileCheckpoint(read)
}

// HoldCheckpoint opens the newest checkpoint for other replicas.
func (v *volatile) HoldCheckpoint() (vr.HeldCheckpoint, error) { return v.memory.HoldCheckpoint() }

// Unfinished returns a partly received checkpoint, which is in memory.
func (v *volatile) Unfinished() (vr.CheckpointIdentity, bool) { return v.memory.Unfinished() }

// ReceiveCheckpoint receives a checkpoint into memory.
func (v *volatile) ReceiveCheckpoint(identity vr.CheckpointIdentity) (vr.CheckpointReceiver, error) {
	if err := v.disk.checkWritable(); err != nil {
		return nil, err
	}
	return v.memory.ReceiveCheckpoint(identity)
}

// Claim records the owner in the directory.
func (v *volatile) Claim(owner vr.Owner) error { return v.disk.Claim(owner) }

// Durability returns DurabilityMemory.
func (v *volatile) Durability() Durability { return DurabilityMemory }

// Log returns the kind of the directory's log, which MarkClean writes.
func (v *volatile) Log() string { return v.disk.Log() }

// Syncs returns the fsyncs of the disk.
func (v *volatile) Syncs() uint64 { return v.disk.Syncs() }

// MarkClean writes the checkpoint, and then the log and the shutdown marker in one transaction.
func (v *volatile) MarkClean() error {
	if err := v.disk.checkWritable(); err != nil || !v.loaded {
		return err // if nothing was loaded, the disk is unchanged
	}
	data := v.memory.getContents()
	if data.status == statusFresh && data.checkpoint.Op == 0 {
		return nil
	}
	if data.checkpoint != v.disk.checkpointMeta() {
		if err := v.writeState(&data); err != nil {
			return err
		}
	}
	base := extent{base: data.extent.base, baseHash: data.extent.baseHash, last: data.extent.base, lastHash: data.extent.baseHash}
	return v.disk.write(&change{
		batch: vr.Batch{HardState: &data.hardState, Entries: data.entries}, checkpoint: data.checkpoint, newBounds: &base,
		marker: shutdownMarker{durability: DurabilityMemory, status: statusClean},
	})
}

func (v *volatile) writeState(data *contents) error {
	if data.files != nil {
		return v.disk.commitFiles(data.checkpoint, fromCheckpoint(data.files))
	}
	writer, err := v.disk.CreateCheckpoint(data.checkpoint)
	if err != nil {
		return err
	}
	if _, err = writer.Write(data.state); err == nil {
		err = writer.Commit()
	}
	if err != nil {
		return errors.Join(fmt.Errorf("storage: write the checkpoint at shutdown: %w", err), writer.Abort())
	}
	return nil
}

// Close closes the files. Data that MarkClean has not written is lost.
func (v *volatile) Close() error { return v.disk.Close() }
