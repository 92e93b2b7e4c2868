package loads

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/measure/hostload"
)

// start starts a new cluster, writes all keys and connects the clients. It must not run concurrently with itself,
// because it takes all new child processes for the cluster's servers.
func (s *settings) start(ctx context.Context, which system, r benchload.Row) (*load, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	others := hostload.ReadProcesses().Children(os.Getpid())
	l := &load{row: r, data: bench.NewKeyspace(bench.RangedPrefix, r.Keys, shardsOf(r))}
	var cluster store
	var err error
	if which == isViewline {
		cluster, err = startViewline(ctx, s.viewline, r, l.data)
	} else {
		cluster, err = s.peer.start(ctx, r)
	}
	if err != nil {
		return nil, err
	}
	l.clients = []store{cluster}
	if err := s.prepare(ctx, l); err != nil {
		return nil, errors.Join(err, l.close())
	}
	children := hostload.ReadProcesses().Children(os.Getpid())
	servers := slices.DeleteFunc(children, func(pid int) bool { return slices.Contains(others, pid) })
	l.serverCPU = func() (time.Duration, error) { return cpuOf(servers) }
	return l, nil
}

// prepare writes the keys of a load that has its first client, and connects the others.
func (s *settings) prepare(ctx context.Context, l *load) (err error) {
	switch cluster := l.clients[0]; {
	case l.row.Kind == benchload.Bounded:
		err = cluster.(bank).openAccounts(ctx, l.data.OIDs())
	case l.row.Kind == benchload.Metadata:
		err = treeOf(l.row).Fill(ctx, cluster.runMetadata, fillBatch)
	case keysPerOperation(l.row.Kind) > 0:
		err = fill(ctx, cluster, l.data.OIDs())
	}
	if err == nil && l.row.Kind.TimesEvents() {
		err = l.startWatcher(ctx)
	}
	if err == nil && l.row.HTTP {
		l.clients[0], err = startGateway(ctx, s.viewline, l.clients[0])
	}
	for err == nil && len(l.clients) < min(s.clients, l.row.Callers) {
		var client store
		if client, err = l.clients[0].connect(ctx); err == nil {
			l.clients = append(l.clients, client)
		}
	}
	return err
}

// audit checks the data after a run, if the row has an invariant.
func (l *load) audit(ctx context.Context) error {
	switch l.row.Kind {
	case benchload.Metadata:
		return l.auditTree(ctx)
	case benchload.Bounded:
		return auditBank(ctx, l.clients[0].(bank), l.data.OIDs())
	default:
		return nil
	}
}

// close closes the clients, and last the one that stops the cluster.
func (l *load) close() (err error) {
	if l.watcher != nil {
		l.watcher.Close()
	}
	for _, client := range slices.Backward(l.clients) {
		err = errors.Join(err, client.close())
	}
	return err
}

// cpuOf returns the CPU time of servers and their descendants. It fails if a server has exited.
func cpuOf(servers []int) (total time.Duration, err error) {
	processes := hostload.ReadProcesses()
	for _, pid := range servers {
		if _, isRunning := processes[pid]; !isRunning {
			return 0, fmt.Errorf("the server process %d has exited", pid)
		}
		total += processes.TreeCPU(pid)
	}
	return total, nil
}

// clientCPU returns the CPU time of this process. It is more precise than /proc.
func clientCPU() time.Duration {
	var self syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &self) // it fails only for invalid arguments
	return time.Duration(self.Utime.Nano() + self.Stime.Nano())
}
