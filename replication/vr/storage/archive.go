package storage

import (
	"os"
	"path/filepath"

	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/replication/vr/core"
)

// Archives reports whether truncated entries stay on disk for lagging replicas, up to a quarter of the checkpoint's
// size. That takes LogWAL and either a checkpoint of at least 32 MiB or Options.AlwaysArchive.
func (d *Disk) Archives() bool {
	segments, ok := d.log.(*segmentLog)
	return ok && segments.log.Archives()
}

// HoldArchive lets the archive exceed its size by up to 1 GiB to keep the entries from op on. 0 ends that.
func (d *Disk) HoldArchive(op core.OpNumber) {
	if segments, ok := d.log.(*segmentLog); ok {
		segments.log.HoldArchive(uint64(op))
	}
}

// ReadArchived returns some consecutive entries from first on, or none if neither the log nor the archive has first.
// It may be called concurrently with Write, and its errors do not affect the storage.
func (d *Disk) ReadArchived(first core.OpNumber) ([]core.Entry, error) {
	segments, ok := d.log.(*segmentLog)
	if !ok || d.pin.IsClosed() {
		return nil, nil
	}
	run, err := segments.log.ReadArchived(uint64(first))
	if len(run) == 0 {
		return nil, d.pin.Explain(segmentError(err))
	}
	return appendStored(nil, run[uint64(first)-run[0].Op:]), nil
}

// ReadArchived also finds queued entries.
func (d *asyncDisk) ReadArchived(first core.OpNumber) ([]core.Entry, error) {
	if first > d.log.extent().last {
		if err := d.flush(); err != nil {
			return nil, err
		}
	}
	return d.Disk.ReadArchived(first)
}

// CheckpointBytes implements wal.ArchiveLimits.
func (l *segmentLog) CheckpointBytes() int64 { return l.disk.checkpointBytes.Load() }

// DiskSpace implements wal.ArchiveLimits.
func (l *segmentLog) DiskSpace() (free, total uint64, known bool) {
	return diskspace.Of(l.disk.directory, l.disk.space.Meter)
}

// measureCheckpoint records the size of the newest checkpoint. The caller holds publishMu, or is openDisk.
func (d *Disk) measureCheckpoint() {
	if d.newestFiles != nil {
		d.checkpointBytes.Store(d.newestFiles.Manifest().StreamSize())
	} else if info, err := os.Stat(filepath.Join(d.directory, checkpointName(d.checkpointMeta().Op))); err == nil {
		d.checkpointBytes.Store(info.Size())
	}
}
