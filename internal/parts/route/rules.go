package route

import "github.com/viewline/viewline/internal/base/omit"

// The special cases of the Router. Each has a test that shows the harm without it.
const (
	// Which requests for a key are held back; see group.pick.

	// RuleLanes: a read without a priority is not held behind reads that wait for a turn.
	RuleLanes omit.Rule = iota
	// RuleLaneWithoutPriorityIsLimited: reads without a priority are held behind each other, although none is older.
	RuleLaneWithoutPriorityIsLimited
	// RuleCommitsHaveOwnLanes: a commit is not held behind reads, which may be waiting for it.
	RuleCommitsHaveOwnLanes
	// RuleFlowingLaneIsNotLimited: commits that share a key may use all slots while they do not wait at the shard.
	RuleFlowingLaneIsNotLimited
	// RuleWaitPrevails: a lane in which only some commits wait does not count as flowing.
	RuleWaitPrevails

	// Timestamps from the Router's own node; see LocalNode.

	// RuleLocalFirst: a node that has the coordinator's primary gets its timestamps without the network.
	RuleLocalFirst
	// RuleLocalOnlyIfPrimary: any other node does not ask itself first.
	RuleLocalOnlyIfPrimary
	// RuleOverdueLocalUsesNetwork: a request that the local node leaves unanswered takes the usual path.
	RuleOverdueLocalUsesNetwork
	// RuleRefusedLocalUsesNetwork: a request that the local node rejects takes the usual path at once.
	RuleRefusedLocalUsesNetwork
	// RuleSkipHungLocal: new requests do not wait for a local node whose response is overdue.
	RuleSkipHungLocal
	// RulePollLocal: a request that is overdue at another node also goes to the local one, which may know a successor.
	RulePollLocal
	// RuleOverdueAllowsRoundTrips: a request is not overdue within the usual time of a distant coordinator.
	RuleOverdueAllowsRoundTrips
	// RuleOnePollAtATime: a local node that hangs is not polled again, because each poll takes a goroutine.
	RuleOnePollAtATime
	// RulePollOnlyForOtherNodes: the local node is not polled for a request that it already has from the network.
	RulePollOnlyForOtherNodes
	// RuleLocalReplacesPrimary: a local node that has issued timestamps replaces the known primary.
	RuleLocalReplacesPrimary
	// RuleLocalRedirects: a request follows the local node's redirect to a later view.
	RuleLocalRedirects
	// RuleLocalRedirectIsNewer: any other redirect of the local node does not interrupt a request.
	RuleLocalRedirectIsNewer

	// When the subscription to the map moves; see subscription.endIfSilent.

	// RuleSilenceEndsSubscription: the subscription leaves a node that has ignored a request, before it stalls.
	RuleSilenceEndsSubscription
	// RuleOtherSilenceKeepsSubscription: the silence of another node does not end it.
	RuleOtherSilenceKeepsSubscription
	// RuleUpdateKeepsSubscription: it stays if it has delivered an update since that request was sent.
	RuleUpdateKeepsSubscription
)
