package history

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/rulefile"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// ruleTest is a schedule for which a rule is needed: the result with the rule, and the error without it.
type ruleTest struct {
	rule    omit.Rule
	name    string
	run     func(s *shard) string
	with    string
	without string
	// also is disabled in both runs: other rules that would prevent the same error.
	also []omit.Rule
	// formats are the log formats to run in. Default: the newest.
	formats []uint32
}

// onlyFormat1 is for the rules by which Apply validates, and that later formats replace.
func onlyFormat1() []uint32 { return []uint32{formatFirst} }

// sinceFormat1 makes tests run in format 1 and in the newest format, unless they name their formats.
func sinceFormat1(tests []ruleTest) []ruleTest {
	for i := range tests {
		if tests[i].formats == nil {
			tests[i].formats = []uint32{formatFirst, FormatNewest}
		}
	}
	return tests
}

// runInFormat runs the schedule. In the expected results, "rejected" stands for the status of rejectedIn.
func (test ruleTest) runInFormat(t *testing.T, format uint32) {
	if len(test.also) > 0 {
		testutil.SkipUnlessMutants(t)
	}
	expand := strings.NewReplacer("rejected: ", rejectedIn(format, "")).Replace
	require.Equal(t, expand(test.with), test.run(newShardIn(t, format, test.also...)), "with the rule")
	if omit.Enabled {
		mutant := newShardIn(t, format, append(test.also, test.rule)...)
		require.Equal(t, expand(test.without), test.run(mutant), "without the rule")
	}
}

// TestRules runs every rule's schedule with the rule and without it.
func TestRules(t *testing.T) {
	covered := map[omit.Rule]bool{}
	tests := slices.Concat(
		sinceFormat1(slices.Concat(
			readRules(), writeRules(), attemptRules(), recordRules(), sealRules(),
			horizonRules(), spanRules(),
		)),
		primaryRules(), keyWalkRules(), prefetchedRangeRules(), prefetchedConditionRules(),
		largeTxnRules(),
		formatRules(), scanRules(), readableRules(), watchRules(), atomicOpRules(), idleRules(), boundRules(), fileRules(),
		shardAssignedRules(), dependencyRules(), cascadeRules(), dependencyTimeoutRules(), exportRules(), importRules(),
		handoverRules(), dropRules(), spillRules(), spillLimitRules(), boundedAddRules(), lateWriteRules(), lineageRules(),
		resetRules(), readOnlyRules(), earlierWriterRules(), watchReadRules(), holdRules(),
	)
	for _, test := range tests {
		covered[test.rule] = true
		if test.formats == nil {
			test.formats = []uint32{FormatNewest}
		}
		for _, format := range test.formats {
			t.Run(fmt.Sprintf("%s, format %d", test.name, format), func(t *testing.T) { test.runInFormat(t, format) })
		}
	}
	for _, rule := range rulefile.Names(t, ".") {
		require.True(t, covered[rule], "rule %s has no test", rule)
	}
}

func readRules() []ruleTest {
	return []ruleTest{{
		rule: "history.RuleNeedsNewer", name: "3a, a version from the future",
		run: func(s *shard) string {
			s.commit(s.txn(1, 20).put("x", "from 20"))
			return describe(s.onePhase(s.txn(2, 10).readByVersion("x").put("y", "computed from 20")))
		},
		with: "rejected: needs newer timestamp", without: "committed",
	}, {
		rule: "history.RuleStaleRead", name: "3b, a version in between",
		run: func(s *shard) string {
			s.commit(s.txn(1, 5).put("x", "1"))
			s.commit(s.txn(2, 8).put("x", "2"))
			// A cache kept the version but took the newer op-number.
			v := s.onePhase(s.txn(3, 10).readAs("x", 5, s.Applied()).put("x", "1+1"))
			return describe(v) + ", x is " + s.value("x")
		},
		with: "rejected: stale read, x is 2", without: "committed, x is 1+1",
	}, {
		rule: "history.RuleInstalledAfter", name: "3b, installed after the read", also: []omit.Rule{"history.RuleStaleRead"},
		run: func(s *shard) string {
			s.commit(s.txn(1, 5).put("x", "1"))
			late := s.txn(3, 10).readByVersion("x").put("x", "1+1")
			s.commit(s.txn(2, 8).read("x").put("x", "2"))
			v := s.onePhase(late)
			return describe(v) + ", x is " + s.value("x")
		},
		with: "rejected: stale read, x is 2", without: "committed, x is 1+1",
	}, {
		rule: "history.RuleVersionGone", name: "3b, a version that was collected",
		run: func(s *shard) string {
			s.commit(s.txn(1, 5).put("x", "1"))
			cached := s.txn(3, 20).readByVersion("x").put("y", "x is alive")
			s.commit(s.txn(2, 8).del("x"))
			s.advance(9, 9, 9)
			return describe(s.onePhase(cached))
		},
		with: "rejected: stale read", without: "committed",
	}, {
		rule: "history.RuleReadHere", name: "3b, at of another shard",
		run: func(s *shard) string {
			s.commit(s.txn(1, 5).put("x", "1"))
			return describe(s.onePhase(s.txn(2, 20).readElsewhere("x", 5, 1_000, 7).put("y", "x is 1")))
		},
		with: "rejected: stale read", without: "committed",
	}, {
		rule: "history.RuleAbsent", name: "3, an absent key is read like any other",
		run: func(s *shard) string {
			first := s.txn(1, 10).readByVersion("x").put("x", "first")
			second := s.txn(2, 20).readByVersion("x").put("x", "second")
			s.commit(first)
			v := s.onePhase(second)
			return describe(v) + ", x is " + s.value("x")
		},
		with: "rejected: stale read, x is first", without: "committed, x is second",
	}, {
		rule: "history.RuleConflictWithPrepared", name: "3c, a prepared writer of what was read",
		run: func(s *shard) string {
			s.commit(s.txn(1, 5).put("x", "1"))
			first, second := s.txn(2, 10, 1, 2).read("x").put("x", "1+1"), s.txn(3, 20).read("x").put("x", "1+2")
			s.prepared(first)
			v := s.onePhase(second)
			s.commitTxn(first)
			return describe(v) + ", x is " + s.value("x")
		},
		with: "rejected: conflict with prepared, x is 1+1", without: "committed, x is 1+2",
	}}
}

func writeRules() []ruleTest {
	// laterReader commits a reader of x at 20, followed by a slow writer of x at 10.
	laterReader := func(s *shard) string {
		s.commit(s.txn(1, 5).put("x", "1"))
		s.commit(s.txn(2, 20).read("x").put("y", "x was 1"))
		v := s.onePhase(s.txn(3, 10).put("x", "2"))
		return fmt.Sprintf("%s, at 20 x is %s and y says %s", describe(v), s.valueAt("x", 20), s.value("y"))
	}
	const good = "rejected: read by later, at 20 x is 1 and y says x was 1"
	const bad = "committed, at 20 x is 2 and y says x was 1"
	return []ruleTest{
		{
			rule: "history.RuleReplicatedReadTimestamp", name: "4a, a committed later reader", formats: onlyFormat1(),
			run: laterReader, with: good, without: bad,
		},
		{
			rule: "history.RuleReadTimestampOfWrites", name: "4a, compared with the reads",
			run: laterReader, with: good, without: bad,
		},
		{
			rule: "history.RuleReadTimestampAtCommit", name: "4a, a commit that leaves no read timestamp", formats: onlyFormat1(),
			run: laterReader, with: good, without: bad,
		},
		{
			rule: "history.RulePreparedReader", name: "4b, a prepared later reader", formats: onlyFormat1(),
			run: func(s *shard) string {
				s.commit(s.txn(1, 5).put("x", "1"))
				reader := s.prepared(s.txn(2, 20, 1, 2).read("x").put("y", "x was 1"))
				v := s.onePhase(s.txn(3, 10).put("x", "2"))
				s.commitTxn(reader)
				return fmt.Sprintf("%s, at 20 x is %s and y says %s", describe(v), s.valueAt("x", 20), s.value("y"))
			},
			with: good, without: bad,
		},
		{
			rule: "history.RuleUniqueTimestamp", name: "two transactions of one timestamp",
			run: func(s *shard) string {
				s.prepared(s.txn(1, 10, 1, 2).put("x", "1").put("y", "1"))
				v := s.prepare(s.txn(2, 10, 1, 2).put("x", "2").put("y", "2"))
				s.commitTxn(s.txn(2, 10, 1, 2))
				s.commitTxn(s.txn(1, 10, 1, 2))
				return fmt.Sprintf("%s, versions of x and y: %d", describe(v), s.Counters().Versions)
			},
			with: "rejected: needs newer timestamp, versions of x and y: 2", without: "prepared, versions of x and y: 2",
		},
		{
			rule: "history.RuleOwnSlots", name: "a slot of another shard",
			run: func(s *shard) string {
				s.served, s.servesAll = [txn.SlotCount]bool{}, false // as if AssignSlots had assigned other slots
				return describe(s.onePhase(s.txn(1, 10).put("x", "lost: nobody looks for it here")))
			},
			with: "rejected: wrong shard", without: "committed",
		},
	}
}

func primaryRules() []ruleTest {
	return []ruleTest{{
		rule: "history.RuleEqualReadTimestamp", name: "4a, a snapshot at the very timestamp",
		run: func(s *shard) string {
			s.primary.RecordSnapshotRead([]string{"x"}, 10)
			before := s.valueAt("x", 10)
			return s.snapshotAgainst(s.txn(1, 10).put("x", "1"), before, 10)
		},
		with: "refused: read by later, at 10 x was - and is -", without: "passed, at 10 x was - and is 1",
	}, {
		rule: "history.RuleKeyReadTimestamp", name: "4a, a later snapshot",
		run: func(s *shard) string {
			s.primary.RecordSnapshotRead([]string{"x"}, 20)
			before := s.valueAt("x", 20)
			return s.snapshotAgainst(s.txn(1, 10).put("x", "1"), before, 20)
		},
		with: "refused: read by later, at 20 x was - and is -", without: "passed, at 20 x was - and is 1",
	}, {
		rule: "history.RuleInFlight", name: "a snapshot against a proposed operation",
		run: func(s *shard) string {
			slow := s.txn(1, 10).put("x", "1")
			_, passed := s.admit(slow)
			require.True(s.t, passed)
			s.primary.RecordSnapshotRead([]string{"x"}, 20)
			if blockers := s.primary.BlockersAt([]string{"x"}, 20); len(blockers) > 0 {
				return "the snapshot waits for " + blockers[0].String()
			}
			before := s.valueAt("x", 20)
			s.applyProposal(slow)
			return fmt.Sprintf("at 20 x was %s and is %s", before, s.valueAt("x", 20))
		},
		with: "the snapshot waits for 01000000000000000000000000000000-1-1.1@10", without: "at 20 x was - and is 1",
	}, {
		rule: "history.RuleTerm", name: "admitted in another term",
		run: func(s *shard) string {
			slow := s.txn(1, 70).put("x", "1")
			_, passed := s.admit(slow)
			require.True(s.t, passed)
			s.beginTerm(2, 50)
			s.primary.RecordSnapshotRead([]string{"x"}, 80)
			before := s.valueAt("x", 80)
			v := s.applyProposal(slow)
			return fmt.Sprintf("%s, at 80 x was %s and is %s", describe(v), before, s.valueAt("x", 80))
		},
		with: "refused: other lead, at 80 x was - and is -", without: "committed, at 80 x was - and is 1",
	}, {
		rule: "history.RuleTermSuccession", name: "a late BeginTerm",
		run: func(s *shard) string {
			slow := s.mustAdmit(s.txn(1, 70).put("x", "1"))
			s.beginTerm(2, 50)
			s.primary.RecordSnapshotRead([]string{"x"}, 80)
			before := s.valueAt("x", 80)
			s.apply(BeginTerm{Number: 1, View: 10, Floor: 5})
			v := s.apply(slow).Verdict
			return fmt.Sprintf("%s, at 80 x was %s and is %s", describe(v), before, s.valueAt("x", 80))
		},
		with: "refused: other lead, at 80 x was - and is -", without: "committed, at 80 x was - and is 1",
	}, {
		rule: "history.RuleFloor", name: "at or below the floor of a new primary",
		run: func(s *shard) string {
			s.primary.RecordSnapshotRead([]string{"x"}, 60) // in the memory of a primary that has failed
			before := s.valueAt("x", 60)
			s.beginTerm(2, 61)
			return s.snapshotAgainst(s.txn(1, 50).put("x", "1"), before, 60)
		},
		with: "refused: too old, at 60 x was - and is -", without: "passed, at 60 x was - and is 1",
	}}
}

// snapshotAgainst admits and applies a writer of x after a snapshot has read it.
func (s *shard) snapshotAgainst(writer *txnBuilder, before string, ts txn.Timestamp) string {
	answer := "passed"
	if v, passed := s.admit(writer); passed {
		s.applyProposal(writer)
		s.primary.RemoveInFlight(s.Term(), writer.Attempt)
	} else {
		answer = describe(v)
	}
	return fmt.Sprintf("%s, at %d x was %s and is %s", answer, ts, before, s.valueAt("x", ts))
}

func attemptRules() []ruleTest {
	return []ruleTest{{
		rule: "history.RuleRecordedVerdict", name: "a duplicate gets the same verdict as the original",
		run: func(s *shard) string {
			t := s.txn(1, 10).readByVersion("x").put("x", "1")
			return describe(s.onePhase(t)) + ", then " + describe(s.onePhase(t))
		},
		with: "committed, then committed", without: "committed, then rejected: read by later",
	}, {
		rule: "history.RuleSuperseded", name: "a late copy of an older attempt",
		run: func(s *shard) string {
			first := s.txn(1, 10, 1, 2).put("x", "1")
			s.prepare(first.nextAttempt(20))
			return describe(s.prepare(first)) + ", on the line: " + s.onLine()
		},
		with: "aborted: superseded, on the line: 2@20", without: "prepared, on the line: 1@10",
	}, {
		rule: "history.RuleRemoveOlderAttempt", name: "attempt 2 against attempt 1 of itself", formats: onlyFormat1(),
		run: func(s *shard) string {
			first := s.txn(1, 10, 1, 2).read("x").put("x", "1")
			s.prepare(first)
			return describe(s.prepare(first.nextAttempt(20))) + ", on the line: " + s.onLine()
		},
		with: "prepared, on the line: 2@20", without: "rejected: conflict with prepared, on the line: 1@10",
	}, {
		rule: "history.RuleOneCommit", name: "another attempt after the commit",
		run: func(s *shard) string {
			first := s.commit(s.txn(1, 10).put("x", "1"))
			v := s.apply(CommitOnePhase(s.entry(first.nextAttempt(20).Transaction))).Verdict
			return describe(v) + fmt.Sprintf(", versions %d, broken %d", s.Counters().Versions, s.Counters().InvariantBreaks)
		},
		with: "refused: invariant, versions 1, broken 1", without: "committed, versions 2, broken 0",
	}, {
		rule: "history.RuleTombstone", name: "a late copy after a fence",
		run: func(s *shard) string {
			t := s.txn(1, 10, 1, 2).put("x", "1")
			return describe(s.fence(t)) + ", then " + describe(s.prepare(t))
		},
		with: "aborted: fenced, then aborted: fenced", without: "aborted: fenced, then prepared",
	}, {
		rule: "history.RuleCloseLater", name: "a later attempt after its outcome was reported",
		run: func(s *shard) string {
			first := s.txn(1, 10, 1, 2).put("x", "1")
			v := s.apply(Fence{Attempt: first.Attempt, EveryLater: true}).Verdict
			return describe(v) + ", then " + describe(s.prepare(first.nextAttempt(20)))
		},
		with: "aborted: fenced, then aborted: fenced", without: "aborted: fenced, then prepared",
	}}
}

// onLine returns the attempts on the history line.
func (s *shard) onLine() string {
	var line string
	s.Prepared(func(p Prepared) bool {
		line += fmt.Sprintf("%d@%d", p.Txn.Number, p.Txn.TS)
		return true
	})
	return line
}

func recordRules() []ruleTest {
	return []ruleTest{{
		rule: "history.RuleForgotten", name: "the outcome of a forgotten commit",
		run: func(s *shard) string {
			t := s.commit(s.txn(1, 10).put("x", "1"))
			s.advance(20, 0, 20)
			return describe(s.fence(t)) + ", x is " + s.value("x")
		},
		with: "forgotten: forgotten, x is 1", without: "aborted: fenced, x is 1",
	}, {
		rule: "history.RuleRememberCommit", name: "the outcome of a commit",
		run: func(s *shard) string {
			t := s.commit(s.txn(1, 10).put("x", "1"))
			return describe(s.fence(t)) + ", x is " + s.value("x")
		},
		with: "committed, x is 1", without: "aborted: fenced, x is 1",
	}, {
		rule: "history.RuleEndKeepsCommit", name: "a late copy after EndTxn",
		run: func(s *shard) string {
			t := s.prepared(s.txn(1, 10, 1, 2).put("x", "1"))
			s.commitTxn(t)
			s.apply(EndTxn{IDs: []txn.TxnID{t.ID}})
			return describe(s.prepare(t)) + ", on the line: " + s.onLine()
		},
		with: "committed, on the line: ", without: "prepared, on the line: 1@10",
	}, {
		rule: "history.RuleCommitUntilEnd", name: "a commit below the horizon that not every participant has applied",
		run: func(s *shard) string {
			t := s.prepared(s.txn(1, 10, 1, 2).put("x", "1"))
			s.commitTxn(t)
			s.advance(20, 0, 20)
			// A participant that still has it prepared queries it, and may interpret Forgotten as aborted.
			return describe(s.fence(t))
		},
		with: "committed", without: "forgotten: forgotten",
	}}
}

func horizonRules() []ruleTest {
	// deleted writes x at 5, deletes it at 15, and then adds a writer of x at 10.
	deleted := func(s *shard, between func(writer *txnBuilder) string) string {
		s.commit(s.txn(1, 5).put("x", "1"))
		writer := s.txn(3, 10, 1, 2).put("x", "back from the dead")
		s.commit(s.txn(2, 15).del("x"))
		return between(writer) + ", x is " + s.value("x")
	}
	return []ruleTest{{
		rule: "history.RuleThreshold", name: "a writer below the version horizon",
		run: func(s *shard) string {
			return deleted(s, func(writer *txnBuilder) string {
				s.advance(20, 20, 0)
				v := s.prepare(writer)
				s.commitTxn(writer)
				return describe(v)
			})
		},
		with: "rejected: too old, x is -", without: "prepared, x is back from the dead",
	}, {
		rule: "history.RuleCompactBelowPrepared", name: "compaction over a prepared writer",
		run: func(s *shard) string {
			s.commit(s.txn(1, 5).put("x", "1"))
			writer := s.prepared(s.txn(3, 10, 1, 2).put("x", "back from the dead"))
			s.commit(s.txn(2, 15).del("x"))
			s.advance(20, 20, 0)
			s.commitTxn(writer)
			return fmt.Sprintf("horizon %d, x is %s", s.VersionHorizon(), s.value("x"))
		},
		with: "horizon 9, x is -", without: "horizon 20, x is back from the dead",
	}, {
		rule: "history.RuleCompactionKeepsInstalled", name: "compaction keeps the largest op-number", formats: onlyFormat1(),
		run: func(s *shard) string {
			s.commit(s.txn(1, 8).put("x", "1"))
			reader := s.txn(3, 30).read("x").put("y", "x was 1")
			s.commit(s.txn(2, 5).put("x", "0")) // below the version read, after the read
			s.advance(20, 20, 0)
			return describe(s.onePhase(reader))
		},
		with: "rejected: stale read", without: "committed",
	}}
}

func spanRules() []ruleTest {
	return []ruleTest{{
		rule: "history.RuleSnapshotHorizon", name: "a snapshot below the version horizon",
		run: func(s *shard) string {
			s.commit(s.txn(1, 5).put("x", "1"))
			s.commit(s.txn(2, 8).put("x", "2"))
			before := s.valueAt("x", 6)
			s.advance(20, 20, 0)
			return before + ", then " + s.valueAt("x", 6)
		},
		with: "1, then " + ErrSnapshotTooOld.Error(), without: "1, then -",
	}, {
		rule: "history.RuleAttemptSpan", name: "a later attempt of a transaction that a fence has closed",
		run: func(s *shard) string {
			s = newShardInWith(s.t, s.Format(), omit.In(omit.From(&s.options), Options{Shard: 1, SlotOf: slotOf, attemptSpan: 20}))
			t := s.txn(1, 10).put("x", "1")
			outcome := s.apply(Fence{Attempt: t.Attempt, EveryLater: true}).Verdict
			s.advance(25, 0, 25)
			t.Number, t.TS = 2, 30
			return "Outcome: " + describe(outcome) + ", attempt 2: " + describe(s.onePhase(t))
		},
		with: "Outcome: aborted: fenced, attempt 2: aborted: fenced", without: "Outcome: aborted: fenced, attempt 2: committed",
	}, {
		rule: "history.RuleHorizonsBelowThreshold", name: "a record horizon above the threshold",
		run: func(s *shard) string {
			s.advance(10, 0, 30)
			t := s.txn(1, 20).put("x", "1")
			v := s.onePhase(t)
			return fmt.Sprintf("%s, then %s, x is %s", describe(v), describe(s.onePhase(t)), s.value("x"))
		},
		with: "committed, then committed, x is 1", without: "forgotten: forgotten, then forgotten: forgotten, x is -",
	}}
}

// RulesAsPrinted returns the rules that a published report on an earlier system lacks. Its validation does not check
// writes against later prepared readers, compares read timestamps with the read set, and keeps no record of commits.
func RulesAsPrinted() []omit.Rule {
	return []omit.Rule{"history.RulePreparedReader", "history.RuleReadTimestampOfWrites", "history.RuleRememberCommit"}
}
