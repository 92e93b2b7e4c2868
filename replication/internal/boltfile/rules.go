package boltfile

import "github.com/viewline/viewline/internal/base/omit"

// The rules that keep a database durable. Mutation tests disable them (docs/internals/MUTATIONS.md).
const (
	// RuleRewriteMeta: the last transaction is written again before it is relied on, because its fsync may have failed.
	RuleRewriteMeta omit.Rule = iota
)
