package replicationtest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/viewline/viewline/replication"
)

// load is a set of clients that each propose operations sequentially to the primary.
type load struct {
	g       *group
	stop    context.CancelFunc
	callers sync.WaitGroup

	mu   sync.Mutex // guards the fields below
	all  []proposal
	done int
}

// underLoad starts clients. They are stopped at the end of the test at the latest.
func (g *group) underLoad(callers int) *load {
	ctx, cancel := context.WithCancel(g.ctx)
	l := &load{g: g, stop: cancel}
	g.t.Cleanup(func() { l.finish() })
	for caller := range callers {
		l.callers.Go(func() { l.runClient(ctx, caller) })
	}
	return l
}

// runClient proposes distinct operations until it is stopped.
func (l *load) runClient(ctx context.Context, caller int) {
	pause := time.NewTicker(5 * time.Millisecond)
	defer pause.Stop()
	for n := 0; ctx.Err() == nil; <-pause.C {
		replica, view := l.g.leading()
		if replica == nil {
			continue
		}
		operation := fmt.Appendf(nil, "caller %d, operation %d", caller, n)
		// Wait for the outcome even after a stop, because canceling would make it unknown.
		l.record(proposal{operation, replication.Propose(l.g.ctx, replica, view, operation)})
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

func (l *load) record(p proposal) {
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

// awaitMore waits until this many more operations have been executed.
func (l *load) awaitMore(operations int) {
	l.g.t.Helper()
	before := l.count()
	l.g.eventually("clients make progress", func() bool { return l.count() >= before+operations })
}

// finish stops the clients and returns their proposals.
func (l *load) finish() []proposal {
	l.stop()
	l.callers.Wait()
	return l.all
}

// countUnknown returns the number of unknown outcomes.
func countUnknown(all []proposal) (n int) {
	for _, p := range all {
		if errors.Is(p.result.Err, replication.ErrOutcomeUnknown) {
			n++
		}
	}
	return n
}

// verifyLoad stops the clients, waits for the replicas to converge, and checks the clients' results against each
// replica. It returns the proposals.
func (g *group) verifyLoad(l *load) []proposal {
	g.t.Helper()
	all := l.finish()
	g.read()
	g.awaitConverged(l.count())
	for i, replica := range g.replicas {
		if replica != nil {
			g.checkOutcomes(i, all)
		}
	}
	return all
}
