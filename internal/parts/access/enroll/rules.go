package enroll

import "github.com/viewline/viewline/internal/base/omit"

// The rules that restrict a join to the holders of a valid token. Tests disable each of them.
const (
	// RuleSessionBound: a proof is valid only in the TLS session for which it was computed.
	RuleSessionBound omit.Rule = iota
	// RuleDistinctLabels: the two sides compute different proofs, so a server cannot return the client's.
	RuleDistinctLabels
	// RuleClientProves: the server responds only to a client that has proved the key, not to one that knows only the id.
	RuleClientProves
	// RuleServerProves: the client sends its request only to a server that has proved the key.
	RuleServerProves
	// RuleNotRevoked: a revoked token admits no node.
	RuleNotRevoked
	// RuleNotExpired: an expired token admits no node.
	RuleNotExpired

	ruleCount
)
