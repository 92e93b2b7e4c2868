// Package testgroup runs the replicas of one group in a single process, on a network whose links can be cut. It is the part of
// vrtest and rafttest that does not depend on the backend; those packages document the methods for users.
package testgroup

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/replication"
)

// Replica is a pointer to the replica type of a backend.
type Replica interface {
	comparable
	replication.Replicator
	Close() error
}

// Backend supplies what differs between the backends.
type Backend[R Replica] struct {
	// Open starts a replica from its storage, with a new state machine. The group's lock is held during the call.
	Open func(replication.ReplicaID) (R, replication.StateMachine, error)
	// Disconnect detaches the current transport of a replica from the network.
	Disconnect func(replication.ReplicaID)
	// The errors that the public package exports.
	ErrClosed, ErrRunning, ErrNotRunning error
}

// Group tracks the replicas of a group and their roles. Its methods are safe for concurrent use, except that replicas must be
// started and stopped one at a time. An unknown replica ID causes a panic.
type Group[R Replica] struct {
	backend Backend[R]

	mu      sync.Mutex    // guards the fields below
	members []*member[R]  // indexed by ID - 1
	changed chan struct{} // closed and replaced by each update
	closed  bool
}

// member is the state of one replica across its restarts.
type member[R Replica] struct {
	machine    replication.StateMachine // of the current or most recent start
	replica    R                        // nil while it is stopped
	lastEvent  replication.Event        // since the current start
	eventsDone chan struct{}            // closed when the replica's Events channel has been drained
}

func (m *member[R]) running() bool {
	var stopped R
	return m.replica != stopped
}

// Start starts replicas 1 to n.
func Start[R Replica](n int, backend Backend[R]) (*Group[R], error) {
	g := &Group[R]{backend: backend, changed: make(chan struct{})}
	for range n {
		if err := g.Restart(g.Add()); err != nil {
			return nil, errors.Join(err, g.Close())
		}
	}
	return g, nil
}

// IDs returns the IDs of the replicas that Start starts.
func IDs(n int) []replication.ReplicaID {
	ids := make([]replication.ReplicaID, n)
	for i := range ids {
		ids[i] = replication.ReplicaID(i + 1)
	}
	return ids
}

// Add adds a stopped replica and returns its ID, which is higher than all others.
func (g *Group[R]) Add() replication.ReplicaID {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.members = append(g.members, &member[R]{})
	return replication.ReplicaID(len(g.members))
}

// Get returns a replica, or nil if it is stopped, and the state machine of its current or most recent start.
func (g *Group[R]) Get(id replication.ReplicaID) (R, replication.StateMachine) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.members[id-1].replica, g.members[id-1].machine
}

// Restart starts a stopped replica.
func (g *Group[R]) Restart(id replication.ReplicaID) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	m := g.members[id-1]
	switch {
	case g.closed:
		return g.backend.ErrClosed
	case m.running():
		return fmt.Errorf("%w: %d", g.backend.ErrRunning, id)
	}
	replica, machine, err := g.backend.Open(id)
	if err != nil {
		return err
	}
	done := make(chan struct{})
	*m = member[R]{machine: machine, replica: replica, eventsDone: done}
	go func() {
		defer close(done)
		for event := range replica.Events() {
			g.update(func() { m.lastEvent = event })
		}
	}()
	return nil
}

// Kill disconnects a replica and then closes it, so that it cannot hand over its role.
func (g *Group[R]) Kill(id replication.ReplicaID) error {
	g.backend.Disconnect(id)
	var killed member[R]
	g.update(func() {
		m := g.members[id-1]
		killed, *m = *m, member[R]{machine: m.machine}
	})
	if !killed.running() {
		return fmt.Errorf("%w: %d", g.backend.ErrNotRunning, id)
	}
	err := killed.replica.Close()
	<-killed.eventsDone
	return err
}

// update calls change with the lock held and wakes the goroutines that wait for a primary.
func (g *Group[R]) update(change func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change()
	close(g.changed)
	g.changed = make(chan struct{})
}

// Primary is a replica that reported that it is the primary of a view.
type Primary[R Replica] struct {
	ID      replication.ReplicaID // 0 if there is no primary
	View    replication.ViewNumber
	Replica R
}

// currentPrimary returns the primary with the highest view, and a channel that is closed when the result may have changed.
func (g *Group[R]) currentPrimary() (primary Primary[R], changed <-chan struct{}, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return primary, nil, g.backend.ErrClosed
	}
	for i, m := range g.members {
		if m.running() && m.lastEvent.Leading && m.lastEvent.View > primary.View {
			primary = Primary[R]{ID: replication.ReplicaID(i + 1), View: m.lastEvent.View, Replica: m.replica}
		}
	}
	return primary, g.changed, nil
}

// await waits for a primary that accept returns true for. It calls accept again after each change in the group.
func (g *Group[R]) await(ctx context.Context, accept func(Primary[R]) bool) (Primary[R], error) {
	for {
		primary, changed, err := g.currentPrimary()
		if err != nil || primary.ID != 0 && accept(primary) {
			return primary, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return Primary[R]{}, ctxerr.Cause(ctx)
		}
	}
}

// Primary waits for a primary and returns the one with the highest view.
func (g *Group[R]) Primary(ctx context.Context) (Primary[R], error) {
	return g.await(ctx, func(Primary[R]) bool { return true })
}

// Propose executes an operation on the primary. It retries if that replica is no longer the primary.
func (g *Group[R]) Propose(ctx context.Context, operation []byte) (result replication.Result) {
	_, err := g.await(ctx, func(primary Primary[R]) bool {
		result = replication.Propose(ctx, primary.Replica, primary.View, operation)
		return !errors.Is(result.Err, replication.ErrNotPrimary) && !errors.Is(result.Err, replication.ErrClosed)
	})
	if err != nil {
		return replication.Result{Err: err}
	}
	return result
}

// Close stops all replicas. It may be called more than once.
func (g *Group[R]) Close() (err error) {
	var running []replication.ReplicaID
	g.update(func() {
		g.closed = true
		for i, m := range g.members {
			if m.running() {
				running = append(running, replication.ReplicaID(i+1))
			}
		}
	})
	for _, id := range running {
		err = errors.Join(err, g.Kill(id))
	}
	return err
}
