package cluster

import (
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/coordinator"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/sim/internal/seeds"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn/commit"
	"github.com/viewline/viewline/txn/history"
	"github.com/viewline/viewline/txn/terminate"
)

var (
	without = flag.String("without", "", "the mutant that TestReplay runs, named as in TestSearchForMutants")
	search  = flag.String("search", "", "run TestSearchForMutants, with its hints in this directory of the module")
)

// mutant is a disabled rule, and the fault profile that detects it.
type mutant struct {
	name    string
	profile func(*Params) // nil: the base parameters
	omit    func(*Omitted)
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

func ofCoordinator(rule omit.Rule) func(*Omitted) {
	return func(o *Omitted) { o.Coordinator = omit.Of(rule) }
}

// mutants lists the rules whose absence shows in a whole cluster.
func mutants() []mutant { return slices.Concat(commonMutants(), specialMutants(), moveMutants()) }

// printedRules is the mutant without the rules that a published report on an earlier system lacks.
const printedRules = "history.RulesAsPrinted"

// commonMutants are detected with ordinary clerks.
func commonMutants() []mutant {
	return []mutant{
		{"history.RuleFloor", failovers, ofHistory(history.RuleFloor)},
		{"history.RuleAbsent", format1, ofHistory(history.RuleAbsent)},
		{"history.RuleConflictWithPrepared", nil, ofHistory(history.RuleConflictWithPrepared)},
		{"history.RuleReplicatedReadTimestamp", format1, ofHistory(history.RuleReplicatedReadTimestamp)},
		{"history.RuleReadTimestampOfWrites", nil, ofHistory(history.RuleReadTimestampOfWrites)},
		{"history.RuleKeyReadTimestamp", failovers, ofHistory(history.RuleKeyReadTimestamp)},
		{"history.RulePreparedReader", format1, ofHistory(history.RulePreparedReader)},
		{"history.RuleInFlight", nil, ofHistory(history.RuleInFlight)},
		{"history.RuleTombstone", nil, ofHistory(history.RuleTombstone)},
		{"history.RuleCloseLater", inDoubt, ofHistory(history.RuleCloseLater)},
		{"history.RuleForgotten", forgottenOutcomes, ofHistory(history.RuleForgotten)},
		{"history.RuleRememberCommit", nil, ofHistory(history.RuleRememberCommit)},
		{"history.RuleEndKeepsCommit", nil, ofHistory(history.RuleEndKeepsCommit)},
		{"history.RuleCommitUntilEnd", forgottenOutcomes, ofHistory(history.RuleCommitUntilEnd)},
		{"history.RuleSealSettled", forgottenOutcomes, ofHistory(history.RuleSealSettled)},
		{"history.RuleSealUnchanged", nil, ofHistory(history.RuleSealUnchanged)},
		{"history.RuleReplaceSealed", nil, ofHistory(history.RuleReplaceSealed)},
		{"history.RuleReadTimestampAtCommit", format1, ofHistory(history.RuleReadTimestampAtCommit)},
		{"history.RuleReadTimestampAtAdmission", nil, ofHistory(history.RuleReadTimestampAtAdmission)},

		{printedRules, nil, ofHistory(history.RulesAsPrinted()...)},

		{"history.RuleWritersOfRange", manyScans, ofHistory(history.RuleWritersOfRange)},
		{"history.RuleRangeReadTimestamp", manyScans, ofHistory(history.RuleRangeReadTimestamp)},
		{"history.RuleRangeFingerprint", manyScans, ofHistory(history.RuleRangeFingerprint)},

		{"history.RuleResolved", staleReads, ofHistory(history.RuleResolved)},
		{"history.RuleResolvedBelowPrepared", staleReads, ofHistory(history.RuleResolvedBelowPrepared)},

		// Each of these two rules alone makes a rejected write harmless: others either do not read it, or have no
		// effect themselves.
		{"history.RuleClosed", recentStaleReads, ofHistory(history.RuleClosed, history.RuleAfter)},
		{"history.RuleAfter", recentStaleReads, ofHistory(history.RuleAfter, history.RuleClosed)},

		{"history.RuleFingerprint", atomicOps, ofHistory(history.RuleFingerprint)},
		{"history.RuleFingerprintOfAllWrites", atomicOps, ofHistory(history.RuleFingerprintOfAllWrites)},
		{
			"history.RuleCompactionKeepsFingerprint", foldedCachedReads,
			ofHistory(history.RuleCompactionKeepsFingerprint),
		},
		{"history.RuleRecentDeltas", restartsFromFiles, ofHistory(history.RuleRecentDeltas)},
		{"history.RuleExpiryOfReader", atomicOps, ofHistory(history.RuleExpiryOfReader)},
		{"history.RuleConditionIsRead", atomicOps, ofHistory(history.RuleConditionIsRead)},
		{"history.RuleAddMayCommit", boundedAdds, ofHistory(history.RuleAddMayCommit)},
		{"history.RuleLaterBounds", boundedAdds, ofHistory(history.RuleLaterBounds)},
		{"history.RuleWholeTransactions", watchedKeys, ofHistory(history.RuleWholeTransactions)},
		{"shardserver.RuleSettle", atomicOps, ofShard(shardserver.RuleSettle)},
	}
}

// specialMutants are all others.
func specialMutants() []mutant {
	return []mutant{
		// These need raw clients. Without RuleStaleRead, only the rules about the log position of a read detect the
		// versions that it missed.
		{"history.RuleThreshold", rawSlowCommit, ofHistory(history.RuleThreshold, history.RuleClosed)},
		{"history.RuleNeedsNewer", rawEarlyTimestamp, ofHistory(history.RuleNeedsNewer)},
		{"history.RuleStaleRead", rawLatestPosition, ofHistory(history.RuleStaleRead)},
		{"history.RuleVersionGone", rawOldReads, ofHistory(history.RuleVersionGone)},
		{"history.RuleInstalledAfter", rawCache, ofHistory(history.RuleInstalledAfter, history.RuleStaleRead)},
		{"history.RuleReadHere", rawForeignPosition, ofHistory(history.RuleReadHere, history.RuleStaleRead)},
		{"history.RuleEqualReadTimestamp", rawOwnSnapshot, ofHistory(history.RuleEqualReadTimestamp)},
		{"history.RuleUniqueTimestamp", rawSharedTimestamp, ofHistory(history.RuleUniqueTimestamp)},

		{"commit.RuleEveryPrepared", nil, ofCommit(commit.RuleEveryPrepared)},
		{"commit.RuleLostCopyFenced", inDoubt, ofCommit(commit.RuleLostCopyFenced)},
		{"commit.RuleAbortedBeforeNext", inDoubt, ofCommit(commit.RuleAbortedBeforeNext)},
		{"commit.RuleAllParticipants", nil, ofCommit(commit.RuleAllParticipants)},
		{"commit.RuleCancelledUnknown", nil, ofCommit(commit.RuleCancelledUnknown)},
		{"commit.RuleCommittedEverywhere", inDoubt, ofCommit(commit.RuleCommittedEverywhere)},

		{"terminate.RuleEveryPrepared", nil, ofTerminate(terminate.RuleEveryPrepared)},
		{"terminate.RuleNoTimeout", longPartitions, ofTerminate(terminate.RuleNoTimeout)},
		{"terminate.RuleForgottenNotAborted", forgottenOutcomes, ofTerminate(terminate.RuleForgottenNotAborted)},
		{"terminate.RuleEveryLaterFenced", inDoubt, ofTerminate(terminate.RuleEveryLaterFenced)},
		{"terminate.RuleOutcomeFencesAll", inDoubt, ofTerminate(terminate.RuleOutcomeFencesAll)},
		{"terminate.RuleCommittedEverywhere", nil, ofTerminate(terminate.RuleCommittedEverywhere)},

		{"shardserver.RuleReadTimestampFirst", failovers, ofShard(shardserver.RuleReadTimestampFirst)},
		{"shardserver.RuleBarrier", failovers, ofShard(shardserver.RuleBarrier)},
		{"shardserver.RuleOwnTerm", failovers, ofShard(shardserver.RuleOwnTerm)},
		{"shardserver.RuleFloorInView", failovers, ofShard(shardserver.RuleFloorInView)},
		{"shardserver.RuleUnknownEndsTerm", failovers, ofShard(shardserver.RuleUnknownEndsTerm)},

		{"history.RuleDependOnAllWriters", atomicChains, ofHistory(history.RuleDependOnAllWriters)},
		{"history.RuleVoteWaits", chains, ofHistory(history.RuleVoteWaits)},
		{"history.RuleFenceWaits", chains, ofHistory(history.RuleFenceWaits)},
		{"history.RuleCascade", chains, ofHistory(history.RuleCascade)},
		{"history.RuleIgnoreOnlyDoomed", chains, ofHistory(history.RuleIgnoreOnlyDoomed)},
		{"shardserver.RuleNoVoteIsUnknown", chains, ofShard(shardserver.RuleNoVoteIsUnknown)},

		// These need delayed requests or long partitions.
		{"history.RuleRecordedVerdict", lateRequests, ofHistory(history.RuleRecordedVerdict)},
		{"history.RuleSuperseded", lateRequests, ofHistory(history.RuleSuperseded)},
		{"history.RuleRemoveOlderAttempt", format1LateRequests, ofHistory(history.RuleRemoveOlderAttempt)},
		{"history.RuleSnapshotHorizon", longSnapshots, ofHistory(history.RuleSnapshotHorizon)},
		{"history.RuleCompactBelowPrepared", deletesInDoubt, ofHistory(history.RuleCompactBelowPrepared)},
		{"history.RuleHorizonsBelowThreshold", silentClerks, ofHistory(history.RuleHorizonsBelowThreshold)},
		{"history.RuleAttemptSpan", silentClerks, ofHistory(history.RuleAttemptSpan)},
		{"commit.RuleForgottenUnknown", longOutages, ofCommit(commit.RuleForgottenUnknown)},
		{"commit.RuleEndWhenApplied", longOutages, ofCommit(commit.RuleEndWhenApplied)},
		{"commit.RuleAttemptSpan", silentClerks, ofCommit(commit.RuleAttemptSpan)},
		{"terminate.RuleOwnFencedAfterForgotten", longOutages, ofTerminate(terminate.RuleOwnFencedAfterForgotten)},
		{"terminate.RuleEndWhenApplied", longOutages, ofTerminate(terminate.RuleEndWhenApplied)},
		{"shardserver.RuleIssued", lateRequests, ofShard(shardserver.RuleIssued)},
		{"history.RuleOwnSlots", rawWrongShard, ofHistory(history.RuleOwnSlots)},
		{"history.RuleRecentPlaceholder", rawOverdue, ofHistory(history.RuleRecentPlaceholder)},
		{"history.RuleShardAssignedOneCopy", rawShardAssigned, ofHistory(history.RuleShardAssignedOneCopy)},
		{"commit.RuleEveryCopyRejected", rawRetries, ofCommit(commit.RuleEveryCopyRejected)},
	}
}

// moveMutants are detected while slots move.
func moveMutants() []mutant {
	return []mutant{
		{"history.RuleHideUnserved", movingScans, ofHistory(history.RuleHideUnserved)},
		{"history.RuleExportResolved", movingChains, ofHistory(history.RuleExportResolved)},
		{"shardserver.RuleShare", movingScans, ofShard(shardserver.RuleShare)},
		{"coordinator.RuleCopyReachesCut", movingChains, ofCoordinator(coordinator.RuleCopyReachesCut)},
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
	if *search == "" {
		t.Skip("run `make mutant-search`")
	}
	require.True(t, omit.Enabled, "the search needs the overlay of the mutants")
	hints := filepath.Join(*search, "cluster")
	if !filepath.IsAbs(hints) {
		hints = filepath.Join("../../../..", hints)
	}
	for _, m := range mutants() {
		t.Run(m.name, func(t *testing.T) {
			_, err := seeds.Find(filepath.Join(hints, m.name), mutantSeedsMax, func(first, count uint64) uint64 {
				return m.detect(t, first, count)
			})
			require.NoError(t, err)
		})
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
