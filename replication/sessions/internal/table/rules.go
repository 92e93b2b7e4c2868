package table

import "github.com/viewline/viewline/internal/base/omit"

// The rules that guarantee exactly-once execution and the bounds. Tests disable each of them.
const (
	// RuleOnce: a request that was executed is not executed again.
	RuleOnce omit.Rule = iota
	// RuleSameReply: a duplicate request gets the reply of its first execution.
	RuleSameReply
	// RuleBelowWindow: a request that the client has acknowledged is not executed, even if the table has forgotten
	// whether it was.
	RuleBelowWindow
	// RuleAboveWindow: a request number above the window is not executed.
	RuleAboveWindow
	// RuleDropped: a request never recreates a session that is not in the table.
	RuleDropped
	// RuleNonce: a session can be used only with the nonce with which it was registered.
	RuleNonce
	// RuleAcknowledged: an acknowledgement advances the window.
	RuleAcknowledged
	// RuleNeverBack: a stale acknowledgement never moves the window back.
	RuleNeverBack
	// RuleSessionsMax: the number of sessions stays within its limit.
	RuleSessionsMax
	// RuleLeastRecentlyUsed: the least recently used session is evicted first.
	RuleLeastRecentlyUsed
	// RuleSessionReplyBytes: the replies of one session stay within their size limit.
	RuleSessionReplyBytes
	// RuleReplyBytes: the replies of all sessions stay within their size limit.
	RuleReplyBytes
	// RuleInTurn: an acknowledgement takes effect at its own op-number, not when its batch is first read.
	RuleInTurn
	// RuleSettledFirst: a request is executed at its own op-number, and before a later operation is answered.
	RuleSettledFirst
	// RuleFrozen: a captured snapshot is immutable.
	RuleFrozen

	ruleCount
)
