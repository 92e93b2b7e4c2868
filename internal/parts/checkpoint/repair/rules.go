package repair

import "github.com/viewline/viewline/internal/base/omit"

// The rules of a repair. Mutation tests disable them (docs/internals/MUTATIONS.md).
const (
	// RuleReachesLog: a checkpoint replaces a damaged one only if no operation lies between it and the log.
	RuleReachesLog omit.Rule = iota
	// RuleCoversCheckpoint: an older checkpoint replaces a damaged one only if the log has the operations between them.
	RuleCoversCheckpoint
	// RuleLogMatches: a request names an entry of the log as committed only if the log has the checkpoint's last entry.
	RuleLogMatches

	ruleCount
)
