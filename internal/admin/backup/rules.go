package backup

import "github.com/viewline/viewline/internal/base/omit"

// The rules that keep a backup within one history of the cluster. A test disables each to show that it is necessary.
const (
	// RuleVerifyBase: an incremental backup builds only on a backup whose history the cluster still has.
	RuleVerifyBase omit.Rule = iota
	// RuleVerifyAtEnd: a backup fails if the cluster has lost what it has read.
	RuleVerifyAtEnd
	// RuleWatchAgain: changes that were fetched before a new term began are fetched again.
	RuleWatchAgain
)
