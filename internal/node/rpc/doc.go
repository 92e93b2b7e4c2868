// Package rpc is the gRPC server of a node. One listener carries the streams of clients, the admin, health and
// reflection services, and the replication transport.
//
// A [Node] hosts at most one replica of each group. Every request in a stream names its group, and goes to that replica's
// [Handler]. The package authorizes requests (guard.go), bounds the requests in flight (stream.go) and the memory of queued
// responses (response.go), and sends responses in batches. It knows nothing of the replication and transaction protocols. An invalid
// request gets an error code; data that is not gRPC only closes the sender's connection.
//
// [StreamServer] is the part of a Node that serves clients. It needs no listener and takes time and goroutines from its Env, so it also
// runs in the simulator. To follow a request, start at session.handle.
//
// Node and StreamServer are safe for concurrent use.
package rpc
