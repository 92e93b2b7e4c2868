package vr_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/vrtest"
)

// failoverTime returns the time from killing the primary of five replicas until the next commit. Before that, harm is
// applied to the successor.
func failoverTime(t *testing.T, seed uint64, harm func(slowGroup, replication.ReplicaID, *disk)) (took time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		disks := map[replication.ReplicaID]*disk{}
		group, err := vrtest.StartWith(5, quick, func(o *vr.Options) {
			disks[o.Self] = &disk{Storage: o.Storage}
			o.Storage, o.Seed = disks[o.Self], seed+1
		})
		require.NoError(t, err)
		defer func() { require.NoError(t, group.Close()) }()
		group.Network.SetLinks(vrtest.Link{Delay: time.Millisecond / 2})
		g := slowGroup{group, t}
		g.puts(1)
		primary, _, err := g.Primary(t.Context())
		require.NoError(t, err)
		successor := primary%5 + 1
		harm(g, successor, disks[successor])
		g.puts(2)
		require.NoError(t, g.Kill(primary))
		took = g.puts(1)[0]
		disks[successor].stall.Store(0)
	})
	return took
}

func TestDeadSuccessorCostsNoSecondTimeout(t *testing.T) {
	mean := func(harm func(slowGroup, replication.ReplicaID, *disk)) (total time.Duration) {
		const seeds = 20
		for seed := range uint64(seeds) {
			total += failoverTime(t, seed, harm)
		}
		return total / seeds
	}
	ordinary := mean(func(slowGroup, replication.ReplicaID, *disk) {})
	dead := mean(func(g slowGroup, id replication.ReplicaID, _ *disk) { require.NoError(g, g.Kill(id)) })
	hung := mean(func(_ slowGroup, _ replication.ReplicaID, d *disk) { d.stall.Store(int64(3 * time.Second)) })
	t.Logf("ordinary %v, dead successor %v, hung successor %v", ordinary, dead, hung)
	require.LessOrEqual(t, dead, ordinary*13/10)
	require.LessOrEqual(t, hung, ordinary*13/10)
}
