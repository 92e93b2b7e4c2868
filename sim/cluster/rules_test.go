package cluster

import (
	"cmp"
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/coordinator"
	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/internal/testutil"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn/commit"
	"github.com/viewline/viewline/txn/history"
	"github.com/viewline/viewline/txn/terminate"
)

var without = flag.String("without", "", "the rule that TestReplay disables, and the only one that TestEveryRuleIsMissed tests, named as in its table")

// mutant is a disabled rule, and the fault profile that detects it.
type mutant struct {
	name    string
	profile func(*Params) // nil: the base parameters
	omit    func(*Omitted)
	seed    uint64 // the first that failed when the table was last made
}

func (m *mutant) params(seed uint64) Params {
	p := DrawBaseParams(seed)
	if m.profile != nil {
		m.profile(&p)
	}
	if m.omit != nil {
		m.omit(&p.Omitted)
	}
	return p
}

func ofHistory(rules ...omit.Rule) func(*Omitted) {
	return func(o *Omitted) { o.History = omit.Of(rules...) }
}

func ofCommit(rule omit.Rule) func(*Omitted) {
	return func(o *Omitted) { o.Commit = omit.Of(rule) }
}

func ofShard(rule omit.Rule) func(*Omitted) {
	return func(o *Omitted) { o.Shard = omit.Of(rule) }
}

func ofTerminate(rule omit.Rule) func(*Omitted) {
	return func(o *Omitted) { o.Terminator = omit.Of(rule) }
}

// mutants lists the rules whose absence shows in a whole cluster.
func mutants() []mutant { return slices.Concat(commonMutants(), specialMutants(), moveMutants()) }

// commonMutants are detected with ordinary clerks.
func commonMutants() []mutant {
	return []mutant{
		{"history.RuleFloor", failovers, ofHistory(history.RuleFloor), 31},
		{"history.RuleAbsent", format1, ofHistory(history.RuleAbsent), 4},
		{"history.RuleConflictWithPrepared", nil, ofHistory(history.RuleConflictWithPrepared), 4},
		{"history.RuleReplicatedReadTimestamp", format1, ofHistory(history.RuleReplicatedReadTimestamp), 1162},
		{"history.RuleReadTimestampOfWrites", nil, ofHistory(history.RuleReadTimestampOfWrites), 36},
		{"history.RuleKeyReadTimestamp", failovers, ofHistory(history.RuleKeyReadTimestamp), 1},
		{"history.RulePreparedReader", format1, ofHistory(history.RulePreparedReader), 86},
		{"history.RuleInFlight", nil, ofHistory(history.RuleInFlight), 11},
		{"history.RuleTombstone", nil, ofHistory(history.RuleTombstone), 169},
		{"history.RuleCloseLater", inDoubt, ofHistory(history.RuleCloseLater), 39},
		{"history.RuleForgotten", forgottenOutcomes, ofHistory(history.RuleForgotten), 8},
		{"history.RuleRememberCommit", nil, ofHistory(history.RuleRememberCommit), 1},
		{"history.RuleEndKeepsCommit", nil, ofHistory(history.RuleEndKeepsCommit), 61},
		{"history.RuleCommitUntilEnd", forgottenOutcomes, ofHistory(history.RuleCommitUntilEnd), 210},
		{"history.RuleSealSettled", forgottenOutcomes, ofHistory(history.RuleSealSettled), 31},
		{"history.RuleSealUnchanged", nil, ofHistory(history.RuleSealUnchanged), 34},
		{"history.RuleReplaceSealed", nil, ofHistory(history.RuleReplaceSealed), 40},
		{"history.RuleReadTimestampAtCommit", format1, ofHistory(history.RuleReadTimestampAtCommit), 1162},
		{"history.RuleReadTimestampAtAdmission", nil, ofHistory(history.RuleReadTimestampAtAdmission), 9},

		{"history.RuleWritersOfRange", manyScans, ofHistory(history.RuleWritersOfRange), 1},
		{"history.RuleRangeReadTimestamp", manyScans, ofHistory(history.RuleRangeReadTimestamp), 1},
		{"history.RuleRangeFingerprint", manyScans, ofHistory(history.RuleRangeFingerprint), 2},

		{"history.RuleResolved", staleReads, ofHistory(history.RuleResolved), 1},
		{"history.RuleResolvedBelowPrepared", staleReads, ofHistory(history.RuleResolvedBelowPrepared), 12},

		// Each of these two rules alone makes a rejected write harmless: others either do not read it, or have no
		// effect themselves.
		{"history.RuleClosed", recentStaleReads, ofHistory(history.RuleClosed, history.RuleAfter), 106},
		{"history.RuleAfter", recentStaleReads, ofHistory(history.RuleAfter, history.RuleClosed), 106},

		{"history.RuleFingerprint", atomicOps, ofHistory(history.RuleFingerprint), 1},
		{"history.RuleFingerprintOfAllWrites", atomicOps, ofHistory(history.RuleFingerprintOfAllWrites), 115},
		{
			"history.RuleCompactionKeepsFingerprint", foldedCachedReads,
			ofHistory(history.RuleCompactionKeepsFingerprint), 639,
		},
		{"history.RuleRecentDeltas", restartsFromFiles, ofHistory(history.RuleRecentDeltas), 3},
		{"history.RuleExpiryOfReader", atomicOps, ofHistory(history.RuleExpiryOfReader), 2},
		{"history.RuleConditionIsRead", atomicOps, ofHistory(history.RuleConditionIsRead), 93},
		{"history.RuleAddMayCommit", boundedAdds, ofHistory(history.RuleAddMayCommit), 9},
		{"history.RuleLaterBounds", boundedAdds, ofHistory(history.RuleLaterBounds), 29},
		{"history.RuleWholeTransactions", watchedKeys, ofHistory(history.RuleWholeTransactions), 1},
		{"shardserver.RuleSettle", atomicOps, ofShard(shardserver.RuleSettle), 69},
	}
}

// specialMutants are all others.
func specialMutants() []mutant {
	return []mutant{
		// These need raw clients. Without RuleStaleRead, only the rules about the log position of a read detect the
		// versions that it missed.
		{"history.RuleThreshold", rawSlowCommit, ofHistory(history.RuleThreshold, history.RuleClosed), 15},
		{"history.RuleNeedsNewer", rawEarlyTimestamp, ofHistory(history.RuleNeedsNewer), 2},
		{"history.RuleStaleRead", rawLatestPosition, ofHistory(history.RuleStaleRead), 2},
		{"history.RuleVersionGone", rawOldReads, ofHistory(history.RuleVersionGone), 156},
		{"history.RuleInstalledAfter", rawCache, ofHistory(history.RuleInstalledAfter, history.RuleStaleRead), 1},
		{"history.RuleReadHere", rawForeignPosition, ofHistory(history.RuleReadHere, history.RuleStaleRead), 1},
		{"history.RuleEqualReadTimestamp", rawOwnSnapshot, ofHistory(history.RuleEqualReadTimestamp), 1},
		{"history.RuleUniqueTimestamp", rawSharedTimestamp, ofHistory(history.RuleUniqueTimestamp), 1},

		{"commit.RuleEveryPrepared", nil, ofCommit(commit.RuleEveryPrepared), 8},
		{"commit.RuleLostCopyFenced", inDoubt, ofCommit(commit.RuleLostCopyFenced), 61},
		{"commit.RuleAbortedBeforeNext", inDoubt, ofCommit(commit.RuleAbortedBeforeNext), 98},
		{"commit.RuleAllParticipants", nil, ofCommit(commit.RuleAllParticipants), 17},
		{"commit.RuleCancelledUnknown", nil, ofCommit(commit.RuleCancelledUnknown), 21},
		{"commit.RuleCommittedEverywhere", inDoubt, ofCommit(commit.RuleCommittedEverywhere), 123},

		{"terminate.RuleEveryPrepared", nil, ofTerminate(terminate.RuleEveryPrepared), 43},
		{"terminate.RuleNoTimeout", longPartitions, ofTerminate(terminate.RuleNoTimeout), 3},
		{"terminate.RuleForgottenNotAborted", forgottenOutcomes, ofTerminate(terminate.RuleForgottenNotAborted), 20},
		{"terminate.RuleEveryLaterFenced", inDoubt, ofTerminate(terminate.RuleEveryLaterFenced), 39},
		{"terminate.RuleOutcomeFencesAll", inDoubt, ofTerminate(terminate.RuleOutcomeFencesAll), 3},
		{"terminate.RuleCommittedEverywhere", nil, ofTerminate(terminate.RuleCommittedEverywhere), 21},

		{"shardserver.RuleReadTimestampFirst", failovers, ofShard(shardserver.RuleReadTimestampFirst), 4},
		{"shardserver.RuleBarrier", failovers, ofShard(shardserver.RuleBarrier), 555},
		{"shardserver.RuleOwnTerm", failovers, ofShard(shardserver.RuleOwnTerm), 149},
		{"shardserver.RuleFloorInView", failovers, ofShard(shardserver.RuleFloorInView), 10},
		{"shardserver.RuleUnknownEndsTerm", failovers, ofShard(shardserver.RuleUnknownEndsTerm), 18},

		{"history.RuleDependOnAllWriters", atomicChains, ofHistory(history.RuleDependOnAllWriters), 6},
		{"history.RuleVoteWaits", chains, ofHistory(history.RuleVoteWaits), 3},
		{"history.RuleFenceWaits", chains, ofHistory(history.RuleFenceWaits), 11},
		{"history.RuleCascade", chains, ofHistory(history.RuleCascade), 3},
		{"history.RuleIgnoreOnlyDoomed", chains, ofHistory(history.RuleIgnoreOnlyDoomed), 5},
		{"shardserver.RuleNoVoteIsUnknown", chains, ofShard(shardserver.RuleNoVoteIsUnknown), 45},

		// These need delayed requests or long partitions.
		{"history.RuleRecordedVerdict", lateRequests, ofHistory(history.RuleRecordedVerdict), 6},
		{"history.RuleSuperseded", lateRequests, ofHistory(history.RuleSuperseded), 240},
		{"history.RuleRemoveOlderAttempt", format1LateRequests, ofHistory(history.RuleRemoveOlderAttempt), 364},
		{"history.RuleSnapshotHorizon", longSnapshots, ofHistory(history.RuleSnapshotHorizon), 1},
		{"history.RuleCompactBelowPrepared", deletesInDoubt, ofHistory(history.RuleCompactBelowPrepared), 55},
		{"history.RuleHorizonsBelowThreshold", silentClerks, ofHistory(history.RuleHorizonsBelowThreshold), 27},
		{"history.RuleAttemptSpan", silentClerks, ofHistory(history.RuleAttemptSpan), 73},
		{"commit.RuleForgottenUnknown", longOutages, ofCommit(commit.RuleForgottenUnknown), 27},
		{"commit.RuleEndWhenApplied", longOutages, ofCommit(commit.RuleEndWhenApplied), 118},
		{"commit.RuleAttemptSpan", silentClerks, ofCommit(commit.RuleAttemptSpan), 244},
		{"terminate.RuleOwnFencedAfterForgotten", longOutages, ofTerminate(terminate.RuleOwnFencedAfterForgotten), 185},
		{"terminate.RuleEndWhenApplied", longOutages, ofTerminate(terminate.RuleEndWhenApplied), 11},
		{"shardserver.RuleIssued", lateRequests, ofShard(shardserver.RuleIssued), 2},
		{"history.RuleOwnSlots", rawWrongShard, ofHistory(history.RuleOwnSlots), 1},
		{"history.RuleRecentPlaceholder", rawOverdue, ofHistory(history.RuleRecentPlaceholder), 1},
		{"history.RuleShardAssignedOneCopy", rawShardAssigned, ofHistory(history.RuleShardAssignedOneCopy), 16},
		{"commit.RuleEveryCopyRejected", rawRetries, ofCommit(commit.RuleEveryCopyRejected), 8},
	}
}

// moveMutants are detected while slots move.
func moveMutants() []mutant {
	return []mutant{
		{"history.RuleHideUnserved", movingScans, ofHistory(history.RuleHideUnserved), 1},
		{"history.RuleExportResolved", movingChains, ofHistory(history.RuleExportResolved), 42},
		{"shardserver.RuleShare", movingScans, ofShard(shardserver.RuleShare), 1},
		{"coordinator.RuleCopyReachesCut", movingChains, func(o *Omitted) { o.Coordinator = omit.Of(coordinator.RuleCopyReachesCut) }, 6},
	}
}

// findMutant returns the mutant with a name, or the zero value.
func findMutant(name string) mutant {
	for _, r := range mutants() {
		if r.name == name {
			return r
		}
	}
	return mutant{}
}

// TestEveryRuleIsMissed disables one rule at a time and requires a failing seed. It tries the seed in the table first.
// If that no longer fails it searches, which is slow; -update writes the new seed into the table. With -v it searches
// for every rule.
func TestEveryRuleIsMissed(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	for _, r := range mutants() {
		if *without != "" && r.name != *without {
			continue
		}
		if !testing.Verbose() && len(Run(r.seed, r.params(r.seed), nil).Problems) > 0 {
			continue
		}
		totals := Batch{Start: *start, Count: 2000, FailuresMax: 1, Params: r.params}.Run(t.Context())
		if len(totals.Failures) == 0 {
			t.Errorf("%s: not detected in %d seeds", r.name, totals.Seeds)
			continue
		}
		first := slices.MinFunc(totals.Failures, func(a, b Report) int { return cmp.Compare(a.Seed, b.Seed) })
		seen := regexp.MustCompile(`[0-9a-f]{32}-[-.0-9]+@[0-9]+|[0-9]{12,}`).ReplaceAllString(first.Problems[0], "…")
		seen = strings.TrimPrefix(seen, "check: ")
		t.Logf("| `%s` | %s | %d | %s |", r.name, nameOf(r.profile), first.Seed, seen)
		if *update {
			r.record(t, first.Seed)
		}
	}
}

// TestPrintedRulesAreMissed disables the rules that a published report on an earlier system lacks. Clusters then
// produce histories that are not serializable.
func TestPrintedRulesAreMissed(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	printed := mutant{omit: ofHistory(history.RulesAsPrinted()...)}
	for seed := uint64(1); seed < 1000; seed++ {
		for _, problem := range Run(seed, printed.params(seed), nil).Problems {
			if strings.Contains(problem, "it missed a write") {
				t.Logf("seed %d: %s", seed, problem)
				return
			}
		}
	}
	t.Error("all histories are serializable")
}

// TestFaultProfiles runs the profiles of the mutants with all rules enabled.
func TestFaultProfiles(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, profile := range append(rareProfiles(), failovers, laggingReplicas, inDoubt, longPartitions, forgottenOutcomes, rawClients, manyScans, atomicOps, staleReads, recentStaleReads, chains, atomicChains, brokenChains, format1, format1LateRequests, boundedAdds) {
		t.Run(nameOf(profile), func(t *testing.T) {
			r := mutant{profile: profile}
			totals := Batch{Start: *start, Count: max(5, *seedCount/50), Params: r.params}.Run(t.Context())
			require.Empty(t, totals.TwoWays)
			for _, failure := range totals.Failures {
				t.Error(describeFailure(failure, nameOf(profile)))
			}
			if testing.Verbose() {
				fmt.Println(nameOf(profile), totals.Seeds, totals.Steps/totals.Seeds, totals.Chains)
			}
		})
	}
}
