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
	"github.com/viewline/viewline/replication/vr/storage"
	"github.com/viewline/viewline/replication/vr/vrtest"
)

// The disk of one replica after the other fills up. A primary without room refuses operations, which certainly did not happen,
// and hands over to one that has room; a backup without room lags. When all are full nothing is written, and what was is read.
// When there is room again, all go on by themselves.
func TestDisksThatFillUp(t *testing.T) { synctest.Test(t, testDisksThatFillUp) }

func testDisksThatFillUp(t *testing.T) {
	disks := make([]*storage.Failing, 3)
	storages := make([]vr.Storage, 3)
	for i := range disks {
		disks[i] = storage.NewFailing(storage.NewMemory())
		storages[i] = disks[i]
	}
	g := newGroupOver(t, storages, nil)
	g.mustCommit(1, 5)
	g.converged(5)

	full, view := g.primary()
	disks[full].Tighten(true)
	result := replication.Propose(t.Context(), g.replicas[full], view, []byte("no room"))
	if result.Err != nil { // it may have handed over already, and know the new primary
		require.True(t, replication.DidNotHappen(result.Err), "%v", result.Err)
	}
	g.eventually("another one leads", func() bool {
		leader, _ := g.primary()
		return leader != full
	})
	g.mustCommit(6, 10)
	require.Contains(t, g.replicas[full].Status().Reason, "the disk is full")
	require.Less(t, g.replicas[full].Status().Op, g.replicas[(full+1)%3].Status().Op, "it writes nothing")

	for _, disk := range disks {
		disk.Tighten(true)
	}
	g.eventually("operations are refused and reads go on", func() bool {
		leader, view := g.primary() // the role may still be on its way to one that had room
		result = replication.Propose(t.Context(), g.replicas[leader], view, []byte("no room anywhere"))
		require.True(t, replication.DidNotHappen(result.Err), "%v", result.Err)
		return errors.Is(result.Err, vr.ErrDiskFull) && replication.AwaitReadBarrier(t.Context(), g.replicas[leader], view) == nil
	})
	require.ErrorIs(t, result.Err, replication.ErrOverloaded)

	for i, disk := range disks {
		require.NoError(t, g.replicas[i].Status().Failure)
		disk.Tighten(false)
	}
	g.mustCommit(11, 15)
	g.converged(15)
	require.Zero(t, g.machines[0].has([]byte("no room anywhere")))
}

// TestMembersChangeThoughDisksAreFull: a replica with a larger disk takes the place of one whose disk is full, as all members' are.
// Room for that is kept.
func TestMembersChangeThoughDisksAreFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disks := map[replication.ReplicaID]*storage.Failing{}
		g, err := vrtest.StartWith(3, quick, func(o *vr.Options) {
			disk := storage.NewFailing(o.Storage)
			disks[o.Self], o.Storage = disk, disk
		})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, g.Propose(ctx, nil).Err)
		for _, disk := range disks {
			disk.Tighten(true)
		}
		time.Sleep(time.Second)
		_, err = g.Replace(ctx, 1)
		require.NoError(t, err)
		require.NoError(t, g.Close())
	})
}

// TestMostDisksAreFull: one replica has room, and leads, and nothing can be committed. Callers are told so at once, until there is
// room again. Its status does not ask for room on its own disk.
func TestMostDisksAreFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disks := map[replication.ReplicaID]*storage.Failing{}
		g, err := vrtest.StartWith(3, quick, func(o *vr.Options) {
			disk := storage.NewFailing(o.Storage)
			disks[o.Self], o.Storage = disk, disk
		})
		require.NoError(t, err)
		defer func() { require.NoError(t, g.Close()) }()
		require.NoError(t, g.Propose(t.Context(), nil).Err)
		disks[1].Tighten(true)
		disks[2].Tighten(true)
		time.Sleep(30 * time.Second)
		primary, view, err := g.Primary(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 3, primary)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		result := replication.Propose(ctx, g.Replica(3), view, []byte("no quorum has room"))
		require.ErrorIs(t, result.Err, vr.ErrDiskFull)
		require.ErrorIs(t, result.Err, replication.ErrOverloaded)
		require.True(t, replication.DidNotHappen(result.Err))
		require.Empty(t, g.Replica(3).Status().Reason)
		disks[1].Tighten(false)
		time.Sleep(time.Second)
		require.NoError(t, replication.Propose(t.Context(), g.Replica(3), view, nil).Err)
	})
}
