package replicationtest

import (
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/transport"
)

// Backend is a backend under test.
type Backend struct {
	// Name identifies the backend and its durability mode. A child process looks up its backend by this name.
	Name string
	// Create initializes a replica's storage in an empty directory.
	Create func(directory string) error
	// Open starts a replica on the storage in directory. After crash is called, Close must write no more than a killed
	// process would. Open must wait for file locks, because a child process that another case starts briefly inherits
	// this process's open files.
	Open func(directory string, o Options) (replica replication.Replicator, crash func(), err error)
	// Volatile means that acknowledged operations survive the crash of a minority, but not of all replicas at once.
	Volatile bool
	// Files means that the backend stores a replication.FileSnapshot as files, and enables the cases for that. They need
	// a replication.Measurer.
	Files bool
	// Lacks lists the optional interfaces that the backend does not implement, whose cases are skipped. The suite fails
	// if the list is wrong.
	Lacks []Interface

	batchMax int // 1 in the unbatched variant of a case
}

// Interface is an optional interface of the contract.
type Interface string

// The interfaces that a backend may lack.
const (
	Reconfigurer Interface = "Reconfigurer"
	StaleReader  Interface = "StaleReader"
)

// Options configure one start of a replica. Zero values select the backend's defaults.
type Options struct {
	Self    replication.ReplicaID
	Members []replication.ReplicaID
	// Joining starts Self as a learner of an existing group. Members are then the replicas to contact.
	Joining bool
	// Incarnation is above 0 after the replica has lost its storage. The replica is a member again once its group has
	// committed the new incarnation.
	Incarnation uint64
	// Transport connects this replica to the others. In a child process it is nil, and Streams is set instead.
	Transport       *Endpoint                `json:"-"`
	Streams         *transport.Group         `json:"-"`
	StateMachine    replication.StateMachine `json:"-"`
	CheckpointEvery uint64
	QueueMax        int
	// OperationBytesMax limits the size of an operation.
	OperationBytesMax int
	// BatchMax limits the operations per message. 1 disables batching.
	BatchMax int
	// Patient requests a view-change timeout of several seconds, so that the primary keeps its view on a busy machine.
	Patient bool
}
