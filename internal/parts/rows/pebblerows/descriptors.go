package pebblerows

import (
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/viewline/viewline/internal/parts/rows"
)

// Descriptors limit the files that the stores of a node have open to read tables. Pebble's file cache cannot do that,
// because each iterator keeps its tables open, and opens them again to read ahead.
type Descriptors struct {
	// Both are semaphores. A reader that finds kept full opens its file for each read, and waits for brief.
	kept, brief chan struct{}
}

// NewDescriptors returns a limit of count open files, and at least one.
func NewDescriptors(count int) *Descriptors {
	return &Descriptors{kept: make(chan struct{}, count*3/4), brief: make(chan struct{}, max(count-count*3/4, 1))}
}

// open returns a reader of the file that openFile opens. d may be nil, for no limit. ctx ends the reader's waits.
func (d *Descriptors) open(ctx context.Context, openFile func() (vfs.File, error)) (vfs.File, error) {
	if d == nil {
		return openFile()
	}
	select {
	case d.kept <- struct{}{}:
	default:
		return reopenedFile{ctx: ctx, slots: d.brief, open: openFile}, nil
	}
	file, err := openFile()
	if err != nil {
		<-d.kept
		return nil, err
	}
	return keptFile{file, d.kept}, nil
}

// keptFile holds a slot until it is closed.
type keptFile struct {
	vfs.File
	slots chan struct{}
}

// Close implements vfs.File.
func (f keptFile) Close() error {
	defer func() { <-f.slots }()
	return f.File.Close()
}

// reopenedFile holds a slot only during a call. It has the methods with which Pebble reads a table.
type reopenedFile struct {
	vfs.File // nil
	ctx      context.Context
	slots    chan struct{}
	open     func() (vfs.File, error)
}

func withFile[T any](f reopenedFile, call func(vfs.File) (T, error)) (result T, err error) {
	select {
	case f.slots <- struct{}{}:
		defer func() { <-f.slots }()
	case <-f.ctx.Done():
		return result, rows.ErrClosed
	}
	file, err := f.open()
	if err != nil {
		return result, err
	}
	result, err = call(file)
	return result, errors.Join(err, file.Close())
}

// ReadAt implements vfs.File.
func (f reopenedFile) ReadAt(data []byte, offset int64) (int, error) {
	return withFile(f, func(file vfs.File) (int, error) { return file.ReadAt(data, offset) })
}

// Stat implements vfs.File.
func (f reopenedFile) Stat() (vfs.FileInfo, error) { return withFile(f, vfs.File.Stat) }

// Prefetch implements vfs.File. It is only a hint.
func (reopenedFile) Prefetch(int64, int64) error { return nil }

// Close implements vfs.File.
func (reopenedFile) Close() error { return nil }
