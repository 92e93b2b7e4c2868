package raft_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/raft"
)

// leaseHolder waits until the primary holds a lease.
func (g *changingGroup) leaseHolder() (int, replication.ViewNumber) {
	leader, view := g.primary()
	g.eventually("a lease", func() bool { return g.replicas[leader].Measure().Values["lease"] == 1 })
	return leader, view
}

func TestHeartbeatsRenewTheLease(t *testing.T) {
	for kind, enabled := range map[string]bool{"reads.lease": true, "reads.round": false} {
		testutil.RunVirtual(t, kind, func(t *testing.T) {
			g := newChanging(t, 3, func(o *raft.Options) { o.Leases = enabled })
			leader, view := g.primary()
			time.Sleep(time.Second)
			const reads = 100
			for range reads {
				require.NoError(t, replication.AwaitReadBarrier(t.Context(), g.replicas[leader], view))
				time.Sleep(10 * time.Millisecond)
			}
			require.EqualValues(t, reads, g.replicas[leader].Measure().Values[kind])
			follower := g.replicas[(leader+1)%3].Measure().Values
			require.Equal(t, enabled, follower["leases_granted"] > 0)
			require.Zero(t, follower["lease"])
		})
	}
}

func TestPartitionedPrimaryReadsUntilItsLeaseExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newChanging(t, 3, nil)
		old, view := g.leaseHolder()
		g.network.Isolate(replication.ReplicaID(old + 1))
		var served time.Duration
		for cut := time.Now(); replication.AwaitReadBarrier(t.Context(), g.replicas[old], view) == nil; {
			served = time.Since(cut)
			time.Sleep(time.Millisecond)
		}
		require.Less(t, served, 180*time.Millisecond, "two thirds of 300 ms, less a tenth")
		require.Greater(t, served, 100*time.Millisecond, "heartbeats are 75 ms apart")
		g.eventually("another primary", func() bool {
			return g.replicas[(old+1)%3].Status().Leading || g.replicas[(old+2)%3].Status().Leading
		})
	})
}

// With five replicas, the successor needs the vote of another follower that has granted a lease.
func TestHandoverWaitsForNoLease(t *testing.T) {
	for _, size := range []int{3, 5} {
		testutil.RunVirtual(t, fmt.Sprint(size), func(t *testing.T) {
			g := newChanging(t, size, nil)
			for range size {
				leader, _ := g.leaseHolder()
				successor, began := replication.ReplicaID((leader+1)%size+1), time.Now()
				require.NoError(t, g.replicas[leader].TransferPrimary(t.Context(), successor))
				require.Less(t, time.Since(began), 100*time.Millisecond)
			}
		})
	}
}

// A replica that once had other members may have granted one of them a lease.
func TestOnlyAReplicaThatWasAlwaysAloneLeadsAtOnce(t *testing.T) {
	for _, size := range []int{1, 2} {
		testutil.RunVirtual(t, fmt.Sprint(size), func(t *testing.T) {
			g := newChanging(t, size, nil)
			if size > 1 {
				g.become(0)
				g.eventually("one voter", g.replicas[0].Settled)
			}
			for range 2 { // from the log, and from a snapshot
				g.commit("a")
				g.stop(0)
				g.start(0)
				time.Sleep(100 * time.Millisecond)
				require.Equal(t, size == 1, g.replicas[0].Status().Leading)
				g.commit("b")
				require.NoError(t, g.replicas[0].Checkpoint(t.Context()))
			}
		})
	}
}

// A round takes one request. If that follower is unreachable, reads wait until the other has been asked.
func TestReadsAskOnlyTheFastestFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newChanging(t, 3, func(o *raft.Options) { o.Leases = false })
		leader, view := g.primary()
		const reads = 200
		read := func() (sent uint64, took time.Duration) {
			sent, began := g.replicas[leader].Status().Counters["messages_sent"], time.Now()
			for range reads {
				require.NoError(t, replication.AwaitReadBarrier(t.Context(), g.replicas[leader], view))
			}
			return g.replicas[leader].Status().Counters["messages_sent"] - sent, time.Since(began)
		}
		for _, follower := range []int{(leader + 1) % 3, (leader + 2) % 3} {
			time.Sleep(2 * time.Second)
			sent, took := read()
			require.InDelta(t, reads, sent, 10, "heartbeats add a few")
			require.Zero(t, took)

			g.network.Isolate(replication.ReplicaID(follower + 1))
			_, took = read()
			// A message of the library may confirm a waiting read first. The next read then waits again.
			require.LessOrEqual(t, took, 5*10*time.Millisecond, "only a few of the reads wait")
			g.network.Heal()
		}
	})
}
