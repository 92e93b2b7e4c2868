package plan

import "github.com/viewline/viewline/internal/base/omit"

// The safety rules, for Options.Omit. Only the mutant build can disable them.
const (
	// RuleCreateOnce: a node never creates a replica twice, even if its directory is lost.
	RuleCreateOnce omit.Rule = iota
	// RuleDeleteOnlyRetired: a node deletes a replica only if its assignment is retired, not if it is merely missing.
	RuleDeleteOnlyRetired
	// RuleRetireSpentID: a replica is retired only if its group can no longer accept its id.
	RuleRetireSpentID
	// RuleRetireSettled: a replica is not retired while former members may still vote.
	RuleRetireSettled
	// RuleOrderNamesEpoch: an order to change the members applies only to the epoch for which it was planned.
	RuleOrderNamesEpoch
	// RuleOneReplicaPerNode: the members of a group are on different nodes.
	RuleOneReplicaPerNode
	// RuleShrinkToHealthy: a group shrinks only if all remaining members are healthy.
	RuleShrinkToHealthy
	// RuleRemovedForGood: a removed node is never accepted again.
	RuleRemovedForGood
	// RuleDisplaceSilent: a node takes an address only from a node that has fallen silent.
	RuleDisplaceSilent
	// RuleTimeoutGrows: each wrong suspicion lengthens the timeout of that node.
	RuleTimeoutGrows
	// RuleHeardIsAlive: a node that the primary of one of its groups hears is not dead.
	RuleHeardIsAlive
	// RuleHeldIsAlive: a held node is not dead.
	RuleHeldIsAlive
	// RulePauseIsNotSilence: time during which the coordinator itself did not run is not counted as silence.
	RulePauseIsNotSilence
	// RuleFreeMemory: a replica is assigned only to a node that has memory for it.
	RuleFreeMemory
	// RuleDrainHasTargets: a drain is refused unless enough other nodes can take the replicas.
	RuleDrainHasTargets
	// RuleTransferGains: a primary moves for load only if that lowers the larger load of the two nodes.
	RuleTransferGains
	// RuleFreeDisk: a replica is assigned only to a node that has disk space for it.
	RuleFreeDisk
	// RuleRetireReplaced: a former member is retired only when the members that may have replaced it are healthy.
	RuleRetireReplaced
	// RuleOwnProblemCounts: a member that reports a problem is not healthy, even if its primary hears it.
	RuleOwnProblemCounts
	// RuleFailedIsLost: a member that has stopped, or whose disk is full, is replaced like one on a dead node.
	RuleFailedIsLost
	// RuleLearnerStalls: a learner that does not become a member in time gives way to another.
	RuleLearnerStalls
	// RuleTargetHasCopies: slots move only to a shard that has as many replicas as the shards with slots.
	RuleTargetHasCopies
	// RuleLeftBehindIsRefused: a directory is refused once its node is registered at an address where it has not run.
	RuleLeftBehindIsRefused
	// RulePairIsHeld: the primaries of the dominant shard and of the coordinator do not move to balance the load.
	RulePairIsHeld
	// RulePairNeedsMostLoad: the coordinator's primary joins only a shard that has two thirds of the load.
	RulePairNeedsMostLoad
	// RuleChosenPrimaryStays: a primary that an operator has chosen moves only for a drain.
	RuleChosenPrimaryStays
	// RulePairWaits: primaries are joined only after the reason has lasted for a minute.
	RulePairWaits
	// RulePrimaryNeedsRoom: no primary moves to a node whose disk is nearly full.
	RulePrimaryNeedsRoom
	// RulePrimaryReadsFast: no primary moves to a node that reads slowly, unless its own does too.
	RulePrimaryReadsFast
	// RuleVacatedNodeStays: no primary moves to a node that an operator has left without any.
	RuleVacatedNodeStays
	// RuleGoalFitsRoom: moves are refused unless every node of their targets has room for all of them.
	RuleGoalFitsRoom
	// RulePartFitsRoom: a part has only as many slots as fit on every node of its target.
	RulePartFitsRoom
	// RuleBalanceLeavesMargin: a replica moves for balance only to a node that keeps the margin of its clients.
	RuleBalanceLeavesMargin
	ruleCount
)

// Options are used only by tests. Production passes the zero value.
type Options struct {
	// Omit disables rules in the mutant build.
	Omit omit.Set
}
