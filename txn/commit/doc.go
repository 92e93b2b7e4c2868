// Package commit is the clerk's side of two-phase commit: a state machine that takes one transaction through all its
// attempts, from the first timestamp to the last CommitTxn.
//
// This is an implementation package. Applications use package clerk.
//
// An attempt gets a timestamp and sends PrepareTxn to every participant, or CommitOnePhase if there is only one
// (prepare.go; start reading there). The votes then decide it (decide.go):
//
//   - The transaction is committed as soon as every participant has logged it as prepared. No separate decision
//     record is written, so the caller gets its answer at that point.
//   - The attempt is aborted only when some participant is known never to prepare it. A timeout does not show that,
//     so the machine sends a Fence, which makes the participant's vote final.
//   - If only the timestamp was at fault, the next attempt sends the same reads and writes with a new one.
//
// The machine has no clock, network or goroutine. Its driver, the clerk or the simulator, carries out the actions that
// Start and Step return, in order, and passes the results back as events:
//
//  1. Each Send gets exactly one Reply or Failed, after a bounded time. A late duplicate is harmless. A Send is one
//     copy of a request: the driver may resend it only if it is certain that no primary accepted it.
//  2. Each WantTimestamp gets one Timestamp, or Cancelled if the caller stops waiting first.
//  3. Each WantTimer gets one Timer.
//  4. When the caller stops waiting, the driver passes Cancelled once. Answer follows at once, unless it came before.
//
// Answer comes exactly once, and Done exactly once after it; no action follows Done. A driver may drop a machine at
// any time, just as a clerk may crash: the shards then finish the transaction with package terminate.
//
// A machine must be used by one goroutine.
package commit
