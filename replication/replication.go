package replication

import (
	"context"
	"io"
)

// GroupID names a group of replicas; 0 is the coordinator's.
type GroupID uint32

// ReplicaID identifies a replica; it is never reused for another one.
type ReplicaID uint32

// ViewNumber increases with every change of primary.
type ViewNumber uint64

// OpNumber is a position in a group's log, starting at 1.
type OpNumber uint64

// Result is the outcome of one operation.
type Result struct {
	// Op is the op-number at which it was executed; 0 if Err is not nil.
	Op OpNumber
	// Value is what StateMachine.Apply returned for it.
	Value []byte
	// Err is nil, or an error for which either DidNotHappen or errors.Is(err, ErrOutcomeUnknown) is true.
	Err error
}

// Replicator is one replica of a group. Submit, ReadBarrier and Status may also be called while the replica calls its
// state machine.
type Replicator interface {
	// Submit proposes an operation in the given view; only the primary of exactly that view accepts it. Submit never
	// blocks. It calls done exactly once, from any goroutine and possibly before Submit returns; done must not block.
	// The operation must not be changed afterwards.
	Submit(view ViewNumber, operation []byte, done func(Result))

	// ReadBarrier calls done with nil once every operation that was acknowledged before the call has been applied here,
	// and this replica was still the primary of the view at some point after the call. With a lease this needs no
	// messages; otherwise concurrent callers share one quorum round that starts after their calls. ReadBarrier never
	// blocks. done must not block, and may be called before ReadBarrier returns.
	ReadBarrier(view ViewNumber, done func(error))

	// Events reports when this replica starts and stops leading. A slow reader gets only the newest event. Close
	// closes the channel.
	Events() <-chan Event

	// Status describes the present state of the replica.
	Status() Status

	// Checkpoint writes a checkpoint now and waits until it is durable.
	Checkpoint(ctx context.Context) error

	// Close stops the replica and waits for its goroutines. Pending operations fail with ErrOutcomeUnknown or with an
	// error that guarantees they had no effect. Close is idempotent.
	Close() error
}

// Event reports that this replica has started or stopped leading.
type Event struct {
	// Leading becomes true when a quorum is in the view and everything from earlier views is applied.
	Leading bool
	View    ViewNumber
}

// Role is a replica's role in its view.
type Role uint8

// The roles.
const (
	RoleBackup Role = iota
	RolePrimary
	// RoleWitness is the role of a member without a state machine.
	RoleWitness
)

// String returns the role's name.
func (r Role) String() string {
	switch r {
	case RolePrimary:
		return "primary"
	case RoleWitness:
		return "witness"
	default:
		return "backup"
	}
}

// Status describes one replica.
type Status struct {
	Group   GroupID
	Replica ReplicaID
	Role    Role
	// Protocol is the state of the protocol: normal, view-change, recovering, transferring or stopped; transitioning
	// for a replica that is to become a member, leaving and left for one that is no longer a member.
	Protocol   string
	Epoch      uint64
	View       ViewNumber
	Primary    ReplicaID // the primary of View
	Op         OpNumber
	Commit     OpNumber
	Applied    OpNumber
	Checkpoint OpNumber
	// Members are the members of Epoch, in ascending order.
	Members    []ReplicaID
	Backend    string
	Durability string
	// Log is the storage's name for its kind of log.
	Log string
	// Leading is true between an Event with Leading set and the next one without.
	Leading bool
	// Reason says why the replica is recovering, or accepts no operations; empty if neither is so.
	Reason string
	// Failure is the error that stopped the replica permanently, or nil.
	Failure error
	// Counters are totals since the start: fsyncs, messages, bytes, view changes ... A few are gauges, such as lag.
	Counters map[string]uint64
}

// StateMachine is the replicated program. Apply, Snapshot and Restore are never called concurrently.
type StateMachine interface {
	// Apply executes the operations with the numbers first, first+1 ... in this order and returns one result for
	// each. Op-numbers rise from call to call, with gaps where the group used an entry itself. Apply must be
	// deterministic, and must accept every operation: an invalid one gets a result that says so. Neither the caller
	// nor the state machine may change operations or results afterwards.
	Apply(first OpNumber, operations [][]byte) [][]byte

	// Snapshot captures the state between two calls of Apply. It must be fast; the snapshot may be written during
	// later Applies.
	Snapshot() (Snapshot, error)

	// Restore replaces the whole state with what Snapshot.WriteTo wrote. After an error the machine is unusable.
	Restore(r io.Reader) error
}

// Snapshot is the state of a state machine at one op-number.
type Snapshot interface {
	// WriteTo writes the whole state. It is called at most once, from any goroutine.
	io.WriterTo
	// Release frees the snapshot's resources. It is called exactly once, after WriteTo if that is called at all.
	Release()
}
