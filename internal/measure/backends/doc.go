// Package backends compares replication backends under equal conditions: the same state machine, transport, timeouts,
// batch limits and durability, in interleaved runs. `viewline bench replication` is its command. Start reading at
// Compare. To add a backend, write a constructor like the one in raft.go and list it in registry. The comparison of
// protocols in bench/peers uses the same harness through NewRig.
//
// Each replica is a child process that Options.Command starts and that calls Serve. It reads requests from its standard
// input and exits when that is closed, so it never outlives its parent. The load runs in the primary's process, as in a
// program that embeds the replication library. Each proposer has one operation in flight.
//
// A run counts only if all replicas end in the same state, with exactly the acknowledged operations. The leaderless
// register has its own check and its own measure of a failover (leaderless.go). Before the runs, a probe measures how
// many replicas sync an operation before it is acknowledged (Policy). A backend that does not match its durability
// mode is rejected (ErrPolicy).
package backends
