package fsutil

import (
	"errors"
	"io/fs"
	"syscall"
)

// IsIOError reports whether a file operation has failed in the operating system. That says nothing about the stored
// data, so it is not damage, and a later attempt may succeed. A missing file is not an I/O error.
func IsIOError(err error) bool {
	_, marked := errors.AsType[ioError](err)
	errno, failed := errors.AsType[syscall.Errno](err)
	return marked || failed && !errors.Is(errno, fs.ErrNotExist)
}

// AsIOError makes IsIOError true for an error that has lost its cause, as some of bbolt's have. It keeps nil.
func AsIOError(err error) error {
	if err == nil {
		return nil
	}
	return ioError{err}
}

type ioError struct{ error }

func (e ioError) Unwrap() error { return e.error }
