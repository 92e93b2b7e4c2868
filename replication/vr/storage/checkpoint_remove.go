package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/viewline/viewline/replication/vr/core"
)

const (
	// A removed file is truncated step by step: cutBytes at a time, with a pause of cutPause for others. A file
	// system frees a large file in one step otherwise, and no fsync of the log can proceed meanwhile.
	cutBytes = 4 << 20
	cutPause = 2 * time.Millisecond
)

// readFile is a checkpoint file that is being read.
type readFile struct {
	readers int
	// removed is the open file, to be truncated later, if its name has been removed already.
	removed *os.File
}

// reading registers a reader of a file, so that the file is not truncated meanwhile. The caller holds mu.
func (d *Disk) reading(path string) {
	if d.files[path] == nil {
		d.files[path] = &readFile{}
	}
	d.files[path].readers++
}

// read unregisters a reader.
func (d *Disk) read(path string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	file := d.files[path]
	if file.readers--; file.readers > 0 {
		return
	}
	delete(d.files, path)
	if file.removed != nil {
		d.cutLater(file.removed)
	}
}

// remove removes a file's name at once, and frees its space step by step once it has no readers. After a crash in
// between, the file system frees all of it.
func (d *Disk) remove(path string) error {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return os.Remove(path)
	}
	if err := os.Remove(path); err != nil {
		return errors.Join(err, file.Close())
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if read := d.files[path]; read != nil {
		if read.removed != nil {
			_ = read.removed.Close() // its readers have two files with this name open; the older one is freed at once
		}
		read.removed = file
		return nil
	}
	d.cutLater(file)
	return nil
}

// cutLater starts truncating a file. The caller holds mu. If anything fails, the file system frees the file at once.
func (d *Disk) cutLater(file *os.File) {
	status, err := file.Stat()
	if err != nil || status.Size() <= cutBytes || d.closed {
		_ = file.Close()
		return
	}
	d.cutting.Go(func() { d.cut(file, status.Size()) })
}

// cut runs on its own goroutine.
func (d *Disk) cut(file *os.File, size int64) {
	defer func() { _ = file.Close() }()
	pause := time.NewTicker(cutPause)
	defer pause.Stop()
	for size > cutBytes {
		size -= cutBytes
		if file.Truncate(size) != nil {
			return
		}
		select {
		case <-pause.C:
		case <-d.closing:
			return
		}
	}
}

// removeOlder removes the older checkpoints, and partly received ones that are older.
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
	return d.keepPartial(op)
}
