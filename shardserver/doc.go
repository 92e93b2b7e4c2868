// Package shardserver serves one replica of a shard. It replicates the transaction history of package txn/history,
// handles the requests of clerks and of other shards, terminates transactions whose clerk has failed, and advances the
// threshold and the horizons.
//
// This is an implementation package. Applications run a store with package cluster.
//
// Package history validates transactions, and package terminate derives the outcome of an abandoned one. This package
// decides when a replica may serve, which requests wait and for how long, which transactions to terminate, and how far
// the threshold advances. The invariants that it must maintain for safety are the rules in testdata/rules.txt.
//
// # Concurrency
//
// A Server runs on an event loop (package internal/parts/service). Requests, applied operations, proposal results, view
// changes and timers are steps that run one at a time, so the Server's state needs no lock. Responses and proposals
// are sent after the step. A step never blocks: a request that must wait leaves a continuation, which a later step calls.
//
// # A commit
//
//  1. Server.Handle (request.go) parses the request outside the event loop.
//  2. If the commit has no timestamp, timestamps.assign (timestamps.go) fetches one from the coordinator.
//  3. prepareCall.admit (admit.go) validates the transaction with history.Primary, and proposes it (propose.go).
//  4. Every replica applies the operation (apply.go), which resumes the requests that waited for it.
//  5. prepareCall.finish responds with the result. If the transaction has read undecided writes, its vote waits for
//     their commit (votes.go).
//
// For a multi-shard transaction this was only the prepare phase. The CommitTxn or AbortTxn that follows is a
// decisionCall (commit.go). If it does not arrive in time, the terminator (terminator.go) decides the transaction.
//
// # A read
//
// Each kind of read has a type; read.go lists them. After Server.Handle, a snapshotRead takes these steps:
//
//  1. record ties the read to the current term and raises the read timestamps.
//  2. confirmPrimary waits for a read barrier.
//  3. awaitWriters waits for undecided transactions that write the keys.
//  4. finish reads the values and responds.
//
// A read for update needs no barrier. A snapshot at or below the resolved timestamp (threshold.go) skips the first
// three steps, and any replica can serve it.
//
// A scan (scan.go) reads a page in place of the last two steps. A page of a watch (watch.go) is a snapshot read too,
// but the waiting requests share their timestamp and their read barrier (watch_rounds.go).
//
// # Waiting
//
// Besides the log and the read barrier, a request can wait for:
//
//   - undecided transactions (wait.go);
//   - the coordinator, to confirm or to issue a timestamp (timestamps.go);
//   - changes in a watched range (watch.go);
//   - older transactions that have reserved the same keys (queue.go).
//
// # A new primary
//
// A replica that becomes primary fetches a timestamp, the floor, and logs a history.BeginTerm with it (term.go). Once that
// is applied, nothing can prepare at or below the floor, and the replica serves. During its term it reports itself to the
// coordinator, advances the threshold and the horizons (threshold.go), terminates transactions in doubt (terminator.go),
// and resends commits that a participant may have missed (redrive.go). Timers drive this work (timer.go), so an idle
// primary rarely wakes, and an idle backup never does.
//
// The coordinator moves slots between shards with the requests of move.go.
//
// The encodings of the log and of checkpoints are in operation.go and checkpoint.go.
package shardserver
