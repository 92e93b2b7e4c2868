package wal

import "github.com/viewline/viewline/internal/base/omit"

// The rules of the journal and the archive. Mutation tests disable them (docs/internals/MUTATIONS.md).
const (
	// RuleJournalSynced: a batch counts as durable in the journal only if the journal's write and fsync have succeeded.
	RuleJournalSynced omit.Rule = iota
	// RuleJournalPinned: a record of the journal is not overwritten until its batch is durable in the segment.
	RuleJournalPinned
	// RuleJournalRetired: a journal accepts no more records once a log that still needs it has been closed.
	RuleJournalRetired
	// RuleSegmentBeforeList: batches that are only in the journal are synced to the segment before they are listed.
	RuleSegmentBeforeList
	// RuleReplayDurable: replayed batches are synced to the segment before the journal is replaced.
	RuleReplayDurable
	// RuleJournalRequired: a log whose journal is missing or has a wrong header is damaged.
	RuleJournalRequired
	// RuleJournalRecorded: a log uses the replacement of a journal only once its database names it.
	RuleJournalRecorded
	// RuleRewriteUnconfirmed: a last batch that the database does not list is written again, because its fsync may have failed.
	RuleRewriteUnconfirmed
	// RuleArchiveLinked: the archive keeps only segments that lead up to the op-number and hash at which the log begins.
	RuleArchiveLinked
)
