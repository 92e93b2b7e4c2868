package replicationtest

import (
	"errors"
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication"
)

// addAMember checks that a new member catches up, and then counts in quorums.
func addAMember(t T, b Backend) {
	g := newGroup(t, b, 3, Options{})
	g.mustCommit(1, 20)
	fresh := g.join()
	require.Equal(t, "transitioning", g.replicas[fresh].Status().Protocol)
	require.False(t, g.replicas[fresh].Status().Leading)
	report := g.reconfigure(0, 1, 2, fresh)
	require.Len(t, report.Replicas, 4)
	for i, row := range report.Replicas {
		require.Equal(t, g.id(i), row.ID)
		require.True(t, row.Will)
		require.Equal(t, i != fresh, row.Was)
	}
	require.True(t, report.Replicas[fresh].Ready)
	g.awaitEpoch(1, 0, 1, 2, fresh)
	require.EqualValues(t, 4, g.reconfigurer(fresh).Membership().LargestID)
	g.mustCommit(21, 30)
	primary, _ := g.primary()
	g.stop(without(g.backups(primary), fresh)[0]) // three of four are left, so the new member is needed
	g.mustCommit(31, 40)
	g.verify(40)
}

// addALearnerWhoseContactsHaveLeft checks that a learner can be added although none of the replicas that it knows is still running.
func addALearnerWhoseContactsHaveLeft(t T, b Backend) {
	g := newGroup(t, b, 1, Options{})
	g.mustCommit(1, 10)
	successor, late := g.join(), g.grow()
	g.contacts[late] = g.contacts[successor]
	g.reconfigure(successor)
	g.awaitEpoch(1, successor)
	g.awaitLeft(0, 1, successor)
	g.start(late)
	g.reconfigure(successor, late)
	g.awaitEpoch(2, successor, late)
	g.mustCommit(11, 20)
	g.verify(20)
}

// removeABackup checks that a removed member leaves, rejects requests, and is not needed for a quorum.
func removeABackup(t T, b Backend) {
	g := newGroup(t, b, 3, Options{})
	g.mustCommit(1, 10)
	primary, _ := g.primary()
	leaves := g.backups(primary)[0]
	remaining := without([]int{0, 1, 2}, leaves)
	g.reconfigure(remaining...)
	g.awaitEpoch(1, remaining...)
	g.awaitLeft(leaves, 1, remaining...)
	g.mustCommit(11, 20)
	g.verify(20)
}

// replaceABackup replaces a dead backup in one change, and checks that the group survives another failure.
func replaceABackup(t T, b Backend) {
	g := newGroup(t, b, 3, Options{})
	g.mustCommit(1, 20)
	primary, _ := g.primary()
	dead := g.backups(primary)[0]
	g.stop(dead)
	fresh := g.join()
	next := without([]int{0, 1, 2, fresh}, dead)
	g.reconfigure(next...)
	g.awaitEpoch(1, next...)
	g.mustCommit(21, 40)
	primary, _ = g.primary()
	second := without(g.backups(primary), fresh)[0]
	g.stop(second)
	g.mustCommit(41, 60)
	// The dead backup restarts, learns that it was removed, and leaves.
	g.start(second)
	g.start(dead)
	g.awaitLeft(dead, 1, next...)
	g.awaitEpoch(1, next...)
	g.verify(60)
}

// replaceThePrimary checks that another replica leads a later view, and that the old primary rejects requests.
func replaceThePrimary(t T, b Backend) {
	g := newGroup(t, b, 3, Options{})
	g.mustCommit(1, 20)
	fresh := g.join()
	for epoch := uint64(1); epoch <= 2; epoch++ {
		old, view := g.primary()
		remaining := g.backups(old)
		if epoch == 1 { // the second time, the removed primary is not closed
			g.reconfigureFrom(&old, &view, &remaining, fresh)
		} else {
			g.reconfigureFrom(&old, &view, &remaining)
		}
		g.awaitEpoch(epoch, remaining...)
		now, later := g.primary()
		require.NotEqual(t, old, now)
		require.Greater(t, later, view)
		g.awaitLeft(old, epoch, remaining...)
		g.mustCommit(21*int(epoch), 21*int(epoch)+9)
	}
	g.awaitConverged(40)
}

// reconfigureFrom removes the current primary and keeps the other members. It retries, because the view may change
// meanwhile.
func (g *group) reconfigureFrom(old *int, view *replication.ViewNumber, remaining *[]int, learners ...int) {
	g.t.Helper()
	g.eventually("the primary removes itself", func() bool {
		*old, *view = g.primary()
		present := g.reconfigurer(*old).Membership()
		*remaining = slices.Clone(learners)
		for _, member := range present.Members {
			if member.ID != g.id(*old) {
				*remaining = append(*remaining, int(member.ID)-1)
			}
		}
		slices.Sort(*remaining)
		_, err := g.reconfigurer(*old).Reconfigure(g.ctx, replication.Change{Epoch: present.Epoch + 1, Members: members(*remaining...)})
		require.True(g.t, err == nil || isRetryable(err), "%v", err)
		return err == nil
	})
}

// threeToFiveAndBack grows the group under load, and then removes the primary and another member. No outcome may be
// unknown.
func threeToFiveAndBack(t T, b Backend) {
	g := newGroup(t, b, 3, Options{Patient: true})
	l := g.underLoad(4)
	l.awaitMore(20)
	g.join()
	g.join()
	g.reconfigure(0, 1, 2, 3, 4)
	g.awaitEpoch(1, 0, 1, 2, 3, 4)
	l.awaitMore(20)
	primary, view := g.primary()
	rest := g.backups(primary)
	remaining := rest[1:]
	g.reconfigure(remaining...)
	g.awaitEpoch(2, remaining...)
	_, later := g.primary()
	require.Greater(t, later, view)
	l.awaitMore(20)
	g.awaitLeft(primary, 2, remaining...)
	g.awaitLeft(rest[0], 2, remaining...)
	require.Zero(t, countUnknown(g.verifyLoad(l)), "accepted operations must complete in the old epoch")
}

// fiveToThreeToOne shrinks the group twice under load, each time removing the primary and another member.
func fiveToThreeToOne(t T, b Backend) {
	g := newGroup(t, b, 5, Options{Patient: true})
	l := g.underLoad(4)
	remaining := []int{0, 1, 2, 3, 4}
	for epoch := uint64(1); len(remaining) > 1; epoch++ {
		l.awaitMore(20)
		primary, view := g.primary()
		leave := []int{primary, without(remaining, primary)[0]}
		remaining = without(without(remaining, leave[0]), leave[1])
		g.reconfigure(remaining...)
		g.awaitEpoch(epoch, remaining...)
		_, later := g.primary()
		require.Greater(t, later, view)
		for _, i := range leave {
			g.awaitLeft(i, epoch, remaining...)
		}
	}
	l.awaitMore(20)
	require.Zero(t, countUnknown(g.verifyLoad(l)), "accepted operations must complete in the old epoch")
}

// growingFromOne grows a group to three and then five members under load, while each replica is down in turn.
func growingFromOne(t T, b Backend) {
	g := newGroup(t, b, 1, Options{Patient: true})
	l := g.underLoad(4)
	l.awaitMore(20)
	g.join()
	g.join()
	g.reconfigure(0, 1, 2)
	g.awaitEpoch(1, 0, 1, 2)
	l.awaitMore(20)
	primary, _ := g.primary()
	dead := g.backups(primary)[0]
	g.stop(dead)
	g.join()
	g.join()
	g.reconfigure(0, 1, 2, 3, 4)
	l.awaitMore(20)
	g.start(dead)
	g.awaitEpoch(2, 0, 1, 2, 3, 4)
	require.Zero(t, countUnknown(g.verifyLoad(l)), "accepted operations must complete in the old epoch")
}

// replaceAllMembers replaces every original member, one at a time and under load, without losing an acknowledged
// operation.
func replaceAllMembers(t T, b Backend) {
	g := newGroup(t, b, 3, Options{Patient: true, CheckpointEvery: 50})
	l := g.underLoad(4)
	present := []int{0, 1, 2}
	for epoch := uint64(1); epoch <= 3; epoch++ {
		l.awaitMore(20)
		leaves := int(epoch) - 1
		present = append(without(present, leaves), g.join())
		g.reconfigure(present...)
		g.awaitEpoch(epoch, present...)
		g.awaitLeft(leaves, epoch, present...)
	}
	l.awaitMore(20)
	g.verifyLoad(l)
	require.Equal(t, []int{3, 4, 5}, present)
}

// restartsFindTheNewestEpoch checks that replicas restart in the newest epoch despite their original options, both
// together and one at a time.
func restartsFindTheNewestEpoch(t T, b Backend) {
	g := newGroup(t, b, 3, Options{})
	g.mustCommit(1, 10)
	primary, _ := g.primary()
	remaining := append(g.backups(primary), g.join())
	g.reconfigure(remaining...)
	g.awaitEpoch(1, remaining...)
	g.mustCommit(11, 20)
	g.awaitLeft(primary, 1, remaining...)
	for _, i := range remaining {
		g.stop(i)
	}
	for _, i := range remaining {
		g.start(i)
	}
	g.awaitEpoch(1, remaining...)
	last := 20
	for _, i := range remaining {
		g.stop(i)
		g.mustCommit(last+1, last+10)
		last += 10
		g.start(i)
		g.awaitRecovered(i)
	}
	g.awaitEpoch(1, remaining...)
	g.verify(last)
}

// memberMissesEpochs checks that a member that missed two epochs enters the newest one.
func memberMissesEpochs(t T, b Backend) {
	g := newGroup(t, b, 3, Options{})
	g.mustCommit(1, 10)
	primary, _ := g.primary()
	away := g.backups(primary)[0]
	for epoch := range uint64(2) {
		fresh := g.join()
		g.network.isolate(g.id(away))
		allReplicas := []int{0, 1, 2, 3}
		if epoch == 1 {
			allReplicas = append(allReplicas, fresh)
		}
		g.reconfigure(allReplicas...)
		g.awaitEpochWithout(away, epoch+1)
	}
	g.mustCommit(11, 20, away)
	require.Zero(t, g.reconfigurer(away).Membership().Epoch)
	g.network.heal()
	g.awaitEpoch(2, 0, 1, 2, 3, 4)
	g.mustCommit(21, 25)
	g.verify(25)
}

// newIncarnation restarts a member without its storage. The new incarnation counts in quorums only after the group has
// committed it, and the old incarnation no longer counts if it is restarted.
func newIncarnation(t T, b Backend) {
	g := newGroup(t, b, 3, Options{})
	g.mustCommit(1, 20)
	primary, _ := g.primary()
	lost := g.backups(primary)[0]
	earlier := g.directories[lost]
	next := members(0, 1, 2)
	next[lost].Incarnation = 1
	g.eventually("the first incarnation is reachable", func() bool {
		primary, _ = g.primary()
		_, err := g.reconfigurer(primary).Reconfigure(g.ctx, replication.Change{Members: next, DryRun: true})
		require.True(t, isRetryable(err), "%v", err)
		return errors.Is(err, replication.ErrNewcomer)
	})
	g.stop(lost)
	g.wipe(lost)
	g.start(lost)
	g.mustCommit(21, 25)
	require.Equal(t, "transitioning", g.replicas[lost].Status().Protocol)
	g.reconfigureTo(next...)
	g.eventually("the new incarnation is a member", func() bool { return g.replicas[lost].Status().Protocol == "normal" })
	require.Equal(t, next, g.reconfigurer(lost).Membership().Members)
	primary, _ = g.primary()
	for _, i := range without([]int{0, 1, 2}, lost) {
		if i != primary {
			g.stop(i) // so that the quorum needs the new incarnation
			g.mustCommit(26, 35)
			g.start(i)
			break
		}
	}
	g.mustCommit(36, 40)
	g.verify(40)
	g.stop(lost)
	later := g.directories[lost]
	g.directories[lost], g.incarnations[lost] = earlier, 0
	g.start(lost)
	g.mustCommit(41, 45)
	g.eventually("the old incarnation has left", func() bool { return g.replicas[lost].Status().Protocol == "left" })
	g.stop(lost)
	g.directories[lost], g.incarnations[lost] = later, 1
	g.start(lost)
	g.awaitRecovered(lost)
	g.verify(45)
}

// awaitEpochWithout waits until all replicas except one are in an epoch.
func (g *group) awaitEpochWithout(away int, epoch uint64) {
	g.t.Helper()
	g.eventually("the others are in the epoch", func() bool {
		for i, replica := range g.replicas {
			if i != away && replica.Status().Epoch != epoch {
				return false
			}
		}
		return true
	})
}
