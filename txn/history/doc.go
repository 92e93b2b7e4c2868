// Package history is the transactional state of one shard. It validates commits, and stores the versions of keys, the
// prepared transactions and the decisions.
//
// This is an implementation package. Applications use package clerk.
//
// Concurrency control is optimistic, after Adya, Gruber, Liskov and Maheshwari (SIGMOD 1995), with several versions
// of each key. Timestamps define the serial order. An attempt prepares only if its reads are current at its timestamp
// and no later reader would miss its writes. A transaction is committed as soon as every participant has logged it as
// prepared; package terminate finishes it if its clerk fails.
//
// # Where a commit is validated
//
// [State] is the replicated state machine, which every replica runs over the shard's log. [Primary] adds what only
// the primary knows: the operations in flight, the read timestamps and the waiting requests. A commit takes this path:
//
//  1. [Primary.Admit] (admit.go) receives the shard's part of an attempt and checks the limits.
//  2. validate.go checks its reads and writes for conflicts. Start reading there.
//  3. The shard server replicates [Primary.Operation].
//  4. [State.Apply] (apply.go) puts the attempt on the history line, or commits it if it has only this participant.
//     Only in log format 1 (replay.go) does Apply validate again.
//  5. A [CommitTxn] installs the writes as versions (versions.go), or an [AbortTxn] discards them. Either leaves a
//     transaction record (records.go), which answers duplicate requests and fences. sealer.go packs older records.
//
// # Terms
//
//   - history line: the prepared, undecided transactions in timestamp order (line.go).
//   - read timestamp: the highest timestamp at which a key or range was read (readtimestamps.go).
//   - bounds: the limits of an Add's result, which the primary remembers like read timestamps (bounds.go).
//   - proposed state: the applied state plus the commits in flight (proposed.go).
//   - dependency: an undecided attempt whose writes a prepared one has read; the reader's vote waits for its commit
//     (dependencies.go).
//   - term, floor: the period in which one primary admits transactions, and the timestamp above which it does
//     ([BeginTerm]).
//   - threshold: no transaction may prepare at or below it.
//   - version horizon, record horizon: older versions are compacted, and older records are dropped. Both stay at or
//     below the threshold ([Advance]).
//
// A key holds its newest version. The overwritten ones are listed in versionlist.go, and stored in archive.go.
//
// Slots move between shards with the operations of move.go; export.go reads their versions.
//
// A [Snapshot] is written as one stream of records (checkpoint.go), or as a head and immutable files (files.go).
//
// testdata/rules.txt lists the safety rules, each of which has a test that fails without it.
//
// The package has no goroutines or clock. Its only I/O is through interfaces: a spilled State reads its rows from the
// disk (base.go), which can block. A State and its Primary must be used by one goroutine at a time. The read-only
// methods of State may run concurrently with each other, and a [Snapshot] may be read at any time.
package history
