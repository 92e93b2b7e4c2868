package wal

import (
	"errors"
	"fmt"
)

// Errors of Write, after which nothing was written.
var (
	ErrGap         = errors.New("storage: not contiguous with the stored data")
	ErrNotLoaded   = errors.New("storage: a write before Load")
	ErrNotRepaired = errors.New("storage: the damaged log must be replaced first")
)

// DamageError reports a corrupt or missing part of a file.
type DamageError struct {
	File string
	Op   uint64 // the first affected operation, or 0
	What string
	Err  error // may be nil
}

// Error names the file, the operation and the damage.
func (e *DamageError) Error() string {
	text := e.File
	if e.Op != 0 {
		text += fmt.Sprintf(", operation %d", e.Op)
	}
	text += ": " + e.What
	if e.Err != nil {
		text += ": " + e.Err.Error()
	}
	return text
}

// Unwrap returns Err.
func (e *DamageError) Unwrap() error { return e.Err }

// missing keeps the cause, because the whole directory may be missing for a moment.
func missing(file string, op uint64, cause error) *DamageError {
	return &DamageError{File: file, Op: op, What: "the file is missing", Err: cause}
}

func damaged(file string, op uint64, format string, arguments ...any) *DamageError {
	return &DamageError{File: file, Op: op, What: fmt.Sprintf(format, arguments...)}
}
