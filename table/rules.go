package table

import "github.com/viewline/viewline/internal/base/omit"

// The safety rules that keep an index equal to its table, and the fields of its rows.
// Only the mutant build can disable them.
const (
	// ruleReadSchema: a write reads the schema in its own transaction.
	ruleReadSchema omit.Rule = iota
	// ruleAllCopies: a change of the schema writes all its copies.
	ruleAllCopies
	// ruleDeclared: a writer must declare every stored index.
	ruleDeclared
	// ruleSameDefinition: an index is used only by programs that define it as it is stored.
	ruleSameDefinition
	// ruleRoundTrip: a row is written only if it has the same keys after decoding.
	ruleRoundTrip
	// ruleUnique: neither a write nor a backfill replaces another row's entry in a unique index.
	ruleUnique
	// ruleOwnEntry: a write does not delete another row's entry in a unique index.
	ruleOwnEntry
	// ruleReady: a query uses an index only after its build has finished.
	ruleReady
	// ruleBackfillReads: a backfill reads the rows in the transaction that writes their entries.
	ruleBackfillReads
	// ruleUniqueInBatch: a write or a backfill also detects duplicates among the rows of one batch.
	ruleUniqueInBatch
	// ruleSameBuild: a build ends when its index is dropped, even if the name is used again.
	ruleSameBuild
	// ruleFreshID: the ID of a dropped index is never used again.
	ruleFreshID
	// ruleOneWritePerRow: of the rows of a batch that have the same primary key, only one gets entries.
	ruleOneWritePerRow
	// ruleMissReadsSchema: a lookup reports an absent row only after it has read that the index is ready.
	ruleMissReadsSchema
	// ruleStoredOptional: the stored index, not the program's type, decides whether nil has an entry.
	ruleStoredOptional
	// ruleSampledNames: the JSON names of a program are recorded only if the stored rows have them.
	ruleSampledNames
	// ruleSearchEntry: a write searches the index for the entry of a row whose indexed fields do not decode.
	ruleSearchEntry
	// ruleSearchReadsCursor: such a write conflicts with a concurrent backfill.
	ruleSearchReadsCursor
	// ruleRowVersion: a program with a lower version than the table does not write.
	ruleRowVersion
	// ruleFieldsKept: a write keeps the stored fields that its row type lacks.
	ruleFieldsKept
	// ruleSameAfterMerge: unknown fields are kept only if the program then reads the row that it has written.
	ruleSameAfterMerge
	// ruleUniqueReady: a row gets new values in a declared unique index only if that is ready or pending.
	ruleUniqueReady
	// ruleRaisedFirst: a write that has read a lower version than its program requires raises the table first.
	ruleRaisedFirst
	// ruleRewriteReads: Rewrite reads the rows in the transaction that replaces them.
	ruleRewriteReads
)
