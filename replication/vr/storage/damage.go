package storage

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// The group can repair damaged log entries and a damaged checkpoint (VRR 4.3), because two records remain intact: the
// extent identifies the affected operations, and the hard state has the replica's promises. Load therefore returns the
// intact data and does not modify the disk. After a crash during the repair, the next Load finds the same damage.

// emptyExtent returns the extent of an empty log that starts after base.
func emptyExtent(base core.CheckpointMeta) extent {
	return extent{base: base.Op, baseHash: base.Hash, last: base.Op, lastHash: base.Hash}
}

// damagedLog extends damage to the end of the log, because later entries are no longer contiguous with the intact ones.
func damagedLog(e extent, damage *DamageError) []*DamageError {
	damage.Last, damage.Remedy = max(e.last, damage.Op), remedyRepair
	return []*DamageError{damage}
}

// damagedCheckpoint extends damage to all operations that the checkpoint covers.
func damagedCheckpoint(damage *DamageError) *DamageError {
	damage.Op, damage.Last, damage.Remedy = 1, max(damage.Op, damage.Last), remedyRepair
	return damage
}

// unreadable converts a failed read of a checkpoint to a *DamageError, if a new checkpoint may cure it. It returns
// other errors unchanged.
func unreadable(path string, op core.OpNumber, err error) error {
	if !fsutil.IsFileFault(err) {
		return err
	}
	return &DamageError{File: path, Op: op, What: "the checkpoint cannot be read", Remedy: remedyRepair, Err: err}
}

// failedRead returns the error with which Load fails if the checkpoint is unreadable, or nil. The error may pass, so
// the replica must not start as a damaged one. If the log is intact it is a *repair.Error, which a node uses once it
// lasts.
func (d *Disk) failedRead() error {
	switch {
	case d.checkpointDamage == nil || !fsutil.IsFileFault(d.checkpointDamage.Err):
		return nil
	case d.repair == nil:
		return d.checkpointDamage.Err
	}
	d.repair.Err = d.checkpointDamage.Err
	return d.repair
}

// verifyCheckpoint reads the whole newest checkpoint. A damaged or unreadable checkpoint is reported in the first
// result and then treated as missing. The error is for other I/O failures.
func (d *Disk) verifyCheckpoint() ([]*DamageError, error) {
	if op := d.checkpointMeta().Op; op > 0 {
		if err := unreadable(d.directory, op, d.readNewest()); err != nil && !errors.As(err, &d.checkpointDamage) {
			return nil, err
		}
	}
	d.filesVerified.Store(true)
	if d.checkpointDamage == nil {
		return nil, nil
	}
	d.mu.Lock()
	d.checkpoint = core.CheckpointMeta{}
	d.mu.Unlock()
	return []*DamageError{damagedCheckpoint(d.checkpointDamage)}, nil
}

// readNewest reads the newest checkpoint and its files.
func (d *Disk) readNewest() error {
	reader, err := d.openNewest()
	if err != nil {
		return err
	}
	if reader.decoder.hasFiles() {
		err = d.loadFiles(reader)
	} else {
		_, err = io.Copy(io.Discard, reader)
	}
	return errors.Join(err, reader.Close())
}

// salvage drops the loaded entries if the checkpoint that precedes them is missing, since there is no state to apply
// them to. It returns findings, with the missing checkpoint added if there was no other damage.
func salvage(directory string, e extent, loaded *vr.Loaded, findings []*DamageError) []*DamageError {
	if loaded.Checkpoint.Op >= e.base {
		return findings
	}
	loaded.Entries = nil
	if len(findings) == 0 {
		damage := damaged(directory, loaded.Checkpoint.Op+1, "no checkpoint covers the truncated operations up to %d", e.base)
		damage.Last, damage.Remedy = e.base, remedyRepair
		findings = append(findings, damage)
	}
	return findings
}

// toVRDamage converts findings to the type of package vr.
func toVRDamage(findings []*DamageError) []vr.Damage {
	var converted []vr.Damage
	for _, damage := range findings {
		converted = append(converted, vr.Damage{File: damage.File, First: damage.Op, Last: damage.Last, Err: damage})
	}
	return converted
}

// replace durably replaces the log, and then removes the checkpoints that the new log does not need, including a
// damaged one.
func (d *Disk) replace(c *change) error {
	base := *c.batch.Replace
	if base.Op > c.checkpoint.Op {
		return fmt.Errorf("%w: the log would start after operation %d, but the newest checkpoint is at %d", ErrGap, base.Op, c.checkpoint.Op)
	}
	bounds := emptyExtent(base)
	d.hints.truncateBelow, c.newBounds = 0, &bounds
	if err := d.write(c); err != nil {
		return err
	}
	d.publishMu.Lock()
	defer d.publishMu.Unlock()
	newest := d.checkpointMeta().Op
	err := removeCheckpointsExcept(d.directory, newest)
	if err == nil && newest == 0 {
		err = d.setNewestFiles(nil)
	}
	if err != nil {
		return d.fail(err)
	}
	d.checkpointDamage, d.repair = nil, nil
	return d.sweepFiles()
}

// removeDamaged removes a damaged checkpoint once a repair has stored that of op, which may be older. The caller holds
// publishMu.
func (d *Disk) removeDamaged(op core.OpNumber) error {
	if d.repair == nil || d.repair.Store == nil || !d.repair.Accepts(uint64(op)) {
		return nil
	}
	return removeCheckpointsExcept(d.directory, op)
}

// removeCheckpointsExcept removes all checkpoints but that of op. It syncs the directory, so that a damaged one cannot
// reappear.
func removeCheckpointsExcept(directory string, op core.OpNumber) error {
	names, err := checkpointNames(directory)
	if err != nil {
		return fmt.Errorf("storage: %w", err)
	}
	for _, name := range names {
		if op > 0 && name == checkpointName(op) {
			continue
		}
		if err := os.Remove(filepath.Join(directory, name)); err != nil {
			return fmt.Errorf("storage: %w", err)
		}
	}
	return syncDirectory(directory)
}
