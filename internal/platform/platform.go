// Package platform has the system calls that differ between Unix and Windows: file locks, directory sync, CPU time and
// the limit of open files.
package platform

import "errors"

// ErrLocked means that another process, or another descriptor of this one, holds the lock.
var ErrLocked = errors.New("locked by another process")
