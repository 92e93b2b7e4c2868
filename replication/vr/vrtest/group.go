package vrtest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/testgroup"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/storage"
)

// Errors of a Group.
var (
	// ErrClosed: the group is closed.
	ErrClosed = errors.New("vrtest: group is closed")
	// ErrRunning: Restart was called for a running replica.
	ErrRunning = errors.New("vrtest: replica is running")
	// ErrNotRunning: Kill or ReadStale was called for a stopped replica.
	ErrNotRunning = errors.New("vrtest: replica is not running")
)

// Group runs the replicas of one group: 1 to n, and those that Add starts. Its methods are safe for concurrent use,
// except that replicas must be started and stopped one at a time. An unknown replica ID causes a panic.
type Group struct {
	// Network connects the replicas.
	Network *Network

	replicas *testgroup.Group[*vr.Replica]
	joined   sync.Map // ID of a replica that Add started -> the members at that time
}

// Start starts a group of n replicas. It calls machine for a new state machine at each start of a replica. The errors
// are those of vr.Open.
func Start(n int, machine func() replication.StateMachine) (*Group, error) {
	return StartWith(n, machine, func(*vr.Options) {})
}

// StartWith is like Start, but calls change with the options of a replica before each start. change may also wrap the
// Storage.
func StartWith(n int, machine func() replication.StateMachine, change func(*vr.Options)) (*Group, error) {
	if n < 1 {
		return nil, fmt.Errorf("%w: a group of %d", vr.ErrOptions, n)
	}
	g, stores := &Group{Network: NewNetwork()}, map[replication.ReplicaID]*storage.Memory{}
	var err error
	g.replicas, err = testgroup.Start(n, testgroup.Backend[*vr.Replica]{
		Open: func(id replication.ReplicaID) (*vr.Replica, replication.StateMachine, error) {
			if stores[id] == nil {
				stores[id] = storage.NewMemory()
			}
			state := machine()
			options := vr.Options{Self: id, Members: testgroup.IDs(n), Transport: g.Network.Join(id), Storage: stores[id], StateMachine: state}
			if members, joining := g.joined.Load(id); joining {
				options.Members, options.Joining = members.([]replication.ReplicaID), true
			}
			change(&options)
			replica, err := vr.Open(options)
			return replica, state, err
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
func (g *Group) Replica(id replication.ReplicaID) *vr.Replica {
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

// ReadStale waits until the state of a replica is no older than atMost, and returns its state machine for the test to
// read. Errors are those of vr.Replica's ReadStale, and ErrNotRunning.
func (g *Group) ReadStale(ctx context.Context, id replication.ReplicaID, atMost time.Duration) (replication.StateMachine, replication.Staleness, error) {
	replica, machine := g.replicas.Get(id)
	if replica == nil {
		return nil, replication.Staleness{}, fmt.Errorf("%w: %d", ErrNotRunning, id)
	}
	staleness, err := replica.ReadStale(ctx, atMost)
	if err != nil {
		return nil, replication.Staleness{}, err
	}
	return machine, staleness, nil
}
