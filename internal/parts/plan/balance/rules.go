package balance

import "github.com/viewline/viewline/internal/base/omit"

// The heuristics, for Problem.Omit and Tuning.Omit. Only the mutant build can disable them.
const (
	// RuleTolerance: nothing moves while all shards are near the mean.
	RuleTolerance omit.Rule = iota
	// RuleSmallClusterCountsSlots: hash slots are balanced by their number while there are few data.
	RuleSmallClusterCountsSlots
	// RuleStopAtTheMean: a shard gives away only its excess, if that is a gain.
	RuleStopAtTheMean
	// RuleLargePieceMoves: a piece of over half the gap moves if no smaller one gains.
	RuleLargePieceMoves
	// RuleSmallShardsShare: shards below the mean give bytes too, because a large tag can keep all others there.
	RuleSmallShardsShare
	// RulePinsStay: slots with pinned keys stay.
	RulePinsStay
	// RuleRangesAreLarge: a new range is a tenth of a shard if the gap allows it.
	RuleRangesAreLarge
	// RuleFewSplits: an interval prefers to end where a range does.
	RuleFewSplits
	// RulePartsGrowAtTheLimit: an interval moves as fewer ranges if the plan has no room for more.
	RulePartsGrowAtTheLimit
	// RuleQuietLoadIsNoise: a light load moves nothing.
	RuleQuietLoadIsNoise
	// RuleLoadLeavesRoom: load does not make a shard much larger than the mean.
	RuleLoadLeavesRoom
	// RuleLoadMustStay: a split must divide requests that came after those from which it was chosen.
	RuleLoadMustStay
	// RuleHotKeyMovesAlone: a hot key gets a narrow range.
	RuleHotKeyMovesAlone
	// RuleHotSlotsFirst: load moves with the busiest slots.
	RuleHotSlotsFirst
	// RuleFewBytes: load moves with the interval that has the fewest bytes.
	RuleFewBytes
	// RuleSlotsAloneStartNothing: unequal numbers of slots are no cause for Auto, unless a shard has none.
	RuleSlotsAloneStartNothing
	// RuleAwaitCalm: Auto waits until the nodes and replicas have stopped changing.
	RuleAwaitCalm
	// RuleAwaitDrain: after a node has joined, Auto leaves time to drain one that it replaces.
	RuleAwaitDrain
	// RuleEmptyNodesDoNotWait: a shard that fits on empty nodes needs no new sizes, and full disks may wait for it.
	RuleEmptyNodesDoNotWait
	// RuleWaitAfterMove: Auto waits for new sizes after a move.
	RuleWaitAfterMove
	// RuleRestAfterNothing: Auto does not repeat a measurement soon that has found nothing to move.
	RuleRestAfterNothing
	// RuleNewShardsEndRest: Auto does not rest after it has added shards that had nothing to take yet.
	RuleNewShardsEndRest
	// RuleYieldToOperator: an operator's change pauses Auto.
	RuleYieldToOperator
	// RuleEmptyNodesFirst: while disks are short, Auto adds only shards that fit on empty nodes.
	RuleEmptyNodesFirst
	// RuleEvenNodesKeepTheirShards: while disks are short, Auto adds no shards if all nodes have equally many.
	RuleEvenNodesKeepTheirShards
	// RuleJoinSmallRanges: at the limit of ranges, Auto moves small ones to the shard of their neighbor.
	RuleJoinSmallRanges
	// RuleMergeRanges: Auto joins the adjacent ranges of a shard.
	RuleMergeRanges
)
