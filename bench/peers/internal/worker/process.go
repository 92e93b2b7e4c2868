package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/bench/peers/internal/side"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/sys/proc"
	"github.com/viewline/viewline/internal/measure/hostload"
)

// Program is the name of the worker in a build's directory.
const Program = "worker"

// stopTimeout is how long a worker may take to stop its servers before it is killed.
const stopTimeout = 30 * time.Second

// Process is the side.Subject of a worker. On Linux, a worker dies with its parent, and the servers with their worker.
type Process struct {
	name      string
	process   *proc.Process
	responses *json.Decoder
	suspends  bool  // the worker and its servers run only during requests
	suspended []int // their IDs, between requests
}

// Start starts a worker, and waits until its side is ready.
func Start(ctx context.Context, job Job) (*Process, error) {
	if job.Feature != nil && !job.Feature.OnlyLoads {
		if err := loadFixture(ctx, job); err != nil {
			return nil, err
		}
	}
	command := exec.Command(job.Program(Program))
	// Builds may interpret the VIEWLINE_ variables differently.
	command.Env = slices.Concat(proc.EnvironWithout("VIEWLINE_"), []string{"TMPDIR=" + job.Directory})
	command.Stderr = os.Stderr
	process, err := proc.Start(command, proc.Options{Pipes: true})
	if err != nil {
		return nil, err
	}
	p := &Process{name: job.Name, process: process, responses: json.NewDecoder(process.Stdout)}
	if _, err := p.call(ctx, job); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	p.suspends = job.Load != nil && job.Load.Suspends
	return p, nil
}

// loadFixture lets another worker write the data of a feature, because that would raise the measured peak of memory.
func loadFixture(ctx context.Context, job Job) error {
	setting := *job.Feature
	setting.OnlyLoads = true
	job.Feature = &setting
	loader, err := Start(ctx, job)
	if err != nil {
		return err
	}
	return loader.Close()
}

// call sends a message and waits for its response. If ctx ends first, only Close may follow.
func (p *Process) call(ctx context.Context, message any) (response, error) {
	if err := p.resume(); err != nil {
		return response{}, err
	}
	var result response
	responded := make(chan error, 1)
	go func() {
		err := json.NewEncoder(p.process.Stdin).Encode(message)
		if err == nil {
			err = p.responses.Decode(&result)
		}
		responded <- err
	}()
	select {
	case <-ctx.Done():
		return response{}, ctxerr.Cause(ctx)
	case err := <-responded:
		if err != nil {
			return response{}, fmt.Errorf("the worker of %s did not respond: %w", p.name, err)
		}
		return result, p.suspend()
	}
}

func (p *Process) suspend() error {
	if !p.suspends {
		return nil
	}
	p.suspended = append(hostload.ReadProcesses().Children(p.process.Pid()), p.process.Pid())
	return proc.SuspendGroups(p.suspended)
}

func (p *Process) resume() error {
	pids := p.suspended
	p.suspended = nil
	return proc.ResumeGroups(pids)
}

// Turn implements side.Subject.
func (p *Process) Turn(ctx context.Context, r alternate.Request) (alternate.Response, error) {
	result, err := p.call(ctx, request{Method: turn, Turn: r})
	return result.Turn, err
}

// Run implements side.Subject.
func (p *Process) Run(ctx context.Context) (side.Figures, error) {
	result, err := p.call(ctx, request{Method: run})
	return result.Figures, err
}

// Counters implements side.Subject.
func (p *Process) Counters(ctx context.Context) (side.Counters, error) {
	result, err := p.call(ctx, request{Method: counters})
	return result.Counters, err
}

// Audit implements side.Subject.
func (p *Process) Audit(ctx context.Context) (warning string, err error) {
	result, err := p.call(ctx, request{Method: audit})
	return result.Warning, err
}

// CPUTime is the total of the worker and its servers. It needs no request, and so does not wake a resting side.
func (p *Process) CPUTime() time.Duration { return hostload.ReadProcesses().TreeCPU(p.process.Pid()) }

// Close waits until the worker has stopped its servers and exited.
func (p *Process) Close() error {
	_ = p.resume()              // it fails only if a process has exited
	_ = p.process.Stdin.Close() // already closed if the worker has exited
	select {
	case <-p.process.Exited():
	case <-time.After(stopTimeout):
	}
	if err := errors.Join(p.process.Close(), p.process.Wait()); err != nil {
		return fmt.Errorf("the worker of %s: %w", p.name, err)
	}
	return nil
}
