// Package coordinator serves timestamps, the shard map, and the cluster's users and settings. A Server is one replica
// of group 0. It drives package coordinator/state, which holds the replicated state and the timestamp oracle.
//
// This is an implementation package. Applications run a store with package cluster.
//
// The primary issues timestamps from memory, up to a high-water mark that it replicates ahead of the clock
// (primary.go). So a request for timestamps needs no log entry, only proof that this replica is still the primary: a
// read barrier that starts after the request arrived and is shared by all waiting requests (timestamps.go).
//
// The primary logs a group's members when that group's primary reports a later epoch (members.go). Every replica,
// including a backup, streams changes of the map, the primaries and the high-water mark to its watchers (watch.go). A
// replica that has left its group says so, and names its successors.
//
// The primary also receives the heartbeats of nodes, and drives the planner of internal/parts/plan (nodes.go).
//
// A Server has no goroutines, locks or timers of its own. It runs in the event-loop steps of a service.Runner: one for
// each request (handle.go; start reading there), batch of applied operations (machine.go), event of the group, or
// timer. Only a step may use the Server's fields. Responses, proposals and read barriers are sent after the step, and
// a step must not call the group, not even through Options.AddressOf. A watcher's stream runs concurrently and fetches
// its updates in steps.
//
// All exported methods are safe for concurrent use. Those of the StateMachine follow the rules of package replication.
package coordinator
