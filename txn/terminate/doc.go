// Package terminate finishes transactions whose clerk has crashed or lost its connection.
//
// This is an implementation package. Applications use package clerk.
//
// # What happens when the clerk dies
//
// The clerk coordinates two-phase commit but logs nothing: an attempt is committed exactly if every participant has
// logged it as prepared. So any participant can determine the outcome. When an attempt stays prepared for too long, the
// shard's primary starts a terminator ([New]), which takes these steps (decide.go; start reading there):
//
//  1. It sends a Fence to every participant named in the PrepareTxn. A participant that has not prepared the attempt
//     logs that it never will, so each response is final. One whose vote waits for a commit dependency refuses the
//     Fence, which is then retried.
//  2. It commits if all participants have prepared or one has committed, and aborts if one has aborted. It never
//     decides on a timeout: if the outcome depends on an unreachable shard, the attempt stays prepared and blocks its
//     keys until that shard returns.
//  3. It delivers CommitTxn or AbortTxn. When all participants have applied a commit, it sends EndTxn, which lets them
//     drop the transaction's record.
//
// If the clerk dies after some participants have committed, a primary that lacks the EndTxn repeats step 3
// ([NewRedrive]). A clerk that lost a response runs the same protocol to learn the outcome ([NewOutcome]). Any number
// of these machines may run at once, even while the original clerk is alive, and all reach the same decision.
//
// # Driving a machine
//
// The machine has no clock, network or goroutine. Its driver, the shard server, the clerk or the simulator, carries
// out the actions that Start and Step return, in order, and passes the results back as events:
//
//  1. Each Send gets exactly one Reply or Failed, after a bounded time. Late responses and duplicate requests are
//     harmless.
//  2. A Send to the machine's own shard goes through that shard's log like any other. The response must come from an
//     operation logged after the Send; reading the current state is not enough.
//  3. Each WantTimer gets one Timer.
//  4. When the caller of NewOutcome stops waiting, the driver passes Cancelled once.
//
// Answer comes exactly once, and Done exactly once after it; no action follows Done. A driver may drop a machine at
// any time. A machine must be used by one goroutine.
package terminate
