package rpc

import "github.com/viewline/viewline/internal/base/omit"

const (
	// ruleLocalChecksHost: a replica that refuses the requests of streams also refuses those of its own node, which could
	// otherwise hang with its disk. This rule protects progress: the coordinator itself checks that it is the primary.
	ruleLocalChecksHost omit.Rule = iota
)
