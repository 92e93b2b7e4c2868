package grants

import "github.com/viewline/viewline/internal/base/omit"

// The rules that put a change of the users in force within ValidMillis.
const (
	// RuleAsked: the age of a cached user table counts from before the request, not from the response.
	RuleAsked omit.Rule = iota
	// RuleSilent: a node that has had no response for ValidMillis rejects requests instead of using its stale table.
	RuleSilent

	ruleCount
)
