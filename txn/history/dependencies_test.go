package history

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// readAhead adds a read of the value that the key has if all its undecided writers commit.
func (b *txnBuilder) readAhead(oid string) *txnBuilder {
	return b.readValue(oid, b.shard.primary.ReadUndecided(oid), b.shard.primary.ProposedOp())
}

// link returns a transaction of two shards that reads x ahead and overwrites it.
func (s *shard) link(number int) *txnBuilder {
	return s.txn(number, txn.Timestamp(10*number), 1, 2).readAhead("x").put("x", fmt.Sprint(number))
}

// chain prepares transactions 1 to length, each of which depends on the one before.
func (s *shard) chain(length int) (links []*txnBuilder) {
	for number := 1; number <= length; number++ {
		links = append(links, s.link(number))
		s.applyAdmitted(s.mustAdmit(links[number-1]))
	}
	return links
}

func (s *shard) vote(b *txnBuilder) string { return describe(s.primary.AwaitVote(b.Attempt)) }

// timeOut applies the operations that abort the dependents of a transaction.
func (s *shard) timeOut(head *txnBuilder) {
	for _, o := range s.primary.AbortDependents(head.Attempt) {
		s.apply(o)
	}
}

const (
	noVote   = "unknown: conflict with prepared"
	askAgain = "refused: conflict with prepared"
	cascaded = "aborted: stale read"
	timedOut = "aborted: conflict with prepared"
)

func dependencyRules() []ruleTest {
	return []ruleTest{{
		rule: "history.RuleDependOnAllWriters", name: "the older of two appends aborts",
		run: func(s *shard) string {
			older, newer := s.txn(1, 10, 1, 2).atomicOp(txn.Append, "x", "a"), s.txn(2, 20, 1, 2).atomicOp(txn.Append, "x", "b")
			s.applyAdmitted(s.mustAdmit(older))
			s.applyAdmitted(s.mustAdmit(newer))
			reader := s.link(3)
			s.applyAdmitted(s.mustAdmit(reader))
			s.commitTxn(newer)
			s.abortTxn(older)
			return s.vote(reader)
		},
		with: cascaded, without: "prepared",
	}, {
		rule: "history.RuleDuplicateDependencies", name: "only the duplicate of a dependent is logged",
		run: func(s *shard) string {
			s.chain(1)
			reader := s.link(2)
			s.mustAdmit(reader)
			duplicate := s.mustAdmit(reader)
			s.primary.RemoveInFlight(s.Term(), reader.Attempt)
			return describe(s.applyAdmitted(duplicate))
		},
		with: noVote, without: "prepared",
	}, {
		rule: "history.RuleDependencyExists", name: "the entry of a dependency is lost",
		run: func(s *shard) string {
			writer := s.link(1)
			s.mustAdmit(writer)
			reader := s.mustAdmit(s.link(2))
			s.primary.RemoveInFlight(s.Term(), writer.Attempt)
			return describe(s.applyAdmitted(reader))
		},
		with: cascaded, without: "prepared",
	}, {
		rule: "history.RuleDependencyExists", name: "an attempt depends on a dependent of the attempt that it replaces",
		run: func(s *shard) string {
			first := s.chain(1)[0]
			s.applyAdmitted(s.mustAdmit(s.txn(2, 20, 1, 2).readAhead("x").del("x")))
			return describe(s.applyAdmitted(s.mustAdmit(first.nextAttempt(30))))
		},
		with: cascaded, without: "prepared",
	}, {
		rule: "history.RuleVoteWaits", name: "a duplicate and fences of a dependent",
		run: func(s *shard) string {
			reader := s.chain(2)[1]
			outcome := s.apply(Fence{Attempt: reader.Attempt, EveryLater: true}).Verdict
			return describe(first(s.admit(reader))) + ", " + describe(s.fence(reader)) + ", " + describe(outcome)
		},
		with: noVote + ", " + askAgain + ", " + askAgain, without: "prepared, prepared, prepared",
	}, {
		rule: "history.RuleFenceWaits", name: "a fence after an early vote and a failover",
		run: func(s *shard) string {
			links := s.chain(2)
			s.primary.AddPendingCommit(links[0].Attempt)
			vote := s.vote(links[1])
			return vote + ", " + describe(s.inNextTerm(30).fence(links[1]))
		},
		with: "prepared, " + askAgain, without: "prepared, aborted: fenced",
	}}
}

func cascadeRules() []ruleTest {
	return []ruleTest{{
		rule: "history.RuleCascade", name: "the head of a chain aborts",
		run: func(s *shard) string {
			links := s.chain(3)
			s.abortTxn(links[0])
			return s.vote(links[1]) + ", " + s.vote(links[2])
		},
		with: cascaded + ", " + cascaded, without: "prepared, " + noVote,
	}, {
		rule: "history.RuleIgnoreOnlyDoomed", name: "an unrelated writer follows an aborting chain",
		run: func(s *shard) string {
			links := s.chain(2)
			s.mustAdmit(s.link(3))
			missed := s.txn(5, 50).readAhead("y")
			s.mustAdmit(s.txn(4, 40, 1, 2).put("y", "4"))
			s.primary.AddPendingAbort(links[0].Attempt)
			s.mustAdmit(s.txn(6, 60).readAhead("x"))
			_, admitted := s.admit(missed)
			return fmt.Sprintf("x is %s, a reader without y is admitted: %t", text(s.primary.ReadUndecided("x")), admitted)
		},
		with: "x is -, a reader without y is admitted: false", without: "x is -, a reader without y is admitted: true",
	}, {
		rule: "history.RuleCascade", name: "the head of a chain is replaced by its next attempt",
		run: func(s *shard) string {
			writer := s.txn(1, 10, 1, 2).put("x", "1")
			s.applyAdmitted(s.mustAdmit(writer))
			reader := s.link(2)
			s.applyAdmitted(s.mustAdmit(reader))
			s.applyAdmitted(s.mustAdmit(writer.nextAttempt(30)))
			return s.vote(reader)
		},
		with: cascaded, without: "prepared",
	}}
}

func dependencyTimeoutRules() []ruleTest {
	// The primary votes because of a CommitTxn that is then lost.
	afterVote := func(lose func(s *shard, head txn.Attempt)) func(s *shard) string {
		return func(s *shard) string {
			links := s.chain(2)
			s.primary.AddPendingCommit(links[0].Attempt)
			vote := s.vote(links[1])
			lose(s, links[0].Attempt)
			s.timeOut(links[0])
			return vote + ", " + describe(s.fence(links[1]))
		}
	}
	// The dependent votes while its abort is in flight.
	duringAbort := func(decide func(s *shard, head *txnBuilder)) func(s *shard) string {
		return func(s *shard) string {
			links := s.chain(2)
			abort := s.primary.AbortDependents(links[0].Attempt)[0]
			decide(s, links[0])
			vote := s.vote(links[1])
			s.apply(abort)
			return fmt.Sprintf("%s, on the line: %t", vote, s.IsPrepared(links[1].Attempt))
		}
	}
	return []ruleTest{{
		rule: "history.RuleVoteOrAbort", name: "a timeout after an early vote",
		run:  afterVote(func(s *shard, head txn.Attempt) { s.primary.RemovePendingCommit(head) }),
		with: "prepared, " + askAgain, without: "prepared, " + timedOut,
	}, {
		rule: "history.RuleVoteOrAbort", name: "a timeout after an earlier primary has voted",
		run:  afterVote(func(s *shard, _ txn.Attempt) { s.inNextTerm(30) }),
		with: "prepared, " + askAgain, without: "prepared, " + timedOut,
	}, {
		rule: "history.RuleVoteOrAbort", name: "an early vote after a timeout",
		run:  duringAbort(func(s *shard, head *txnBuilder) { s.primary.AddPendingCommit(head.Attempt) }),
		with: noVote + ", on the line: false", without: "prepared, on the line: false",
	}, {
		rule: "history.RuleAbortOnlyWaiting", name: "the dependency commits before the timeout is applied",
		run:  duringAbort(func(s *shard, head *txnBuilder) { s.commitTxn(head) }),
		with: "prepared, on the line: true", without: "prepared, on the line: false",
	}, {
		rule: "history.RuleAbortOnlyWaiting", name: "the next primary votes before the timeout is applied",
		run:  duringAbort(func(s *shard, head *txnBuilder) { s.inNextTerm(30).primary.AddPendingCommit(head.Attempt) }),
		with: "prepared, on the line: true", without: "prepared, on the line: false",
	}}
}

func TestVotesFollowTheChain(t *testing.T) {
	s := newShard(t)
	links := s.chain(4)
	taken := func() (votes []string) {
		for _, vote := range s.primary.TakeVotes() {
			votes = append(votes, fmt.Sprintf("%d %s", vote.Attempt.TS, describe(vote)))
		}
		return votes
	}
	for _, link := range links[1:] {
		require.Equal(t, noVote, s.vote(link))
	}
	require.Equal(t, []txn.Attempt{links[0].Attempt}, s.primary.ChainHeads())

	s.primary.AddPendingCommit(links[0].Attempt)
	require.Equal(t, []string{"20 prepared"}, taken())
	require.Equal(t, []txn.Attempt{links[1].Attempt}, s.primary.ChainHeads())
	s.commitTxn(links[0])
	require.Empty(t, taken(), "a vote is returned once")

	result := s.apply(AbortTxn{links[1].Attempt})
	require.Equal(t, []txn.Attempt{links[2].Attempt, links[3].Attempt}, result.Cascaded)
	require.Equal(t, []string{"30 " + cascaded, "40 " + cascaded}, taken())
	require.Empty(t, s.dependents)
	require.Equal(t, Counters{Versions: 1, Decisions: 4, Unended: 1}, s.Counters())
}

// The CommitTxn of a dependency may be lost after it has released the vote of its dependent.
func TestDependentCommitsFirst(t *testing.T) {
	s := newShard(t)
	links := s.chain(2)
	s.advance(30, 30, 30)
	require.Equal(t, "committed", describe(s.commitTxn(links[1])))
	require.EqualValues(t, 9, s.Resolved())
	s.commitTxn(links[0])
	require.Equal(t, "1 2", s.valueAt("x", 15)+" "+s.value("x"))
	check(t, s.State)
}

func TestCheckpointKeepsDependencies(t *testing.T) {
	s := newShard(t)
	links := s.chain(3)
	restored := restore(t, s.State)
	require.Equal(t, s.Hash(), restored.Hash())
	require.Equal(t, askAgain, describe(restored.Apply(s.Applied()+1, Fence{Attempt: links[2].Attempt}).Verdict))
	require.Len(t, restored.Apply(s.Applied()+2, AbortTxn{links[0].Attempt}).Cascaded, 2)

	blind := newShard(t)
	for _, link := range links {
		link.Reads = nil
		blind.applyAdmitted(blind.mustAdmit(link))
	}
	require.NotEqual(t, s.Hash(), blind.Hash())
}

func TestCommitThatCannotHaveDependenciesIsRejected(t *testing.T) {
	for name, next := range map[string]func(s *shard) *txnBuilder{
		"one participant": func(s *shard) *txnBuilder {
			s.chain(1)
			return s.txn(2, 20).readAhead("x")
		},
		"long chain": func(s *shard) *txnBuilder { return s.link(len(s.chain(ancestorsMax+1)) + 1) },
		"old head": func(s *shard) *txnBuilder {
			s.chain(1)
			s.applyAdmitted(s.mustAdmit(s.txn(2, txn.TimestampAt(ancestorMillisMax), 1, 2).readAhead("x").put("x", "2")))
			return s.txn(3, txn.TimestampAt(ancestorMillisMax+1), 1, 2).readAhead("x")
		},
		"many dependents": func(s *shard) *txnBuilder {
			s.chain(1)
			for i := range dependentsMax {
				s.mustAdmit(s.txn(2+i, txn.Timestamp(20+i), 1, 2).readAhead("x"))
			}
			return s.txn(5000, 5000, 1, 2).readAhead("x")
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := next(newShard(t))
			verdict, _ := b.shard.admit(b)
			require.Equal(t, "refused: conflict with prepared", describe(verdict))
			require.Equal(t, []string{"x"}, verdict.OIDs)
		})
	}
}

func TestMalformedDependencies(t *testing.T) {
	s := newShard(t)
	links := s.chain(2)
	a, b := links[0].Attempt, links[1].Attempt
	for name, dependencies := range map[string][]txn.Attempt{
		"descending": {b, a}, "repeated": {a, a}, "empty": {{}}, "later": {s.link(4).Attempt}, "its own": {{ID: idOf(3), Number: 1, TS: 5}},
	} {
		entry := PrepareTxn{Lead: s.Term(), Decided: true, Txn: withDependencies(withoutReads(s.link(3).Transaction), dependencies)}
		require.Equal(t, txn.Invariant, s.apply(entry).Verdict.Reason, name)
	}
	verdict, _ := s.primary.Admit(withDependencies(s.link(3).Transaction, []txn.Attempt{b}), false)
	require.Equal(t, txn.Invariant, verdict.Reason, "only the primary sets dependencies")
}

// A clerk sends its next request right after an AbortTxn, before that is applied.
func TestNoKindOfReadConflictsWithAnAbortingWriter(t *testing.T) {
	for name, read := range map[string]func(*txnBuilder) *txnBuilder{
		"get":         func(b *txnBuilder) *txnBuilder { return b.readProposed("x") },
		"scan":        func(b *txnBuilder) *txnBuilder { return b.scan(txn.Prefix("x")) },
		"condition":   func(b *txnBuilder) *txnBuilder { return b.condition("x", "1") },
		"bounded add": func(b *txnBuilder) *txnBuilder { return b.bounded(1) },
	} {
		s := newShard(t)
		s.applyAdmitted(s.mustAdmit(s.txn(1, 10).put("x", "1")))
		writer := s.txn(2, 20, 1, 2).put("x", "text")
		s.applyAdmitted(s.mustAdmit(writer))
		verdict, _ := s.admit(read(s.txn(3, 30)))
		require.Equal(t, txn.ConflictWithPrepared, verdict.Reason, name)

		s.primary.AddPendingAbort(writer.Attempt)
		_, awaited := s.primary.ScanNewest(Scan{})
		require.Empty(t, awaited)
		verdict, admitted := s.admit(read(s.txn(4, 40)))
		require.True(t, admitted, "%s: %s", name, describe(verdict))
	}
}
