package group

import (
	"context"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"text/tabwriter"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/internal/testutil"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/sim/internal/seeds"
)

var mutantSeedsFlag = flag.Uint64("mutant-seeds", 0,
	"run this many seeds for each mutant, instead of stopping at the first violation")

var mutantFlag = flag.String("mutant", "", "prefix of the names of the rules to disable; default all")

// mutant is a core without one of its rules.
type mutant struct {
	name string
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
	// seed is where the default search starts, for mutants that few seeds detect. It was the first seed to detect the
	// mutant by outcomes alone when the table was last updated, and after most changes it still is.
	seed uint64
}

// mutants lists all rules of the core, in the core's order.
func mutants() []mutant { return append(protocolMutants(), archiveMutants()...) }

func protocolMutants() []mutant {
	return []mutant{
		{name: "RulePrepareOKDurable", rule: core.RulePrepareOKDurable},
		{name: "RuleViewDurable", rule: core.RuleViewDurable},
		{name: "RuleNeverResume", rule: core.RuleNeverResume},
		{name: "RuleLink", rule: core.RuleLink, seed: 415},
		{name: "RuleLogChoice", rule: core.RuleLogChoice, seed: 704},
		{name: "RuleStartViewOnce", rule: core.RuleStartViewOnce},
		{name: "RuleOneDoViewChange", rule: core.RuleOneDoViewChange},
		{name: "RuleNoGap", rule: core.RuleNoGap},
		{name: "RuleKeepBeforeTransfer", rule: core.RuleKeepBeforeTransfer},
		{name: "RuleNewStateAsked", rule: core.RuleNewStateAsked},
		{name: "RulePrepareOKView", rule: core.RulePrepareOKView, directed: "TestPrepareOKCountsInItsOwnView"},
		{name: "RulePrepareView", rule: core.RulePrepareView, directed: "TestPrepareOfALaterViewIsNotAppended"},
		{name: "RuleWholeInherited", rule: core.RuleWholeInherited, seed: 1198},
		{name: "RuleReadRound", rule: core.RuleReadRound, seed: 714},
		{name: "RuleInheritedLogCommitted", rule: core.RuleInheritedLogCommitted},
		{name: "RuleCheckQuorum", rule: core.RuleCheckQuorum},
		{name: "RuleProbe", rule: core.RuleProbe},
		{name: "RuleRecover", rule: core.RuleRecover, lossy: true},
		{name: "RuleRecoveringTakesNoPart", rule: core.RuleRecoveringTakesNoPart, lossy: true},
		{name: "RuleRecoveryQuorum", rule: core.RuleRecoveryQuorum, lossy: true, directed: "TestRecoveryNeedsAQuorumOfResponses"},
		{name: "RuleRecoveryPrimary", rule: core.RuleRecoveryPrimary, lossy: true},
		{name: "RuleRecoveryLeastView", rule: core.RuleRecoveryLeastView, lossy: true, directed: "TestRecoveryNamesTheLeastView"},
		{name: "RuleRecoveryNonce", rule: core.RuleRecoveryNonce, lossy: true, directed: "TestRecoveryIgnoresResponsesToEarlierAttempts"},
		{name: "RuleRecoveryHash", rule: core.RuleRecoveryHash, lossy: true, directed: "TestRecoveredLogIsThePrimarys"},
		{name: "RuleHandoverFinished", rule: core.RuleHandoverFinished},
		{name: "RuleRepair", rule: core.RuleRepair},
		{name: "RuleLeaseGrant", rule: core.RuleLeaseGrant, leases: true},
		{name: "RuleLeaseAfterStart", rule: core.RuleLeaseAfterStart, leases: true},
		{name: "RuleLeaseQuorum", rule: core.RuleLeaseQuorum, leases: true, directed: "TestLeaseNeedsAQuorum"},
		{name: "RuleLeaseFromSending", rule: core.RuleLeaseFromSending, leases: true, seed: 333},
		{name: "RuleLeaseMargin", rule: core.RuleLeaseMargin, leases: true, seed: 673},
		{name: "RuleLeaseLeads", rule: core.RuleLeaseLeads, leases: true, directed: "TestLeaseOnlyWhenLeading"},
		{name: "RuleLeaseDropped", rule: core.RuleLeaseDropped, leases: true},
		{name: "RuleLeaseClock", rule: core.RuleLeaseClock, leases: true, seed: 880},
		{name: "RuleReconfigurationIsLast", rule: core.RuleReconfigurationIsLast},
		{name: "RuleOneReconfiguration", rule: core.RuleOneReconfiguration},
		{name: "RuleEpochIsCommitted", rule: core.RuleEpochIsCommitted},
		{name: "RuleLearnersReady", rule: core.RuleLearnersReady, directed: "TestLearnersMustCatchUpFirst"},
		{name: "RuleNextQuorum", rule: core.RuleNextQuorum, directed: "TestTheNextEpochHasAQuorum"},
		{name: "RuleEpochOfMessage", rule: core.RuleEpochOfMessage},
		{name: "RuleEpochDurable", rule: core.RuleEpochDurable},
		{name: "RuleOldMembersStay", rule: core.RuleOldMembersStay},
		{name: "RuleLearnCommitted", rule: core.RuleLearnCommitted},
		{name: "RuleIDsAreNew", rule: core.RuleIDsAreNew, directed: "TestNoIDIsUsedTwice"},
		{name: "RuleIncarnation", rule: core.RuleIncarnation, directed: "TestEarlierIncarnationIsRefused"},
		{name: "RuleWipedNeedsIncarnation", rule: core.RuleWipedNeedsIncarnation},
		{name: "RuleStaleConfirmed", rule: core.RuleStaleConfirmed, stale: true, seed: 111},
		{name: "RuleStaleRound", rule: core.RuleStaleRound, stale: true, directed: "TestRoundConfirmsOnlyEarlierReadings"},
		{name: "RuleStaleLeads", rule: core.RuleStaleLeads, stale: true, directed: "TestOnlyALeadingPrimaryConfirmsReadings"},
		{name: "RuleStaleClock", rule: core.RuleStaleClock, stale: true, directed: "TestReadingsOfAnotherClockAreIgnored"},
		{name: "RuleStaleFromStamp", rule: core.RuleStaleFromStamp, stale: true},
		{name: "RuleStaleApplied", rule: core.RuleStaleApplied, stale: true},
		{name: "RuleStaleMargin", rule: core.RuleStaleMargin, stale: true},
		{name: "RuleWitnessNeverLeads", rule: core.RuleWitnessNeverLeads, witness: true},
		{name: "RuleWitnessKeeps", rule: core.RuleWitnessKeeps, witness: true, directed: "TestWitnessKeepsEntriesAboveTheFloor"},
		{name: "RuleWitnessBase", rule: core.RuleWitnessBase, witness: true, lossy: true, directed: "TestRecoveringWitnessRefetchesFromTheFloor"},
		{name: "RuleActivesKeep", rule: core.RuleActivesKeep, witness: true, lossy: true, directed: "TestActiveMembersKeepTheirLogsForAWitness"},
		{name: "RuleActivesBegin", rule: core.RuleActivesBegin, witness: true, directed: "TestRemovedMemberWaitsForActiveMembers"},
		{name: "RuleActivesReady", rule: core.RuleActivesReady, witness: true, directed: "TestAWitnessJoins"},
		{name: "RuleFloorStands", rule: core.RuleFloorStands, witness: true, directed: "TestFloorIsFrozenDuringReconfiguration"},
		{name: "RuleOwnLogDurable", rule: core.RuleOwnLogDurable, behind: true},
		{name: "RuleWitnessOwn", rule: core.RuleWitnessOwn, witness: true, directed: "TestWitnessKeepsEntriesBelowTheSourceLog"},
		{name: "RuleOldStorageStops", rule: core.RuleOldStorageStops, directed: "TestRolledBackReplicaStops"},
	}
}

func archiveMutants() []mutant {
	return []mutant{
		{name: "RuleArchiveCommitted", rule: core.RuleArchiveCommitted, archive: true, directed: "TestArchiveRead"},
		{name: "RuleArchiveBelowLog", rule: core.RuleArchiveBelowLog, archive: true},
		{name: "RuleAdoptCommitted", rule: core.RuleAdoptCommitted, archive: true, seed: 701},
		{name: "RuleAdoptKeepsSuffix", rule: core.RuleAdoptKeepsSuffix, archive: true, seed: 181},
		{name: "RuleAdoptInView", rule: core.RuleAdoptInView, archive: true, directed: "TestLongTransferIgnoresOldLogs"},
	}
}

func TestEveryRuleIsAMutant(t *testing.T) {
	parsed, err := parser.ParseFile(token.NewFileSet(), "../../replication/vr/core/rules.go", nil, 0)
	require.NoError(t, err)
	var rules, listed []string
	ast.Inspect(parsed, func(node ast.Node) bool {
		if spec, ok := node.(*ast.ValueSpec); ok && strings.HasPrefix(spec.Names[0].Name, "Rule") {
			rules = append(rules, spec.Names[0].Name)
		}
		return true
	})
	for i, m := range mutants() {
		listed = append(listed, m.name)
		require.EqualValues(t, i, m.rule, "the table is in the core's order")
	}
	require.NotEmpty(t, rules)
	require.Equal(t, rules, listed)
	tests := testsOfTheCore(t)
	for _, m := range mutants() {
		require.True(t, m.directed == "" || strings.Contains(tests, "func "+m.directed+"("), "%s: no %s", m.name, m.directed)
	}
}

func testsOfTheCore(t *testing.T) string {
	t.Helper()
	files, err := filepath.Glob("../../replication/vr/core/*_test.go")
	require.NoError(t, err)
	var text strings.Builder
	for _, file := range files {
		read, err := os.ReadFile(file)
		require.NoError(t, err)
		text.Write(read)
	}
	return text.String()
}

// searchResult is the result of a search for a violation.
type searchResult struct {
	seeds, found uint64
	// first is the lowest failing seed that was run, and claim the invariant that it violated.
	first uint64
	claim string
}

// searchSeeds runs count seeds from options.Seed on. It stops at the first violation unless runAll is set.
func searchSeeds(options Options, count uint64, runAll bool) searchResult {
	var seen searchResult
	failuresMax := 1
	if runAll {
		failuresMax = math.MaxInt
	}
	seeds.Range[Report]{
		Start: max(options.Seed, 1), Count: count, RepeatEvery: math.MaxUint64, FailuresMax: failuresMax, NewWorker: options.newWorker,
		Add: func(report *Report, _ bool) int {
			if seen.seeds++; report.Violation != nil {
				seen.found++
				if seen.first == 0 || report.Seed < seen.first {
					seen.first, seen.claim = report.Seed, report.Violation.Claim
				}
			}
			return int(seen.found)
		},
	}.Run(context.Background())
	return seen
}

// mutantSeedsMax is the number of seeds within which the default search must detect a mutant.
const mutantSeedsMax = 3000

// TestMutations disables each rule of the core. Seeds must detect that, both with all checks and with only those that a
// user could make, unless the table names a directed test.
func TestMutations(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	count, runAll := uint64(mutantSeedsMax), *mutantSeedsFlag > 0
	if runAll {
		count = *mutantSeedsFlag
	}
	var table strings.Builder
	rows := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprintf(rows, "without\tevery check\t\toutcomes alone\t\tdirected test\n")
	for _, m := range mutants() {
		if !strings.HasPrefix(m.name, *mutantFlag) {
			continue
		}
		if m.directed != "" && !runAll {
			fmt.Fprintf(rows, "%s\t\t\t\t\t%s\n", m.name, m.directed)
			continue
		}
		options := Options{Omit: omit.Of(m.rule), Durability: ChoiceSync, Leases: LeasesOff, Calm: without(t, "stale,witnesses,behind")}
		if m.leases {
			options.Leases = LeasesOn
		}
		if m.stale {
			options.Leases, options.Calm = LeasesDrawn, without(t, "witnesses,behind")
		}
		if m.witness {
			options.Calm = without(t, "stale,behind")
		}
		if m.behind {
			options.Calm = without(t, "stale,witnesses")
		}
		if !m.archive {
			options.Calm |= without(t, "archive")
		}
		if m.lossy {
			options.Durability = ChoiceLossy
		}
		if !runAll {
			options.Seed = m.seed
		}
		allChecks := searchSeeds(options, count, runAll)
		options.OutcomesOnly = true
		outcome := searchSeeds(options, count, runAll)
		fmt.Fprintf(rows, "%s\t%s\t%s\t%s\t%s\t%s\n", m.name, allChecks, allChecks.claim, outcome, outcome.claim, m.directed)
		if m.directed == "" && (allChecks.found == 0 || outcome.found == 0) {
			t.Errorf("%d seeds did not detect that %s is disabled: every check %s, outcomes alone %s", count, m.name, allChecks, outcome)
		}
	}
	require.NoError(t, rows.Flush())
	t.Log("\n" + table.String())
}

// without disables the features that a rule does not concern, so that its recorded seed stays valid.
func without(t *testing.T, names string) Calm {
	t.Helper()
	calm, err := ParseCalm(names)
	require.NoError(t, err)
	return calm
}

// String reports how many seeds failed, and the first one.
func (s searchResult) String() string {
	if s.found == 0 {
		return fmt.Sprintf("0 of %d", s.seeds)
	}
	return fmt.Sprintf("%d of %d (seed %d)", s.found, s.seeds, s.first)
}
