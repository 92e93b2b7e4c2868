package pebblerows

import "github.com/viewline/viewline/internal/base/omit"

// The rules that keep a store's reads correct. Tests disable each of them.
const (
	// RuleInvalidate: a batch removes its keys from the row cache.
	RuleInvalidate omit.Rule = iota
	// RuleLateFill: a read that overlaps the ingestion of a batch does not fill the row cache.
	RuleLateFill
	// RuleAdjacent: a range delete covers no stored key that its batch keeps.
	RuleAdjacent
	// RuleDamage: a failed read makes the store unusable, so that damage never reads as an absent key.
	RuleDamage
	// RuleSweep: a start removes the working directories of earlier runs.
	RuleSweep
	// RuleVerifyByClock: a damaged table is reported even if nothing reads it.
	RuleVerifyByClock

	ruleCount
)
