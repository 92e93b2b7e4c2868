package cluster

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
)

var without = flag.String("without", "", "the mutant that TestReplay runs, named as in TestSearchForMutants")

// mutant is a disabled rule, and the fault profile that detects it.
type mutant struct {
	name    string
	profile func(*Params) // nil: the base parameters
	omitted omit.Set
}

func (m *mutant) params(seed uint64) Params {
	p := DrawBaseParams(seed)
	if m.profile != nil {
		m.profile(&p)
	}
	p.Omit = m.omitted
	return p
}

// mutants lists the rules whose absence shows in a whole cluster.
func mutants() []mutant { return slices.Concat(commonMutants(), specialMutants(), moveMutants()) }

// printedRules is the mutant without the rules that a published report on an earlier system lacks.
const printedRules = "history.AsPrinted"

var asPrinted = omit.Of("history.RulePreparedReader", "history.RuleReadTimestampOfWrites", "history.RuleRememberCommit")

// commonMutants are detected with ordinary clerks.
func commonMutants() []mutant {
	return []mutant{
		{"history.RuleFloor", failovers, omit.Of("history.RuleFloor")},
		{"history.RuleConflictWithPrepared", nil, omit.Of("history.RuleConflictWithPrepared")},
		{"history.RuleReadTimestampOfWrites", nil, omit.Of("history.RuleReadTimestampOfWrites")},
		{"history.RuleKeyReadTimestamp", failovers, omit.Of("history.RuleKeyReadTimestamp")},
		{"history.RuleInFlight", nil, omit.Of("history.RuleInFlight")},
		{"history.RuleTombstone", nil, omit.Of("history.RuleTombstone")},
		{"history.RuleCloseLater", inDoubt, omit.Of("history.RuleCloseLater")},
		{"history.RuleForgotten", forgottenOutcomes, omit.Of("history.RuleForgotten")},
		{"history.RuleRememberCommit", nil, omit.Of("history.RuleRememberCommit")},
		{"history.RuleEndKeepsCommit", nil, omit.Of("history.RuleEndKeepsCommit")},
		{"history.RuleCommitUntilEnd", forgottenOutcomes, omit.Of("history.RuleCommitUntilEnd")},
		{"history.RuleSealSettled", forgottenOutcomes, omit.Of("history.RuleSealSettled")},
		{"history.RuleSealUnchanged", nil, omit.Of("history.RuleSealUnchanged")},
		{"history.RuleReplaceSealed", nil, omit.Of("history.RuleReplaceSealed")},
		{"history.RuleReadTimestampAtAdmission", nil, omit.Of("history.RuleReadTimestampAtAdmission")},

		{printedRules, nil, asPrinted},

		{"history.RuleWritersOfRange", manyScans, omit.Of("history.RuleWritersOfRange")},
		{"history.RuleRangeReadTimestamp", manyScans, omit.Of("history.RuleRangeReadTimestamp")},
		{"history.RuleRangeFingerprint", manyScans, omit.Of("history.RuleRangeFingerprint")},

		{"history.RuleResolved", staleReads, omit.Of("history.RuleResolved")},
		{"history.RuleResolvedBelowPrepared", staleReads, omit.Of("history.RuleResolvedBelowPrepared")},

		// Each of these two rules alone makes a rejected write harmless: others either do not read it, or have no
		// effect themselves.
		{"history.RuleClosed", recentStaleReads, omit.Of("history.RuleClosed", "history.RuleAfter")},
		{"history.RuleAfter", recentStaleReads, omit.Of("history.RuleAfter", "history.RuleClosed")},

		{"history.RuleFingerprint", atomicOps, omit.Of("history.RuleFingerprint")},
		{"history.RuleFingerprintOfAllWrites", atomicOps, omit.Of("history.RuleFingerprintOfAllWrites")},
		{
			"history.RuleCompactionKeepsFingerprint", foldedCachedReads,
			omit.Of("history.RuleCompactionKeepsFingerprint"),
		},
		{"history.RuleRecentDeltas", restartsFromFiles, omit.Of("history.RuleRecentDeltas")},
		{"history.RuleExpiryOfReader", atomicOps, omit.Of("history.RuleExpiryOfReader")},
		{"history.RuleConditionIsRead", atomicOps, omit.Of("history.RuleConditionIsRead")},
		{"history.RuleIdleNeedsDecidedWriters", atomicOps, omit.Of("history.RuleIdleNeedsDecidedWriters")},
		{"history.RuleIdleDeleteIsRead", atomicOps, omit.Of("history.RuleIdleDeleteIsRead")},
		{"history.RuleAddMayCommit", boundedAdds, omit.Of("history.RuleAddMayCommit")},
		{"history.RuleLaterBounds", boundedAdds, omit.Of("history.RuleLaterBounds")},
		{"history.RuleWholeTransactions", watchedKeys, omit.Of("history.RuleWholeTransactions")},
		{"shardserver.RuleSettle", atomicOps, omit.Of("shardserver.RuleSettle")},

		{"history.RuleSpanRaisesReadTimestamps", successiveReads, omit.Of("history.RuleSpanRaisesReadTimestamps")},
		{"history.RuleNoSpanWithUndecidedWriter", successiveReads, omit.Of("history.RuleNoSpanWithUndecidedWriter")},
		{"clerk.RuleBeginIsFresh", successiveReads, omit.Of("clerk.RuleBeginIsFresh")},
		{"history.RuleSpanFollowsDeletes", successiveReads, omit.Of("history.RuleSpanFollowsDeletes")},
	}
}

// specialMutants are all others.
func specialMutants() []mutant {
	return []mutant{
		// These need raw clients. Without RuleStaleRead, only the rules about the log position of a read detect the
		// versions that it missed.
		{"history.RuleThreshold", rawSlowCommit, omit.Of("history.RuleThreshold", "history.RuleClosed")},
		{"history.RuleNeedsNewer", rawEarlyTimestamp, omit.Of("history.RuleNeedsNewer")},
		{"history.RuleStaleRead", rawLatestPosition, omit.Of("history.RuleStaleRead")},
		{"history.RuleVersionGone", rawOldReads, omit.Of("history.RuleVersionGone")},
		{"history.RuleInstalledAfter", rawCache, omit.Of("history.RuleInstalledAfter", "history.RuleStaleRead")},
		{"history.RuleReadHere", rawForeignPosition, omit.Of("history.RuleReadHere", "history.RuleStaleRead")},
		{"history.RuleEqualReadTimestamp", rawOwnSnapshot, omit.Of("history.RuleEqualReadTimestamp")},
		{"history.RuleUniqueTimestamp", rawSharedTimestamp, omit.Of("history.RuleUniqueTimestamp")},

		{"commit.RuleEveryPrepared", nil, omit.Of("commit.RuleEveryPrepared")},
		{"commit.RuleLostCopyFenced", inDoubt, omit.Of("commit.RuleLostCopyFenced")},
		{"commit.RuleAbortedBeforeNext", inDoubt, omit.Of("commit.RuleAbortedBeforeNext")},
		{"commit.RuleAllParticipants", nil, omit.Of("commit.RuleAllParticipants")},
		{"commit.RuleCancelledUnknown", nil, omit.Of("commit.RuleCancelledUnknown")},
		{"commit.RuleCommittedEverywhere", inDoubt, omit.Of("commit.RuleCommittedEverywhere")},

		{"terminate.RuleEveryPrepared", nil, omit.Of("terminate.RuleEveryPrepared")},
		{"terminate.RuleNoTimeout", longPartitions, omit.Of("terminate.RuleNoTimeout")},
		{"terminate.RuleForgottenNotAborted", forgottenOutcomes, omit.Of("terminate.RuleForgottenNotAborted")},
		{"terminate.RuleEveryLaterFenced", inDoubt, omit.Of("terminate.RuleEveryLaterFenced")},
		{"terminate.RuleOutcomeFencesAll", inDoubt, omit.Of("terminate.RuleOutcomeFencesAll")},
		{"terminate.RuleCommittedEverywhere", nil, omit.Of("terminate.RuleCommittedEverywhere")},

		{"shardserver.RuleReadTimestampFirst", failovers, omit.Of("shardserver.RuleReadTimestampFirst")},
		{"shardserver.RuleBarrier", failovers, omit.Of("shardserver.RuleBarrier")},
		{"shardserver.RuleOwnTerm", failovers, omit.Of("shardserver.RuleOwnTerm")},
		{"shardserver.RuleFloorInView", failovers, omit.Of("shardserver.RuleFloorInView")},
		{"shardserver.RuleUnknownEndsTerm", failovers, omit.Of("shardserver.RuleUnknownEndsTerm")},

		{"history.RuleDependOnAllWriters", atomicChains, omit.Of("history.RuleDependOnAllWriters")},
		{"history.RuleVoteWaits", chains, omit.Of("history.RuleVoteWaits")},
		{"history.RuleFenceWaits", chains, omit.Of("history.RuleFenceWaits")},
		{"history.RuleCascade", chains, omit.Of("history.RuleCascade")},
		{"history.RuleIgnoreOnlyDoomed", chains, omit.Of("history.RuleIgnoreOnlyDoomed")},
		{"shardserver.RuleNoVoteIsUnknown", chains, omit.Of("shardserver.RuleNoVoteIsUnknown")},

		// These need delayed requests or long partitions.
		{"history.RuleRecordedVerdict", lateRequests, omit.Of("history.RuleRecordedVerdict")},
		{"history.RuleSuperseded", lateRequests, omit.Of("history.RuleSuperseded")},
		{"history.RuleSnapshotHorizon", longSnapshots, omit.Of("history.RuleSnapshotHorizon")},
		{"history.RuleCompactBelowPrepared", deletesInDoubt, omit.Of("history.RuleCompactBelowPrepared")},
		{"history.RuleHorizonsBelowThreshold", silentClerks, omit.Of("history.RuleHorizonsBelowThreshold")},
		{"history.RuleAttemptSpan", silentClerks, omit.Of("history.RuleAttemptSpan")},
		{"commit.RuleForgottenUnknown", longOutages, omit.Of("commit.RuleForgottenUnknown")},
		{"commit.RuleEndWhenApplied", longOutages, omit.Of("commit.RuleEndWhenApplied")},
		{"commit.RuleAttemptSpan", silentClerks, omit.Of("commit.RuleAttemptSpan")},
		{"terminate.RuleOwnFencedAfterForgotten", longOutages, omit.Of("terminate.RuleOwnFencedAfterForgotten")},
		{"terminate.RuleEndWhenApplied", longOutages, omit.Of("terminate.RuleEndWhenApplied")},
		{"shardserver.RuleIssued", lateRequests, omit.Of("shardserver.RuleIssued")},
		{"history.RuleOwnSlots", rawWrongShard, omit.Of("history.RuleOwnSlots")},
		{"history.RuleRecentPlaceholder", rawOverdue, omit.Of("history.RuleRecentPlaceholder")},
		{"history.RuleShardAssignedOneCopy", rawShardAssigned, omit.Of("history.RuleShardAssignedOneCopy")},
		{"commit.RuleEveryCopyRejected", rawRetries, omit.Of("commit.RuleEveryCopyRejected")},
	}
}

// moveMutants are detected while slots move.
func moveMutants() []mutant {
	return []mutant{
		{"history.RuleHideUnserved", movingScans, omit.Of("history.RuleHideUnserved")},
		{"history.RuleExportResolved", movingChains, omit.Of("history.RuleExportResolved")},
		{"shardserver.RuleShare", movingScans, omit.Of("shardserver.RuleShare")},
		{"coordinator.RuleCopyReachesCut", movingChains, omit.Of("coordinator.RuleCopyReachesCut")},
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

// mutantSeedsMax is far above the few thousand seeds that the rarest mutants need.
const mutantSeedsMax = 50_000

// TestSearchForMutants tests the simulator: its faults and checks must be strong enough to detect each mutant.
func TestSearchForMutants(t *testing.T) {
	testutil.SkipUnlessLong(t, "mutant-search")
	require.True(t, omit.Enabled, "the search needs the overlay of the mutants")
	for _, m := range mutants() {
		t.Run(m.name, func(t *testing.T) { require.NotZero(t, m.detect(t, 1, mutantSeedsMax), "the mutant survives") })
	}
}

// detect returns a seed of a range that detects the mutant, or 0. The printed rules must violate serializability.
func (m *mutant) detect(t *testing.T, first, count uint64) uint64 {
	for end := first + count; first < end; {
		totals := Batch{Start: first, Count: end - first, FailuresMax: 1, Params: m.params}.Run(t.Context())
		for _, failure := range totals.Failures {
			for _, problem := range failure.Problems {
				if m.name != printedRules || strings.Contains(problem, "it missed a write") {
					t.Logf("seed %d of profile %s: %.300s", failure.Seed, nameOf(m.profile), problem)
					return failure.Seed
				}
			}
		}
		first += totals.Seeds
	}
	return 0
}

// TestFaultProfiles runs the profiles of the mutants with all rules enabled.
func TestFaultProfiles(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, profile := range append(rareProfiles(), failovers, laggingReplicas, inDoubt, longPartitions, forgottenOutcomes, rawClients, manyScans, atomicOps, staleReads, recentStaleReads, chains, atomicChains, brokenChains, boundedAdds) {
		t.Run(nameOf(profile), func(t *testing.T) {
			r := mutant{profile: profile}
			totals := runSeeds(t, max(5, seedCount/50), r.params)
			if testing.Verbose() {
				fmt.Println(nameOf(profile), totals.Seeds, totals.Steps/totals.Seeds, totals.Chains)
			}
		})
	}
}
