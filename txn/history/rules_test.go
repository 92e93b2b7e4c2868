package history

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/internal/testutil"
	"github.com/viewline/viewline/txn"
)

// ruleTest is a schedule for which a rule is needed: the result with the rule, and the error without it.
type ruleTest struct {
	rule    omit.Rule
	name    string
	run     func(f *shard) string
	with    string
	without string
	// also is disabled in both runs: other rules that would prevent the same error.
	also []omit.Rule
}

// TestRules runs every rule's schedule with the rule and without it.
func TestRules(t *testing.T) {
	covered := map[omit.Rule]bool{}
	for _, groups := range [][]ruleTest{readRules(), writeRules(), primaryRules(), attemptRules(), recordRules(), sealRules(), horizonRules(), spanRules(), formatRules(), scanRules(), readableRules(), watchRules(), atomicOpRules(), boundRules(), fileRules(), shardAssignedRules(), dependencyRules(), cascadeRules(), dependencyTimeoutRules(), exportRules(), importRules(), handoverRules(), dropRules()} {
		for _, test := range groups {
			covered[test.rule] = true
			t.Run(test.name, func(t *testing.T) {
				if len(test.also) > 0 {
					testutil.SkipUnlessMutants(t)
				}
				require.Equal(t, test.with, test.run(newShard(t, test.also...)), "with the rule")
				if omit.Enabled {
					require.Equal(t, test.without, test.run(newShard(t, append(test.also, test.rule)...)), "without the rule")
				}
			})
		}
	}
	for rule := range ruleCount {
		require.True(t, covered[rule], "rule %d has no test", rule)
	}
}

func readRules() []ruleTest {
	return []ruleTest{{
		rule: RuleNeedsNewer, name: "3a, a version from the future",
		run: func(f *shard) string {
			f.commit(f.txn(1, 20).put("x", "from 20"))
			return describe(f.onePhase(f.txn(2, 10).read("x").put("y", "computed from 20")))
		},
		with: "aborted: needs newer timestamp", without: "committed",
	}, {
		rule: RuleStaleRead, name: "3b, a version in between",
		run: func(f *shard) string {
			f.commit(f.txn(1, 5).put("x", "1"))
			f.commit(f.txn(2, 8).put("x", "2"))
			// A cache kept the version but took the newer op-number.
			v := f.onePhase(f.txn(3, 10).readAs("x", 5, f.Applied()).put("x", "1+1"))
			return describe(v) + ", x is " + f.value("x")
		},
		with: "aborted: stale read, x is 2", without: "committed, x is 1+1",
	}, {
		rule: RuleInstalledAfter, name: "3b, installed after the read", also: []omit.Rule{RuleStaleRead},
		run: func(f *shard) string {
			f.commit(f.txn(1, 5).put("x", "1"))
			late := f.txn(3, 10).read("x").put("x", "1+1")
			f.commit(f.txn(2, 8).read("x").put("x", "2"))
			v := f.onePhase(late)
			return describe(v) + ", x is " + f.value("x")
		},
		with: "aborted: stale read, x is 2", without: "committed, x is 1+1",
	}, {
		rule: RuleVersionGone, name: "3b, a version that was collected",
		run: func(f *shard) string {
			f.commit(f.txn(1, 5).put("x", "1"))
			cached := f.txn(3, 20).read("x").put("y", "x is alive")
			f.commit(f.txn(2, 8).del("x"))
			f.advance(9, 9, 9)
			return describe(f.onePhase(cached))
		},
		with: "aborted: stale read", without: "committed",
	}, {
		rule: RuleReadHere, name: "3b, at of another shard",
		run: func(f *shard) string {
			f.commit(f.txn(1, 5).put("x", "1"))
			return describe(f.onePhase(f.txn(2, 20).readElsewhere("x", 5, 1_000, 7).put("y", "x is 1")))
		},
		with: "aborted: stale read", without: "committed",
	}, {
		rule: RuleAbsent, name: "3, an absent key is read like any other",
		run: func(f *shard) string {
			first, second := f.txn(1, 10).read("x").put("x", "first"), f.txn(2, 20).read("x").put("x", "second")
			f.commit(first)
			v := f.onePhase(second)
			return describe(v) + ", x is " + f.value("x")
		},
		with: "aborted: stale read, x is first", without: "committed, x is second",
	}, {
		rule: RuleConflictWithPrepared, name: "3c, a prepared writer of what was read",
		run: func(f *shard) string {
			f.commit(f.txn(1, 5).put("x", "1"))
			first, second := f.txn(2, 10, 1, 2).read("x").put("x", "1+1"), f.txn(3, 20).read("x").put("x", "1+2")
			f.prepared(first)
			v := f.onePhase(second)
			f.commitTxn(first)
			return describe(v) + ", x is " + f.value("x")
		},
		with: "aborted: conflict with prepared, x is 1+1", without: "committed, x is 1+2",
	}}
}

func writeRules() []ruleTest {
	// laterReader commits a reader of x at 20, followed by a slow writer of x at 10.
	laterReader := func(f *shard) string {
		f.commit(f.txn(1, 5).put("x", "1"))
		f.commit(f.txn(2, 20).read("x").put("y", "x was 1"))
		v := f.onePhase(f.txn(3, 10).put("x", "2"))
		return fmt.Sprintf("%s, at 20 x is %s and y says %s", describe(v), f.valueAt("x", 20), f.value("y"))
	}
	const good = "aborted: read by later, at 20 x is 1 and y says x was 1"
	const bad = "committed, at 20 x is 2 and y says x was 1"
	return []ruleTest{
		{rule: RuleReadStamp, name: "4a, a committed later reader", run: laterReader, with: good, without: bad},
		{rule: RuleStampOfWrites, name: "4a, compared with the reads", run: laterReader, with: good, without: bad},
		{rule: RuleStampsRaisedAtCommit, name: "4a, a commit that leaves no read timestamp", run: laterReader, with: good, without: bad},
		{
			rule: RulePreparedReader, name: "4b, a prepared later reader",
			run: func(f *shard) string {
				f.commit(f.txn(1, 5).put("x", "1"))
				reader := f.prepared(f.txn(2, 20, 1, 2).read("x").put("y", "x was 1"))
				v := f.onePhase(f.txn(3, 10).put("x", "2"))
				f.commitTxn(reader)
				return fmt.Sprintf("%s, at 20 x is %s and y says %s", describe(v), f.valueAt("x", 20), f.value("y"))
			},
			with: good, without: bad,
		},
		{
			rule: RuleUniqueTimestamp, name: "two transactions of one timestamp",
			run: func(f *shard) string {
				f.prepared(f.txn(1, 10, 1, 2).put("x", "1").put("y", "1"))
				v := f.prepare(f.txn(2, 10, 1, 2).put("x", "2").put("y", "2"))
				f.commitTxn(f.txn(2, 10, 1, 2))
				f.commitTxn(f.txn(1, 10, 1, 2))
				return fmt.Sprintf("%s, versions of x and y: %d", describe(v), f.Counters().Versions)
			},
			with: "aborted: needs newer timestamp, versions of x and y: 2", without: "prepared, versions of x and y: 2",
		},
		{
			rule: RuleOwnSlots, name: "a slot of another shard",
			run: func(f *shard) string {
				f.served, f.servesAll = [txn.SlotCount]bool{}, false // as if AssignSlots had assigned other slots
				return describe(f.onePhase(f.txn(1, 10).put("x", "lost: nobody looks for it here")))
			},
			with: "aborted: wrong shard", without: "committed",
		},
	}
}

func primaryRules() []ruleTest {
	return []ruleTest{{
		rule: RuleStampEqual, name: "4a, a snapshot at the very timestamp",
		run: func(f *shard) string {
			f.primary.RecordSnapshotRead([]string{"x"}, 10)
			before := f.valueAt("x", 10)
			return f.snapshotAgainst(f.txn(1, 10).put("x", "1"), before, 10)
		},
		with: "refused: read by later, at 10 x was - and is -", without: "passed, at 10 x was - and is 1",
	}, {
		rule: RuleSnapStamp, name: "4a, a later snapshot",
		run: func(f *shard) string {
			f.primary.RecordSnapshotRead([]string{"x"}, 20)
			before := f.valueAt("x", 20)
			return f.snapshotAgainst(f.txn(1, 10).put("x", "1"), before, 20)
		},
		with: "refused: read by later, at 20 x was - and is -", without: "passed, at 20 x was - and is 1",
	}, {
		rule: RuleInFlight, name: "a snapshot against a proposed operation",
		run: func(f *shard) string {
			slow := f.txn(1, 10).put("x", "1")
			_, passed := f.admit(slow)
			require.True(f.t, passed)
			f.primary.RecordSnapshotRead([]string{"x"}, 20)
			if blockers := f.primary.BlockersAt([]string{"x"}, 20); len(blockers) > 0 {
				return "the snapshot waits for " + blockers[0].String()
			}
			before := f.valueAt("x", 20)
			f.onePhase(slow)
			return fmt.Sprintf("at 20 x was %s and is %s", before, f.valueAt("x", 20))
		},
		with: "the snapshot waits for 01000000000000000000000000000000-1-1.1@10", without: "at 20 x was - and is 1",
	}, {
		rule: RuleLead, name: "admitted in another term",
		run: func(f *shard) string {
			slow := f.txn(1, 70).put("x", "1")
			_, passed := f.admit(slow)
			require.True(f.t, passed)
			f.beginTerm(2, 50)
			f.primary.RecordSnapshotRead([]string{"x"}, 80)
			before := f.valueAt("x", 80)
			v := f.apply(CommitOnePhase{Lead: 1, Txn: slow.Transaction}).Verdict
			return fmt.Sprintf("%s, at 80 x was %s and is %s", describe(v), before, f.valueAt("x", 80))
		},
		with: "refused: other lead, at 80 x was - and is -", without: "committed, at 80 x was - and is 1",
	}, {
		rule: RuleLeadSuccession, name: "a late BeginTerm",
		run: func(f *shard) string {
			f.beginTerm(2, 50)
			f.primary.RecordSnapshotRead([]string{"x"}, 80)
			before := f.valueAt("x", 80)
			f.apply(BeginTerm{Number: 1, View: 10, Floor: 5})
			v := f.apply(CommitOnePhase{Lead: 1, Txn: f.txn(1, 70).put("x", "1").Transaction}).Verdict
			return fmt.Sprintf("%s, at 80 x was %s and is %s", describe(v), before, f.valueAt("x", 80))
		},
		with: "refused: other lead, at 80 x was - and is -", without: "committed, at 80 x was - and is 1",
	}, {
		rule: RuleFloor, name: "at or below the floor of a new primary",
		run: func(f *shard) string {
			f.primary.RecordSnapshotRead([]string{"x"}, 60) // in the memory of a primary that has failed
			before := f.valueAt("x", 60)
			f.beginTerm(2, 61)
			return f.snapshotAgainst(f.txn(1, 50).put("x", "1"), before, 60)
		},
		with: "refused: too old, at 60 x was - and is -", without: "passed, at 60 x was - and is 1",
	}}
}

// snapshotAgainst admits and applies a writer of x after a snapshot has read it.
func (f *shard) snapshotAgainst(writer *txnBuilder, before string, ts txn.Timestamp) string {
	answer := "passed"
	if v, passed := f.admit(writer); passed {
		f.onePhase(writer)
		f.primary.RemoveInFlight(f.Term(), writer.Attempt)
	} else {
		answer = describe(v)
	}
	return fmt.Sprintf("%s, at %d x was %s and is %s", answer, ts, before, f.valueAt("x", ts))
}

func attemptRules() []ruleTest {
	return []ruleTest{{
		rule: RuleKnownAnswer, name: "a duplicate gets the same verdict as the original",
		run: func(f *shard) string {
			t := f.txn(1, 10).read("x").put("x", "1")
			return describe(f.onePhase(t)) + ", then " + describe(f.onePhase(t))
		},
		with: "committed, then committed", without: "committed, then aborted: read by later",
	}, {
		rule: RuleSuperseded, name: "a late copy of an older attempt",
		run: func(f *shard) string {
			first := f.txn(1, 10, 1, 2).put("x", "1")
			f.prepare(first.nextAttempt(20))
			return describe(f.prepare(first)) + ", on the line: " + f.onLine()
		},
		with: "aborted: superseded, on the line: 2@20", without: "prepared, on the line: 1@10",
	}, {
		rule: RuleTakeOffOlder, name: "attempt 2 against attempt 1 of itself",
		run: func(f *shard) string {
			first := f.txn(1, 10, 1, 2).read("x").put("x", "1")
			f.prepare(first)
			return describe(f.prepare(first.nextAttempt(20))) + ", on the line: " + f.onLine()
		},
		with: "prepared, on the line: 2@20", without: "aborted: conflict with prepared, on the line: 1@10",
	}, {
		rule: RuleOneCommit, name: "another attempt after the commit",
		run: func(f *shard) string {
			first := f.commit(f.txn(1, 10).put("x", "1"))
			return describe(f.onePhase(first.nextAttempt(20))) + fmt.Sprintf(", versions %d, broken %d", f.Counters().Versions, f.Counters().InvariantBreaks)
		},
		with: "refused: invariant, versions 1, broken 1", without: "committed, versions 2, broken 0",
	}, {
		rule: RuleTombstone, name: "a late copy after a fence",
		run: func(f *shard) string {
			t := f.txn(1, 10, 1, 2).put("x", "1")
			return describe(f.fence(t)) + ", then " + describe(f.prepare(t))
		},
		with: "aborted: fenced, then aborted: fenced", without: "aborted: fenced, then prepared",
	}, {
		rule: RuleCloseLater, name: "a later attempt after its outcome was reported",
		run: func(f *shard) string {
			first := f.txn(1, 10, 1, 2).put("x", "1")
			v := f.apply(Fence{Attempt: first.Attempt, EveryLater: true}).Verdict
			return describe(v) + ", then " + describe(f.prepare(first.nextAttempt(20)))
		},
		with: "aborted: fenced, then aborted: fenced", without: "aborted: fenced, then prepared",
	}}
}

// onLine returns the attempts on the history line.
func (f *shard) onLine() string {
	var line string
	f.Prepared(func(p Prepared) bool {
		line += fmt.Sprintf("%d@%d", p.Txn.Number, p.Txn.TS)
		return true
	})
	return line
}

func recordRules() []ruleTest {
	return []ruleTest{{
		rule: RuleForgotten, name: "the outcome of a forgotten commit",
		run: func(f *shard) string {
			t := f.commit(f.txn(1, 10).put("x", "1"))
			f.advance(20, 0, 20)
			return describe(f.fence(t)) + ", x is " + f.value("x")
		},
		with: "forgotten: forgotten, x is 1", without: "aborted: fenced, x is 1",
	}, {
		rule: RuleRememberCommit, name: "the outcome of a commit",
		run: func(f *shard) string {
			t := f.commit(f.txn(1, 10).put("x", "1"))
			return describe(f.fence(t)) + ", x is " + f.value("x")
		},
		with: "committed, x is 1", without: "aborted: fenced, x is 1",
	}, {
		rule: RuleEndKeepsCommit, name: "a late copy after EndTxn",
		run: func(f *shard) string {
			t := f.prepared(f.txn(1, 10, 1, 2).put("x", "1"))
			f.commitTxn(t)
			f.apply(EndTxn{IDs: []txn.TxnID{t.ID}})
			return describe(f.prepare(t)) + ", on the line: " + f.onLine()
		},
		with: "committed, on the line: ", without: "prepared, on the line: 1@10",
	}, {
		rule: RuleCommitUntilEnd, name: "a commit below the horizon that not every participant has applied",
		run: func(f *shard) string {
			t := f.prepared(f.txn(1, 10, 1, 2).put("x", "1"))
			f.commitTxn(t)
			f.advance(20, 0, 20)
			// A participant that still has it prepared queries it, and may interpret Forgotten as aborted.
			return describe(f.fence(t))
		},
		with: "committed", without: "forgotten: forgotten",
	}}
}

func horizonRules() []ruleTest {
	// deleted writes x at 5, deletes it at 15, and then adds a writer of x at 10.
	deleted := func(f *shard, between func(writer *txnBuilder) string) string {
		f.commit(f.txn(1, 5).put("x", "1"))
		writer := f.txn(3, 10, 1, 2).put("x", "back from the dead")
		f.commit(f.txn(2, 15).del("x"))
		return between(writer) + ", x is " + f.value("x")
	}
	return []ruleTest{{
		rule: RuleThreshold, name: "a writer below the version horizon",
		run: func(f *shard) string {
			return deleted(f, func(writer *txnBuilder) string {
				f.advance(20, 20, 0)
				v := f.prepare(writer)
				f.commitTxn(writer)
				return describe(v)
			})
		},
		with: "aborted: too old, x is -", without: "prepared, x is back from the dead",
	}, {
		rule: RuleFoldBelowPrepared, name: "compaction over a prepared writer",
		run: func(f *shard) string {
			f.commit(f.txn(1, 5).put("x", "1"))
			writer := f.prepared(f.txn(3, 10, 1, 2).put("x", "back from the dead"))
			f.commit(f.txn(2, 15).del("x"))
			f.advance(20, 20, 0)
			f.commitTxn(writer)
			return fmt.Sprintf("horizon %d, x is %s", f.VersionHorizon(), f.value("x"))
		},
		with: "horizon 9, x is -", without: "horizon 20, x is back from the dead",
	}, {
		rule: RuleFoldKeepsInstalled, name: "compaction keeps the largest op-number",
		run: func(f *shard) string {
			f.commit(f.txn(1, 8).put("x", "1"))
			reader := f.txn(3, 30).read("x").put("y", "x was 1")
			f.commit(f.txn(2, 5).put("x", "0")) // below the version read, after the read
			f.advance(20, 20, 0)
			return describe(f.onePhase(reader))
		},
		with: "aborted: stale read", without: "committed",
	}}
}

func spanRules() []ruleTest {
	return []ruleTest{{
		rule: RuleSnapshotHorizon, name: "a snapshot below the version horizon",
		run: func(f *shard) string {
			f.commit(f.txn(1, 5).put("x", "1"))
			f.commit(f.txn(2, 8).put("x", "2"))
			before := f.valueAt("x", 6)
			f.advance(20, 20, 0)
			return before + ", then " + f.valueAt("x", 6)
		},
		with: "1, then " + ErrSnapshotTooOld.Error(), without: "1, then -",
	}, {
		rule: RuleAttemptSpan, name: "a later attempt of a transaction that a fence has closed",
		run: func(f *shard) string {
			f = newShardWith(f.t, Options{Shard: 1, SlotOf: slotOf, AttemptSpan: 20, Omit: f.options.Omit})
			t := f.txn(1, 10).put("x", "1")
			outcome := f.apply(Fence{Attempt: t.Attempt, EveryLater: true}).Verdict
			f.advance(25, 0, 25)
			t.Number, t.TS = 2, 30
			return "Outcome: " + describe(outcome) + ", attempt 2: " + describe(f.onePhase(t))
		},
		with: "Outcome: aborted: fenced, attempt 2: aborted: fenced", without: "Outcome: aborted: fenced, attempt 2: committed",
	}, {
		rule: RuleHorizonsBelowThreshold, name: "a record horizon above the threshold",
		run: func(f *shard) string {
			f.advance(10, 0, 30)
			t := f.txn(1, 20).put("x", "1")
			v := f.onePhase(t)
			return fmt.Sprintf("%s, then %s, x is %s", describe(v), describe(f.onePhase(t)), f.value("x"))
		},
		with: "committed, then committed, x is 1", without: "forgotten: forgotten, then forgotten: forgotten, x is -",
	}}
}
