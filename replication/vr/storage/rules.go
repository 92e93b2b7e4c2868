package storage

import "github.com/viewline/viewline/internal/omit"

// The rules for removing the files of checkpoints, and for the journal. Mutation tests disable them (docs/internals/MUTATIONS.md).
const (
	// RuleSyncBeforeRemoval: a new checkpoint's name is durable before the previous checkpoint and its files are removed.
	RuleSyncBeforeRemoval omit.Rule = iota
	// RuleKeepBoth: if it is unknown whether a new checkpoint has replaced the previous one, the files of both stay.
	RuleKeepBoth
	// RuleLoadBeforeSweep: unused files are removed only after the newest checkpoint's manifest has been read.
	RuleLoadBeforeSweep
	// RuleJournalSynced: a batch counts as durable in the journal only if the journal's write and fsync have succeeded.
	RuleJournalSynced
	// RuleJournalPinned: a record of the journal is not overwritten until its batch is durable in the segment.
	RuleJournalPinned
	// RuleJournalRetired: a journal accepts no more records once a log that still needs it has been closed.
	RuleJournalRetired
	// RuleSegmentBeforeList: batches that are only in the journal are synced to the segment before replica.db lists them.
	RuleSegmentBeforeList
	// RuleReplayDurable: replayed batches are synced to the segment before the journal is replaced.
	RuleReplayDurable
	// RuleJournalRequired: a log whose journal is missing or has a wrong header is damaged.
	RuleJournalRequired
)
