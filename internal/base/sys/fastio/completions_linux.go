package fastio

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// canceled is the result of a request that has not run: the kernel did not accept it, the linked write failed, the
// submitting thread exited, or no worker could be started.
const canceled = -int32(unix.ECANCELED)

// completions are the results of a write and of its linked sync. A negative result is an error number.
type completions struct{ write, sync int32 }

// outcome returns nil only if all size bytes were written and then synced. It does not rely on a short write to cancel
// the sync. An error that the disk may have caused is final, even that of a write, because some file systems report
// there, and only once, that they have lost earlier data.
func (c completions) outcome(path string, size int) error {
	switch {
	case c.write == int32(size) && c.sync == 0:
		return nil
	case c.write < 0 && !wasInterrupted(c.write) && !wasRefused(c.write):
		return &os.PathError{Op: "write", Path: path, Err: syscall.Errno(-c.write)}
	case c.write == canceled && wasRefused(c.sync): // the kernel rejects both if it rejects one
		return errNotSynced
	case c.sync != 0 && !wasInterrupted(c.sync) && !wasOrphaned(c.sync):
		return os.NewSyscallError("fdatasync", syscall.Errno(-c.sync))
	default:
		return errNotSynced
	}
}

// wasInterrupted reports whether a request has not run, or has ended as a call that the standard library repeats.
func wasInterrupted(result int32) bool { return result == canceled || result == -int32(unix.EINTR) }

// wasOrphaned reports whether a linked sync has not run, because the thread that had submitted it was exiting. A sync
// accesses no memory of the process, so it has no other reason to return EFAULT.
func wasOrphaned(result int32) bool { return result == -int32(unix.EFAULT) }

// wasRefused reports whether a result may mean only that io_uring cannot or may not run the request on this file.
func wasRefused(result int32) bool {
	switch syscall.Errno(-result) {
	case unix.EAGAIN, unix.EINVAL, unix.EOPNOTSUPP, unix.EPERM, unix.EACCES:
		return true
	default:
		return false
	}
}
