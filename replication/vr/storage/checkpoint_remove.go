package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/replication/vr/core"
)

const (
	// A removed file is truncated by truncateStepBytes every truncateInterval. Otherwise the file system frees a large
	// file in one step, which blocks the log's fsyncs.
	truncateStepBytes = 4 << 20
	truncateInterval  = 2 * time.Millisecond
)

// fileRefs counts the readers of a checkpoint file.
type fileRefs struct {
	readers int
	// removed is set once the file is unlinked. It is truncated when the last reader closes.
	removed *os.File
}

// addReader registers a reader of a file, which prevents its truncation. The caller holds mu.
func (d *Disk) addReader(path string) {
	if d.files[path] == nil {
		d.files[path] = &fileRefs{}
	}
	d.files[path].readers++
}

// releaseReader unregisters a reader.
func (d *Disk) releaseReader(path string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	file := d.files[path]
	file.readers--
	if file.readers > 0 {
		return
	}
	delete(d.files, path)
	if file.removed != nil {
		d.startTruncation(file.removed)
	}
}

// remove unlinks a file at once, and frees its space gradually once it has no readers. After a crash, the file system
// frees the rest.
func (d *Disk) remove(path string) error {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return d.fs.Remove(filepath.Base(path))
	}
	if err := d.fs.Remove(filepath.Base(path)); err != nil {
		return errors.Join(err, file.Close())
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if read := d.files[path]; read != nil {
		if read.removed != nil {
			_ = read.removed.Close() // readers have two files of this name open; free the older one at once
		}
		read.removed = file
		return nil
	}
	d.startTruncation(file)
	return nil
}

// startTruncation truncates a file in the background. After any error it closes the file, which frees its space at
// once. It leaves a file alone that still has a name, as a table of the state machine does. The caller holds mu.
func (d *Disk) startTruncation(file *os.File) {
	status, err := file.Stat()
	if err != nil || status.Size() <= truncateStepBytes || d.closed || !fsutil.IsUnlinked(status) {
		_ = file.Close()
		return
	}
	d.truncators.Go(func() { d.truncateGradually(file, status.Size()) })
}

// truncateGradually runs on its own goroutine, until the file is small or the Disk closes.
func (d *Disk) truncateGradually(file *os.File, size int64) {
	defer func() { _ = file.Close() }()
	ticker := time.NewTicker(truncateInterval)
	defer ticker.Stop()
	for size > truncateStepBytes {
		size -= truncateStepBytes
		if file.Truncate(size) != nil {
			return
		}
		select {
		case <-ticker.C:
		case <-d.closing:
			return
		}
	}
}

// removeOlder removes the checkpoints older than op, and a partial one that is not newer.
func (d *Disk) removeOlder(op core.OpNumber) error {
	names, err := checkpointNames(d.directory)
	if err != nil {
		return fmt.Errorf("storage: %w", err)
	}
	for _, name := range names {
		if name >= checkpointName(op) {
			continue
		}
		if err := d.remove(filepath.Join(d.directory, name)); err != nil {
			return fmt.Errorf("storage: %w", err)
		}
	}
	return d.removePartial(op)
}
