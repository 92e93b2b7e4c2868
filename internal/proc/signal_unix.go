//go:build unix

package proc

import "syscall"

// The signals that suspend and resume a process.
const (
	Stop     = syscall.SIGSTOP
	Continue = syscall.SIGCONT
)

// Send sends a signal to the process group of a child that was started with Attributes.
func Send(pid int, signal syscall.Signal) error { return syscall.Kill(-pid, signal) }
