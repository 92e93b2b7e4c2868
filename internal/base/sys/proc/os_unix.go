//go:build unix

package proc

import "syscall"

const (
	sigStop     = syscall.SIGSTOP
	sigContinue = syscall.SIGCONT
)

// send signals the process group that pid leads.
func send(pid int, signal syscall.Signal) error { return syscall.Kill(-pid, signal) }
