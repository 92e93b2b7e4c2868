package transfer

import "github.com/viewline/viewline/internal/base/omit"

// The safety rules of a checkpoint transfer. Mutation tests disable them (docs/internals/MUTATIONS.md), through the
// omit.Set parameters of this package, which have no effect in a normal build.
const (
	// RuleChunkChecksum: a chunk must match the checksum that was computed when the checkpoint was written.
	RuleChunkChecksum omit.Rule = iota
	// RuleSameCheckpoint: all chunks belong to the same checkpoint, whichever replica sends them, and whenever.
	RuleSameCheckpoint
	// RuleHeldLog: the log after a checkpoint is kept while other replicas fetch that checkpoint.
	RuleHeldLog
)
