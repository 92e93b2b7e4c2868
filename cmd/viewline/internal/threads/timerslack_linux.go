package threads

import (
	"os"
	"os/exec"
	"runtime"
	"syscall"
)

const (
	// slackNanos is how long the kernel may delay a timer. The default is 50 µs.
	slackNanos = 300_000
	// reexecVariable marks the environment of the re-executed process.
	reexecVariable = "VIEWLINE_RESTED"

	setTimerSlack = 29 // PR_SET_TIMERSLACK
	getTimerSlack = 30 // PR_GET_TIMERSLACK
)

// RaiseTimerSlack lets the kernel coalesce this process's timers into fewer wake-ups. The Go runtime's sysmon thread
// polls every 20 µs while any thread is blocked in a system call, which is always the case while a node syncs its disk.
// With the default slack, that takes 6% of a node's CPU time, and more under light load.
//
// A thread inherits its timer slack from the thread that creates it, so the program re-executes itself once, keeping
// its process ID and files. Call RaiseTimerSlack before anything else. It returns once the slack is set, or if it
// cannot be set.
func RaiseTimerSlack() {
	if _, reexecuted := os.LookupEnv(reexecVariable); reexecuted {
		_ = os.Unsetenv(reexecVariable) // the only error is for an empty name
		return
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	slack, _, failed := syscall.RawSyscall(syscall.SYS_PRCTL, getTimerSlack, 0, 0)
	if failed != 0 || slack >= slackNanos { // a service manager may have set it
		return
	}
	if _, _, failed = syscall.RawSyscall(syscall.SYS_PRCTL, setTimerSlack, slackNanos, 0); failed != 0 {
		return
	}
	// Exec returns only on error. The process then continues unchanged.
	_ = syscall.Exec(executablePath(), os.Args, append(os.Environ(), reexecVariable+"=1"))
}

// executablePath returns the path to re-execute. It prefers the path by which the program was started, because tools
// such as pgrep match its base name, unless that path now refers to another file.
func executablePath() string {
	const running = "/proc/self/exe"
	path, err := exec.LookPath(os.Args[0])
	if err != nil {
		return running
	}
	atPath, errPath := os.Stat(path)
	self, errSelf := os.Stat(running)
	if errPath != nil || errSelf != nil || !os.SameFile(atPath, self) {
		return running
	}
	return path
}
