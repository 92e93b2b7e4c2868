package filestore

import "github.com/viewline/viewline/internal/base/omit"

// The rules that keep a checkpoint complete and intact. Tests disable each of them.
const (
	// RuleSyncContent: a file's content is synced before the file gets its name.
	RuleSyncContent omit.Rule = iota
	// RuleSyncNames: the names of a checkpoint's files are durable before its manifest is stored.
	RuleSyncNames
	// RuleSyncBeforeSweep: the manifest found at startup is durable before the files of older ones are removed.
	RuleSyncBeforeSweep
	// RuleHeld: a file is not removed while a checkpoint, a stream or a writer holds it.
	RuleHeld
	// RuleVerifyRead: a file that does not match its ID cannot be read to its end.
	RuleVerifyRead
	// RuleVerifyReceived: a received file is stored only if it matches its ID.
	RuleVerifyReceived
	// RuleKeepIntact: a file that is missing or known to be damaged is not kept for a new checkpoint.
	RuleKeepIntact
	// RuleScrub: each checkpoint verifies a part of the stored files, so that damage is repaired while the state is in memory.
	RuleScrub
	// RuleNoRelink: a file that was found damaged is not linked again.
	RuleNoRelink
	// RuleVerifyOnRequest: after a state machine has found damage, a start reads the linked files too.
	RuleVerifyOnRequest

	ruleCount
)
