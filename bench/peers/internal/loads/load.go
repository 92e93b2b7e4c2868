// Package loads runs closed-loop loads on a new cluster of viewline, etcd or PostgreSQL, whose processes sync their
// disks. rows.go lists the loads, and each system implements store.
package loads

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/bench/peers/internal/side"
	"github.com/viewline/viewline/internal/measure/hostload"
)

// timeout bounds an audit, and the operations in flight at the end of a run.
const timeout = time.Minute

// load is a running cluster with its clients. It is a side.Subject.
type load struct {
	spec     side.Spec
	row      Row
	cluster  store
	servers  []int   // the IDs of the cluster's processes
	clients  []store // the first one owns the cluster
	data     *bench.Keyspace
	callers  []caller
	probe    alternate.Probe // replaces the callers, unless it is nil
	watchers []*watcher

	inodes atomic.Int64 // that the commits of Metadata have added

	mu       sync.Mutex
	failures int   // operations that returned an error; guarded by mu
	failure  error // the first; guarded by mu
}

// caller draws and runs the next operation of one goroutine.
type caller func(context.Context) error

// complete repeats a caller until an operation succeeds. The time of a failed one counts toward its replacement.
func (l *load) complete(ctx context.Context, call caller) error {
	for {
		err := call(ctx)
		if err == nil || ctx.Err() != nil {
			return err
		}
		l.mu.Lock()
		l.failures++
		if l.failure == nil {
			l.failure = err
		}
		l.mu.Unlock()
	}
}

// Turn implements side.Subject.
func (l *load) Turn(ctx context.Context, request alternate.Request) (alternate.Response, error) {
	if l.probe != nil {
		return alternate.RunProbes(ctx, l.probe, request)
	}
	var callers []alternate.Caller
	for _, call := range l.callers {
		callers = append(callers, func(ctx context.Context, _ bool) error { return l.complete(ctx, call) })
	}
	response, err := alternate.RunTurn(ctx, callers, request)
	if err != nil {
		return response, errors.Join(err, l.failure)
	}
	return response, nil
}

// Counters implements side.Subject.
func (l *load) Counters(ctx context.Context) (side.Counters, error) {
	counters := side.Counters{ClientCPU: clientCPU()}
	processes := hostload.ReadProcesses()
	for _, pid := range l.servers {
		if _, isRunning := processes[pid]; !isRunning {
			return counters, fmt.Errorf("the server process %d has exited", pid)
		}
		counters.ServerCPU += processes.TreeCPU(pid)
	}
	if v, ok := l.cluster.(*viewline); ok {
		cost, err := v.cluster.Meter(ctx)
		if err != nil {
			return counters, err
		}
		counters.Fsyncs = cost.Fsyncs
		counters.LeaseReads = cost.LeaseReads
		counters.RoundReads = cost.RoundReads
	}
	return counters, l.checkWatchers(ctx)
}

// clientCPU returns the CPU time of this process. It is more precise than /proc.
func clientCPU() time.Duration {
	var self syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &self) // it fails only for invalid arguments
	return time.Duration(self.Utime.Nano() + self.Stime.Nano())
}

// Audit implements side.Subject. It checks the data, if the row has an invariant.
func (l *load) Audit(ctx context.Context) (warning string, err error) {
	if l.failures > 0 {
		warning = fmt.Sprintf("%d operations failed, the first: %v", l.failures, l.failure)
	}
	switch l.row.Kind {
	case Metadata:
		return warning, l.auditTree(ctx)
	case Bounded:
		return warning, auditBank(ctx, l.cluster.(bank), l.data.OIDs())
	default:
		return warning, nil
	}
}
