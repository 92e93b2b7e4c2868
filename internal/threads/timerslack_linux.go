package threads

import (
	"os"
	"os/exec"
	"runtime"
	"syscall"
)

const (
	// slackNanos is by how much the kernel may put off a timer. Its default is 50 us.
	slackNanos = 300_000
	// restedVariable is set in the environment of the process that Rest starts.
	restedVariable = "VIEWLINE_RESTED"

	setTimerSlack = 29 // PR_SET_TIMERSLACK
	getTimerSlack = 30 // PR_GET_TIMERSLACK
)

// Rest lets the kernel put off the timers of this process a little, so that several need one wake-up. A thread of Go's
// runtime looks every 20 us for others that are held up in a system call, which a node always has while it syncs its disk.
// That takes 6 % of its CPU time otherwise, and more when it has little to do.
//
// A thread gets the setting only from the one that starts it. So the program begins anew, once, with the same process id
// and files. Call Rest before anything else. It returns if the setting is there, or cannot be made.
func Rest() {
	if _, rested := os.LookupEnv(restedVariable); rested {
		_ = os.Unsetenv(restedVariable) // the only error is for an empty name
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
	// It returns only after an error. Then this process goes on as it is.
	_ = syscall.Exec(program(), os.Args, append(os.Environ(), restedVariable+"=1"))
}

// program returns the path of this program. Tools find the process by the last part of it, so it is the one by which it was
// started, unless another program is there by now.
func program() string {
	const running = "/proc/self/exe"
	path, err := exec.LookPath(os.Args[0])
	if err != nil {
		return running
	}
	there, errThere := os.Stat(path)
	here, errHere := os.Stat(running)
	if errThere != nil || errHere != nil || !os.SameFile(there, here) {
		return running
	}
	return path
}
