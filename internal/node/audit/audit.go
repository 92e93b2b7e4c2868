// Package audit writes the audit log of a node to a file.
package audit

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"

	"github.com/viewline/viewline/internal/base/logging/logqueue"
	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/internal/node/config"
)

// bytesMax is the size at which the audit file is rotated. One older file is kept, with the suffix .1.
const bytesMax = 64 << 20

// File is a file of JSON lines with size-based rotation. Only the goroutine of its queue may call Write.
type File struct {
	path     string
	maxBytes int64
	logger   *slog.Logger // receives write errors
	queue    logqueue.Queue
	// pin, if set, is retained for path, because a blocked queue outlasts the store.
	pin *dirpin.Dir

	file *os.File // nil if reopening after a rotation failed
	size int64
	// identity is that of the open file, which another program may move or delete.
	identity fs.FileInfo
}

// Open opens a file for appending. pin is the directory on which the path may depend, or nil. Write errors go to
// logger. The error is a config.ErrConfig.
func Open(path string, pin *dirpin.Dir, logger *slog.Logger) (*File, error) {
	a, err := openFile(path, bytesMax, logger)
	if err == nil && pin.Retain() {
		a.pin = pin
	}
	return a, err
}

// Logger returns a logger whose records reach the file through Queue. It never waits for the disk.
func (a *File) Logger() *slog.Logger { return a.queue.Logger(slog.NewJSONHandler(a, nil)) }

// Queue returns the queue of records that are not written yet.
func (a *File) Queue() *logqueue.Queue { return &a.queue }

func openFile(path string, limit int64, logger *slog.Logger) (*File, error) {
	a := &File{path: dirpin.Abs(path), maxBytes: limit, logger: logger}
	if err := a.open(); err != nil {
		return nil, err
	}
	return a, nil
}

func (a *File) open() error {
	file, err := os.OpenFile(a.path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("%w: audit: %w", config.ErrConfig, err)
	}
	info, err := file.Stat()
	if err != nil {
		return errors.Join(fmt.Errorf("%w: audit: %w", config.ErrConfig, err), file.Close())
	}
	a.file, a.size, a.identity = file, info.Size(), info
	return nil
}

// followPath reopens the path if the open file is no longer there. If that fails, the open file remains in use.
func (a *File) followPath() error {
	if info, err := os.Stat(a.path); err == nil && os.SameFile(info, a.identity) {
		a.size = info.Size() // it may have been truncated
		return nil
	}
	moved := a.file
	if err := a.open(); err != nil {
		return err
	}
	return moved.Close()
}

// Write appends a record. If that fails, the node's log gets a warning with the record.
func (a *File) Write(record []byte) (n int, err error) {
	if a.file != nil {
		err = a.followPath()
	}
	if a.file != nil && a.size > 0 && a.size+int64(len(record)) > a.maxBytes {
		err = errors.Join(err, a.file.Close(), os.Rename(a.path, a.path+".1"))
		a.file = nil
	}
	if a.file == nil {
		err = errors.Join(err, a.open())
	}
	if a.file != nil {
		var problem error
		n, problem = a.appendWhole(record)
		a.size += int64(n)
		err = errors.Join(err, problem)
	}
	if err != nil {
		a.logger.Warn("cannot write the audit file", "file", a.path, "error", err, "record", string(record))
	}
	return n, err
}

// appendWhole removes the fragment that a full disk leaves, because it would make the next line invalid.
func (a *File) appendWhole(record []byte) (int, error) {
	n, err := a.file.Write(record)
	if err == nil || n == 0 {
		return n, err
	}
	end, problem := a.file.Seek(0, io.SeekCurrent)
	if problem == nil {
		problem = a.file.Truncate(end - int64(n))
	}
	if problem != nil {
		return n, errors.Join(err, problem)
	}
	return 0, err
}

// Close closes the file after the queued records. If they take too long, it leaves that to the queue.
func (a *File) Close() error {
	closed := make(chan error, 1)
	a.queue.Then(func() { closed <- a.closeFile() })
	if !a.queue.Wait() {
		a.logger.Warn("the audit file is blocked; its last records may be lost", "file", a.path)
		return nil
	}
	return <-closed
}

func (a *File) closeFile() error {
	if a.pin != nil {
		defer a.pin.Release()
	}
	if a.file == nil {
		return nil
	}
	if err := a.file.Close(); err != nil && !errors.Is(err, fs.ErrClosed) {
		return fmt.Errorf("cluster: audit: %w", err)
	}
	return nil
}
