package table

import "github.com/viewline/viewline/internal/omit"

// The safety rules that keep an index equal to its table. Only the mutant build can disable them.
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
	// ruleUniqueInBatch: a backfill also detects duplicates among the rows of one batch.
	ruleUniqueInBatch
	// ruleSameBuild: a build ends when its index is dropped, even if the name is used again.
	ruleSameBuild
	// ruleFreshID: the ID of a dropped index is never used again.
	ruleFreshID
)
