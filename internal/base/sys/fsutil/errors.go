package fsutil

import (
	"errors"
	"io/fs"
	"slices"
	"syscall"
)

// IsIOError reports whether a file operation has failed in the operating system. That says nothing about the stored
// data, and a later attempt may succeed. This includes a missing file, whose directory may return.
func IsIOError(err error) bool {
	_, marked := errors.AsType[ioError](err)
	_, failed := errors.AsType[syscall.Errno](err)
	return marked || failed
}

// IsFileFault reports whether an I/O error can be the fault of the stored file, as with a bad sector or a mismatch of
// the file system's checksum. Systems report those with various numbers, so it excludes the errors that a new copy of
// the file would not cure: those of a path, a permission, a mount or a limit.
func IsFileFault(err error) bool {
	return IsIOError(err) && !slices.ContainsFunc([]error{
		fs.ErrNotExist, fs.ErrPermission, syscall.ENOTDIR, syscall.ENAMETOOLONG, syscall.ELOOP, syscall.EROFS,
		syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM,
	}, func(other error) bool { return errors.Is(err, other) })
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
