package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/bench/internal/release/driver/protocol"
	"github.com/viewline/viewline/internal/base/sys/proc"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/measure/hostload"
)

// The programs in a build's directory.
const (
	nodeProgram   = "viewline"
	driverProgram = "driver"
)

// stopTimeout is how long a driver may take to remove its cluster before it is killed.
const stopTimeout = 30 * time.Second

// driverProcess is the alternate.Side of a build. A driver stops its cluster when its input is closed. On Linux, it
// also dies with this process, and the nodes die with the driver.
type driverProcess struct {
	name      string
	process   *proc.Process
	responses *json.Decoder
	pids      []int // of the driver and its nodes

	mu        sync.Mutex // stop runs concurrently with calls
	suspended []int      // the pids, between calls of a row that Suspends
	isStopped bool
}

// runPair is the pairFunc for real builds. The clusters start concurrently, so that they have the same age.
func (c *comparison) runPair(ctx context.Context, r benchload.Row, number int) (m measurement, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var drivers [2]*driverProcess
	defer func() {
		for _, d := range drivers {
			if d != nil {
				err = errors.Join(err, d.stop())
			}
		}
		if err != nil && ctx.Err() != nil {
			err = context.Cause(ctx)
		}
	}()
	first := alternate.First(number)
	for _, build := range []int{first, 1 - first} {
		d, err := startDriver(buildName(build), c.directories[build], c.driverFlags(r, number, build))
		if err != nil {
			return m, err
		}
		context.AfterFunc(ctx, func() { _ = d.stop() })
		drivers[build] = d
	}
	return c.measurePair(ctx, drivers, r, number)
}

// startDriver omits the VIEWLINE_ variables, because builds may interpret them differently.
func startDriver(name, directory string, flags []string) (*driverProcess, error) {
	directory, err := filepath.Abs(directory)
	if err != nil {
		return nil, err
	}
	flags = append([]string{"--viewline", filepath.Join(directory, nodeProgram)}, flags...)
	command := exec.Command(filepath.Join(directory, driverProgram), flags...)
	command.Env, command.Stderr = proc.EnvironWithout("VIEWLINE_"), os.Stderr
	process, err := proc.Start(command, proc.Options{Pipes: true})
	if err != nil {
		return nil, err
	}
	return &driverProcess{name: name, process: process, responses: json.NewDecoder(process.Stdout)}, nil
}

func (d *driverProcess) call(request alternate.Request) (response protocol.Response, err error) {
	if err := d.resume(); err != nil {
		return response, err
	}
	if err = json.NewEncoder(d.process.Stdin).Encode(request); err == nil {
		err = d.responses.Decode(&response)
	}
	if err != nil {
		return response, fmt.Errorf("the %s build's driver did not respond: %w", d.name, err)
	}
	if d.pids == nil { // the first response shows that the nodes have started
		d.pids = append(hostload.ReadProcesses().Children(d.process.Pid()), d.process.Pid())
	}
	return response, nil
}

// suspend stops the driver and its nodes until the next call, unless they are about to exit.
func (d *driverProcess) suspend() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isStopped {
		return nil
	}
	d.suspended = d.pids
	return proc.SuspendGroups(d.suspended)
}

// resume undoes suspend.
func (d *driverProcess) resume() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	pids := d.suspended
	d.suspended = nil
	return proc.ResumeGroups(pids)
}

// suspendedSide is a driverProcess that runs only during its turns.
type suspendedSide struct{ *driverProcess }

// Turn implements alternate.Side.
func (s suspendedSide) Turn(ctx context.Context, request alternate.Request) (alternate.Response, error) {
	response, err := s.driverProcess.Turn(ctx, request)
	return response, errors.Join(err, s.suspend())
}

// Turn implements alternate.Side. It needs no context, because runPair stops the driver when its own ends.
func (d *driverProcess) Turn(_ context.Context, request alternate.Request) (alternate.Response, error) {
	response, err := d.call(request)
	return response.Response, err
}

// CPUTime is the total of the driver and the nodes.
func (d *driverProcess) CPUTime() (total time.Duration) {
	for _, pid := range d.pids {
		total += hostload.ReadProcess(pid).CPU
	}
	return total
}

// stop waits until the driver has exited. It can be called more than once.
func (d *driverProcess) stop() error {
	d.mu.Lock()
	d.isStopped = true
	d.mu.Unlock()
	_ = d.resume()              // it fails only if a process has exited
	_ = d.process.Stdin.Close() // already closed if the driver has exited
	select {
	case <-d.process.Exited():
	case <-time.After(stopTimeout):
	}
	if err := errors.Join(d.process.Close(), d.process.Wait()); err != nil {
		return fmt.Errorf("the %s build's driver: %w", d.name, err)
	}
	return nil
}
