package proc

import (
	"errors"
	"os"
	"syscall"
)

// The signals that suspend and resume a process. Windows has neither, and Send refuses them.
const (
	Stop     = syscall.Signal(19)
	Continue = syscall.Signal(18)
)

// Attributes returns process attributes for a child: it gets its own process group, so that an interrupt from the
// terminal reaches only this process.
func Attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}

// Send kills a child. Every signal but SIGKILL is an errors.ErrUnsupported.
func Send(pid int, signal syscall.Signal) error {
	if signal != syscall.SIGKILL {
		return errors.ErrUnsupported
	}
	process, err := os.FindProcess(pid)
	if err != nil {
		return err
	}
	return errors.Join(process.Kill(), process.Release())
}

// Stopped always returns false, because Send cannot stop a process.
func Stopped(int) (bool, error) { return false, nil }
