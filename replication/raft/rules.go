package raft

import "github.com/viewline/viewline/internal/omit"

// The rules that keep the newest snapshot complete after a crash. Tests disable each of them.
const (
	// RuleSyncSnapshot: a snapshot's name is durable before the previous snapshot, its files or the log are removed.
	RuleSyncSnapshot omit.Rule = iota
	// RuleKeepUncertain: the files of a snapshot that may be durable are not removed, even if its commit failed.
	RuleKeepUncertain

	ruleCount
)
