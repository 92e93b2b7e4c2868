//go:build unix && !linux

package proc

import "syscall"

func attributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// stopped always returns true, because this system does not expose the state. Callers must wait for other effects of the signal.
func stopped(int) (bool, error) { return true, nil }
