// Package core is Viewstamped Replication as a pure state machine (Liskov and Cowling, "Viewstamped Replication
// Revisited", 2012; "VRR" in the comments).
//
// This is an implementation package. Applications use replication/vr.
//
// A driver passes messages, ticks and calls such as Propose and ReadBarrier to Replica.Process, which returns a Ready:
// the messages to send, the changes to persist and the entries to apply. Step, Tick, Ready and Advance are the parts of
// Process. The core has no goroutine, clock, network, disk or lock, and takes randomness only from its Config, so the
// same input always gives the same output. It is not safe for concurrent use. Package replication/vr drives one
// replica; the simulator drives a whole group.
//
// # Invariants
//
//   - A committed entry is never replaced. Entries are hash-chained, so one hash comparison shows whether two logs are
//     identical up to an op-number.
//   - A message that promises something (a view, an epoch, a log prefix) is sent only after that is persisted.
//   - A primary "leads", that is, accepts proposals and reads, only after a quorum has the log that its view inherited.
//   - A replica that finds a broken invariant stops (Replica.Failure).
//
// A "rule:" comment marks the code that implements a safety rule of testdata/rules.txt.
//
// # Reading order
//
// Start with Replica.Step in replica.go and Replica.Process in ready.go. The paper's protocols are in:
//
//	normal.go            4.1  normal operation; progress.go tracks the backups
//	view_change.go       4.2  view changes; probe.go has the probe that precedes them
//	recovery.go          4.3  restart, recovery and repair
//	checkpoint.go        5.1  checkpoints and log compaction
//	state_transfer.go    5.2  state transfer
//	archive.go           5.2  long state transfers, from the log on disk
//	reads.go, leases.go  6.3  linearizable reads
//	reconfiguration.go   7    epochs; membership_change.go checks a request, and learner.go brings new members up to date
//
// The extensions, which docs/internals/PAPER.md explains, are in handover.go, stale_reads.go, witness.go, rollback.go
// and timeouts.go.
package core
