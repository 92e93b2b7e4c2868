// Package openfiles divides the limit of open files among a node's replicas, tables and connections. A replica stops if
// it cannot open its log or checkpoint, and neither clients nor data must be able to cause that.
package openfiles

import "sync/atomic"

const (
	// processFiles covers the runtime, the listeners, the four rings of fastio and the first files of new replicas.
	processFiles = 32
	// replicaFiles covers a replica's log, a checkpoint, a compaction, a transfer and its connections to other nodes.
	replicaFiles = 12
	// The other nodes open about processConnections, and replicaConnections for each replica.
	processConnections, replicaConnections = 12, 4
	// limitMax keeps an unlimited process from overflowing an int.
	limitMax = 1 << 30
)

// Priority orders the users of connections. Each leaves some to those before it, on which it depends.
type Priority int

// The priorities, from the highest.
const (
	// Nodes also covers single calls of operators, and the admin port.
	Nodes Priority = iota
	Clients
	// Gateway is for HTTP clients. The gateway itself is one of the Clients.
	Gateway
)

// Budget is the budget of one node. It is safe for concurrent use.
type Budget struct {
	limit       int
	replicas    func() int
	connections atomic.Int64
}

// NewBudget divides a limit of open files. replicas returns the current number of the node's replicas.
func NewBudget(limit uint64, replicas func() int) *Budget {
	return &Budget{limit: int(min(limit, limitMax)), replicas: replicas}
}

// Limit returns the limit of open files.
func (b *Budget) Limit() int { return b.limit }

// Needed returns the lowest limit that has room for the replicas.
func (b *Budget) Needed() int { return (b.reserved()*8 + 4) / 5 } // the tables have 1/8, and the connections 1/4

func (b *Budget) reserved() int { return processFiles + replicaFiles*b.replicas() }

// Tables returns the share of all tables that are being read.
func (b *Budget) Tables() int { return b.limit / 8 }

// Connections returns the number of accepted connections up to which a priority is served. They get what the replicas
// and tables leave, but from a quarter to three quarters of the limit.
func (b *Budget) Connections(priority Priority) int {
	all := min(max(b.limit-b.Tables()-b.reserved(), b.limit/4), b.limit-b.limit/4)
	return all - int(priority)*min(processConnections+replicaConnections*b.replicas(), all/4)
}

// Acquire counts a new connection, and returns false if it must be closed instead.
func (b *Budget) Acquire(priority Priority) bool {
	b.connections.Add(1)
	if b.Exceeded(priority) {
		b.Release()
		return false
	}
	return true
}

// Release reverses a successful Acquire.
func (b *Budget) Release() { b.connections.Add(-1) }

// Exceeded reports whether more connections are open than a priority may use.
func (b *Budget) Exceeded(priority Priority) bool {
	return b.connections.Load() > int64(b.Connections(priority))
}
