package clerk

import "github.com/viewline/viewline/internal/omit"

// The safety rules of scans and watches. Only the mutant build can disable them.
const (
	// ruleRescan: when slots have moved, a scan continues at all shards from its last result.
	ruleRescan omit.Rule = iota
	// ruleRewatch: when slots have moved, a watch continues at all shards from the last change that it has returned.
	ruleRewatch
)
