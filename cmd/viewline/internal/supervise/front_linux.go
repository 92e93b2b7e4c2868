package supervise

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Self is the path of this program, even after an upgrade has replaced its file. A process that is started by this path
// has another name than the front, so that killall does not end both.
const Self = "/proc/self/exe"

// witnessWindow is how long the front collects copies of a signal, its own and the witness's, before it passes one on.
const witnessWindow = 200 * time.Millisecond

// ErrKeeperDied means that the keeper has ended unexpectedly, and that the front has killed the command's processes.
var ErrKeeperDied = errors.New("the process that held the lease has died")

// ErrNotStarted means that the keeper has ended before it had the request, so the command has not run.
var ErrNotStarted = errors.New("the process that takes the lease has ended while it was starting")

// Front starts a keeper and a witness, passes signals on, and returns the keeper's exit code. The keeper gets one more
// argument, with which it must call Attach to receive the request. The witness must call Witness.
//
// ctx must end at the signals that arrive before the call. If it has ended by the time of the request, that is not sent.
func Front(ctx context.Context, keeper, witness *exec.Cmd, request any) (status int, err error) {
	if err := adoptOrphans(); err != nil {
		return 0, err
	}
	strangers := descendants(nil) // a shell leaves them when it executes this program, as for >(tee log)
	signals := notify()
	defer signal.Stop(signals)
	reports, stopWitness, err := startWitness(witness)
	if err != nil {
		return 0, err
	}
	defer stopWitness()
	link, err := startKeeper(keeper)
	if err != nil {
		return 0, err
	}
	defer func() { _ = link.Close() }()
	done := make(chan struct{})
	defer close(done)
	go func() {
		<-reports // the witness is ready
		if ctx.Err() != nil {
			_ = keeper.Process.Kill() // it may have ended
			return
		}
		encoder := gob.NewEncoder(link)
		_ = encoder.Encode(request) // writes fail only if the keeper has ended
		relay(done, signals, reports, func(interrupt Interrupt) { _ = encoder.Encode(interrupt) })
	}()
	if err := keeper.Wait(); keeper.ProcessState == nil {
		killDescendants(strangers)
		return 0, err
	}
	switch stage, _ := io.ReadFull(link, make([]byte, stageFinished)); stage {
	case stageFinished:
		return statusOf(keeper.ProcessState.Sys().(syscall.WaitStatus)), nil
	case stageAttached:
		killDescendants(strangers)
		return 0, fmt.Errorf("%w: %v", ErrKeeperDied, keeper.ProcessState)
	default:
		return 0, fmt.Errorf("%w: %v", ErrNotStarted, keeper.ProcessState)
	}
}

// startKeeper returns a connection to the keeper. It does not use ExtraFiles, which would replace the descriptors that
// the command is to inherit.
func startKeeper(keeper *exec.Cmd) (*os.File, error) {
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	own, other := os.NewFile(uintptr(ends[0]), "keeper"), os.NewFile(uintptr(ends[1]), "front")
	defer func() { _ = other.Close() }()
	keeper.Args = append(keeper.Args, strconv.Itoa(ends[1]))
	if _, err = unix.FcntlInt(other.Fd(), unix.F_SETFD, 0); err == nil {
		err = keeper.Start()
	}
	if err != nil {
		return nil, errors.Join(err, own.Close())
	}
	return own, nil
}

// startWitness returns the signals that the witness receives, after a 0 that says that it is ready.
func startWitness(witness *exec.Cmd) (_ <-chan syscall.Signal, stop func(), _ error) {
	if _, err := witness.StdinPipe(); err != nil { // it closes when this process ends
		return nil, nil, err
	}
	output, err := witness.StdoutPipe()
	if err != nil {
		return nil, nil, err
	}
	if err := witness.Start(); err != nil {
		return nil, nil, err
	}
	reports := make(chan syscall.Signal)
	go func() {
		defer close(reports)
		for report := make([]byte, 1); ; {
			if _, err := io.ReadFull(output, report); err != nil {
				return
			}
			reports <- syscall.Signal(report[0])
		}
	}()
	return reports, func() {
		_ = witness.Process.Kill() // it may have ended
		_ = witness.Wait()
		for range reports {
		}
	}, nil
}

// Witness writes a 0, and then the number of each signal that this process receives, until its input ends.
func Witness(input io.Reader, output io.Writer) error {
	signals := notify()
	go func() {
		_, _ = io.Copy(io.Discard, input)
		signals <- nil
	}()
	for received := os.Signal(syscall.Signal(0)); received != nil; received = <-signals {
		if _, err := output.Write([]byte{byte(received.(syscall.Signal))}); err != nil {
			return err
		}
	}
	return nil
}

// relay passes on one interrupt for the copies of each signal, until done is closed.
func relay(done <-chan struct{}, own <-chan os.Signal, witnessed <-chan syscall.Signal, pass func(Interrupt)) {
	toGroup := map[syscall.Signal]bool{}
	var due <-chan time.Time
	note := func(received syscall.Signal, isWitnessed bool) {
		if len(toGroup) == 0 {
			due = time.After(witnessWindow)
		}
		toGroup[received] = toGroup[received] || isWitnessed
	}
	for {
		select {
		case <-done:
			return
		case received := <-own:
			note(received.(syscall.Signal), false)
		case received, isOpen := <-witnessed:
			if isOpen {
				note(received, true)
			} else {
				witnessed = nil
			}
		case <-due:
			for received, isWitnessed := range toGroup {
				pass(Interrupt{Signal: received, ToGroup: isWitnessed})
			}
			clear(toGroup)
		}
	}
}

// killDescendants returns when no descendant runs that this process may signal, except for the spared ones. It reaps
// none, so a process that forks and exits between two rounds shows as a new zombie.
func killDescendants(spared []process) {
	for before, isRunning := -1, true; isRunning; time.Sleep(killPauseMin) {
		found := descendants(spared)
		before, isRunning = len(found), len(found) != before
		for _, p := range found {
			isRunning = p.signal(syscall.SIGKILL) || isRunning
		}
	}
}
