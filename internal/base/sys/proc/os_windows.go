package proc

import (
	"errors"
	"os"
	"syscall"
)

// Windows has neither signal, and send rejects them.
const (
	sigStop     = syscall.Signal(19)
	sigContinue = syscall.Signal(18)
)

func attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}

// send returns errors.ErrUnsupported for every signal but SIGKILL.
func send(pid int, signal syscall.Signal) error {
	if signal != syscall.SIGKILL {
		return errors.ErrUnsupported
	}
	process, err := os.FindProcess(pid)
	if err != nil {
		return err
	}
	return errors.Join(process.Kill(), process.Release())
}

// stopped always returns false, because send cannot stop a process.
func stopped(int) (bool, error) { return false, nil }

func beginSession(*syscall.SysProcAttr) {}

// RefuseSuspension does nothing: a Windows console does not suspend processes.
func RefuseSuspension() {}
