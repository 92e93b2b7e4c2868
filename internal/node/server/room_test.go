package server

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
)

// startOnSmallVolumes starts nodes, each on a smallVolume of its own. If they include node 1, they found the cluster.
func (f *fleet) startOnSmallVolumes(nodes ...int) {
	var waits []func() error
	for _, i := range nodes {
		options := f.options(i, 1)
		if slices.Contains(nodes, 1) {
			options.Join = f.addresses(nodes...)
			options.Expect = len(nodes)
		}
		options.Node.test.diskSpace = &smallVolume{root: f.directory(i)}
		options.Node.test.autoShards = quickAutoShards()
		waits = append(waits, f.launch(i, options))
	}
	for _, wait := range waits {
		require.NoError(f, wait())
	}
}

// startAloneOnSmallVolume starts a cluster of one node, which has a planner.
func (f *fleet) startAloneOnSmallVolume() {
	f.adjust = func(o *NodeOptions) { o.test.diskSpace = &smallVolume{root: f.root} }
	f.start(1)
	require.NoError(f, f.stop(1))
	f.start(1, 1)
}

// storeMiB writes keys with a prefix, and waits until the log is truncated.
func (f *fleet) storeMiB(c *clerk.Clerk, prefix string, mib int) {
	for n := range 32 * mib {
		require.NoError(f, c.Put(f.ctx, fmt.Sprint(prefix, n), make([]byte, 32<<10)))
	}
	time.Sleep(3*f.history + 3*time.Second)
}

// requireRoomUntil checks that a client can add keys, and that all shards may grow, until a condition holds.
func (f *fleet) requireRoomUntil(c *clerk.Clerk, done func() bool) {
	for n := 0; !done(); n++ {
		require.NoError(f, c.Put(f.ctx, fmt.Sprint("small", n), []byte("v")))
		for i, node := range f.nodes {
			for _, r := range node.node.local() {
				if r.hosted.Load() != nil && r.describe().GetServing() {
					require.Positive(f, counters.OfShard(r.describe().GetCounters()).DiskSpareBytes, "node %d", i)
				}
			}
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func (f *fleet) layoutOf(manager *manage.Client) *manage.Layout {
	layout, err := manager.Layout(f.ctx)
	require.NoError(f, err)
	return layout
}

func (f *fleet) coordinatorTotal(counter string) uint64 {
	return f.nodes[1].node.localOf(0).describe().GetCounters()[counter]
}

func TestFullDisksGrowOnlyOntoEnoughNodes(t *testing.T) {
	testutil.SkipUnlessLarge(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		f.history = 5 * time.Second
		f.startOnSmallVolumes(1, 2, 3)
		f.startOnSmallVolumes(4)
		manager, c := f.manager(1, 2, 3), f.clerk(clerk.Hooks{}, 1, 2, 3)
		f.settle(manager)
		f.storeMiB(c, "k", 13)
		_, err := manager.AddShards(f.ctx, 1, manage.ChangeOptions{})
		require.ErrorIs(f, err, manage.ErrRefused)
		require.ErrorContains(f, err, "add 2 more nodes")
		_, err = manager.SetPolicy(f.ctx, manage.Policy{Shards: manage.AutoShards}, manage.ChangeOptions{})
		require.NoError(f, err)
		time.Sleep(6 * time.Second)
		require.Contains(f, fmt.Sprint(f.settle(manager).Steps), "add 2 more nodes")
		require.Len(f, f.layoutOf(manager).Shards, 1)

		f.startOnSmallVolumes(5, 6)
		f.requireRoomUntil(c, func() bool {
			layout := f.layoutOf(manager)
			require.Empty(f, layout.Failure)
			return len(layout.Shards) == 2 && !layout.Moving()
		})
		for _, node := range f.settle(manager).Nodes {
			require.Less(f, node.Bytes, uint64(8<<20))
		}
	})
}

// As one part, the move would take the space of the clients for the target's log.
func TestPartsShrinkToTheRoom(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		f.history = 5 * time.Second
		f.startAloneOnSmallVolume()
		manager, c := f.manager(1), f.clerk(clerk.Hooks{}, 1)
		f.storeMiB(c, "k", 9)
		_, err := manager.AddShards(f.ctx, 1, manage.ChangeOptions{})
		require.NoError(f, err)
		f.requireRoomUntil(c, func() bool { return !f.layoutOf(manager).Moving() })
		require.Equal(f, []int{512, 512}, f.moved(manager)(nil, nil))
		require.Greater(f, f.coordinatorTotal("moves.done"), uint64(1))
	})
}

func TestARangeIsMeasuredBeforeItMovesOnAFullDisk(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{Shards: 2, Placement: "range", Splits: []string{"z"}}, func(f *fleet) {
		f.history = 5 * time.Second
		f.startAloneOnSmallVolume()
		manager, c, none := f.manager(1), f.clerk(clerk.Hooks{}, 1), manage.ChangeOptions{}
		require.NoError(f, manager.EnableMoves(f.ctx, none))
		require.NoError(f, c.Put(f.ctx, "b", []byte("v")))
		f.storeMiB(c, "a", 11)
		began := time.Now()
		f.moved(manager)(manager.Split(f.ctx, "b", 2, none))
		before := f.coordinatorTotal("moved_bytes")
		_, err := manager.MoveSlots(f.ctx, []int{0}, 2, none)
		require.NoError(f, err)
		_, err = manager.WaitForMoves(f.ctx, nil)
		require.ErrorIs(f, err, manage.ErrRefused)
		require.ErrorContains(f, err, "add 3 more nodes")
		require.Less(f, time.Since(began), 10*time.Second)
		require.Equal(f, before, f.coordinatorTotal("moved_bytes"))
	})
}

// A commit does not need that backup, but the clients of its node's other shards may.
func TestACopyStopsAtTheMarginOfABackup(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{Shards: 2}, func(f *fleet) {
		var disks [4]fakeDisk
		for i := 1; i <= 3; i++ {
			disks[i].free.Store(400 << 20)
			f.launchFounder(i, func(o *StoreOptions) { o.Node.test.diskSpace = &disks[i] })
		}
		time.Sleep(10 * time.Second)
		manager := f.manager(1, 2, 3)
		f.settle(manager)
		c := f.clerk(clerk.Hooks{}, 1, 2, 3)
		require.NoError(f, manager.EnableMoves(f.ctx, manage.ChangeOptions{}))
		f.storeMiB(c, "k", 6)
		f.network.SetLatency(50 * time.Millisecond) // so that the copy outlasts a poll
		_, err := manager.RemoveShards(f.ctx, []uint32{2}, manage.ChangeOptions{})
		require.NoError(f, err)
		f.requireRoomUntil(c, func() bool {
			return slices.ContainsFunc(f.layoutOf(manager).Moves, func(m manage.Move) bool { return m.Begun })
		})
		backup := 1
		if f.shardStatus(backup).Leading {
			backup++
		}
		disks[backup].free.Store(300 << 20)
		f.requireRoomUntil(c, func() bool { return f.layoutOf(manager).Failure != "" || !f.layoutOf(manager).Moving() })
		require.Equal(f, 512, f.layoutOf(manager).Shards[0].Slots)
		disks[backup].free.Store(400 << 20)
		require.Equal(f, 1024, f.moved(manager)(nil, nil)[0])
	})
}

func TestWithoutAPlannerTheTargetAbandonsAMoveAtTheMargin(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{Shards: 2}, func(f *fleet) {
		var disk fakeDisk
		disk.free.Store(300 << 20)
		f.adjust = func(o *NodeOptions) { o.test.diskSpace = &disk }
		m := startPartedMove(f, 0)
		_, err := m.client.WaitForMoves(f.ctx, nil)
		require.ErrorContains(f, err, "the disk of shard 2 is nearly full")
		m.requireEveryKeyOnce()
		require.NoError(f, f.clerk(clerk.Hooks{}, 1).Put(f.ctx, "new", []byte("v")))
	})
}
