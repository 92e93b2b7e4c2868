// Package rpc implements a node, which is a process that hosts replicas: one listener with its gRPC server, the
// session service for requests, administration, health and reflection services, the transport to other nodes, and
// the identity and lock of data directories.
//
// A node hosts at most one replica of each group. Every request in a session names its group and is passed to that
// replica's Handler. The node limits the unanswered requests, counts them, matches answers to requests by id and
// sends answers in batches. It knows nothing about the replication or transaction protocols. Invalid input from the
// network is refused with an error code; random data on the port only closes the sender's connection.
//
// Sessions is the part of a Node that serves clients. It needs no listener, takes time and goroutines from its Env, and
// also runs in the simulator.
//
// The packages that start processes import this package. Node and Directory are safe for concurrent use.
package rpc
