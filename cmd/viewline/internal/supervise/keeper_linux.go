package supervise

import (
	"encoding/gob"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"syscall"
)

// A keeper sends its front one byte at each of these stages.
const (
	stageAttached = iota + 1
	stageFinished
)

// Link is a keeper's connection to its front.
type Link struct {
	// Interrupts is for Job.Interrupts. It is closed when the front has ended.
	Interrupts <-chan Interrupt
	file       *os.File
	early      chan os.Signal
}

// Attach makes this process a keeper for the rest of its life, and reads the request. argument is the one that Front
// has added.
func Attach(argument string, request any) (*Link, error) {
	descriptor, err := strconv.Atoi(argument)
	if err != nil {
		return nil, err
	}
	syscall.CloseOnExec(descriptor)
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a closed standard error must not end the keeper
	front, signals, early := os.Getppid(), notify(), notify()
	file := os.NewFile(uintptr(descriptor), "front")
	decoder := gob.NewDecoder(file)
	if err := decoder.Decode(request); err != nil {
		return nil, fmt.Errorf("no request from viewline lock: %w", err)
	}
	_, _ = file.Write([]byte{stageAttached}) // it fails if the front has ended
	go func() {
		for received := range signals { // the front merges them with its own, as when systemd signals every process
			if os.Getppid() == front {
				_ = syscall.Kill(front, received.(syscall.Signal))
			}
		}
	}()
	interrupts := make(chan Interrupt)
	go func() {
		defer close(interrupts)
		for {
			var interrupt Interrupt
			if decoder.Decode(&interrupt) != nil {
				return
			}
			interrupts <- interrupt
		}
	}()
	return &Link{Interrupts: interrupts, file: file, early: early}, nil
}

// Missed is for Job.Missed. The keeper shares the command's process group until it has started the command, so it has a
// copy of each signal that came too early for that.
func (l *Link) Missed() os.Signal {
	signal.Stop(l.early) // waits for a signal that is being delivered
	select {
	case received := <-l.early:
		return received
	default:
		return nil
	}
}

// Finish tells the front that no process of the command is left.
func (l *Link) Finish() {
	_, _ = l.file.Write([]byte{stageFinished}) // it fails if the front has ended
}
