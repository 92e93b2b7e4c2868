package revert

import "github.com/viewline/viewline/internal/base/omit"

// The rules of a revert. A test disables each to show that it is necessary.
const (
	// RuleNoLaterVersion: a key that was written after the revert began has changed, whatever its value.
	RuleNoLaterVersion omit.Rule = iota
	// RulePlannedValue: a key is written only if it has the value that the plan expects.
	RulePlannedValue
	// RuleWatchedDeletions: a deletion counts as a change after the shards have forgotten it.
	RuleWatchedDeletions
	// RuleAwaitForgotten: a transaction waits until the watch has passed the deletions that the shards have forgotten.
	RuleAwaitForgotten
	// RuleSentBeforeCommit: the keys of a transaction are saved as possibly written before it commits.
	RuleSentBeforeCommit
	// RuleCommittedInDoubt: if a transaction in doubt has written one key, its absent keys were deleted again.
	RuleCommittedInDoubt
	// RuleOnlyMissing: with Mode.OnlyMissing, no existing key is planned.
	RuleOnlyMissing
	// RuleLinkedKeys: it then writes nothing if a table or a tree has been written since the old state.
	RuleLinkedKeys
	// RuleLinkedInTransaction: if it is one transaction, that scans the keys of tables and trees.
	RuleLinkedInTransaction
	// RuleLinkedInBatch: a transaction fails rather than leave one of those keys to another writer.
	RuleLinkedInBatch
	// RuleKeepRenewed: with Mode.KeepRenewed, no key gets a value that has expired.
	RuleKeepRenewed

	// RuleWholeStructure: a revert writes a table or a tree only if it selects all its keys.
	RuleWholeStructure
	// RuleRestIsUnchanged: the undo of a delete may select a part, unless the rest has been written since.
	RuleRestIsUnchanged
	// RuleRestHasNoDeletion: nor may the history show that the rest has lost a key.
	RuleRestHasNoDeletion
	// RuleStructureOfOneState: it does not return a table or a tree to a mixture of states.
	RuleStructureOfOneState
	// RuleRenewedInStructure: it does not keep a renewed key that may contradict the keys that it writes.
	RuleRenewedInStructure
	// RuleLapsedInStructure: that also holds for a key whose old expiry passes after this check.
	RuleLapsedInStructure
	// RuleStructureHasNoDrift: an inexact revert writes nothing if a table or a tree of its plan has drifted.
	RuleStructureHasNoDrift
	// RuleStructureInTransaction: if it is one transaction, that scans them.
	RuleStructureInTransaction
	// RuleStructureInBatch: a transaction fails rather than leave one of their keys to another writer.
	RuleStructureInBatch
	// RuleStructureAfterBatches: after several transactions, it fails if they have drifted in between.
	RuleStructureAfterBatches

	// RuleExactByDefault: a revert is exact unless the options of this run say otherwise.
	RuleExactByDefault
	// RuleUnplannedKeys: a change of a key outside the plan is drift.
	RuleUnplannedKeys
	// RulePendingKeys: a change of a key that is still to be written is drift.
	RulePendingKeys
	// RuleKeysInDoubt: a key of a transaction in doubt has drifted if neither outcome explains its value.
	RuleKeysInDoubt
	// RuleFinishedKeys: a key that the revert has passed has drifted if it lacks its old value.
	RuleFinishedKeys
	// RuleExpiryIsNoDrift: the end of a time to live is no drift.
	RuleExpiryIsNoDrift
	// RuleScanInTransaction: if it can, an exact revert scans all selected keys in the transaction that writes them.
	RuleScanInTransaction
	// RuleExpiriesEndScans: it gives that up if expiries invalidate every scan.
	RuleExpiriesEndScans
	// RuleExpiriesSplitBatches: it also splits a transaction whose own keys expire during every attempt.
	RuleExpiriesSplitBatches
	// RuleWatchCoversScan: without that scan, it checks before its first write that nothing was written during its scan.
	RuleWatchCoversScan
	// RuleCheckBatch: each of its transactions then checks the keys that it writes.
	RuleCheckBatch
	// RuleWatchedWrites: after each, it stops if the watch shows another transaction.
	RuleWatchedWrites
	// RuleScanAfterGap: if the watch may have missed one, it scans again.
	RuleScanAfterGap

	// RuleUndoOnlyWritten: an undo plans only the keys that the revert may have written.
	RuleUndoOnlyWritten
	// RuleUndoIsCurrent: a saved undo is refused if the revert has continued since.
	RuleUndoIsCurrent
	// RuleUndoneIsFinal: a revert cannot be resumed once its undo may have written a key.
	RuleUndoneIsFinal
	// RuleRefusedUndoIsNoUndo: it can be resumed after an undo that has certainly written none.
	RuleRefusedUndoIsNoUndo
	// RuleInheritOrigin: an exact undo never returns to a partly reverted state.
	RuleInheritOrigin
	// RuleOriginIsOneSnapshot: nor does it return to a mixture of different snapshots.
	RuleOriginIsOneSnapshot
)
