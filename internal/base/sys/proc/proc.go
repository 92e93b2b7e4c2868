// Package proc starts, signals and stops child processes.
//
// Each child has its own process group, so an interrupt from the terminal reaches only the parent. On Linux the kernel kills the child
// when the parent dies. Windows supports only SIGKILL.
package proc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/sys/fastio"
)

// Options configure Start.
type Options struct {
	// Log is a file to which the child's standard error is appended, and its standard output unless Pipes is set. If it is empty, the
	// command's own writers are used.
	Log string
	// Pipes connects the child's standard input and output to Process.Stdin and Process.Stdout.
	Pipes bool
	// Session starts the child in a session of its own. It has no controlling terminal, so that none can stop it.
	Session bool
	// Launch is called on a dedicated thread, and must start the command from there. nil means (*exec.Cmd).Start.
	Launch func(*exec.Cmd) error
}

// Process is a child process. Its methods are safe for concurrent use.
type Process struct {
	// Stdin and Stdout are set with Options.Pipes. Stdout can be read after the child has exited, until Close.
	Stdin  io.WriteCloser
	Stdout io.ReadCloser

	pid    int
	log    string
	exited chan struct{}
	err    error // the result of Wait; written before exited is closed
}

// Start starts a command and reaps it when it exits. To pass an open listener, so that no other program can take its port between
// restarts, add the listener's file to command.ExtraFiles.
func Start(command *exec.Cmd, options Options) (_ *Process, err error) {
	p := &Process{log: options.Log, exited: make(chan struct{})}
	command.SysProcAttr = attributes()
	if options.Session {
		beginSession(command.SysProcAttr)
	}
	if options.Log != "" {
		log, err := os.OpenFile(options.Log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
		if err != nil {
			return nil, err
		}
		defer func() { _ = log.Close() }() // the child has its own descriptor
		command.Stdout, command.Stderr = log, log
	}
	if options.Pipes {
		// Not StdoutPipe: Wait would close it before the last output is read.
		read, write, failed := os.Pipe()
		if failed != nil {
			return nil, failed
		}
		defer func() {
			_ = write.Close()
			if err != nil {
				_ = read.Close()
			}
		}()
		p.Stdout, command.Stdout = read, write
		if p.Stdin, err = command.StdinPipe(); err != nil {
			return nil, err
		}
	}
	if options.Launch == nil {
		options.Launch = (*exec.Cmd).Start
	}
	launched := make(chan error, 1)
	go p.run(command, options.Launch, launched)
	if err, ok := <-launched; !ok || err != nil {
		return nil, cmp.Or(err, errors.New("the launch function did not return"))
	}
	return p, nil
}

// run launches and reaps the child on a thread of its own. Linux sends the parent-death signal when the thread that started the child
// exits, and Go ends any thread whose goroutine returns while locked to it.
func (p *Process) run(command *exec.Cmd, launch func(*exec.Cmd) error, launched chan<- error) {
	defer close(launched) // in case launch calls runtime.Goexit, as a failing test does
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := launch(command); err != nil {
		launched <- err
		return
	}
	p.pid = command.Process.Pid
	launched <- nil
	p.err = command.Wait()
	close(p.exited)
}

// EnvironWithout returns this process's environment without the variables whose names start with prefix. It
// keeps the choice of system calls, which is meant for all processes.
func EnvironWithout(prefix string) []string {
	return slices.DeleteFunc(os.Environ(), func(variable string) bool {
		return strings.HasPrefix(variable, prefix) && !strings.HasPrefix(variable, fastio.PortableVariable+"=")
	})
}

// Pid returns the process id.
func (p *Process) Pid() int { return p.pid }

// Exited returns a channel that is closed when the child has exited.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Running reports whether the child has not exited. A suspended child counts as running.
func (p *Process) Running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// Wait waits until the child has exited, and returns the result of (*exec.Cmd).Wait.
func (p *Process) Wait() error {
	<-p.exited
	return p.err
}

// Signal sends a signal to the child's process group. It returns os.ErrProcessDone if the child has exited.
func (p *Process) Signal(signal syscall.Signal) error {
	if !p.Running() { // the pid may have been reused
		return os.ErrProcessDone
	}
	err := send(p.pid, signal)
	if errors.Is(err, syscall.ESRCH) {
		return os.ErrProcessDone
	}
	return err
}

// Suspend sends SIGSTOP, and waits until the child has stopped or ctx is done.
func (p *Process) Suspend(ctx context.Context) error {
	if err := p.Signal(sigStop); err != nil {
		return err
	}
	for {
		if done, err := stopped(p.pid); done || err != nil {
			return err
		}
		select {
		case <-time.After(time.Millisecond):
		case <-p.exited:
			return os.ErrProcessDone
		case <-ctx.Done():
			return fmt.Errorf("process %d did not stop: %w", p.pid, ctxerr.Cause(ctx))
		}
	}
}

// SuspendGroups sends SIGSTOP to the groups of processes that Start has started, also in another program. It does not
// wait for them.
func SuspendGroups(pids []int) error { return sendAll(pids, sigStop) }

// ResumeGroups undoes SuspendGroups.
func ResumeGroups(pids []int) error { return sendAll(pids, sigContinue) }

func sendAll(pids []int, signal syscall.Signal) (err error) {
	for _, pid := range pids {
		err = errors.Join(err, send(pid, signal))
	}
	return err
}

// Resume sends SIGCONT.
func (p *Process) Resume() error { return p.Signal(sigContinue) }

// SignalGroup is like Signal, but also reaches the rest of the group after the child has exited. Stop calling it once
// it fails, because the group's number may then be reused.
func (p *Process) SignalGroup(signal syscall.Signal) error {
	if !p.Running() && runtime.GOOS == "windows" { // which signals only the child
		return os.ErrProcessDone
	}
	return send(p.pid, signal)
}

// Close kills the child unless it has exited, waits for it, and closes Stdout. It can be called more than once.
func (p *Process) Close() error {
	if err := p.Signal(syscall.SIGKILL); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	<-p.exited
	if p.Stdout != nil {
		_ = p.Stdout.Close() // fails only if it is already closed
	}
	return nil
}

// LogTail returns the last bytes of Options.Log, for an error message.
func (p *Process) LogTail(bytes int) string {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	return string(text[max(0, len(text)-bytes):])
}
