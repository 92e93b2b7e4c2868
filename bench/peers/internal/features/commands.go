package features

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/bench/peers/internal/side"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/sys/proc"
	"github.com/viewline/viewline/internal/measure/benchload"
)

// sampleInterval is the time between two readings of a command's memory.
const sampleInterval = 5 * time.Millisecond

// command times a shell command. Those before it are not timed. $KEY is the first key, and $URL names PostgreSQL.
func command(timed string, before ...string) preparation {
	return func(ctx context.Context, s *system) (operation, error) {
		return func(ctx context.Context) error { return s.run(ctx, timed) }, s.run(ctx, before...)
	}
}

// run runs shell commands in order, and discards their output.
func (s *system) run(ctx context.Context, commands ...string) error {
	for _, text := range commands {
		var problems strings.Builder
		shell := exec.Command("sh", "-c", "umask 077; exec "+text)
		shell.Env = append(os.Environ(), s.env...)
		shell.Stderr = &problems
		process, err := proc.Start(shell, proc.Options{})
		if err == nil {
			err = s.watchMemory(ctx, process)
		}
		if err != nil {
			return fmt.Errorf("%s: %w: %s", text, err, &problems)
		}
	}
	return nil
}

// watchMemory waits for a command. It samples the peak of its memory, because the kernel's figure for a child that has
// exited includes the memory of its parent.
func (s *system) watchMemory(ctx context.Context, process *proc.Process) error {
	for {
		select {
		case <-time.After(sampleInterval):
			s.notePeak(process.Pid())
		case <-process.Exited():
			return process.Wait()
		case <-ctx.Done():
			return errors.Join(ctxerr.Cause(ctx), process.Close())
		}
	}
}

func (s *system) notePeak(pid int) {
	process, err := procfs.NewProc(pid)
	if err != nil { // it has exited
		return
	}
	if status, err := process.NewStatus(); err == nil && status.VmHWM > 0 {
		s.figures[side.PeakMiB] = max(s.figures[side.PeakMiB], float64(status.VmHWM)/(1<<20))
	}
}

// restart times the start of servers that have shut down cleanly.
func restart(_ context.Context, s *system) (operation, error) {
	s.stopServers(syscall.SIGINT)
	return s.start, nil
}

// move moves half of the keys to a new shard. A single node first gets a second one for that.
func move(ctx context.Context, s *system) (operation, error) {
	if s.Setup == Single {
		first, second := s.access.Nodes[0], s.access.Nodes[1]
		join := fmt.Sprintf("exec viewline start --dir out --listen %s --join %s", second, first)
		if err := s.serve(join, nil); err != nil {
			return nil, err
		}
		if err := s.awaitCommand(ctx, "viewline nodes | grep "+second); err != nil {
			return nil, err
		}
	}
	return command("viewline shard add", "viewline plan --wait --strict=false")(ctx, s)
}

// busy runs an operation beside transactions, and notes their latency.
func busy(prepare preparation) preparation {
	return func(ctx context.Context, s *system) (operation, error) {
		do, err := prepare(ctx, s)
		if err != nil {
			return nil, err
		}
		return func(ctx context.Context) error { return s.besideClients(ctx, do) }, s.connect(ctx)
	}
}

func (s *system) besideClients(ctx context.Context, do operation) error {
	var hasEnded atomic.Bool
	failure := make(chan error, 1)
	go func() {
		defer hasEnded.Store(true)
		failure <- do(ctx)
	}()
	var load alternate.Totals
	turn := alternate.Request{LeadIn: concurrency, Timed: 25 * concurrency}
	for load.Latencies == nil || !hasEnded.Load() {
		response, err := runTurn(ctx, s.updateTwoKeys, concurrency, turn)
		if err != nil {
			return errors.Join(err, <-failure)
		}
		load.Latencies = append(load.Latencies, response.Latencies...)
	}
	slices.Sort(load.Latencies)
	s.figures[side.ClientsP99] = side.InMillis(load.Percentile(99))
	return <-failure
}

func (s *system) updateTwoKeys(ctx context.Context) error {
	both := []string{s.anyKey(), s.anyKey()}
	return benchload.Update(ctx, s.clerk, both, both, func() []byte { return s.data.value(s.data.pick(s.Size)) })
}
