package state

import "github.com/viewline/viewline/internal/base/omit"

// The safety rules, for Options.Omit. Only the mutant build can disable them.
const (
	// RuleFirstLayout: the first layout wins; later ones have no effect.
	RuleFirstLayout omit.Rule = iota
	// RuleMarkRises: the high-water mark never falls, in whatever order the operations arrive.
	RuleMarkRises
	// RuleBelowMark: no timestamp above the replicated high-water mark is issued.
	RuleBelowMark
	// RuleOwnMark: an oracle uses only high-water marks that it proposed in its own term.
	RuleOwnMark
	// RuleAboveInherited: a new primary starts above the inherited high-water mark, even if its clock is behind.
	RuleAboveInherited
	// RuleIncreasing: every timestamp is larger than the last one, regardless of the clock.
	RuleIncreasing
	// RuleOwnTerm: only the primary's oracle issues timestamps.
	RuleOwnTerm
	// RuleCount: a request is for 1 to 65,536 timestamps.
	RuleCount
	// RuleRange: timestamps stop at the largest possible value instead of wrapping around.
	RuleRange
	// RuleLaterEpoch: the members in the map are replaced only by those of a later epoch.
	RuleLaterEpoch
	// RuleChangeRaisesVersion: a change of members increases the map's version, so that clients with the old map notice
	// it.
	RuleChangeRaisesVersion
	// RuleReporterIsMember: a report about a group is accepted only from a member of it that can be primary.
	RuleReporterIsMember
	// RuleCurrentEpoch: the primary of a past epoch is not announced.
	RuleCurrentEpoch
	// RuleUsersSeen: a change of the users takes effect only if it is based on their current version.
	RuleUsersSeen
	// RuleAssignedInThisTerm: a transaction that may have got a shard-assigned timestamp in an earlier term gets no
	// second one.
	RuleAssignedInThisTerm
	// RuleAssignedRecently: a transaction whose shard-assigned timestamp may have left the cache gets no second one.
	RuleAssignedRecently
	// RuleFirstDecision: a move keeps its first decision.
	RuleFirstDecision
	// RuleRangesKeepOwners: splitting and merging ranges gives no key to another shard.
	RuleRangesKeepOwners

	// RuleRosterSeen: a change of the roster takes effect only if it is based on its current version.
	RuleRosterSeen
	// RuleShardIDIsNew: the id of a shard is never used again.
	RuleShardIDIsNew
	// RuleUnissuedAtMark: the timestamps that a primary has left unissued are used only if the high-water mark has not
	// risen since.
	RuleUnissuedAtMark
	ruleCount
)
