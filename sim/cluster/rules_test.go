package cluster

import (
	"cmp"
	"flag"
	"fmt"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/internal/testutil"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn/commit"
	"github.com/viewline/viewline/txn/history"
	"github.com/viewline/viewline/txn/terminate"
)

var without = flag.String("without", "", "the rule, as TestEveryRuleIsMissed names it, without which TestReplay plays; and the only one that TestEveryRuleIsMissed leaves out")

// row is one rule that is left out, and the mixture of faults in which that shows.
type row struct {
	name string
	mix  func(*Params) // nil: an ordinary one
	omit func(*Omitted)
	seed uint64 // the first that failed when the table was last made
}

func (r *row) params(seed uint64) Params {
	p := Ordinary(seed)
	if r.mix != nil {
		r.mix(&p)
	}
	if r.omit != nil {
		r.omit(&p.Omitted)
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

// rows lists the rules whose absence shows in whole clusters.
func rows() []row { return slices.Concat(usual(), special()) }

// usual are the rules that ordinary clients miss.
func usual() []row {
	return []row{
		{"history.RuleFloor", primaries, ofHistory(history.RuleFloor), 1},
		{"history.RuleAbsent", nil, ofHistory(history.RuleAbsent), 4},
		{"history.RuleConflictWithPrepared", nil, ofHistory(history.RuleConflictWithPrepared), 4},
		{"history.RuleReadStamp", nil, ofHistory(history.RuleReadStamp), 136},
		{"history.RuleStampOfWrites", nil, ofHistory(history.RuleStampOfWrites), 44},
		{"history.RuleSnapStamp", primaries, ofHistory(history.RuleSnapStamp), 1},
		{"history.RulePreparedReader", nil, ofHistory(history.RulePreparedReader), 179},
		{"history.RuleInFlight", nil, ofHistory(history.RuleInFlight), 2},
		{"history.RuleTombstone", nil, ofHistory(history.RuleTombstone), 677},
		{"history.RuleCloseLater", doubt, ofHistory(history.RuleCloseLater), 12},
		{"history.RuleForgotten", old, ofHistory(history.RuleForgotten), 4},
		{"history.RuleRememberCommit", nil, ofHistory(history.RuleRememberCommit), 30},
		{"history.RuleEndKeepsCommit", nil, ofHistory(history.RuleEndKeepsCommit), 52},
		{"history.RuleCommitUntilEnd", old, ofHistory(history.RuleCommitUntilEnd), 63},
		{"history.RuleStampsRaisedAtCommit", nil, ofHistory(history.RuleStampsRaisedAtCommit), 136},
		{"history.RuleStampsRaisedAtAdmission", nil, ofHistory(history.RuleStampsRaisedAtAdmission), 8},

		{"history.RuleWritersOfRange", scans, ofHistory(history.RuleWritersOfRange), 1},
		{"history.RuleRangeStamp", scans, ofHistory(history.RuleRangeStamp), 1},
		{"history.RuleRangePrint", scans, ofHistory(history.RuleRangePrint), 1},

		{"history.RuleResolved", ago, ofHistory(history.RuleResolved), 1},
		{"history.RuleResolvedBelowPrepared", ago, ofHistory(history.RuleResolvedBelowPrepared), 3},

		// By one of these two, nothing comes of what is refused in the end: others do not read it, or have no effect either.
		{"history.RuleClosed", marks, ofHistory(history.RuleClosed, history.RuleAfter), 147},
		{"history.RuleAfter", marks, ofHistory(history.RuleAfter, history.RuleClosed), 147},

		{"history.RulePrint", changes, ofHistory(history.RulePrint), 1},
		{"history.RulePrintOfAll", changes, ofHistory(history.RulePrintOfAll), 285},
		{"history.RuleFoldKeepsPrint", merged, ofHistory(history.RuleFoldKeepsPrint), 478},
		{"history.RuleExpiryOfReader", changes, ofHistory(history.RuleExpiryOfReader), 22},
		{"history.RuleConditionIsRead", changes, ofHistory(history.RuleConditionIsRead), 134},
		{"history.RuleWholeTransactions", watches, ofHistory(history.RuleWholeTransactions), 1},
		{"shardserver.RuleSettle", changes, ofShard(shardserver.RuleSettle), 90},
	}
}

// special are the others.
func special() []row {
	return []row{
		// These are missed with clients of another make. Without RuleStaleRead, only the rules about the log position of a
		// read find the versions that it missed.
		{"history.RuleThreshold", slow, ofHistory(history.RuleThreshold, history.RuleClosed), 8},
		{"history.RuleNeedsNewer", hasty, ofHistory(history.RuleNeedsNewer), 1},
		{"history.RuleStaleRead", careless, ofHistory(history.RuleStaleRead), 1},
		{"history.RuleVersionGone", aged, ofHistory(history.RuleVersionGone), 5},
		{"history.RuleInstalledAfter", caches, ofHistory(history.RuleInstalledAfter, history.RuleStaleRead), 1},
		{"history.RuleReadHere", foreign, ofHistory(history.RuleReadHere, history.RuleStaleRead), 1},
		{"history.RuleStampEqual", peeks, ofHistory(history.RuleStampEqual), 1},
		{"history.RuleUniqueTimestamp", pairs, ofHistory(history.RuleUniqueTimestamp), 1},

		{"commit.RuleEveryPrepared", nil, ofCommit(commit.RuleEveryPrepared), 4},
		{"commit.RuleLostCopyFenced", doubt, ofCommit(commit.RuleLostCopyFenced), 6},
		{"commit.RuleDeadBeforeNext", doubt, ofCommit(commit.RuleDeadBeforeNext), 17},
		{"commit.RuleWholeList", nil, ofCommit(commit.RuleWholeList), 1},
		{"commit.RuleCancelledUnknown", nil, ofCommit(commit.RuleCancelledUnknown), 30},
		{"commit.RuleCommittedEverywhere", doubt, ofCommit(commit.RuleCommittedEverywhere), 24},

		{"terminate.RuleEveryPrepared", nil, ofTerminate(terminate.RuleEveryPrepared), 5},
		{"terminate.RuleNoTimeout", away, ofTerminate(terminate.RuleNoTimeout), 12},
		{"terminate.RuleForgottenNotAborted", old, ofTerminate(terminate.RuleForgottenNotAborted), 9},
		{"terminate.RuleEveryLaterFenced", doubt, ofTerminate(terminate.RuleEveryLaterFenced), 12},
		{"terminate.RuleOutcomeAsksAll", doubt, ofTerminate(terminate.RuleOutcomeAsksAll), 4},
		{"terminate.RuleCommittedEverywhere", nil, ofTerminate(terminate.RuleCommittedEverywhere), 30},

		{"shardserver.RuleRaiseFirst", primaries, ofShard(shardserver.RuleRaiseFirst), 1},
		{"shardserver.RuleBarrier", primaries, ofShard(shardserver.RuleBarrier), 62},
		{"shardserver.RuleOwnLead", primaries, ofShard(shardserver.RuleOwnLead), 7},
		{"shardserver.RuleFloorInView", primaries, ofShard(shardserver.RuleFloorInView), 19},
		{"shardserver.RuleUnknownEndsLead", primaries, ofShard(shardserver.RuleUnknownEndsLead), 45},

		// These need requests that come late, or long silence.
		{"history.RuleKnownAnswer", late, ofHistory(history.RuleKnownAnswer), 2},
		{"history.RuleSuperseded", late, ofHistory(history.RuleSuperseded), 121},
		{"history.RuleTakeOffOlder", late, ofHistory(history.RuleTakeOffOlder), 148},
		{"history.RuleSnapshotHorizon", held, ofHistory(history.RuleSnapshotHorizon), 3},
		{"history.RuleFoldBelowPrepared", folded, ofHistory(history.RuleFoldBelowPrepared), 54},
		{"history.RuleHorizonsBelowThreshold", silent, ofHistory(history.RuleHorizonsBelowThreshold), 19},
		{"history.RuleAttemptSpan", silent, ofHistory(history.RuleAttemptSpan), 10},
		{"commit.RuleForgottenUnknown", ancient, ofCommit(commit.RuleForgottenUnknown), 209},
		{"commit.RuleEndWhenApplied", ancient, ofCommit(commit.RuleEndWhenApplied), 8},
		{"commit.RuleAttemptSpan", silent, ofCommit(commit.RuleAttemptSpan), 2},
		{"terminate.RuleOwnAskedAfterForgotten", ancient, ofTerminate(terminate.RuleOwnAskedAfterForgotten), 1247},
		{"terminate.RuleEndWhenApplied", ancient, ofTerminate(terminate.RuleEndWhenApplied), 8},
		{"shardserver.RuleIssued", late, ofShard(shardserver.RuleIssued), 1},
		{"history.RuleOwnSlots", misled, ofHistory(history.RuleOwnSlots), 1},
		{"history.RuleYoungNow", overdue, ofHistory(history.RuleYoungNow), 1},
		{"history.RuleOneCopyNow", undated, ofHistory(history.RuleOneCopyNow), 81},
		{"commit.RuleEveryCopyRefused", twice, ofCommit(commit.RuleEveryCopyRefused), 5},
	}
}

// nameOf returns the name of a mixture.
func nameOf(mix func(*Params)) string {
	if mix == nil {
		return "ordinary"
	}
	name := runtime.FuncForPC(reflect.ValueOf(mix).Pointer()).Name()
	return name[strings.LastIndexByte(name, '.')+1:]
}

// findRow returns the row with a name, or an ordinary one.
func findRow(name string) row {
	for _, r := range rows() {
		if r.name == name {
			return r
		}
	}
	return row{}
}

// TestEveryRuleIsMissed leaves out one rule at a time, until a seed fails. It begins with the seed in the table. Where that does not
// fail any more, it searches, which takes long: -update then writes the seed that it finds into the table. With -v it searches for all.
func TestEveryRuleIsMissed(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	for _, r := range rows() {
		if *without != "" && r.name != *without {
			continue
		}
		if !testing.Verbose() && len(Run(r.seed, r.params(r.seed), nil).Problems) > 0 {
			continue
		}
		totals := Play{Start: *start, Count: 2000, FailuresMax: 1, Params: r.params}.Run(t.Context())
		if len(totals.Failures) == 0 {
			t.Errorf("%s: nobody misses it in %d seeds", r.name, totals.Seeds)
			continue
		}
		first := slices.MinFunc(totals.Failures, func(a, b Report) int { return cmp.Compare(a.Seed, b.Seed) })
		seen := regexp.MustCompile(`[0-9a-f]{32}-[-.0-9]+@[0-9]+|[0-9]{12,}`).ReplaceAllString(first.Problems[0], "…")
		seen = strings.TrimPrefix(seen, "check: ")
		t.Logf("| `%s` | %s | %d | %s |", r.name, nameOf(r.mix), first.Seed, seen)
		if *update {
			r.record(t, first.Seed)
		}
	}
}

// TestPrintedRulesAreMissed leaves out what the rules printed in a report on an earlier system lack. Clusters then have
// histories that are not serializable.
func TestPrintedRulesAreMissed(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	printed := row{omit: ofHistory(history.RulesAsPrinted()...)}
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

// TestMixtures plays the mixtures of the test above with all rules.
func TestMixtures(t *testing.T) {
	if testing.Short() {
		t.Skip("some hundred seeds")
	}
	for _, mix := range append(rare(), primaries, behind, doubt, away, old, others, scans, changes, ago, marks) {
		t.Run(nameOf(mix), func(t *testing.T) {
			r := row{mix: mix}
			totals := Play{Start: *start, Count: max(testutil.Size[uint64](1, 5), *seedCount/50), Params: r.params}.Run(t.Context())
			require.Empty(t, totals.TwoWays)
			for _, failure := range totals.Failures {
				t.Errorf("seed %d: %q", failure.Seed, failure.Problems)
			}
			if testing.Verbose() {
				fmt.Println(nameOf(mix), totals.Seeds, totals.Steps/totals.Seeds)
			}
		})
	}
}
