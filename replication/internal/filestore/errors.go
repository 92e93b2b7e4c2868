package filestore

import (
	"errors"
	"fmt"
)

var (
	// ErrDamaged matches every DamageError.
	ErrDamaged = errors.New("filestore: damaged file")
	// ErrStream means that a manifest or a received stream is invalid.
	ErrStream = errors.New("filestore: invalid checkpoint")
	// ErrUnread means that RestoreFiles returned nil before the end of the head.
	ErrUnread = errors.New("filestore: RestoreFiles left a part of the head unread")
	// ErrClosed means that a Store, Writer, Receiver or reader was used after its end.
	ErrClosed = errors.New("filestore: closed")
)

// DamageError means that a stored file is missing or does not match its ID.
type DamageError struct {
	// Name is the file's name in its FS.
	Name   string
	Reason string
	// Err is the error of opening a file that is missing, and otherwise nil.
	Err error
}

// Error implements error.
func (e *DamageError) Error() string { return fmt.Sprintf("checkpoint file %s %s", e.Name, e.Reason) }

// Is makes it match ErrDamaged.
func (*DamageError) Is(target error) bool { return target == ErrDamaged }

// Unwrap returns Err.
func (e *DamageError) Unwrap() error { return e.Err }
