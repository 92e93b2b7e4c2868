// Package route is the client side of the request path. It tracks the shard map and the primaries, keeps one stream to
// each node, follows redirects, retries requests, and batches timestamp requests.
//
// The clerk, the shard servers, the coordinator and the command line import it. It depends only on gRPC, protobuf
// and the standard library.
//
// A Router has one table of all requests and one lock. A request waits in its group's queue (request.go, group.go)
// until it has a slot (slots.go), and counts as written once it is on the node's stream (node.go). After each event,
// retryState.next (retry.go) decides whether the request is retried at once, retried after a backoff, or completed.
// Only that function decides whether an outcome is unknown; dispatch.go carries out its decisions.
//
// A request does not time out while it or its response is in transit (transit.go).
//
// New calls wait for admission at a gate for each group (admit.go, package gate).
//
// A read that any replica may serve goes to the nearest one (nearest.go).
//
// Decisions live in types without I/O or a clock, which have table tests: retryState, group (which member to contact),
// rttEstimator (timeouts) and mapWatcher (which coordinator replica to subscribe to).
//
// A Router has a reader and a writer goroutine for each connected node, and one goroutine for map updates. One timer
// serves all deadlines and backoffs. Requests have no goroutines. Close waits for all of them.
//
// All exported methods are safe for concurrent use. A Map is immutable.
package route
