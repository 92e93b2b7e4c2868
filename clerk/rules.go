package clerk

import "github.com/viewline/viewline/internal/omit"

// The safety rules of the clerk. Only the mutant build can disable them.
const (
	// ruleRescan: when slots have moved, a scan continues at all shards from its last result.
	ruleRescan omit.Rule = iota
	// ruleRewatch: when slots have moved, a watch continues at all shards from the last change that it has returned.
	ruleRewatch
	// ruleTolerantReadsOnly: a commit refreshes a read only if every read of that key has tolerated renewals.
	ruleTolerantReadsOnly
	// ruleRenewalsOnly: a commit refreshes its reads only if nothing but renewals has changed their values.
	ruleRenewalsOnly
)
