package replicationtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/replication"
)

// reconfigurer returns a replica as a Reconfigurer.
func (g *group) reconfigurer(i int) replication.Reconfigurer {
	g.t.Helper()
	changes, ok := g.replicas[i].(replication.Reconfigurer)
	require.True(g.t, ok, "the replica does not implement replication.Reconfigurer")
	return changes
}

// members returns the members for these replicas, all with addresses.
func members(indexes ...int) []replication.Member {
	next := make([]replication.Member, len(indexes))
	for i, index := range indexes {
		next[i] = replication.Member{ID: replication.ReplicaID(index + 1), Address: fmt.Sprintf("host-%d:1", index+1)}
	}
	return next
}

// join starts a learner and returns its index.
func (g *group) join() int {
	g.t.Helper()
	i := g.grow()
	g.joinAt(i)
	return i
}

// joinAt starts a learner whose index is already assigned.
func (g *group) joinAt(i int) {
	g.t.Helper()
	leader, _ := g.primary()
	g.contacts[i] = g.replicas[leader].Status().Members
	g.start(i)
}

// wipe deletes a stopped replica's storage. The replica may rejoin with a larger incarnation.
func (g *group) wipe(i int) {
	g.t.Helper()
	g.directories[i] = tempdir.New(g.t)
	require.NoError(g.t, g.backend.Create(g.directories[i]))
	g.incarnations[i]++
}

// isRetryable reports whether a rejected change may succeed later.
func isRetryable(err error) bool {
	return errors.Is(err, replication.ErrNewcomer) || errors.Is(err, replication.ErrQuorum) ||
		errors.Is(err, replication.ErrNotPrimary) || errors.Is(err, replication.ErrReconfiguring)
}

// reconfigure changes the membership to these replicas, waiting for learners and for a primary, and returns the
// primary's report.
func (g *group) reconfigure(indexes ...int) replication.Report {
	g.t.Helper()
	return g.reconfigureTo(members(indexes...)...)
}

// reconfigureTo changes the membership to next.
func (g *group) reconfigureTo(next ...replication.Member) replication.Report {
	g.t.Helper()
	pause := time.NewTicker(10 * time.Millisecond)
	defer pause.Stop()
	ctx, cancel := context.WithTimeout(g.ctx, 2*progressTimeout)
	defer cancel()
	for {
		leader, _ := g.primary()
		before := g.reconfigurer(leader).Membership()
		change := replication.Change{Epoch: before.Epoch + 1, Members: next}
		report, err := g.reconfigurer(leader).Reconfigure(ctx, change)
		if err == nil {
			require.Equal(g.t, change.Epoch, report.Epoch)
			return report
		}
		if ctx.Err() != nil || !isRetryable(err) {
			g.logStatus()
			require.NoError(g.t, err)
		}
		<-pause.C
	}
}

// awaitEpoch waits until all running members are in this epoch with exactly this membership, and one of them leads.
func (g *group) awaitEpoch(epoch uint64, indexes ...int) {
	g.t.Helper()
	var ids []replication.ReplicaID
	for _, index := range slices.Sorted(slices.Values(indexes)) {
		ids = append(ids, g.id(index))
	}
	g.eventually(fmt.Sprintf("epoch %d of %v", epoch, ids), func() bool {
		leading := false
		for _, index := range indexes {
			if g.replicas[index] == nil {
				continue
			}
			status := g.replicas[index].Status()
			if status.Epoch != epoch || status.Protocol != "normal" || !slices.Equal(status.Members, ids) {
				return false
			}
			leading = leading || status.Leading
		}
		return leading
	})
	for _, index := range indexes {
		if g.replicas[index] == nil {
			continue
		}
		membership := g.reconfigurer(index).Membership()
		require.Equal(g.t, epoch, membership.Epoch)
		require.Equal(g.t, members(slices.Sorted(slices.Values(indexes))...), membership.Members)
	}
}

// awaitLeft waits until a replica has left, checks that it rejects all requests, and closes it.
func (g *group) awaitLeft(index int, epoch uint64, next ...int) {
	g.t.Helper()
	g.eventually("a replica has left", func() bool { return g.replicas[index].Status().Protocol == "left" })
	replica, view := g.replicas[index], g.replicas[index].Status().View
	result := replication.Propose(g.ctx, replica, view, []byte("late"))
	for _, err := range []error{result.Err, replication.AwaitReadBarrier(g.ctx, replica, view)} {
		var refused *replication.NotMemberError
		require.ErrorAs(g.t, err, &refused)
		require.True(g.t, replication.DidNotHappen(err))
		require.ErrorIs(g.t, err, replication.ErrNotPrimary)
		require.GreaterOrEqual(g.t, refused.Membership.Epoch, epoch)
		if refused.Membership.Epoch == epoch {
			require.Equal(g.t, members(slices.Sorted(slices.Values(next))...), refused.Membership.Members, "the error must list the new members")
		}
		var notPrimary *replication.NotPrimaryError
		require.ErrorAs(g.t, err, &notPrimary)
		require.NotEqual(g.t, g.id(index), notPrimary.Primary)
	}
	g.stop(index)
}

// metric returns a metric of a replica, which must be a replication.Measurer.
func (g *group) metric(index int, name string) uint64 {
	g.t.Helper()
	measurer, ok := g.replicas[index].(replication.Measurer)
	require.True(g.t, ok, "the replica does not implement replication.Measurer")
	value, found := measurer.Measure().Values[name]
	require.True(g.t, found, "the replica has no metric %s", name)
	return value
}

// without returns the indexes except one.
func without(indexes []int, one int) []int {
	return slices.DeleteFunc(slices.Clone(indexes), func(index int) bool { return index == one })
}
