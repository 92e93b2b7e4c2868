// Package supervise runs the command of `viewline lock`, so that none of its processes outlives the lease.
//
// On Linux, three processes of viewline take part:
//
//   - The front is the process that the user has started. It shares its process group with the command, so a shell
//     stops, continues and interrupts both as one job.
//   - The keeper holds the lease, and is the subreaper of the command. It has a session of its own, so it survives
//     whatever ends or stops the job. If the front dies, the keeper kills the command's processes. If the keeper dies,
//     the front does that, before the lease expires.
//   - The witness stays in the process group, and reports its signals to the front. A signal that reaches both has
//     also reached the command, which must not get it twice.
//
// Elsewhere one process does everything, and knows only the command's process group.
package supervise

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"syscall"
	"time"
)

const (
	// repeatWindow is how long copies of a signal count as one interrupt. The command timeout sends two.
	repeatWindow = time.Second
	// quietWait is how long processes may delay the end of a job before Job.Waiting is called.
	quietWait = time.Second
	// killPauseMin and killPauseMax bound the pause before SIGKILL is sent again, to processes that have begun since.
	killPauseMin, killPauseMax = time.Millisecond, time.Second
	// signalExitBase is what shells add to the number of the signal that has ended a command.
	signalExitBase = 128
)

// Interrupt is a signal that asks a job to end.
type Interrupt struct {
	Signal syscall.Signal
	// ToGroup is set if the processes in the command's original process group have received it already.
	ToGroup bool
}

// Job is a command that may run only for some time.
type Job struct {
	// Command is not started yet.
	Command *exec.Cmd
	// Interrupts are passed on, and a second one kills the processes. So does the closing of the channel.
	Interrupts <-chan Interrupt
	// Missed, if set, is called after the start. It returns a signal to the process group that may have preceded the
	// command, or nil.
	Missed func() os.Signal
	// When Held ends, the processes get SIGTERM, and SIGKILL after the time that Grace then returns.
	Held  context.Context
	Grace func() time.Duration
	// Waiting is called once if processes remain after the command has exited, or after SIGKILL.
	Waiting func()
}

// Result is how a job has ended.
type Result struct {
	// Status is the command's exit code, as a shell reports it.
	Status int
	// CutShort is set if the command has succeeded, but other processes were signalled. Status then names that signal.
	CutShort bool
}

// family is a running command with its descendants.
type family struct {
	exited, empty chan struct{} // closed when the command has ended, and when all have
	status        int           // the command's; valid once exited is closed
	// signal sends a signal to those that have not received it. It reports whether that included a descendant.
	signal func(Interrupt) bool
}

// Run starts the command, and returns when it and all its descendants have ended. An error means that it did not start.
// The process must have no other children.
func (j Job) Run() (Result, error) {
	runtime.LockOSThread() // Linux sends the parent-death signal when the thread that has started a child ends
	defer runtime.UnlockOSThread()
	f, err := start(j.Command)
	if errors.Is(err, syscall.ENOEXEC) { // a script without #!, which execvp gives to the shell
		script := exec.Command("/bin/sh", slices.Concat([]string{"--", j.Command.Path}, j.Command.Args[1:])...)
		script.Env, script.Dir = j.Command.Env, j.Command.Dir
		script.Stdin, script.Stdout, script.Stderr = j.Command.Stdin, j.Command.Stdout, j.Command.Stderr
		f, err = start(script)
	}
	if err != nil {
		return Result{}, err
	}
	return (&supervisor{job: j, family: f}).await(), nil
}

// supervisor decides which signals a family gets.
type supervisor struct {
	job    Job
	family *family

	first       syscall.Signal // the first interrupt that was passed on, or 0
	firstAt     time.Time
	cutBy       syscall.Signal // the last signal that was sent to a descendant, or 0
	killPause   time.Duration
	kill, quiet <-chan time.Time
}

func (s *supervisor) await() Result {
	exited, lost, interrupts := s.family.exited, s.job.Held.Done(), s.job.Interrupts
	if s.job.Missed != nil {
		if missed, exists := s.job.Missed().(syscall.Signal); exists {
			s.pass(Interrupt{Signal: missed}, true)
		}
	}
	for {
		select {
		case <-s.family.empty:
			return s.result()
		case <-exited:
			exited = nil
			s.expectEnd() // rule: AwaitDescendants
		case <-s.quiet:
			s.job.Waiting()
		case interrupt, isOpen := <-interrupts:
			if isOpen {
				s.pass(interrupt, exited != nil)
				continue
			}
			interrupts = nil
			s.killAll() // rule: KillWithoutFront
		case <-lost:
			lost = nil
			s.stop(s.job.Grace()) // rule: KillAfterLoss
		case <-s.kill:
			s.killAll()
		}
	}
}

func (s *supervisor) result() Result {
	if s.family.status == 0 && s.cutBy != 0 { // rule: NoSuccessAfterKill
		return Result{Status: signalExitBase + int(s.cutBy), CutShort: true}
	}
	return Result{Status: s.family.status}
}

func (s *supervisor) pass(interrupt Interrupt, isRunning bool) {
	isKey := interrupt.ToGroup && (interrupt.Signal == syscall.SIGINT || interrupt.Signal == syscall.SIGQUIT)
	switch {
	case isKey && isRunning: // the command decides what Ctrl-C means, as an interactive one must
	case s.first == 0:
		s.first, s.firstAt = interrupt.Signal, time.Now()
		s.send(interrupt)
	case interrupt.Signal != s.first || time.Since(s.firstAt) >= repeatWindow:
		s.killAll()
	}
}

func (s *supervisor) stop(grace time.Duration) {
	if grace <= 0 || s.kill != nil {
		s.killAll()
		return
	}
	s.kill = time.After(grace)
	s.send(Interrupt{Signal: syscall.SIGTERM})
}

func (s *supervisor) killAll() {
	s.send(Interrupt{Signal: syscall.SIGKILL})
	s.killPause = min(max(2*s.killPause, killPauseMin), killPauseMax)
	s.kill = time.After(s.killPause)
	s.expectEnd()
}

func (s *supervisor) send(interrupt Interrupt) {
	if s.family.signal(interrupt) {
		s.cutBy = interrupt.Signal
	}
}

func (s *supervisor) expectEnd() {
	if s.quiet == nil {
		s.quiet = time.After(quietWait)
	}
}

// notify relays the signals that ask a process to end, except for those that it ignores, as under nohup.
func notify() chan os.Signal {
	handled := []os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT}
	signals := make(chan os.Signal, 2*len(handled))
	signal.Notify(signals, slices.DeleteFunc(handled, signal.Ignored)...)
	return signals
}

func statusOf(status syscall.WaitStatus) int {
	if status.Signaled() {
		return signalExitBase + int(status.Signal())
	}
	return status.ExitStatus()
}
