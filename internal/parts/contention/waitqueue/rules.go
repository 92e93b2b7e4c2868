package waitqueue

import "github.com/viewline/viewline/internal/base/omit"

// The exceptions to the order of age, and their limits. Each has a scenario in turn_test.go, which fails without it.
const (
	// RuleCommitIgnoresUnused: a commit does not wait for a transaction that has not read the key yet.
	RuleCommitIgnoresUnused omit.Rule = iota
	// RuleOptimisticBlocksNobody: writers do not wait for the keys that an optimistic run only reads.
	RuleOptimisticBlocksNobody
	// RuleIntentAwaitsReaders: a write intent does wait for optimistic readers.
	RuleIntentAwaitsReaders
	// RuleLastWaitPasses: a read passes the transactions that wait for other keys.
	RuleLastWaitPasses
	// RuleOnlyLastWaitPasses: it does not if it may wait at another shard, where it would keep the key idle.
	RuleOnlyLastWaitPasses
	// RuleSameKeyKeepsOrder: it does not pass those that wait for the same key.
	RuleSameKeyKeepsOrder
	// RuleNextIsNotPassed: it does not pass a transaction that waits only for keys in use, which could otherwise starve.
	RuleNextIsNotPassed
	// RuleFewArePassed: a read passes only a few transactions, so that a handover costs the same in a long queue.
	RuleFewArePassed
	// RuleAwaitYoungerWriter: a read waits for a younger writer that uses the key, instead of wasting that one's run.
	RuleAwaitYoungerWriter
	// RuleBlockedIsNotAwaited: it does not if the writer is blocked, because that could be a deadlock.
	RuleBlockedIsNotAwaited
	// RuleFewYoungerTurns: a run waits for only a few younger writers, because a reader does not block their successors.
	RuleFewYoungerTurns
	// RuleSnapshotPassesBlocked: a snapshot does not wait for an overtaken writer that is blocked, because the snapshot may
	// belong to the blocker's run.
	RuleSnapshotPassesBlocked
	// RuleDoomedCommitDoesNotWait: a commit does not wait for a writer of its reads, and keeps its time for a retry.
	RuleDoomedCommitDoesNotWait
	// RuleUrgentDoesNotWait: the renewal of a lease waits for no younger writer.
	RuleUrgentDoesNotWait
	// RuleOptimisticReadPasses: an optimistic reader passes writers that are waiting themselves.
	RuleOptimisticReadPasses
	// RuleRetriesAreDoubted: retries share a turn if earlier ones have not repeated their write.
	RuleRetriesAreDoubted
	// RuleDoubtAdmitsFew: one wrong guess does not start all the writers of a long queue.
	RuleDoubtAdmitsFew
)
