package scale

import "time"

// The kinds of work that cost CPU time.
const (
	workMessage   = iota // a gRPC message, sent or received; it carries a batch
	workRequest          // a request to a shard; at a client, any request
	workTimestamp        // a request to the coordinator
	workEntry            // a log entry at one replica: storing and applying it
	workFsync
	workKiB // of replication messages, sent or received
	workKinds
)

// vector has the CPU microseconds of one unit of each kind of work.
type vector [workKinds]float64

// costs is the time that work takes on the simulated machines.
type costs struct {
	Node, Client vector
	Fsync        time.Duration // for which a synced write occupies the disk
}
