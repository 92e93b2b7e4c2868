package replicationtest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/viewline/viewline/replication"
)

// load has clients that propose one operation after the other to the leading replica.
type load struct {
	g       *group
	stop    context.CancelFunc
	callers sync.WaitGroup

	mu   sync.Mutex // guards what follows
	all  []proposal
	done int
}

// underLoad starts clients. They are stopped at the end of the test at the latest.
func (g *group) underLoad(callers int) *load {
	ctx, cancel := context.WithCancel(g.ctx)
	l := &load{g: g, stop: cancel}
	g.t.Cleanup(func() { l.end() })
	for caller := range callers {
		l.callers.Go(func() { l.call(ctx, caller) })
	}
	return l
}

// call proposes a new operation each time, until it is stopped.
func (l *load) call(ctx context.Context, caller int) {
	pause := time.NewTicker(5 * time.Millisecond)
	defer pause.Stop()
	for n := 0; ctx.Err() == nil; <-pause.C {
		replica, view := l.g.leading()
		if replica == nil {
			continue
		}
		operation := fmt.Appendf(nil, "caller %d, operation %d", caller, n)
		// Wait for the outcome even when stopped: after giving up it would be unknown.
		l.note(proposal{operation, replication.Propose(l.g.ctx, replica, view, operation)})
		n++
	}
}

// leading returns the replica that leads the latest view now, or nil.
func (g *group) leading() (leader replication.Replicator, view replication.ViewNumber) {
	for _, replica := range g.running() {
		if status := replica.Status(); status.Leading && status.View > view {
			leader, view = replica, status.View
		}
	}
	return leader, view
}

func (l *load) note(p proposal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, p)
	if p.result.Err == nil {
		l.done++
	}
}

func (l *load) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.done
}

// more waits until this many more operations have been executed.
func (l *load) more(operations int) {
	l.g.t.Helper()
	before := l.count()
	l.g.eventually("callers get on", func() bool { return l.count() >= before+operations })
}

// end stops the clients and returns their proposals.
func (l *load) end() []proposal {
	l.stop()
	l.callers.Wait()
	return l.all
}

// unknown returns the number of unknown outcomes.
func unknown(all []proposal) (n int) {
	for _, p := range all {
		if errors.Is(p.result.Err, replication.ErrOutcomeUnknown) {
			n++
		}
	}
	return n
}

// account stops the clients, waits until all replicas have the same operations, and checks the clients' results
// against each replica. It returns the proposals.
func (g *group) account(l *load) []proposal {
	g.t.Helper()
	all := l.end()
	g.read()
	g.converged(l.count())
	for i, replica := range g.replicas {
		if replica != nil {
			g.judge(i, all)
		}
	}
	return all
}
