package replicationtest

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/bubble"
	"github.com/viewline/viewline/replication"
)

// operation returns one of a series of operations.
func operation(i int) []byte { return fmt.Appendf(nil, "operation %d", i) }

// read waits until a read barrier succeeds at some replica, and returns its index.
func (g *group) read(except ...int) int {
	g.t.Helper()
	for {
		leader, view := g.primary(except...)
		ctx, cancel := context.WithTimeout(g.ctx, time.Second)
		err := replication.AwaitReadBarrier(ctx, g.replicas[leader], view)
		cancel()
		if err == nil {
			return leader
		}
		require.NoError(g.t, g.ctx.Err())
	}
}

// commit executes an operation exactly once, at the current primary.
func (g *group) commit(operation []byte, except ...int) {
	g.t.Helper()
	defer bubble.Settle()
	for {
		leader, view := g.primary(except...)
		result := replication.Propose(g.ctx, g.replicas[leader], view, operation)
		switch {
		case result.Err == nil:
			require.Equal(g.t, operation, result.Value)
			require.NotZero(g.t, result.Op)
			return
		case replication.DidNotHappen(result.Err):
		// The view has changed, because the machine is busy. The next primary either has the operation, or it is
		// certainly lost.
		case g.machines[g.read(except...)].Times(operation) > 0:
			return
		}
		require.NoError(g.t, g.ctx.Err())
	}
}

// mustCommit executes operations one after the other.
func (g *group) mustCommit(first, last int, except ...int) {
	g.t.Helper()
	for i := first; i <= last; i++ {
		g.commit(operation(i), except...)
	}
}

// awaitConverged waits until all running replicas have applied the same operations, at least this many.
func (g *group) awaitConverged(atLeast int) {
	g.t.Helper()
	g.eventually("all replicas converge", func() bool {
		var applied, hash uint64
		for i, replica := range g.replicas {
			if replica == nil {
				continue
			}
			a, h := g.machines[i].State()
			require.False(g.t, a == applied && h != hash, "two replicas have diverged after %d operations", a)
			if a < uint64(atLeast) || applied != 0 && a != applied {
				return false
			}
			applied, hash = a, h
		}
		return true
	})
}

// requireApplied checks that a replica has applied operations 1 to last, once each and in order.
func (g *group) requireApplied(i, last int) {
	g.t.Helper()
	next := 1
	for _, each := range g.machines[i].All() {
		if each == string(operation(next)) {
			next++
		}
	}
	require.Equal(g.t, last+1, next, "operations in order, on replica %d", g.id(i))
	for k := 1; k <= last; k++ {
		require.Equal(g.t, 1, g.machines[i].Times(operation(k)), "operation %d, on replica %d", k, g.id(i))
	}
}

// verify waits until the replicas have converged, and checks that no acknowledged operation was lost or executed twice.
func (g *group) verify(last int) {
	g.t.Helper()
	g.awaitConverged(last)
	for i, replica := range g.replicas {
		if replica != nil {
			g.requireApplied(i, last)
		}
	}
}

// proposal is an operation with its outcome, if known.
type proposal struct {
	operation []byte
	result    replication.Result
}

// outcomes collects the outcomes of operations.
type outcomes struct {
	g       *group
	pending int
	done    chan proposal
}

// newOutcomes returns a collector for at most capacity operations.
func (g *group) newOutcomes(capacity int) *outcomes {
	return &outcomes{g: g, done: make(chan proposal, capacity)}
}

// submit proposes an operation at a replica, and records its outcome.
func (o *outcomes) submit(i int, view replication.ViewNumber, operation []byte) {
	o.pending++
	var reported atomic.Bool
	errorf := o.g.t.Errorf
	o.g.replicas[i].Submit(view, operation, func(result replication.Result) {
		if reported.Swap(true) {
			errorf("%q has two outcomes", operation)
			return
		}
		if (result.Err == nil) != (result.Op > 0) || errors.Is(result.Err, replication.ErrOutcomeUnknown) == replication.DidNotHappen(result.Err) && result.Err != nil {
			errorf("%q has an outcome outside the contract: %+v", operation, result)
		}
		o.done <- proposal{operation, result}
	})
}

// wait returns all outcomes.
func (o *outcomes) wait() []proposal {
	o.g.t.Helper()
	var all []proposal
	for ; o.pending > 0; o.pending-- {
		select {
		case p := <-o.done:
			all = append(all, p)
		case <-o.g.ctx.Done():
			o.g.logStatus()
			require.FailNow(o.g.t, "an operation has no outcome")
		}
	}
	return all
}

// checkOutcomes compares outcomes with what a replica has applied after a read barrier. A successful operation must be
// applied once, a rejected one never, and any other at most once. It returns how many were applied.
func (g *group) checkOutcomes(reader int, all []proposal) (happened int) {
	g.t.Helper()
	for _, p := range all {
		times := g.machines[reader].Times(p.operation)
		switch {
		case p.result.Err == nil:
			happened++
			require.Equal(g.t, 1, times, "%q was acknowledged, at replica %d", p.operation, g.id(reader))
		case replication.DidNotHappen(p.result.Err):
			require.Zero(g.t, times, "%q certainly did not happen: %v, at replica %d", p.operation, p.result.Err, g.id(reader))
		default:
			require.LessOrEqual(g.t, times, 1, "%q, at replica %d", p.operation, g.id(reader))
		}
	}
	return happened
}

// operationOf returns one of several operations of a kind.
func operationOf(kind string, round, i int) []byte {
	return fmt.Appendf(nil, "%s: round %d, operation %d", kind, round, i)
}
