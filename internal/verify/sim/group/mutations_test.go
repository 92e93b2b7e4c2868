package group

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/rulefile"
	"github.com/viewline/viewline/internal/testing/search"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// mutant is a core without one of its rules.
type mutant struct {
	rule omit.Rule
	// lossy: search with DurabilityAsync and DurabilityMemory instead of DurabilitySync.
	lossy bool
	// leases: search with leases, which are otherwise off.
	leases bool
	// stale: search with stale reads, which are otherwise off, and with or without leases.
	stale bool
	// witness: search with witnesses, which are otherwise off.
	witness bool
	// behind: search with deferred writes, which are otherwise off.
	behind bool
	// archive: search with archives, which are otherwise off.
	archive bool
	// directed names the core's test that detects the mutant, if random seeds do not within the budget.
	directed string
}

// mutants lists all rules of the core.
func mutants() []mutant { return append(protocolMutants(), archiveMutants()...) }

func protocolMutants() []mutant {
	return []mutant{
		{rule: "core.RulePrepareOKDurable"},
		{rule: "core.RuleViewDurable"},
		{rule: "core.RuleNeverResume"},
		{rule: "core.RuleLink"},
		{rule: "core.RuleLogChoice"},
		{rule: "core.RuleStartViewOnce"},
		{rule: "core.RuleOneDoViewChange"},
		{rule: "core.RuleNoGap"},
		{rule: "core.RuleKeepBeforeTransfer"},
		{rule: "core.RuleNewStateAsked"},
		{rule: "core.RulePrepareOKView", directed: "TestPrepareOKCountsInItsOwnView"},
		{rule: "core.RulePrepareView", directed: "TestPrepareOfALaterViewIsNotAppended"},
		{rule: "core.RuleWholeInherited"},
		{rule: "core.RuleReadRound"},
		{rule: "core.RuleInheritedLogCommitted"},
		{rule: "core.RuleCheckQuorum"},
		{rule: "core.RuleProbe"},
		{rule: "core.RuleRecover", lossy: true},
		{rule: "core.RuleRecoveringTakesNoPart", lossy: true},
		{rule: "core.RuleRecoveryQuorum", lossy: true, directed: "TestRecoveryNeedsAQuorumOfResponses"},
		{rule: "core.RuleRecoveryPrimary", lossy: true},
		{rule: "core.RuleRecoveryLeastView", lossy: true, directed: "TestRecoveryNamesTheLeastView"},
		{rule: "core.RuleRecoveryNonce", lossy: true, directed: "TestRecoveryIgnoresResponsesToEarlierAttempts"},
		{rule: "core.RuleRecoveryHash", lossy: true, directed: "TestRecoveredLogIsThePrimarys"},
		{rule: "core.RuleHandoverFinished"},
		{rule: "core.RuleRepair"},
		{rule: "core.RuleLeaseGrant", leases: true},
		{rule: "core.RuleLeaseAfterStart", leases: true},
		{rule: "core.RuleLeaseQuorum", leases: true, directed: "TestLeaseNeedsAQuorum"},
		{rule: "core.RuleLeaseFromSending", leases: true},
		{rule: "core.RuleLeaseMargin", leases: true},
		{rule: "core.RuleLeaseLeads", leases: true, directed: "TestLeaseOnlyWhenLeading"},
		{rule: "core.RuleLeaseDropped", leases: true},
		{rule: "core.RuleLeaseClock", leases: true},
		{rule: "core.RuleReconfigurationIsLast"},
		{rule: "core.RuleOneReconfiguration"},
		{rule: "core.RuleEpochIsCommitted"},
		{rule: "core.RuleLearnersReady", directed: "TestLearnersMustCatchUpFirst"},
		{rule: "core.RuleNextQuorum", directed: "TestTheNextEpochHasAQuorum"},
		{rule: "core.RuleEpochOfMessage"},
		{rule: "core.RuleEpochDurable"},
		{rule: "core.RuleOldMembersStay"},
		{rule: "core.RuleLearnCommitted"},
		{rule: "core.RuleIDsAreNew", directed: "TestNoIDIsUsedTwice"},
		{rule: "core.RuleIncarnation", directed: "TestEarlierIncarnationIsRefused"},
		{rule: "core.RuleWipedNeedsIncarnation"},
		{rule: "core.RuleStaleConfirmed", stale: true},
		{rule: "core.RuleStaleRound", stale: true, directed: "TestRoundConfirmsOnlyEarlierReadings"},
		{rule: "core.RuleStaleLeads", stale: true, directed: "TestOnlyALeadingPrimaryConfirmsReadings"},
		{rule: "core.RuleStaleClock", stale: true, directed: "TestReadingsOfAnotherClockAreIgnored"},
		{rule: "core.RuleStaleFromStamp", stale: true},
		{rule: "core.RuleStaleApplied", stale: true},
		{rule: "core.RuleStaleMargin", stale: true},
		{rule: "core.RuleWitnessNeverLeads", witness: true},
		{rule: "core.RuleWitnessKeeps", witness: true, directed: "TestWitnessKeepsEntriesAboveTheFloor"},
		{rule: "core.RuleWitnessBase", witness: true, lossy: true, directed: "TestRecoveringWitnessRefetchesFromTheFloor"},
		{rule: "core.RuleActivesKeep", witness: true, lossy: true, directed: "TestActiveMembersKeepTheirLogsForAWitness"},
		{rule: "core.RuleActivesBegin", witness: true, directed: "TestRemovedMemberWaitsForActiveMembers"},
		{rule: "core.RuleActivesReady", witness: true, directed: "TestAWitnessJoins"},
		{rule: "core.RuleFloorStands", witness: true, directed: "TestFloorIsFrozenDuringReconfiguration"},
		{rule: "core.RuleOwnLogDurable", behind: true},
		{rule: "core.RuleWitnessOwn", witness: true, directed: "TestWitnessKeepsEntriesBelowTheSourceLog"},
		{rule: "core.RuleOldStorageStops", directed: "TestRolledBackReplicaStops"},
		{rule: "core.RuleOtherHistoryStops", directed: "TestReplicaWithAnotherHistoryStops"},
	}
}

func archiveMutants() []mutant {
	return []mutant{
		{rule: "core.RuleArchiveCommitted", archive: true, directed: "TestArchiveRead"},
		{rule: "core.RuleArchiveBelowLog", archive: true},
		{rule: "core.RuleAdoptCommitted", archive: true},
		{rule: "core.RuleAdoptKeepsSuffix", archive: true},
		{rule: "core.RuleAdoptInView", archive: true, directed: "TestLongTransferIgnoresOldLogs"},
	}
}

func TestEveryRuleIsAMutant(t *testing.T) {
	var listed []omit.Rule
	for _, m := range mutants() {
		listed = append(listed, m.rule)
	}
	require.ElementsMatch(t, rulefile.Names(t, "../../../../replication/vr/core"), listed)
	tests := testsOfTheCore(t)
	for _, m := range mutants() {
		require.True(t, m.directed == "" || strings.Contains(tests, "func "+m.directed+"("), "%s: no %s", m.rule, m.directed)
	}
}

func testsOfTheCore(t *testing.T) string {
	t.Helper()
	files, err := filepath.Glob("../../../../replication/vr/core/*_test.go")
	require.NoError(t, err)
	var text strings.Builder
	for _, file := range files {
		read, err := os.ReadFile(file)
		require.NoError(t, err)
		text.Write(read)
	}
	return text.String()
}

// options enables only the features that the rule concerns, which shortens the search.
func (m *mutant) options(t *testing.T) Options {
	options := Options{Omit: omit.Of(m.rule), Durability: ChoiceSync, Leases: LeasesOff}
	features := map[string]bool{"stale": m.stale, "witnesses": m.witness, "behind": m.behind, "archive": m.archive}
	for feature, needed := range features {
		if !needed {
			options.Calm |= without(t, feature)
		}
	}
	if m.leases {
		options.Leases = LeasesOn
	}
	if m.stale {
		options.Leases = LeasesDrawn
	}
	if m.lossy {
		options.Durability = ChoiceLossy
	}
	return options
}

// searchCase is a defect that some seed must detect.
type searchCase struct {
	name    string
	options Options
	// needsAllChecks exempts the case from the second search, which has only the checks that a user could make.
	needsAllChecks bool
	claim          string // the invariant to violate; "" for any
}

func searchCases(t *testing.T) (cases []searchCase) {
	for _, m := range mutants() {
		if m.directed == "" {
			cases = append(cases, searchCase{name: string(m.rule), options: m.options(t)})
		}
	}
	ofTransfer := func(rule omit.Rule) Options {
		return Options{Omit: omit.Of(rule), Calm: without(t, "archive")}
	}
	ofForce := func(rule omit.Rule) Options {
		return Options{Omit: omit.Of(rule), Durability: ChoiceLossy, BeyondF: true, Calm: without(t, "archive")}
	}
	drift := func(name, claim string, leases LeaseChoice, calm string) searchCase {
		options := Options{Leases: leases, Durability: ChoiceSync, ClocksApart: true, Calm: without(t, calm)}
		return searchCase{name: name, options: options, needsAllChecks: true, claim: claim}
	}
	return append(cases, []searchCase{
		{name: "transfer.RuleChunkChecksum", options: ofTransfer("transfer.RuleChunkChecksum")},
		{name: "transfer.RuleSameCheckpoint", options: ofTransfer("transfer.RuleSameCheckpoint")},
		{name: "force.RuleExactlyAQuorum", options: ofForce("force.RuleExactlyAQuorum")},
		{name: "force.RuleWitnessJoins", options: ofForce("force.RuleWitnessJoins")},
		// A user would see only extra transfers, or a loss that is permitted.
		{name: "transfer.RuleHeldLog", options: ofTransfer("transfer.RuleHeldLog"), needsAllChecks: true},
		{name: "force.RuleLogView", options: ofForce("force.RuleLogView"), needsAllChecks: true},
		// Reads become too stale if clock rates differ by more than the margin.
		drift("DriftWithLeases", claimReads, LeasesOn, "stale,witnesses,behind,archive"),
		drift("DriftWithStaleReads", claimStale, LeasesOff, "behind,archive"),
	}...)
}

// detect requires that a seed detects the defect.
func (c *searchCase) detect(t *testing.T) {
	traceReplay(c.options)
	totals := Batch{Options: c.options, Start: search.First(), Count: mutantSeedsMax, FailuresMax: 1}.Run(t.Context())
	require.Empty(t, totals.TwoWays, "these seeds are not deterministic")
	require.NotEmpty(t, totals.Failures, "the mutant survives; outcomes only: %t", c.options.OutcomesOnly)
	failure := totals.Failures[0]
	t.Logf("seed %d, outcomes only %t: %s", failure.Seed, c.options.OutcomesOnly, failure.Violation.Claim)
	if c.claim != "" {
		require.Equal(t, c.claim, failure.Violation.Claim)
	}
}

// mutantSeedsMax is far above the few thousand seeds that the rarest mutants need.
const mutantSeedsMax = 100_000

// TestSearchForMutants tests the simulator: its faults and checks must be strong enough to detect each mutant.
func TestSearchForMutants(t *testing.T) {
	testutil.SkipUnlessLong(t, "mutant-search")
	require.True(t, omit.Enabled, "the search needs the overlay of the mutants")
	for _, c := range searchCases(t) {
		t.Run(c.name, func(t *testing.T) {
			c.detect(t)
			if !c.needsAllChecks {
				c.options.OutcomesOnly = true // the checks that a user could make
				c.detect(t)
			}
		})
	}
}

// without returns the Calm that disables the named features.
func without(t *testing.T, names string) Calm {
	t.Helper()
	calm, err := ParseCalm(names)
	require.NoError(t, err)
	return calm
}
