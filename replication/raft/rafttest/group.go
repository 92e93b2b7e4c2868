package rafttest

import (
	"context"
	"errors"
	"fmt"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/testgroup"
	"github.com/viewline/viewline/replication/raft"
)

// Errors of a Group.
var (
	// ErrClosed: the group is closed.
	ErrClosed = errors.New("rafttest: group is closed")
	// ErrRunning: Restart was called for a running replica.
	ErrRunning = errors.New("rafttest: replica is running")
	// ErrNotRunning: Kill was called for a stopped replica.
	ErrNotRunning = errors.New("rafttest: replica is not running")
)

// Group runs the replicas of one group, 1 to n. Its methods are safe for concurrent use, except that replicas must be
// started and stopped one at a time. An unknown replica ID causes a panic.
type Group struct {
	// Network connects the replicas.
	Network *Network

	replicas *testgroup.Group[*raft.Replica]
}

// Start starts a group of n replicas. It calls machine for a new state machine at each start of a replica. The errors
// are those of raft.Open.
func Start(n int, machine func() replication.StateMachine) (*Group, error) {
	if n < 1 {
		return nil, fmt.Errorf("%w: a group of %d", raft.ErrOptions, n)
	}
	g, stores := &Group{Network: NewNetwork()}, map[replication.ReplicaID]*raft.Storage{}
	var err error
	g.replicas, err = testgroup.Start(n, testgroup.Backend[*raft.Replica]{
		Open: func(id replication.ReplicaID) (*raft.Replica, replication.StateMachine, error) {
			if stores[id] == nil {
				stores[id] = raft.NewMemoryStorage()
			}
			options := raft.Options{Self: id, Members: testgroup.IDs(n), Transport: g.Network.Join(id), Storage: stores[id], StateMachine: machine()}
			replica, err := raft.Open(options)
			return replica, options.StateMachine, err
		},
		Disconnect: func(id replication.ReplicaID) { g.Network.Join(id) },
		ErrClosed:  ErrClosed, ErrRunning: ErrRunning, ErrNotRunning: ErrNotRunning,
	})
	if err != nil {
		return nil, err
	}
	return g, nil
}

// Replica returns a replica, or nil if it is stopped. The group consumes the replica's Events.
func (g *Group) Replica(id replication.ReplicaID) *raft.Replica {
	replica, _ := g.replicas.Get(id)
	return replica
}

// StateMachine returns the state machine from the most recent start of a replica. The replica may call Apply at any time, so the
// state machine must synchronize access to the fields that a test reads.
func (g *Group) StateMachine(id replication.ReplicaID) replication.StateMachine {
	_, machine := g.replicas.Get(id)
	return machine
}

// Restart starts a killed replica from its storage, with a new state machine.
func (g *Group) Restart(id replication.ReplicaID) error { return g.replicas.Restart(id) }

// Kill stops a replica immediately. It sends no more messages, and the outcomes of its pending operations are unknown.
func (g *Group) Kill(id replication.ReplicaID) error { return g.replicas.Kill(id) }

// Primary waits for a primary and returns the one with the highest view. It may return a partitioned primary that has not yet
// stepped down; such a primary acknowledges no new operations.
func (g *Group) Primary(ctx context.Context) (replication.ReplicaID, replication.ViewNumber, error) {
	primary, err := g.replicas.Primary(ctx)
	return primary.ID, primary.View, err
}

// Propose executes an operation on the primary, and retries if that replica is no longer the primary. It does not retry after an
// unknown outcome; use replication/sessions for that.
func (g *Group) Propose(ctx context.Context, operation []byte) replication.Result {
	return g.replicas.Propose(ctx, operation)
}

// Close stops all replicas. It may be called more than once.
func (g *Group) Close() error { return g.replicas.Close() }
