// Package backends measures replication libraries under equal conditions: the same state machine, transport, timeouts,
// batch limits and durability. It is the harness of command protocols. Start reading at Rig.
//
// Each replica is a child process that calls Rig.Serve. It reads requests from its standard input and exits when that
// is closed, so it never outlives its parent. The load runs in the primary's process, as in a program that embeds the
// replication library. Each proposer has one operation in flight.
//
// A run counts only if all replicas end in the same state, with exactly the acknowledged operations. A probe measures
// how many replicas sync an operation before it is acknowledged (Policy), and rejects a backend that needs no majority.
package backends
