package storage

import "github.com/viewline/viewline/internal/base/omit"

// The rules for removing the files of checkpoints. Mutation tests disable them (docs/internals/MUTATIONS.md).
const (
	// RuleSyncBeforeRemoval: a new checkpoint's name is durable before the previous checkpoint and its files are removed.
	RuleSyncBeforeRemoval omit.Rule = iota
	// RuleKeepBoth: if it is unknown whether a new checkpoint has replaced the previous one, the files of both stay.
	RuleKeepBoth
	// RuleLoadBeforeSweep: unused files are removed only after the newest checkpoint's manifest has been read.
	RuleLoadBeforeSweep
)
