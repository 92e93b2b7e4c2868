package vr_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/internal/faults"
	"github.com/viewline/viewline/replication/vr/storage"
	"github.com/viewline/viewline/replication/vr/vrtest"
)

// The disks fill up one by one. A full primary refuses operations and hands over to a replica with free space; a full
// backup lags. When all are full, writes fail and reads work. When space is freed, all resume automatically.
func TestDisksThatFillUp(t *testing.T) { synctest.Test(t, testDisksThatFillUp) }

func testDisksThatFillUp(t *testing.T) {
	disks := make([]*faults.Failing, 3)
	storages := make([]vr.Storage, 3)
	for i := range disks {
		disks[i] = faults.NewFailing(storage.NewMemory())
		storages[i] = disks[i]
	}
	g := newGroupOver(t, storages, nil)
	g.mustCommit(1, 5)
	g.converged(5)

	full, view := g.primary()
	disks[full].SetLowSpace(true)
	result := replication.Propose(t.Context(), g.replicas[full], view, []byte("no room"))
	if result.Err != nil { // it may have handed over already, and know the new primary
		require.True(t, replication.DidNotHappen(result.Err), "%v", result.Err)
	}
	g.eventually("another replica leads", func() bool {
		leader, _ := g.primary()
		return leader != full
	})
	g.mustCommit(6, 10)
	require.Contains(t, g.replicas[full].Status().Reason, "the disk is full")
	require.Less(t, g.replicas[full].Status().Op, g.replicas[(full+1)%3].Status().Op, "it writes nothing")

	for _, disk := range disks {
		disk.SetLowSpace(true)
	}
	g.eventually("operations are rejected and reads are still served", func() bool {
		leader, view := g.primary() // a handover may still be in progress
		result = replication.Propose(t.Context(), g.replicas[leader], view, []byte("no room anywhere"))
		require.True(t, replication.DidNotHappen(result.Err), "%v", result.Err)
		return errors.Is(result.Err, vr.ErrDiskFull) && replication.AwaitReadBarrier(t.Context(), g.replicas[leader], view) == nil
	})
	require.ErrorIs(t, result.Err, replication.ErrOverloaded)

	for i, disk := range disks {
		require.NoError(t, g.replicas[i].Status().Failure)
		disk.SetLowSpace(false)
	}
	g.mustCommit(11, 15)
	g.converged(15)
	require.Zero(t, g.machines[0].Times([]byte("no room anywhere")))
}

// When all disks are full, the reserved space still allows replacing a member with one that has a larger disk.
func TestMembersChangeThoughDisksAreFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disks := map[replication.ReplicaID]*faults.Failing{}
		g, err := vrtest.StartWith(3, quick, func(o *vr.Options) {
			disk := faults.NewFailing(o.Storage)
			disks[o.Self], o.Storage = disk, disk
		})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, g.Propose(ctx, nil).Err)
		for _, disk := range disks {
			disk.SetLowSpace(true)
		}
		time.Sleep(time.Second)
		_, err = g.Replace(ctx, 1)
		require.NoError(t, err)
		require.NoError(t, g.Close())
	})
}

// Only the primary has free space, so nothing can be committed. Operations are refused at once until space is freed,
// and the primary's status does not blame its own disk.
func TestMostDisksAreFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disks := map[replication.ReplicaID]*faults.Failing{}
		g, err := vrtest.StartWith(3, quick, func(o *vr.Options) {
			disk := faults.NewFailing(o.Storage)
			disks[o.Self], o.Storage = disk, disk
		})
		require.NoError(t, err)
		defer func() { require.NoError(t, g.Close()) }()
		require.NoError(t, g.Propose(t.Context(), nil).Err)
		first, _, err := g.Primary(t.Context())
		require.NoError(t, err)
		backup := first%3 + 1
		disks[first].SetLowSpace(true)
		disks[backup].SetLowSpace(true)
		time.Sleep(30 * time.Second)
		primary, view, err := g.Primary(t.Context())
		require.NoError(t, err)
		require.Equal(t, first, primary, "a handover would gain nothing")
		disks[first].SetLowSpace(false)
		disks[backup%3+1].SetLowSpace(true)
		time.Sleep(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		result := replication.Propose(ctx, g.Replica(primary), view, []byte("no quorum has room"))
		require.ErrorIs(t, result.Err, vr.ErrDiskFull)
		require.ErrorIs(t, result.Err, replication.ErrOverloaded)
		require.True(t, replication.DidNotHappen(result.Err))
		require.Empty(t, g.Replica(primary).Status().Reason)
		disks[backup].SetLowSpace(false)
		time.Sleep(time.Second)
		require.NoError(t, replication.Propose(t.Context(), g.Replica(primary), view, nil).Err)
	})
}
