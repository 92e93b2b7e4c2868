// Package transport implements the streams between nodes: it carries the replication messages of all groups, for
// every backend, and fetches checkpoints.
//
// A node has one Transport, on which each local replica registers a Group. The Transport keeps one outgoing stream per
// peer address, shared by all groups, and a second one for SendAhead; the peer opens its own streams for the other
// direction. Queued frames are sent in batches.
//
// Delivery is best effort: a frame may be lost, delayed, duplicated or reordered. Nothing is buffered for an
// unreachable peer, and a full queue drops frames. Corruption is detected by checksums. Each stream starts with a
// handshake that names the cluster and the sending replicas. A frame with an unknown sender or receiver, or with a
// wrong checksum, is dropped and counted, so that hostile or misconfigured peers cost little and have no effect.
//
// Payloads are opaque: the package depends on no backend. All methods are safe for concurrent use.
//
// Start reading at transport.go and group.go. peer.go is the sending side, server.go the receiving side, and routes.go
// maps replicas to addresses.
package transport
