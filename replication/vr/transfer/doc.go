// Package transfer makes the decisions of a chunked checkpoint transfer. Fetch decides which replica to ask and how to
// resume after a failure. HoldSet decides which checkpoints a replica keeps for others, and for how long. Received
// verifies the chunks. The invariant is that all installed chunks belong to one checkpoint, whichever replicas sent
// them.
//
// This is an implementation package. Applications use replication/vr.
//
// The package has no side effects: the driver and the simulator execute its decisions. Nothing in it is safe for
// concurrent use. The paper leaves these details of state transfer open (VRR 5.2, 5.3; docs/internals/PAPER.md).
package transfer
