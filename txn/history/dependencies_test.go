package history

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// readAhead adds a read of the value that the key has if all its undecided writers commit.
func (b *txnBuilder) readAhead(oid string) *txnBuilder {
	p := b.shard.primary
	value := p.ReadUndecided(oid)
	b.readAs(oid, value.Version, p.ProposedOp())
	for i := range b.Reads {
		if b.Reads[i].OID == oid {
			b.Reads[i].Print, b.Reads[i].Printed = value.Print, true
		}
	}
	return b
}

// link returns a transaction of two shards that reads x ahead and overwrites it.
func (f *shard) link(number int) *txnBuilder {
	return f.txn(number, txn.Timestamp(10*number), 1, 2).readAhead("x").put("x", fmt.Sprint(number))
}

// chain prepares transactions 1 to length in the newest format, each of which depends on the one before.
func (f *shard) chain(length int) (links []*txnBuilder) {
	f.upgraded(2)
	for number := 1; number <= length; number++ {
		links = append(links, f.link(number))
		f.applyAdmitted(f.mustAdmit(links[number-1]))
	}
	return links
}

func (f *shard) vote(b *txnBuilder) string { return describe(f.primary.AwaitVote(b.Attempt)) }

// timeOut applies the operations that abort the dependents of a transaction.
func (f *shard) timeOut(head *txnBuilder) {
	for _, o := range f.primary.AbortDependents(head.Attempt) {
		f.apply(o)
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
		rule: RuleDependOnAllWriters, name: "the older of two appends aborts",
		run: func(f *shard) string {
			f.upgraded(2)
			older, newer := f.txn(1, 10, 1, 2).atomicOp(txn.Append, "x", "a"), f.txn(2, 20, 1, 2).atomicOp(txn.Append, "x", "b")
			f.applyAdmitted(f.mustAdmit(older))
			f.applyAdmitted(f.mustAdmit(newer))
			reader := f.link(3)
			f.applyAdmitted(f.mustAdmit(reader))
			f.commitTxn(newer)
			f.abortTxn(older)
			return f.vote(reader)
		},
		with: cascaded, without: "prepared",
	}, {
		rule: RuleDuplicateDependencies, name: "only the duplicate of a dependent is logged",
		run: func(f *shard) string {
			f.chain(1)
			reader := f.link(2)
			f.mustAdmit(reader)
			duplicate := f.mustAdmit(reader)
			f.primary.RemoveInFlight(f.Term(), reader.Attempt)
			return describe(f.applyAdmitted(duplicate))
		},
		with: noVote, without: "prepared",
	}, {
		rule: RuleDependencyExists, name: "the entry of a dependency is lost",
		run: func(f *shard) string {
			writer := f.upgraded(2).link(1)
			f.mustAdmit(writer)
			reader := f.mustAdmit(f.link(2))
			f.primary.RemoveInFlight(f.Term(), writer.Attempt)
			return describe(f.applyAdmitted(reader))
		},
		with: cascaded, without: "prepared",
	}, {
		rule: RuleDependencyExists, name: "an attempt depends on a dependent of the attempt that it replaces",
		run: func(f *shard) string {
			first := f.chain(1)[0]
			f.applyAdmitted(f.mustAdmit(f.txn(2, 20, 1, 2).readAhead("x").del("x")))
			return describe(f.applyAdmitted(f.mustAdmit(first.nextAttempt(30))))
		},
		with: cascaded, without: "prepared",
	}, {
		rule: RuleVoteWaits, name: "a duplicate and fences of a dependent",
		run: func(f *shard) string {
			reader := f.chain(2)[1]
			outcome := f.apply(Fence{Attempt: reader.Attempt, EveryLater: true}).Verdict
			return describe(first(f.admit(reader))) + ", " + describe(f.fence(reader)) + ", " + describe(outcome)
		},
		with: noVote + ", " + askAgain + ", " + askAgain, without: "prepared, prepared, prepared",
	}, {
		rule: RuleFenceWaits, name: "a fence after an early vote and a failover",
		run: func(f *shard) string {
			links := f.chain(2)
			f.primary.AddPendingCommit(links[0].Attempt)
			vote := f.vote(links[1])
			return vote + ", " + describe(f.upgraded(30).fence(links[1]))
		},
		with: "prepared, " + askAgain, without: "prepared, aborted: fenced",
	}}
}

func cascadeRules() []ruleTest {
	return []ruleTest{{
		rule: RuleCascade, name: "the head of a chain aborts",
		run: func(f *shard) string {
			links := f.chain(3)
			f.abortTxn(links[0])
			return f.vote(links[1]) + ", " + f.vote(links[2])
		},
		with: cascaded + ", " + cascaded, without: "prepared, " + noVote,
	}, {
		rule: RuleIgnoreOnlyDoomed, name: "an unrelated writer follows an aborting chain",
		run: func(f *shard) string {
			links := f.chain(2)
			f.mustAdmit(f.link(3))
			missed := f.txn(5, 50).readAhead("y")
			f.mustAdmit(f.txn(4, 40, 1, 2).put("y", "4"))
			f.primary.AddPendingAbort(links[0].Attempt)
			f.mustAdmit(f.txn(6, 60).readAhead("x"))
			_, admitted := f.admit(missed)
			return fmt.Sprintf("x is %s, a reader without y is admitted: %t", text(f.primary.ReadUndecided("x")), admitted)
		},
		with: "x is -, a reader without y is admitted: false", without: "x is -, a reader without y is admitted: true",
	}, {
		rule: RuleCascade, name: "the head of a chain is replaced by its next attempt",
		run: func(f *shard) string {
			writer := f.upgraded(2).txn(1, 10, 1, 2).put("x", "1")
			f.applyAdmitted(f.mustAdmit(writer))
			reader := f.link(2)
			f.applyAdmitted(f.mustAdmit(reader))
			f.applyAdmitted(f.mustAdmit(writer.nextAttempt(30)))
			return f.vote(reader)
		},
		with: cascaded, without: "prepared",
	}}
}

func dependencyTimeoutRules() []ruleTest {
	// The primary votes because of a CommitTxn that is then lost.
	afterVote := func(lose func(f *shard, head txn.Attempt)) func(f *shard) string {
		return func(f *shard) string {
			links := f.chain(2)
			f.primary.AddPendingCommit(links[0].Attempt)
			vote := f.vote(links[1])
			lose(f, links[0].Attempt)
			f.timeOut(links[0])
			return vote + ", " + describe(f.fence(links[1]))
		}
	}
	// The dependent votes while its abort is in flight.
	duringAbort := func(decide func(f *shard, head *txnBuilder)) func(f *shard) string {
		return func(f *shard) string {
			links := f.chain(2)
			abort := f.primary.AbortDependents(links[0].Attempt)[0]
			decide(f, links[0])
			vote := f.vote(links[1])
			f.apply(abort)
			return fmt.Sprintf("%s, on the line: %t", vote, f.IsPrepared(links[1].Attempt))
		}
	}
	return []ruleTest{{
		rule: RuleVoteOrAbort, name: "a timeout after an early vote",
		run:  afterVote(func(f *shard, head txn.Attempt) { f.primary.RemovePendingCommit(head) }),
		with: "prepared, " + askAgain, without: "prepared, " + timedOut,
	}, {
		rule: RuleVoteOrAbort, name: "a timeout after an earlier primary has voted",
		run:  afterVote(func(f *shard, _ txn.Attempt) { f.upgraded(30) }),
		with: "prepared, " + askAgain, without: "prepared, " + timedOut,
	}, {
		rule: RuleVoteOrAbort, name: "an early vote after a timeout",
		run:  duringAbort(func(f *shard, head *txnBuilder) { f.primary.AddPendingCommit(head.Attempt) }),
		with: noVote + ", on the line: false", without: "prepared, on the line: false",
	}, {
		rule: RuleAbortOnlyWaiting, name: "the dependency commits before the timeout is applied",
		run:  duringAbort(func(f *shard, head *txnBuilder) { f.commitTxn(head) }),
		with: "prepared, on the line: true", without: "prepared, on the line: false",
	}, {
		rule: RuleAbortOnlyWaiting, name: "the next primary votes before the timeout is applied",
		run:  duringAbort(func(f *shard, head *txnBuilder) { f.upgraded(30).primary.AddPendingCommit(head.Attempt) }),
		with: "prepared, on the line: true", without: "prepared, on the line: false",
	}}
}

func TestVotesFollowTheChain(t *testing.T) {
	f := newShard(t)
	links := f.chain(4)
	taken := func() (votes []string) {
		for _, vote := range f.primary.TakeVotes() {
			votes = append(votes, fmt.Sprintf("%d %s", vote.Attempt.TS, describe(vote)))
		}
		return votes
	}
	for _, link := range links[1:] {
		require.Equal(t, noVote, f.vote(link))
	}
	require.Equal(t, []txn.Attempt{links[0].Attempt}, f.primary.ChainHeads())

	f.primary.AddPendingCommit(links[0].Attempt)
	require.Equal(t, []string{"20 prepared"}, taken())
	require.Equal(t, []txn.Attempt{links[1].Attempt}, f.primary.ChainHeads())
	f.commitTxn(links[0])
	require.Empty(t, taken(), "a vote is returned once")

	result := f.apply(AbortTxn{links[1].Attempt})
	require.Equal(t, []txn.Attempt{links[2].Attempt, links[3].Attempt}, result.Cascaded)
	require.Equal(t, []string{"30 " + cascaded, "40 " + cascaded}, taken())
	require.Empty(t, f.dependents)
	require.Equal(t, Counters{Versions: 1, Decisions: 4, Unended: 1}, f.Counters())
}

// The CommitTxn of a dependency may be lost after it has released the vote of its dependent.
func TestDependentCommitsFirst(t *testing.T) {
	f := newShard(t)
	links := f.chain(2)
	f.advance(30, 30, 30)
	require.Equal(t, "committed", describe(f.commitTxn(links[1])))
	require.EqualValues(t, 9, f.Resolved())
	f.commitTxn(links[0])
	require.Equal(t, "1 2", f.valueAt("x", 15)+" "+f.value("x"))
	check(t, f.State)
}

func TestCheckpointKeepsDependencies(t *testing.T) {
	f := newShard(t)
	links := f.chain(3)
	restored := restore(t, f.State)
	require.Equal(t, f.Hash(), restored.Hash())
	require.Equal(t, askAgain, describe(restored.Apply(f.Applied()+1, Fence{Attempt: links[2].Attempt}).Verdict))
	require.Len(t, restored.Apply(f.Applied()+2, AbortTxn{links[0].Attempt}).Cascaded, 2)

	blind := newShard(t).upgraded(2)
	for _, link := range links {
		link.Reads = nil
		blind.applyAdmitted(blind.mustAdmit(link))
	}
	require.NotEqual(t, f.Hash(), blind.Hash())
}

func TestWhatCannotDependIsRefused(t *testing.T) {
	for name, next := range map[string]func(f *shard) *txnBuilder{
		"one participant": func(f *shard) *txnBuilder {
			f.chain(1)
			return f.txn(2, 20).readAhead("x")
		},
		"older format": func(f *shard) *txnBuilder {
			f.apply(BeginTerm{Number: 2, Format: FormatDependencies - 1})
			f.primary.StartServing(2)
			f.applyAdmitted(f.mustAdmit(f.link(1)))
			return f.link(2)
		},
		"long chain": func(f *shard) *txnBuilder { return f.link(len(f.chain(ancestorsMax+1)) + 1) },
		"old head": func(f *shard) *txnBuilder {
			f.chain(1)
			f.applyAdmitted(f.mustAdmit(f.txn(2, txn.TimestampAt(ancestorMillisMax), 1, 2).readAhead("x").put("x", "2")))
			return f.txn(3, txn.TimestampAt(ancestorMillisMax+1), 1, 2).readAhead("x")
		},
		"many dependents": func(f *shard) *txnBuilder {
			f.chain(1)
			for i := range dependentsMax {
				f.mustAdmit(f.txn(2+i, txn.Timestamp(20+i), 1, 2).readAhead("x"))
			}
			return f.txn(5000, 5000, 1, 2).readAhead("x")
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newShard(t)
			verdict, _ := f.admit(next(f))
			require.Equal(t, "refused: conflict with prepared", describe(verdict))
			require.Equal(t, []string{"x"}, verdict.OIDs)
		})
	}
}

func TestMalformedDependencies(t *testing.T) {
	f := newShard(t)
	links := f.chain(2)
	a, b := links[0].Attempt, links[1].Attempt
	for name, dependencies := range map[string][]txn.Attempt{
		"descending": {b, a}, "repeated": {a, a}, "empty": {{}}, "later": {f.link(4).Attempt}, "its own": {{ID: idOf(3), Number: 1, TS: 5}},
	} {
		entry := PrepareTxn{Lead: f.Term(), Decided: true, Txn: withDependencies(withoutReads(f.link(3).Transaction), dependencies)}
		require.Equal(t, txn.Invariant, f.apply(entry).Verdict.Reason, name)
	}
	verdict, _ := f.primary.Admit(withDependencies(f.link(3).Transaction, []txn.Attempt{b}), false)
	require.Equal(t, txn.Invariant, verdict.Reason, "only the primary sets dependencies")
}
