package proc

import "syscall"

// Attributes returns process attributes for a child: it gets its own process group, so that an interrupt from the
// terminal reaches only this process, and the kernel ends it when this process dies.
func Attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
