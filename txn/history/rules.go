package history

import "github.com/viewline/viewline/internal/base/omit"

// The safety rules, for Options.Omit and PrimaryOptions.Omit. Only the mutant build can disable them. The numbers in
// parentheses are those of the checks in validate.go.
const (
	// RuleThreshold: no transaction prepares at or below the threshold (2).
	RuleThreshold omit.Rule = iota
	// RuleFloor: no transaction prepares at or below the floor of the current term (2).
	RuleFloor
	// RuleNeedsNewer: a version that was read must be older than its reader (3a).
	RuleNeedsNewer
	// RuleStaleRead: no version lies between the version that was read and its reader (3b).
	RuleStaleRead
	// RuleVersionGone: a version that was read must not have been compacted away (3b).
	RuleVersionGone
	// RuleInstalledAfter: no version that contributes to the value was installed after the read (3b).
	RuleInstalledAfter
	// RuleReadHere: a read is stale if its log position is from another shard or beyond the end of the log (3b).
	RuleReadHere
	// RuleAbsent: a read of an absent key is validated like any other (3).
	RuleAbsent
	// RuleConflictWithPrepared: no earlier undecided transaction writes a key that was read (3c).
	RuleConflictWithPrepared
	// RuleReplicatedReadTimestamp: no transaction writes a key below a committed reader of it (4a).
	RuleReplicatedReadTimestamp
	// RuleReadTimestampOfWrites: read timestamps are checked for the write set, not for the read set (4a).
	RuleReadTimestampOfWrites
	// RuleEqualReadTimestamp: a write at exactly the read timestamp is rejected, because a snapshot can use any issued
	// timestamp (4a).
	RuleEqualReadTimestamp
	// RuleKeyReadTimestamp: no transaction writes a key below its read timestamp on the primary (4a).
	RuleKeyReadTimestamp
	// RulePreparedReader: no transaction writes a key below an undecided reader of it (4b).
	RulePreparedReader
	// RuleUniqueTimestamp: no two transactions prepare with the same timestamp, which would leave their order
	// undefined.
	RuleUniqueTimestamp
	// RuleTerm: an operation from another term has no effect.
	RuleTerm
	// RuleTermSuccession: a BeginTerm takes effect only if its number follows the current term.
	RuleTermSuccession
	// RuleInFlight: the primary treats operations in flight as prepared or applied.
	RuleInFlight
	// RuleRecordedVerdict: a duplicate of a known attempt gets the recorded verdict.
	RuleRecordedVerdict
	// RuleSuperseded: an attempt below the highest known one is rejected.
	RuleSuperseded
	// RuleRemoveOlderAttempt: a new attempt removes the older one from the line before it is validated.
	RuleRemoveOlderAttempt
	// RuleOneCommit: no attempt prepares after another attempt of its transaction has committed.
	RuleOneCommit
	// RuleTombstone: a fence or abort of an unknown attempt is recorded.
	RuleTombstone
	// RuleCloseLater: a fence with EveryLater rejects every later attempt.
	RuleCloseLater
	// RuleForgotten: an unknown attempt at or below the record horizon is Forgotten, never aborted.
	RuleForgotten
	// RuleRememberCommit: committed transactions are recorded.
	RuleRememberCommit
	// RuleEndKeepsCommit: EndTxn does not drop a record above the record horizon.
	RuleEndKeepsCommit
	// RuleCommitUntilEnd: a commit with several participants is kept until its EndTxn, even below the record horizon.
	RuleCommitUntilEnd
	// RuleSnapshotHorizon: a snapshot below the version horizon is refused.
	RuleSnapshotHorizon
	// RuleCompactBelowPrepared: the version horizon stays below every prepared transaction.
	RuleCompactBelowPrepared
	// RuleCompactionKeepsInstalled: compaction keeps the highest op-number at which a merged version was installed.
	RuleCompactionKeepsInstalled
	// RuleHorizonsBelowThreshold: the horizons stay at or below the threshold.
	RuleHorizonsBelowThreshold
	// RuleAttemptSpan: the record horizon stays an attempt span below the threshold, so a fenced transaction keeps its
	// record while a later attempt can still arrive.
	RuleAttemptSpan
	// RuleOwnSlots: a shard prepares only keys in the slots that its log assigns to it.
	RuleOwnSlots
	// RuleReadTimestampAtCommit: in format 1 a commit raises the read timestamps of the keys that it read.
	RuleReadTimestampAtCommit
	// RuleReadTimestampAtAdmission: from format 2 on, admitting a transaction raises the read timestamps of its reads.
	RuleReadTimestampAtAdmission
	// RuleAfter: an admitted operation takes effect only if every CommitOnePhase proposed earlier in its term has
	// committed.
	RuleAfter
	// RuleOnlyCommitsCount: a CommitOnePhase of a known attempt counts toward After only if the attempt committed.
	RuleOnlyCommitsCount
	// RuleFormat: an operation takes effect only in the log format for which it was admitted.
	RuleFormat
	// RuleWritersOfRange: a scan waits for undecided writers in its page, including those of keys that do not exist
	// yet.
	RuleWritersOfRange
	// RuleRangeReadTimestamp: no transaction writes or inserts a key below the read timestamp of a range that contains
	// it (4a).
	RuleRangeReadTimestamp
	// RuleRangeFingerprint: a scanned range has the same fingerprint at the transaction's timestamp (3b).
	RuleRangeFingerprint
	// RuleResolved: a replica serves reads without the primary only at or below its resolved timestamp.
	RuleResolved
	// RuleResolvedBelowPrepared: the resolved timestamp stays below every prepared transaction.
	RuleResolvedBelowPrepared
	// RuleClosed: no transaction is admitted at or below a proposed threshold.
	RuleClosed
	// RuleWholeTransactions: a page of changes ends at a transaction boundary.
	RuleWholeTransactions
	// RuleFingerprint: a key that was read has the same fingerprint at the transaction's timestamp (3b).
	RuleFingerprint
	// RuleFingerprintOfAllWrites: a fingerprint covers all writes that produce a value, not only the newest.
	RuleFingerprintOfAllWrites
	// RuleCompactionKeepsFingerprint: compaction preserves a value's fingerprint.
	RuleCompactionKeepsFingerprint
	// RuleExpiryOfReader: a key's expiry is evaluated at the timestamp of its reader.
	RuleExpiryOfReader
	// RuleConditionIsRead: a condition raises the read timestamp of its key (4a).
	RuleConditionIsRead
	// RuleRecentPlaceholder: an attempt with a shard-assigned timestamp is admitted only while no record of it can have
	// been dropped.
	RuleRecentPlaceholder
	// RuleShardAssignedOneCopy: only one copy of an attempt with a shard-assigned timestamp is in flight.
	RuleShardAssignedOneCopy
	// RuleShardAssignedNeverTooOld: an attempt with a shard-assigned timestamp is never rejected as TooOld, because its
	// next copy gets a newer timestamp.
	RuleShardAssignedNeverTooOld
	// RuleSealSettled: a commit that awaits its EndTxn is not sealed, because the record horizon drops whole runs.
	RuleSealSettled
	// RuleSealUnchanged: a record that changed while its run was being built stays in the open table.
	RuleSealUnchanged
	// RuleReplaceSealed: a change of a sealed record marks its row as replaced.
	RuleReplaceSealed
	// RuleCutAtHorizon: a sealed record at or below the record horizon is forgotten, even while its run is kept.
	RuleCutAtHorizon
	// RuleDecisionsMaxOfFormat: the limit on records rises with the log's format, so that all releases apply it alike.
	RuleDecisionsMaxOfFormat
	// RuleStoredFiles: a checkpoint extends an earlier one only if the storage still has its files.
	RuleStoredFiles
	// RuleRecentDeltas: a new base file replaces only the delta files that have no write above its horizon.
	RuleRecentDeltas
	// RuleSkipWritesInBase: restoring skips the writes of delta files that the base file contains.
	RuleSkipWritesInBase
	// RuleReplayCompactions: restoring compacts at the same horizons as Apply did.
	RuleReplayCompactions
	// RuleDependOnAllWriters: an attempt depends on every undecided writer that contributes to a value that it read.
	RuleDependOnAllWriters
	// RuleDuplicateDependencies: a duplicate, which skips validation, has the dependencies of the copy in flight.
	RuleDuplicateDependencies
	// RuleDependencyExists: an attempt prepares only if each of its dependencies is prepared or committed.
	RuleDependencyExists
	// RuleVoteWaits: an attempt is not reported as prepared until its dependencies have committed.
	RuleVoteWaits
	// RuleFenceWaits: a Fence neither aborts an attempt that waits for a dependency nor reports it as aborted, because
	// the attempt may have voted.
	RuleFenceWaits
	// RuleCascade: an operation that aborts or replaces a prepared attempt also aborts its dependents.
	RuleCascade
	// RuleIgnoreOnlyDoomed: validation ignores an undecided writer only if it, or an attempt on which it depends, has
	// an AbortTxn.
	RuleIgnoreOnlyDoomed
	// RuleVoteOrAbort: a primary aborts a dependent only if no primary can have voted for it, and then does not vote
	// ahead of the log.
	RuleVoteOrAbort
	// RuleAbortOnlyWaiting: an AbortDependent takes effect only in its term, and while the attempt waits for a
	// dependency.
	RuleAbortOnlyWaiting
	// RulePlanFormat: an AssignSlots takes effect only if all releases that support the log format place keys by its plan.
	RulePlanFormat
	// RuleRangeShare: a scanned range is validated only by a shard that serves the slots that the clerk expects.
	RuleRangeShare
	// RuleHideUnserved: scans and watches skip the keys that a shard has for a move but does not serve.
	RuleHideUnserved
	// RuleMoveNumber: an operation of a move that the shard has settled has no effect.
	RuleMoveNumber
	// RuleExportOwnKeys: a replica exports only if it serves the slots that the source had before the move, or has
	// released them for this move.
	RuleExportOwnKeys
	// RuleExportResolved: a page ends at the resolved timestamp, so no prepared transaction has to move.
	RuleExportResolved
	// RuleExportRetained: a copy fails if the source has compacted changes that it lacks.
	RuleExportRetained
	// RuleRepeatKeyState: a page that continues a key begins with the key's state, which does not depend on earlier
	// versions.
	RuleRepeatKeyState
	// RuleImportInOrder: a page takes effect only at the position for which it was exported.
	RuleImportInOrder
	// RuleCompactCompleteCopy: the target's version horizon stays at or below the timestamp up to which its copy is complete.
	RuleCompactCompleteCopy
	// RuleCutAboveWrites: the cut is at or above every version and prepared transaction of the source.
	RuleCutAboveWrites
	// RuleFloorAboveCopy: the target's floor is at or above the cut.
	RuleFloorAboveCopy
	// RuleImportHorizon: the target refuses reads below the source's version horizon.
	RuleImportHorizon
	// RuleDropAfterImport: the keys to drop are chosen only after the log has ended the import.
	RuleDropAfterImport
	// RuleDropInPhase: a Drop has no effect if an Import or a release has been applied since it was chosen.
	RuleDropInPhase
	// RuleJournalDrops: delta files record dropped keys.
	RuleJournalDrops
	// RuleDropOnlyOlder: replaying a drop keeps a version that a later move has put into the base file.
	RuleDropOnlyOlder
	// RuleReadBase: a read that finds no version in memory continues in the base.
	RuleReadBase
	// RuleScanBase: scans, moves and hashes merge the base with the keys in memory.
	RuleScanBase
	// RuleReadFrozenRows: reads see the rows that wait for a fold.
	RuleReadFrozenRows
	// RuleLoadForAtomicOp: an atomic operation first loads the key's compacted version.
	RuleLoadForAtomicOp
	// RuleRowOfDelete: compacting a delete writes a row.
	RuleRowOfDelete
	// RuleRowOfDrop: dropping a key writes a row, also if the key is not in memory.
	RuleRowOfDrop
	// RuleRowOfImport: importing a compacted version writes a row.
	RuleRowOfImport
	// RuleDropOnlyOlderRow: replaying a drop keeps a row that a later move has put into the store.
	RuleDropOnlyOlderRow
	// RuleThawOnlyFolded: frozen rows stay until a checkpoint whose snapshot had them is written.
	RuleThawOnlyFolded
	// RuleStoreNotAhead: a snapshot is not written over a store that a newer one has changed.
	RuleStoreNotAhead
	// RuleFirstFoldWritesAll: the first fold writes all compacted keys.
	RuleFirstFoldWritesAll
	// RuleEvictAfterFirstFold: keys leave memory only after the first fold.
	RuleEvictAfterFirstFold
	// RulePointOfFold: a checkpoint keeps the changes since the freeze of the last fold.
	RulePointOfFold
	// RuleRewritePendingRows: a checkpoint without earlier delta files writes the pending rows.
	RuleRewritePendingRows
	// RuleUnspillRewrites: a state that has returned to memory writes a new base file.
	RuleUnspillRewrites
	// RuleLazyExpiry: a row that has expired at the horizon does not exist.
	RuleLazyExpiry
	// RuleExpiryIndex: watches find the expiries of keys in the base.
	RuleExpiryIndex
	// RuleCheckExpiryEntry: an indexed expiry counts only if the key still has it.
	RuleCheckExpiryEntry
	// RuleReapOnlyExpired: a fold keeps a key whose index entry is stale.
	RuleReapOnlyExpired
	// RulePutHidesInstalled: a compacted version's op-number does not depend on the versions below a put.
	RulePutHidesInstalled
	// RuleUpgradeRewrites: no delta file from before FormatSpill is replayed in that format.
	RuleUpgradeRewrites
	// RuleSnapshotHoldsView: a snapshot does not see later folds.
	RuleSnapshotHoldsView
	// RuleReadErrorSticks: a failed read of the store makes the state unusable.
	RuleReadErrorSticks
	// RuleSpillFormat: a replica spills only if all members can restore its checkpoints.
	RuleSpillFormat
	// RuleSlowWriters: a spilled primary at its memory limit admits no writes.
	RuleSlowWriters
	// RuleFullDiskRefusesGrowth: a spilled primary with a nearly full disk refuses growth.
	RuleFullDiskRefusesGrowth

	// RuleEnvelopeWithinBounds: the order of a key's writes is ignored only if no order exceeds the bounds of an add.
	RuleEnvelopeWithinBounds
	// RuleAddMayCommit: an undecided add counts against the bounds of a later one.
	RuleAddMayCommit
	// RuleAddMayAbort: an undecided add does not help a later one to stay within its bounds.
	RuleAddMayAbort
	// RuleAddCountsOnce: a duplicate of an add does not help a later one to stay within its bounds.
	RuleAddCountsOnce
	// RuleBoundsAfterExpiry: a bounded add is checked against 0 if its key has expired by its timestamp.
	RuleBoundsAfterExpiry
	// RuleLaterBounds: no write is admitted that could take an add with a later timestamp out of its bounds.
	RuleLaterBounds
	// RuleRememberBounds: the primary remembers the bounds of an add, also after it has committed.
	RuleRememberBounds
	// RuleEvictedBoundsAreRead: evicting the bounds of an add raises its key's read timestamp.
	RuleEvictedBoundsAreRead
	// RulePrefetchedBounds: a bounded add with a prefetched timestamp precedes other adds only if it could follow them.
	RulePrefetchedBounds

	// RuleTermsResolved: a shard names the terms of a timestamp only once it has resolved that timestamp.
	RuleTermsResolved
	// RuleSpanEndsAtResolved: a term has not resolved the timestamps of the transactions that it leaves prepared.
	RuleSpanEndsAtResolved
	// RuleInheritLineage: the target of a move names the source's terms for the timestamps that it has copied.
	RuleInheritLineage
	// RuleTakeResolvesAboveCopy: the term that takes a part resolves all timestamps above its copy.
	RuleTakeResolvesAboveCopy
	// RuleCopyOfOneHistory: the terms of a copy are unknown if the source has lost writes between two pages.
	RuleCopyOfOneHistory
	// ruleResetTerm: the first term after a force refuses the reads and copies below its floor.
	ruleResetTerm

	// ruleSkipOnlyEarlierDeletes: a scan skips only keys that were deleted at or below its timestamp.
	ruleSkipOnlyEarlierDeletes
	// ruleSkippedKeyHidesRow: a deleted key that a scan has skipped in memory still hides its row in the base.
	ruleSkippedKeyHidesRow
	// rulePrefetchedRange: with a prefetched timestamp, a scanned range must be unchanged in the newest state too.
	rulePrefetchedRange
	// rulePrefetchedRangeWriters: it must have no later undecided writer, whose commit may have returned.
	rulePrefetchedRangeWriters
	// rulePrefetchedRangeExpiry: it must have no key that may have expired since that timestamp.
	rulePrefetchedRangeExpiry

	// ruleSizeOfFormat: a transaction exceeds the limits of older releases only from FormatLargeTxns on.
	ruleSizeOfFormat
	// rulePauseIsRead: a paused validation raises the read timestamps of the ranges that it has passed.
	rulePauseIsRead
	// ruleWalkRestarts: a paused validation starts again if a write that it may have seen is lost.
	ruleWalkRestarts

	// ruleReadOnlyRaisesReadTimestamps: a commit without a log entry raises the read timestamps of its keys and ranges.
	ruleReadOnlyRaisesReadTimestamps
	// ruleReadOnlyAwaitsWriters: it waits until the writes that it has read are certain to commit.
	ruleReadOnlyAwaitsWriters
	// ruleReadOnlyHorizon: it is validated only at a timestamp whose versions are retained.
	ruleReadOnlyHorizon
	// ruleReadOnlyGuards: with a prefetched timestamp, it is rejected if a later transaction writes what it has read.
	ruleReadOnlyGuards

	// ruleWatchAwaitsEarlierWriters: a watch also waits for the prepared writers of its ranges at or below its start.
	ruleWatchAwaitsEarlierWriters
	// ruleWatchIsRead: no write is admitted in the ranges of a page of a watch, at or below its mark.
	ruleWatchIsRead
	// ruleSplitPageIsRead: a page that ends within a timestamp counts as a read at that timestamp.
	ruleSplitPageIsRead
	// ruleWatchAwaitsInFlight: a page ends below the writers of its ranges that are admitted but not yet applied.
	ruleWatchAwaitsInFlight
	// ruleWatchObserves: once a watch has reported an expiry, reads of the newest version see it too.
	ruleWatchObserves

	ruleCount
)

// RulesAsPrinted returns the rules that a published report on an earlier system lacks. Its validation does not check
// writes against later prepared readers, compares read timestamps with the read set, and keeps no record of commits.
func RulesAsPrinted() []omit.Rule {
	return []omit.Rule{RulePreparedReader, RuleReadTimestampOfWrites, RuleRememberCommit}
}
