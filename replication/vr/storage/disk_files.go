package storage

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/viewline/viewline/replication/internal/filestore"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// On disk, the checkpoint file of a checkpoint of files contains only the manifest. Renaming it commits the checkpoint.

// WriteFileCheckpoint implements vr.FileStorage. It returns ErrGap if a checkpoint of a later operation exists.
func (d *Disk) WriteFileCheckpoint(meta core.CheckpointMeta, write writeFilesFunc) error {
	return d.commitFiles(meta, fromSnapshot(write))
}

// commitFiles makes the files of a source durable, and then their manifest.
func (d *Disk) commitFiles(meta core.CheckpointMeta, source fileSource) (err error) {
	defer d.pin.ExplainResult(&err)
	if err := d.checkNewCheckpoint(meta); err != nil {
		return err
	}
	if !d.filesVerified.Load() {
		return errNotLoaded // an aborted checkpoint could remove a file that the stored one lists
	}
	files, err := source(d.store, d.failCheckpoint)
	if err != nil {
		return err
	}
	writer, err := d.createCheckpoint(checkpointHeader{meta: meta, hasFiles: true})
	if err != nil {
		return errors.Join(err, files.Release())
	}
	writer.files = files
	_, _ = writer.Write(files.Manifest().Encode()) // Commit returns the error
	return writer.Commit()
}

// ReadFileCheckpoint implements vr.FileStorage.
func (d *Disk) ReadFileCheckpoint(read readFilesFunc) (err error) {
	defer d.pin.ExplainResult(&err)
	return d.holdFiles().read(read)
}

// holdFiles holds the newest checkpoint if it has files, and returns nil otherwise.
func (d *Disk) holdFiles() *heldFiles {
	d.publishMu.Lock()
	defer d.publishMu.Unlock()
	d.mu.Lock()
	meta, closed := d.checkpoint, d.closed
	d.mu.Unlock()
	if d.newestFiles == nil || meta.Op == 0 || closed {
		return nil
	}
	return &heldFiles{meta: meta, files: d.newestFiles.Clone(), directory: d.directory, pin: d.pin}
}

// loadFiles reads the manifest of the newest checkpoint, and verifies and holds its files.
func (d *Disk) loadFiles(reader *checkpointReader) error {
	data, err := io.ReadAll(reader)
	if err != nil {
		return err
	}
	manifest, err := filestore.DecodeManifest(data)
	if err != nil {
		return reader.wrapError(reader.meta.Op, err)
	}
	files, err := d.store.Load(manifest)
	if err != nil {
		return fmt.Errorf("storage: %w", fileError(d.directory, reader.meta.Op, err))
	}
	d.publishMu.Lock()
	defer d.publishMu.Unlock()
	return d.setNewestFiles(files)
}

// setNewestFiles replaces the files of the newest checkpoint, and removes those that nothing else holds. files is nil
// for a checkpoint without files. The caller holds publishMu.
func (d *Disk) setNewestFiles(files *filestore.Checkpoint) error {
	previous := d.newestFiles
	d.newestFiles = files
	d.measureCheckpoint()
	if err := previous.Release(); err != nil {
		return fmt.Errorf("storage: %w", err)
	}
	return nil
}

// sweepFiles removes the files that a crash or a damaged checkpoint has left behind.
func (d *Disk) sweepFiles() error {
	if !d.filesVerified.Load() { // rule: LoadBeforeSweep
		return nil
	}
	if err := d.store.Sweep(); err != nil {
		return d.fail(fmt.Errorf("storage: %w", err))
	}
	return nil
}

// gradualFS is a directory whose large files are freed gradually.
type gradualFS struct {
	filestore.FS
	disk *Disk
}

func (g gradualFS) Remove(name string) error {
	return g.disk.remove(filepath.Join(g.disk.directory, name))
}

// commitFiles unpacks the received stream of a checkpoint of files. The partial file is removed only afterwards, so a
// crash meanwhile loses nothing of the download.
func (r *fileReceiver) commitFiles() error {
	commit := r.commitUnpacked
	if r.unpacker == nil {
		r.put(encodeCheckpointEnd(r.version(), r.chunks, r.bytes, r.fileSum))
		commit = func() error { return r.disk.unpackPartial(r.identity) }
	}
	err := r.err
	if err == nil {
		err = commit()
	}
	if err != nil {
		return errors.Join(err, r.Abort())
	}
	return r.Keep() // this closes the partial file, which the new checkpoint has made obsolete and removed
}

func (d *Disk) unpackPartial(identity vr.CheckpointIdentity) error {
	stream, err := openCheckpoint(d.partialPath(identity), identity.Meta.Op)
	if err != nil {
		return d.failCheckpoint(err)
	}
	defer func() { _ = stream.Close() }() // it was only read
	return d.commitFiles(identity.Meta, fromStream(stream, identity))
}
