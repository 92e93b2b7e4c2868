package raft_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// TestRestartRestoresMembership checks that a member, a learner and a removed replica recover their roles from the log
// and from a snapshot.
func TestRestartRestoresMembership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newChanging(t, 3, nil)
		g.commit("a")
		fresh, waits := g.join(), g.join()
		leader, _ := g.primary()
		leaves := (leader + 1) % 3
		remaining := slices.DeleteFunc([]int{0, 1, 2, fresh}, func(i int) bool { return i == leaves })
		g.become(remaining...)
		g.protocol(leaves, "left")
		g.eventually("only the members vote", func() bool {
			leader, _ := g.primary()
			return g.replicas[leader].Settled()
		})
		g.commit("b")
		g.has("b", remaining...)
		for _, checkpoint := range []bool{false, true} {
			if checkpoint {
				for _, i := range remaining {
					require.NoError(t, g.replicas[i].Checkpoint(g.ctx))
				}
			}
			for i := range g.replicas {
				g.stop(i)
			}
			for i := range g.replicas {
				g.start(i)
			}
			g.awaitEpoch(1, remaining...)
			g.protocol(leaves, "left")
			g.protocol(waits, "transitioning")
			g.commit("c")
			g.has("c", remaining...)
		}
		leader, _ = g.primary()
		require.Equal(t, g.at(remaining...), g.replicas[leader].Membership().Members)
		require.EqualValues(t, fresh+1, g.replicas[leader].Membership().LargestID)
		g.become(append(remaining, waits)...)
		g.has("c", waits)
	})
}

// TestLaggingReplicaVotesForUnknownCandidate checks that a replica that was down while the others were replaced can
// still help to elect a leader.
func TestLaggingReplicaVotesForUnknownCandidate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newChanging(t, 3, nil)
		g.commit("a")
		leader, _ := g.primary()
		away := (leader + 1) % 3
		g.stop(away)
		fourth, fifth := g.join(), g.join()
		report := g.change(away, fourth, fifth)
		g.awaitEpoch(report.Epoch, away, fourth, fifth)
		for i := range g.replicas {
			if g.replicas[i] != nil && i != fourth && i != fifth {
				g.protocol(i, "left")
				g.stop(i)
			}
		}
		g.commit("b")
		g.has("b", fourth, fifth)
		g.stop(fourth)
		g.stop(fifth)
		g.start(away)
		g.start(fifth)
		g.awaitEpoch(report.Epoch, away, fourth, fifth)
		g.commit("c")
		g.has("c", away, fifth)
	})
}
