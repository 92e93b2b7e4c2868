package pebblerows

import (
	"context"
	"hash"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/replication"
)

// writeBytes is the size of a write to a table. Pebble writes single blocks, which would cost a system call each.
const writeBytes = 256 << 10

// tableFile is a table that is being written. It computes the table's ID, and fails once the store is closed.
type tableFile struct {
	vfs.File
	ctx    context.Context
	table  *table
	hash   hash.Hash
	admit  func(bytes int) error
	buffer []byte
	err    error // the first one; the file is then closed
}

// do performs an operation, unless one has failed. After a failure it closes the file. Pebble would not, and the file's
// space would never be freed.
func (f *tableFile) do(operation func() error) error {
	if f.err == nil {
		if f.err = operation(); f.err != nil {
			_ = f.File.Close() // the content is not needed
		}
	}
	return f.err
}

// Write implements vfs.File.
func (f *tableFile) Write(data []byte) (int, error) {
	if f.buffer = append(f.buffer, data...); len(f.buffer) >= writeBytes && f.do(f.flush) != nil {
		return 0, f.err
	}
	return len(data), nil
}

func (f *tableFile) flush() error {
	if f.ctx.Err() != nil {
		return rows.ErrClosed
	}
	if err := f.admit(len(f.buffer)); err != nil {
		return err
	}
	_, _ = f.hash.Write(f.buffer) // a hash never fails
	f.table.id, f.table.size = replication.FileID(f.hash.Sum(nil)), f.table.size+int64(len(f.buffer))
	_, err := f.File.Write(f.buffer)
	f.buffer = f.buffer[:0]
	return err
}

// Sync implements vfs.File. Pebble syncs every table that it completes.
func (f *tableFile) Sync() error {
	_ = f.do(f.flush) // the next call returns the error
	return f.do(f.File.Sync)
}

// SyncData implements vfs.File.
func (f *tableFile) SyncData() error { return f.Sync() }

// SyncTo implements vfs.File. It never covers the buffer.
func (f *tableFile) SyncTo(length int64) (fullSync bool, err error) {
	return false, f.do(func() error {
		_, err := f.File.SyncTo(length)
		return err
	})
}

// Close implements vfs.File.
func (f *tableFile) Close() error {
	if f.err != nil {
		return f.err
	}
	f.table.complete.Store(true)
	return f.File.Close()
}
