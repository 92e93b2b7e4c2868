package raft

import "github.com/viewline/viewline/internal/base/omit"

// The rules of the log. Their numbers leave room for the other groups.
const (
	// RuleExactPrefix: entries that were removed from the start of a wal stay removed, although their segment remains.
	// They may conflict with a snapshot.
	RuleExactPrefix omit.Rule = 64 + iota
	// RuleFollowerSyncs: a follower acknowledges entries only when they are durable.
	RuleFollowerSyncs
	// RuleLeaderSyncs: a leader counts an acknowledgement only when its own copy of the entries is durable.
	RuleLeaderSyncs
	// RuleSoleVoterSyncs: the only voter of a group makes entries durable before it counts them.
	RuleSoleVoterSyncs
	// RuleConfigurationSyncs: a configuration, and the log before it, is durable before it takes effect.
	RuleConfigurationSyncs
	// RuleWriteBeforeRemoval: queued entries are written before the log is truncated, so that none reappears.
	RuleWriteBeforeRemoval
)

// The rules of a repair. Tests disable each of them.
const (
	// ruleSnapshotTerm: a replica starts in no earlier term than that of its snapshot, which a repair may have fetched.
	ruleSnapshotTerm omit.Rule = 128 + iota
	// ruleLearnMatching: a request for a repair commits a log only up to an entry that has the same index and term.
	ruleLearnMatching
)

// The rules that keep the newest snapshot complete after a crash. Tests disable each of them.
const (
	// RuleSyncSnapshot: a snapshot's name is durable before the previous snapshot, its files or the log are removed.
	RuleSyncSnapshot omit.Rule = iota
	// RuleKeepUncertain: the files of a snapshot that may be durable are not removed, even if its commit failed.
	RuleKeepUncertain

	ruleCount
)

// The rules that keep reads under a lease linearizable.
const (
	// RuleLeaseVote: a replica does not vote, even for itself, while a lease that it granted is valid.
	RuleLeaseVote omit.Rule = ruleCount + iota
	// RuleLeaseAfterStart: a restarted replica withholds votes until any lease that it may have granted has expired.
	RuleLeaseAfterStart
	// RuleLeaseLongest: a follower limits a lease to the time that it would wait after a restart.
	RuleLeaseLongest
	// RuleLeaseCurrentLeader: a follower grants a lease only to the leader of its current term.
	RuleLeaseCurrentLeader
	// RuleLeaseAfterVote: a response that a vote in a later term has overtaken grants no lease.
	RuleLeaseAfterVote
	// RuleLeaseReleased: a leader that has asked a successor to start an election holds no lease in that term.
	RuleLeaseReleased
	// RuleLeaseReleasedTerm: a handover does not release the grants of later terms.
	RuleLeaseReleasedTerm
	// RuleLeaseFromSending: a lease starts when the leader sent the heartbeat that requested it.
	RuleLeaseFromSending
	// RuleLeaseMargin: the leader shortens a granted lease by a margin for clock drift.
	RuleLeaseMargin
	// RuleLeaseTerm: grants count only in their own term.
	RuleLeaseTerm
	// RuleLeaseDropped: a leader's lease ends when it votes in a later term.
	RuleLeaseDropped
	// RuleLeaseVoters: only the grants of voters in the latest configuration count.
	RuleLeaseVoters
	// RuleLeaseQuorum: a lease needs a majority, including the leader.
	RuleLeaseQuorum
	// RuleLeaseClock: a lease is checked against a clock reading taken after the read arrived.
	RuleLeaseClock
)
