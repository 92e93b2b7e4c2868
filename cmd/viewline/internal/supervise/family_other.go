//go:build !linux

package supervise

import (
	"os/exec"
	"syscall"
	"time"

	"github.com/viewline/viewline/internal/base/sys/proc"
)

// groupPoll is the pause between two checks for an empty process group.
const groupPoll = 10 * time.Millisecond

// start starts a command in a session of its own. A suspended caller would not renew its lease, so it refuses that.
func start(command *exec.Cmd) (*family, error) {
	proc.RefuseSuspension()
	child, err := proc.Start(command, proc.Options{Session: true})
	if err != nil {
		return nil, err
	}
	f := &family{exited: make(chan struct{}), empty: make(chan struct{})}
	f.signal = func(interrupt Interrupt) bool {
		hasExited := !child.Running()
		// Windows has only SIGKILL.
		reached := child.SignalGroup(interrupt.Signal) == nil || child.SignalGroup(syscall.SIGKILL) == nil
		return reached && (hasExited || interrupt.Signal == syscall.SIGKILL)
	}
	go func() {
		<-child.Exited()
		f.status = statusOf(command.ProcessState.Sys().(syscall.WaitStatus))
		close(f.exited)
		for child.SignalGroup(0) == nil {
			time.Sleep(groupPoll)
		}
		close(f.empty)
	}()
	return f, nil
}

// Interrupts returns those of this process, from now until it exits.
func Interrupts() <-chan Interrupt {
	signals, interrupts := notify(), make(chan Interrupt)
	go func() {
		for received := range signals {
			interrupts <- Interrupt{Signal: received.(syscall.Signal)}
		}
	}()
	return interrupts
}
