package replicationtest

import (
	"context"
	"errors"
	"sync"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication"
)

// learnerNotReady checks that adding a learner that is down or unreachable is rejected, and that the report says why.
func learnerNotReady(t T, b Backend) {
	g := newGroup(t, b, 3, Options{})
	g.mustCommit(1, 10)
	fresh := g.grow()
	change := replication.Change{Members: members(0, 1, 2, fresh)}
	dry := change
	dry.DryRun = true
	notReady := func(what string, change replication.Change) {
		t.Helper()
		g.eventually(what, func() bool { // the view may change now
			primary, _ := g.primary()
			report, err := g.reconfigurer(primary).Reconfigure(g.ctx, change)
			if !errors.Is(err, replication.ErrNewcomer) || report.Replicas[fresh].Heard {
				require.True(t, err == nil && change.DryRun || isRetryable(err), "%v", err)
				return false
			}
			require.True(t, replication.DidNotHappen(err))
			require.Len(t, report.Replicas, 4)
			require.False(t, report.Replicas[fresh].Ready)
			return true
		})
	}
	notReady("the learner is down", change)
	g.joinAt(fresh)
	g.eventually("the learner is ready", func() bool {
		primary, _ := g.primary()
		_, err := g.reconfigurer(primary).Reconfigure(g.ctx, dry)
		return err == nil
	})
	g.network.isolate(g.id(fresh))
	notReady("the learner is unreachable", dry)
	notReady("the learner is unreachable", change)
	g.mustCommit(11, 20)
	primary, _ := g.primary()
	require.Zero(t, g.reconfigurer(primary).Membership().Epoch)
	g.network.heal()
	g.reconfigure(0, 1, 2, fresh)
	g.awaitEpoch(1, 0, 1, 2, fresh)
	g.verify(20)
}

// changeWithoutQuorum checks that a change is rejected while the new membership would have no quorum.
func changeWithoutQuorum(t T, b Backend) {
	g := newGroup(t, b, 3, Options{})
	g.mustCommit(1, 5)
	var primary, dead int
	g.eventually("the primary notices the unreachable backup", func() bool { // the view may change now
		primary, _ = g.primary()
		if g.replicas[dead] != nil {
			dead = g.backups(primary)[0]
			g.stop(dead)
		}
		report, err := g.reconfigurer(primary).Reconfigure(g.ctx, replication.Change{Members: members(primary, dead), DryRun: true})
		if err == nil || !errors.Is(err, replication.ErrQuorum) {
			return false
		}
		require.NotEmpty(t, report.Replicas)
		return true
	})
	_, err := g.reconfigurer(primary).Reconfigure(g.ctx, replication.Change{Members: members(primary, dead)})
	require.True(t, errors.Is(err, replication.ErrQuorum) || errors.Is(err, replication.ErrNotPrimary), "%v", err)
	g.mustCommit(6, 10)
	g.start(dead)
	primary, _ = g.primary()
	require.Zero(t, g.reconfigurer(primary).Membership().Epoch)
	g.reconfigure(primary, dead)
	g.awaitEpoch(1, primary, dead)
	g.mustCommit(11, 15)
	g.requireApplied(g.read(), 15)
}

// malformedChanges checks that each invalid change is rejected with the right error, and has no effect.
func malformedChanges(t T, b Backend) {
	g := newGroup(t, b, 3, Options{Patient: true})
	g.mustCommit(1, 5)
	primary, _ := g.primary()
	backup := g.backups(primary)[0]
	for _, test := range []struct {
		name   string
		change replication.Change
		err    error
	}{
		{"nobody", replication.Change{}, replication.ErrMembership},
		{"the same", replication.Change{Members: []replication.Member{{ID: 3}, {ID: 2}, {ID: 1}}}, replication.ErrMembership},
		{"one twice", replication.Change{Members: members(0, 0, 1)}, replication.ErrMembership},
		{"replica 0", replication.Change{Members: members(-1, 0)}, replication.ErrMembership},
		{"too many", replication.Change{Members: make([]replication.Member, 64)}, replication.ErrMembership},
		{"a long address", replication.Change{Members: []replication.Member{{ID: 1, Address: string(make([]byte, 256))}}}, replication.ErrMembership},
		{"an address that is not UTF-8", replication.Change{Members: []replication.Member{{ID: 1, Address: "\xff"}}}, replication.ErrMembership},
		{"a member turned into a witness", replication.Change{Members: []replication.Member{{ID: 1}, {ID: 2}, {ID: 3, Witness: true}}}, replication.ErrMembership},
		{"an epoch that is not the next", replication.Change{Members: members(0, 1), Epoch: 2}, replication.ErrMembership},
		{"an unknown learner", replication.Change{Members: members(0, 1, 2, 8)}, replication.ErrNewcomer},
	} {
		before := g.metric(primary, "reconfigurations.refused")
		report, err := g.reconfigurer(primary).Reconfigure(g.ctx, test.change)
		require.ErrorIs(t, err, test.err, test.name)
		require.True(t, replication.DidNotHappen(err), test.name)
		require.Equal(t, errors.Is(err, replication.ErrNewcomer), len(report.Replicas) > 0, test.name)
		require.Equal(t, before+1, g.metric(primary, "reconfigurations.refused"), test.name)
		test.change.DryRun = true
		_, err = g.reconfigurer(primary).Reconfigure(g.ctx, test.change)
		require.ErrorIs(t, err, test.err, "%s: a dry run gives the same verdict", test.name)
	}
	_, err := g.reconfigurer(backup).Reconfigure(g.ctx, replication.Change{Members: members(0, 1)})
	var notPrimary *replication.NotPrimaryError
	require.ErrorAs(t, err, &notPrimary)
	require.NotErrorAs(t, err, new(*replication.NotMemberError))
	ended, cancel := context.WithCancel(g.ctx)
	cancel()
	_, err = g.reconfigurer(primary).Reconfigure(ended, replication.Change{Members: members(0, 1)})
	require.ErrorIs(t, err, context.Canceled)
	require.True(t, replication.DidNotHappen(err))
	g.mustCommit(6, 10)
	require.Zero(t, g.reconfigurer(primary).Membership().Epoch)
	g.verify(10)
	changes := g.reconfigurer(primary)
	g.stop(primary)
	_, err = changes.Reconfigure(g.ctx, replication.Change{Members: members(0, 1)})
	require.ErrorIs(t, err, replication.ErrClosed)
}

// concurrentChanges checks that at most one of two concurrent changes commits, and that the other definitely fails.
func concurrentChanges(t T, b Backend) {
	g := newGroup(t, b, 3, Options{})
	g.mustCommit(1, 5)
	var made []int
	g.eventually("one of two changes commits", func() bool { // the view may change now
		primary, _ := g.primary()
		before := g.reconfigurer(primary).Membership()
		backups := g.backups(primary)
		var errs [2]error
		var callers sync.WaitGroup
		for i := range errs {
			changes, remaining := g.reconfigurer(primary), members(without([]int{0, 1, 2}, backups[i])...)
			callers.Go(func() {
				_, errs[i] = changes.Reconfigure(g.ctx, replication.Change{Epoch: before.Epoch + 1, Members: remaining})
			})
		}
		callers.Wait()
		for i, err := range errs {
			if err == nil {
				require.Nil(t, made, "both changes committed in the same epoch")
				made = without([]int{0, 1, 2}, backups[i])
				continue
			}
			require.True(t, isRetryable(err) || errors.Is(err, replication.ErrMembership), "%v", err)
			require.True(t, replication.DidNotHappen(err))
		}
		return made != nil
	})
	g.awaitEpoch(1, made...)
	g.mustCommit(6, 10)
	g.requireApplied(g.read(), 10)
}

// changeInProgress checks that a second change, or a handover, is rejected until the first change has finished.
func changeInProgress(t T, b Backend) { secondChange(t, b, false) }

// canceledChange checks that a change that is canceled after its proposal still commits, and that the caller gets an
// unknown outcome.
func canceledChange(t T, b Backend) { secondChange(t, b, true) }

func secondChange(t T, b Backend, canceled bool) {
	g := newGroup(t, b, 3, Options{Patient: true})
	g.mustCommit(1, 5)
	g.awaitConverged(5)
	primary, _ := g.primary()
	for _, i := range g.backups(primary) {
		g.network.cut(g.id(i), g.id(primary)) // their acknowledgements do not arrive
	}
	remaining := without([]int{0, 1, 2}, g.backups(primary)[0])
	changes, first := g.reconfigurer(primary), make(chan error, 1)
	ctx, giveUp := context.WithCancel(g.ctx)
	defer giveUp()
	go func() {
		_, err := changes.Reconfigure(ctx, replication.Change{Members: members(remaining...)})
		first <- err
	}()
	g.eventually("the second change is rejected", func() bool {
		_, err := changes.Reconfigure(g.ctx, replication.Change{Members: members(remaining...), DryRun: true})
		return errors.Is(err, replication.ErrReconfiguring)
	})
	_, err := changes.Reconfigure(g.ctx, replication.Change{Members: members(remaining...)})
	require.ErrorIs(t, err, replication.ErrReconfiguring)
	require.ErrorIs(t, g.asPrimary(primary).TransferPrimary(g.ctx, 0), replication.ErrReconfiguring)
	require.Empty(t, first)
	if canceled {
		giveUp()
		err := <-first
		require.ErrorIs(t, err, replication.ErrOutcomeUnknown)
		require.ErrorIs(t, err, context.Canceled)
		g.network.heal()
	} else {
		g.network.heal()
		require.NoError(t, <-first)
	}
	g.awaitEpoch(1, remaining...)
	g.mustCommit(6, 10)
}

// dryRun checks that a dry run reports the effect of a change without making it.
func dryRun(t T, b Backend) {
	g := newGroup(t, b, 3, Options{Patient: true})
	g.mustCommit(1, 10)
	fresh := g.join()
	primary, view := g.primary()
	before := g.reconfigurer(primary).Membership()
	change := replication.Change{Members: members(0, 1, fresh), DryRun: true}
	var report replication.Report
	g.eventually("the learner is ready", func() bool {
		var err error
		report, err = g.reconfigurer(primary).Reconfigure(g.ctx, change)
		require.Equal(t, before, g.reconfigurer(primary).Membership())
		return err == nil && report.Replicas[fresh].Lag == 0
	})
	require.EqualValues(t, 1, report.Epoch)
	for i, row := range report.Replicas {
		require.Equal(t, g.id(i), row.ID)
		require.Equal(t, []bool{i != fresh, i != 2, true, true}, []bool{row.Was, row.Will, row.Heard, row.Ready}, "replica %d", row.ID)
		require.GreaterOrEqual(t, row.Op, replication.OpNumber(10), "replica %d", row.ID)
	}
	require.Equal(t, before, g.reconfigurer(primary).Membership())
	for _, outcome := range []string{"refused", "done", "overtaken", "unknown"} {
		require.Zero(t, g.metric(primary, "reconfigurations."+outcome))
	}
	require.EqualValues(t, 1, g.metric(primary, "learners"))
	now, later := g.primary()
	require.Equal(t, primary, now)
	require.Equal(t, view, later)
	require.Equal(t, "transitioning", g.replicas[fresh].Status().Protocol)
	g.mustCommit(11, 20)
	g.stop(fresh)
	g.verify(20)
	require.Equal(t, before, g.reconfigurer(primary).Membership())
}

// changeWithACrash crashes the primary during a change, and checks that the caller's result is consistent with the next
// primary's membership. The first change adds a member, and the second removes the crashing primary.
func changeWithACrash(t T, b Backend) {
	g := newGroup(t, b, 3, Options{})
	g.mustCommit(1, 10)
	fresh := g.join()
	allReplicas := []int{0, 1, 2, fresh}
	last := 10
	for made := false; !made; last += 5 {
		var primary int
		primary, made = g.crashWhileChanging(0, func(int) []int { return allReplicas })
		g.mustCommit(last+1, last+5)
		g.start(primary)
		g.awaitRecovered(primary)
	}
	g.awaitEpoch(1, allReplicas...)
	for made := false; !made; last += 5 {
		var primary int
		primary, made = g.crashWhileChanging(1, func(primary int) []int { return without(allReplicas, primary) })
		g.mustCommit(last+1, last+5)
		g.start(primary)
		if made {
			g.awaitLeft(primary, 2, without(allReplicas, primary)...)
			g.awaitEpoch(2, without(allReplicas, primary)...)
		} else {
			g.awaitRecovered(primary)
		}
	}
	g.verify(last)
}

// crashWhileChanging crashes the primary during a membership change. It returns that replica, and whether the change
// committed.
func (g *group) crashWhileChanging(epoch uint64, next func(primary int) []int) (primary int, made bool) {
	g.t.Helper()
	var changes replication.Reconfigurer
	var remaining []replication.Member
	g.eventually("a dry run succeeds", func() bool {
		primary, _ = g.primary()
		changes, remaining = g.reconfigurer(primary), members(next(primary)...)
		_, err := changes.Reconfigure(g.ctx, replication.Change{Members: remaining, DryRun: true})
		return err == nil
	})
	ended := make(chan error, 1)
	op := g.replicas[primary].Status().Op
	go func() {
		_, err := changes.Reconfigure(g.ctx, replication.Change{Epoch: epoch + 1, Members: remaining})
		ended <- err
	}()
	g.eventually("the change is proposed or rejected", func() bool { return g.replicas[primary].Status().Op > op || len(ended) > 0 })
	g.crash(primary)
	err := <-ended
	got := g.reconfigurer(g.read()).Membership()
	made = got.Epoch == epoch+1
	if made {
		require.Equal(g.t, remaining, got.Members)
		require.False(g.t, replication.DidNotHappen(err), "%v", err)
		return primary, true
	}
	require.Equal(g.t, epoch, got.Epoch)
	require.Error(g.t, err)
	return primary, false
}
