package revert

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// TestRules runs scenarios that report whether the revert has done no harm.
func TestRules(t *testing.T) {
	for name, test := range map[string]struct {
		rule     omit.Rule
		exact    bool
		scenario func(*fixture) bool
	}{
		"changed back":            {"revert.RuleNoLaterVersion", false, changedBack},
		"changed before undo":     {"revert.RulePlannedValue", false, changedBeforeUndo},
		"forgotten deletion":      {"revert.RuleWatchedDeletions", false, forgottenDeletion},
		"watch is behind":         {"revert.RuleAwaitForgotten", false, watchIsBehind},
		"undo in doubt":           {"revert.RuleSentBeforeCommit", false, undoInDoubt},
		"deleted after doubt":     {"revert.RuleCommittedInDoubt", false, deletedAfterDoubt},
		"newer keys":              {"revert.RuleOnlyMissing", false, newerKeys},
		"newer node":              {"revert.RuleLinkedKeys", false, newerNode},
		"node before commit":      {"revert.RuleLinkedInTransaction", false, nodeBeforeCommit},
		"node deleted again":      {"revert.RuleLinkedInBatch", false, nodeDeletedAgain},
		"renewed keys":            {"revert.RuleKeepRenewed", true, renewedKeys},
		"part of a tree":          {"revert.RuleWholeStructure", true, partOfATree},
		"rest was written":        {"revert.RuleRestIsUnchanged", true, undoOfAPartAfter(nodeB + "=2")},
		"rest was deleted":        {"revert.RuleRestHasNoDeletion", true, undoOfAPartAfter(nodeB)},
		"tree of two states":      {"revert.RuleStructureOfOneState", false, treeOfTwoStates},
		"renewed node":            {"revert.RuleRenewedInStructure", true, renewedNode(time.Second)},
		"lapsed node":             {"revert.RuleLapsedInStructure", true, renewedNode(history)},
		"drift of a tree":         {"revert.RuleStructureHasNoDrift", false, driftOfATree},
		"tree before commit":      {"revert.RuleStructureInTransaction", false, treeBeforeCommit},
		"tree in batch":           {"revert.RuleStructureInBatch", false, treeInBatch},
		"tree between batches":    {"revert.RuleStructureAfterBatches", false, treeBetweenBatches},
		"stale version":           {"revert.RuleNewRevision", true, staleVersions},
		"sequence number":         {"revert.RuleSequenceKept", true, sequenceAfterRevert},
		"table version":           {"revert.RuleTableVersionKept", true, olderWriterAfterRevert},
		"repeated undo":           {"revert.RuleUndoOnlyOnce", true, repeatedUndo},
		"undo after half an undo": {"revert.RuleUndoOnlyOnce", true, undoAfterHalfAnUndo},
		"forgotten flag":          {"revert.RuleExactByDefault", true, forgottenFlag},
		"unplanned insert":        {"revert.RuleUnplannedKeys", true, driftAfterPlan("c=3", "a=2 b=1 c=3")},
		"unplanned overwrite":     {"revert.RuleUnplannedKeys", true, driftAfterPlan("b=3", "a=2 b=3")},
		"unplanned delete":        {"revert.RuleUnplannedKeys", true, driftAfterPlan("b", "a=2")},
		"pending overwrite":       {"revert.RulePendingKeys", true, driftAfterPlan("a=3", "a=3 b=1")},
		"pending delete":          {"revert.RulePendingKeys", true, driftAfterPlan("a", "b=1")},
		"drift in doubt":          {"revert.RuleKeysInDoubt", true, driftInDoubt},
		"drift of finished key":   {"revert.RuleFinishedKeys", true, driftOfFinishedKey},
		"expiry":                  {"revert.RuleExpiryIsNoDrift", true, expiryAfterPlan},
		"insert before commit":    {"revert.RuleScanInTransaction", true, insertBeforeCommit},
		"constant expiries":       {"revert.RuleExpiriesEndScans", true, constantExpiries(false)},
		"planned keys expire":     {"revert.RuleExpiriesSplitBatches", true, constantExpiries(true)},
		"insert during scan":      {"revert.RuleWatchCoversScan", true, insertDuringScan},
		"drift in batch":          {"revert.RuleCheckBatch", true, driftBeforeSecondBatch("b=3", "a=1 b=3 c=2")},
		"drift beside batch":      {"revert.RuleWatchedWrites", true, driftBeforeSecondBatch("a=3", "a=3 b=1 c=2")},
		"drift in gap":            {"revert.RuleScanAfterGap", true, driftInGap},
		"undo of left key":        {"revert.RuleUndoOnlyWritten", false, undoOfLeftKey},
		"outdated undo":           {"revert.RuleUndoIsCurrent", false, outdatedUndo},
		"resume after undo":       {"revert.RuleUndoneIsFinal", true, resumeAfterUndo},
		"resume after refusal":    {"revert.RuleRefusedUndoIsNoUndo", true, resumeAfterRefusedUndo},
		"undo of the rest":        {"revert.RuleInheritOrigin", true, undoOfTheRest},
		"undo to later snapshot":  {"revert.RuleOriginIsOneSnapshot", false, undoToLaterSnapshot},
	} {
		for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
			testutil.RunVirtual(t, name+"/"+backend, func(t *testing.T) {
				f := newFixture(t, backend)
				f.options.Inexact = !test.exact
				omit.Of(test.rule).Apply(&f.options)
				require.Equal(t, !omit.Enabled, test.scenario(f))
			})
		}
	}
}

func changedBack(f *fixture) bool {
	r := f.plan("a=1", "a=2")
	f.write("a=3", "a=2")
	return f.ends(r, "a=2")
}

func changedBeforeUndo(f *fixture) bool {
	require.NoError(f, f.apply(f.plan("a=1", "a=2")))
	f.write("a=3")
	return f.ends(f.undo("fix"), "a=3")
}

func forgottenDeletion(f *fixture) bool {
	r := f.plan("a=1", "a")
	f.write("a=3", "a")
	loseHistory()
	return f.ends(r, "")
}

func watchIsBehind(f *fixture) bool {
	f.options.Timeout = time.Second
	r := f.plan("a=1", "a")
	defer clustertest.Unreachable(f, f.cluster, 3-f.clerk.ShardOf("a"))()
	f.write("a=3", "a")
	loseHistory()
	return errors.Is(f.apply(r), clerk.ErrUnavailable)
}

func undoInDoubt(f *fixture) bool {
	f.revertInDoubt("a=1", "a=2")
	return f.ends(f.undo("fix"), "a=2")
}

func deletedAfterDoubt(f *fixture) bool {
	f.revertInDoubt("a=1 b=1", "a b")
	f.write("b")
	loseHistory()
	return f.ends(f.open("fix"), "a=1")
}

func newerKeys(f *fixture) bool {
	f.options.Mode.OnlyMissing = true
	r := f.plan("a=1 b=1 d=1", "a b=2 c=2 d")
	f.write("d=3")
	return f.ends(r, "a=1 b=2 c=2 d=3")
}

// Keys of a tree.
const (
	nodeA = "tree/t/e/root/a"
	nodeB = "tree/t/e/root/b"
	nodeC = "tree/t/e/root/c"
)

// planMissingNodes plans the return of nodeA and nodeB.
func (f *fixture) planMissingNodes() *Revert {
	f.options.Mode.OnlyMissing = true
	return f.plan(nodeA+"=1 "+nodeB+"=1", nodeA+" "+nodeB)
}

func newerNode(f *fixture) bool {
	f.options.KeysMax = 1
	r := f.planMissingNodes()
	f.write(nodeC + "=2")
	return f.refuses(r, nodeC+"=2")
}

func nodeBeforeCommit(f *fixture) bool {
	f.beforeCommits = []func(){f.writer(nodeC + "=2")}
	return f.refuses(f.planMissingNodes(), nodeC+"=2")
}

func nodeDeletedAgain(f *fixture) bool {
	r := f.planMissingNodes()
	f.write(nodeA+"=2", nodeA)
	return f.refuses(r, "")
}

// The old expiry of a passes before the plan, and that of b after it.
func renewedKeys(f *fixture) bool {
	f.options.Mode.KeepRenewed = true
	f.putFor("a", time.Second)
	f.putFor("b", history)
	source, _ := f.snapshot()
	f.write("a=2 b=2 c=2")
	time.Sleep(2 * time.Second)
	r := f.must(Prepare(f.Context(), f.clerk, f.path("fix"), Selection{}, source, f.options))
	loseHistory()
	isKept := f.ends(r, "a=2 b=2")
	require.Equal(f, Expiries{Renewed: 1, Lapsed: 1}, r.Expiries())
	return isKept && f.ends(f.undo("fix"), "a=2 b=2 c=2")
}

func forgottenFlag(f *fixture) bool {
	f.options.Inexact = true
	f.plan("a=1 b=1", "a=2").Close()
	f.write("b=3")
	f.options.Inexact = false
	return f.refuses(f.open("fix"), "a=2 b=3")
}

func driftAfterPlan(drift, want string) func(*fixture) bool {
	return func(f *fixture) bool {
		f.plan("a=1 b=1", "a=2").Close()
		f.write(drift)
		loseHistory()
		return f.refuses(f.open("fix"), want)
	}
}

func driftInDoubt(f *fixture) bool {
	f.revertInDoubt("a=1 b=1", "a=2 b=2")
	f.write("b=3")
	return f.refuses(f.open("fix"), "a=1 b=3")
}

func driftOfFinishedKey(f *fixture) bool {
	f.revertFirstKey("a=1 b=1", "a=2 b=2")
	f.write("a=3")
	return f.refuses(f.open("fix"), "a=3 b=2")
}

func expiryAfterPlan(f *fixture) bool {
	f.putFor("b", history)
	r := f.plan("a=1", "a=2")
	loseHistory()
	return f.ends(r, "a=1")
}

// openAfterViews opens "fix" with a clerk that calls a function after each of its snapshots.
func (f *fixture) openAfterViews(viewed func(clerk.Viewed)) *Revert {
	c := clustertest.ClerkWith(f, f.cluster, clerk.Options{Hooks: clerk.Hooks{Viewed: viewed}})
	return f.must(Open(f.Context(), c, f.path("fix"), f.options))
}

func insertBeforeCommit(f *fixture) bool {
	f.plan("a=1", "a=2").Close()
	afterReads := func() {} // a transaction takes a snapshot after its reads, to learn the time
	f.beforeCommits = []func(){func() {
		afterReads = sync.OnceFunc(func() {
			f.write("b=3")
			f.snapshot() // the revert can then not precede the insert
		})
	}}
	return f.refuses(f.openAfterViews(func(clerk.Viewed) { afterReads() }), "a=2 b=3")
}

func constantExpiries(arePlanned bool) func(*fixture) bool {
	return func(f *fixture) bool {
		f.options.Timeout = history
		f.write("a=1")
		source, _ := f.snapshot()
		require.NoError(f, f.clerk.Update(f.Context(), func(tx *clerk.Txn) (err error) {
			for n := range 1000 {
				ttl := time.Duration(n+1) * 20 * time.Millisecond
				err = errors.Join(err, tx.PutFor(fmt.Sprintf("session%03d", n), nil, ttl))
			}
			return err
		}))
		if !arePlanned {
			source, _ = f.snapshot()
		}
		f.write("a=2")
		f.must(Prepare(f.Context(), f.clerk, f.path("fix"), Selection{}, source, f.options)).Close()
		return f.apply(f.openAfterViews(func(clerk.Viewed) {
			time.Sleep(100 * time.Millisecond)
			f.snapshot() // the revert can then not precede the expiries
		})) == nil
	}
}

func insertDuringScan(f *fixture) bool {
	f.options.ScannedKeysMax = 1
	f.plan("a=1 b=1", "a=2").Close()
	return f.refuses(f.openAfterViews(func(viewed clerk.Viewed) {
		if len(viewed.Ranges) > 0 {
			f.write("c=3")
		}
	}), "a=2 b=1 c=3")
}

func driftBeforeSecondBatch(drift, want string) func(*fixture) bool {
	return func(f *fixture) bool {
		f.options.KeysMax = 1
		f.beforeCommits = []func(){nil, f.writer(drift)}
		return f.refuses(f.plan("a=1 b=1 c=1", "a=2 b=2 c=2"), want)
	}
}

func driftInGap(f *fixture) bool {
	f.options.KeysMax = 1
	r := f.plan("a=1 b=1", "a=2 b=2")
	f.beforeCommits = []func(){nil, func() {
		r.deletions.stop() // as if the process were suspended
		f.write("c=3")
		loseHistory()
		r.deletions.err = nil
		r.deletions.start(f.Context(), f.clerk, r.deletions.covered)
	}}
	return f.refuses(r, "a=1 b=1 c=3")
}

func undoOfLeftKey(f *fixture) bool {
	r := f.plan("a=1 b=1", "a=2 b=2")
	f.write("b=1")
	require.NoError(f, f.apply(r))
	return f.ends(f.undo("fix"), "a=2 b=1")
}

func outdatedUndo(f *fixture) bool {
	f.revertFirstKey("a=1 b=1", "a=2 b=2")
	undo := f.undo("fix")
	require.NoError(f, f.apply(f.open("fix")))
	return errors.Is(f.apply(undo), ErrDirectory) && f.has("a=1 b=1")
}

func resumeAfterUndo(f *fixture) bool {
	f.revertFirstKey("a=1 b=1", "a=2 b=2")
	require.True(f, f.ends(f.undo("fix"), "a=2 b=2"))
	return !f.canOpen("fix")
}

func resumeAfterRefusedUndo(f *fixture) bool {
	f.revertFirstKey("a=1 b=1", "a=2 b=2")
	f.write("c=3")
	require.True(f, f.refuses(f.undo("fix"), "a=1 b=2 c=3"))
	canResume := f.canOpen("fix")
	f.write("c")
	require.True(f, f.ends(f.open("undo"), "a=2 b=2"))
	require.False(f, f.canOpen("fix"))
	return canResume
}

func undoOfTheRest(f *fixture) bool {
	f.revertFirstKey("a=1 b=1 c=1", "a=2 b=2")
	f.write("c d=3")
	loseHistory()
	rest := f.must(Replan(f.Context(), f.clerk, f.path("rest"), f.path("fix"), false, f.options))
	require.True(f, f.ends(rest, "a=1 b=1 c=1"))
	return f.ends(f.undo("rest"), "a=2 b=2 c=1")
}

func undoToLaterSnapshot(f *fixture) bool {
	f.write("a=1")
	slow := Source{keys: func(func(clerk.Object) error) error {
		f.write("a=2")
		loseHistory()
		return nil
	}}
	r := f.must(Prepare(f.Context(), f.clerk, f.path("fix"), Selection{}, slow, f.options))
	defer r.Close()
	_, allowsUndo := r.AllowsExact()
	return !allowsUndo
}

func repeatedUndo(f *fixture) bool {
	require.NoError(f, f.apply(f.plan("a=1 c=1", "a=2 b=2 c")))
	require.NoError(f, f.apply(f.undo("fix")))
	again := f.must(PrepareUndo(f.Context(), f.clerk, f.path("again"), f.path("fix"), f.options))
	return f.ends(again, "a=2 b=2") && again.Report().Keys() == 0
}

// The second undo writes the rest, and its own undo returns to a state that has existed.
func undoAfterHalfAnUndo(f *fixture) bool {
	f.options.KeysMax = 1
	require.NoError(f, f.apply(f.plan("a=1 b=1", "a=2 b=2")))
	ctx, cancel := context.WithCancel(f.Context())
	defer cancel()
	f.beforeCommits = []func(){nil, cancel}
	half := f.undo("fix")
	require.NoError(f, half.MarkUndone(ctx))
	require.ErrorIs(f, half.Apply(ctx), context.Canceled)
	half.Close()
	rest := f.must(PrepareUndo(f.Context(), f.clerk, f.path("rest"), f.path("fix"), f.options))
	require.True(f, f.ends(rest, "a=2 b=2"))
	redo := f.must(PrepareUndo(f.Context(), f.clerk, f.path("redo"), f.path("rest"), f.options))
	require.True(f, f.ends(redo, "a=1 b=1"))
	return rest.Report().Keys() == 1
}
