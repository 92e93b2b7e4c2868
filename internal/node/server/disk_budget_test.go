package server

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/txn"
)

// smallVolume measures a directory as if it were a file system of 40 MiB.
type smallVolume struct {
	root     string
	overfull atomic.Bool
}

func (v *smallVolume) Measure(string) (free, total uint64, known bool) {
	total = 40 << 20
	var used uint64
	_ = filepath.WalkDir(v.root, func(_ string, entry fs.DirEntry, err error) error { // files may vanish
		if err == nil && !entry.IsDir() {
			if info, err := entry.Info(); err == nil {
				used += uint64(info.Size())
			}
		}
		return nil
	})
	if used > total {
		v.overfull.Store(true)
	}
	return total - min(used, total), total, true
}

func onSmallVolume(t *testing.T, scenario func(*fleet, *clerk.Clerk)) {
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		volume := &smallVolume{root: f.root}
		f.adjust = func(o *NodeOptions) { o.test.diskSpace = volume }
		f.start(1)
		scenario(f, f.clerk(clerk.Hooks{}, 1))
		require.False(f, volume.overfull.Load())
	})
}

func TestASmallVolumeIsFilledAndFreed(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onSmallVolume(t, func(f *fleet, c *clerk.Clerk) {
		value, first, next := make([]byte, 256<<10), 0, 0
		for range testutil.Size(2, 4) {
			err := c.Put(f.ctx, fmt.Sprint(next), value)
			for ; err == nil; err = c.Put(f.ctx, fmt.Sprint(next), value) {
				next++
			}
			require.ErrorIs(f, err, txn.ErrDiskFull)
			require.Greater(f, (next-first)*len(value), 10<<20, "the log and the deleted keys have freed their space")
			f.kill(1)
			f.start(1)
			for half := (first + next) / 2; first < half; first++ {
				require.NoError(f, c.Delete(f.ctx, fmt.Sprint(first)))
			}
		}
	})
}

// The history of two minutes would be twice the size of the volume.
func TestOverwritesDoNotFillASmallVolume(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSmallVolume(t, func(f *fleet, c *clerk.Clerk) {
		began := time.Now()
		for n := range 320 {
			require.NoError(f, c.Put(f.ctx, fmt.Sprint(n%8), make([]byte, 256<<10)))
		}
		require.Less(f, time.Since(began), time.Minute)
	})
}

// sharedVolume is a file system of 100 GiB, of which other programs leave 9 GiB free or, if it is low, 60 MiB.
type sharedVolume struct{ low atomic.Bool }

func (v *sharedVolume) Measure(string) (free, total uint64, known bool) {
	if v.low.Load() {
		return 60 << 20, 100 << 30, true
	}
	return 9 << 30, 100 << 30, true
}

func TestGrowthNeedsRoomOnAMajority(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		var volumes [4]sharedVolume
		all := []int{1, 2, 3}
		for _, i := range all {
			f.launchFounder(i, func(o *StoreOptions) { o.Node.test.diskSpace = &volumes[i] })
		}
		time.Sleep(10 * time.Second)
		c, keys := f.clerk(clerk.Hooks{}, all...), 0
		grow := func(low ...int) error {
			for _, i := range all {
				volumes[i].low.Store(slices.Contains(low, i))
			}
			time.Sleep(pollIntervalMax + 2*time.Second)
			keys++
			return errors.Join(c.Delete(f.ctx, fmt.Sprint(keys-1)), c.Put(f.ctx, fmt.Sprint(keys), []byte("v")))
		}
		roles := func() (primary, backup, other int) {
			at := slices.IndexFunc(all, func(i int) bool { return f.shardStatus(i).Leading })
			return all[at], all[(at+1)%3], all[(at+2)%3]
		}
		require.NoError(f, grow())
		primary, backup, other := roles()
		view := f.shardStatus(primary).View
		require.ErrorIs(f, grow(primary, backup), txn.ErrDiskFull)
		require.Equal(f, view, f.shardStatus(primary).View, "the reports of the others were outdated")
		require.NoError(f, grow(backup))
		require.ErrorIs(f, grow(backup, other), txn.ErrDiskFull)
		require.NoError(f, c.Delete(f.ctx, "1"))
		require.ErrorIs(f, grow(primary, other), txn.ErrDiskFull)
		require.True(f, f.shardStatus(primary).Leading, "no majority is better off")

		require.NoError(f, grow(primary))
		require.False(f, f.shardStatus(primary).Leading)
		low := primary
		primary, _, _ = roles()
		f.kill(1 + 2 + 3 - low - primary)
		require.ErrorIs(f, grow(low), txn.ErrDiskFull, "a member that is down has no room")
	})
}

func TestDataReturnToMemoryOnlyIfTheirCheckpointFits(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSpilledFleets(t, 1, func(s *spilledFleet) {
		s.adjust = func(o *NodeOptions) { o.test.memoryBudget, o.test.diskSpace = 1<<30, s }
		for _, free := range []uint64{69 << 20, 0} {
			require.NoError(s, s.stop(1))
			s.free.Store(free)
			s.start(1)
			s.requireKeys()
			require.Equal(s, free > 0, counters.OfShard(s.replica(1).describe().GetCounters()).Spilled)
		}
	})
}

func TestAFullMemberPinsNoCheckpointOfTheOthers(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		f.history = 4 * time.Second
		all := f.found(3)
		f.settle(f.manager(all...))
		require.NoError(f, f.stop(3))
		c := f.clerk(clerk.Hooks{}, 1, 2)
		checkpoint := func() {
			for range 3 {
				time.Sleep(f.history)
				for _, i := range []int{1, 2} {
					require.NoError(f, f.nodes[i].node.localOf(1).hosted.Load().Replicator.Checkpoint(f.ctx))
				}
			}
		}
		require.NoError(f, c.Put(f.ctx, "large", make([]byte, 512<<10)))
		checkpoint()
		full, options := &fakeDisk{}, f.options(3, all...)
		full.full.Store(true)
		options.Node.test.diskSpace = full
		require.NoError(f, f.launch(3, options)())
		time.Sleep(3 * time.Second)
		require.NoError(f, c.Delete(f.ctx, "large"))
		checkpoint()
		time.Sleep(vr.HoldTimeoutDefault)
		checkpoint()
		files, err := filepath.Glob(filepath.Join(f.root, "[12]", "shard-*", "data", "file-*"))
		require.NoError(f, err)
		require.NotEmpty(f, files)
		for _, file := range files {
			info, err := os.Stat(file)
			require.NoError(f, err)
			require.Less(f, info.Size(), int64(512<<10), file)
		}
	})
}

func TestAMoveStopsAtANearlyFullDisk(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{Shards: 2}, func(f *fleet) {
		var volume sharedVolume
		f.adjust = func(o *NodeOptions) { o.test.diskSpace = &volume }
		m := startPartedMove(f, 0)
		f.network.SetLatency(20 * time.Millisecond) // so that the move lasts until the disk is measured again
		volume.low.Store(true)
		_, err := m.client.WaitForMoves(f.ctx, nil)
		require.ErrorContains(f, err, "the disk of shard 2 is nearly full")
		m.requireEveryKeyOnce()
	})
}

func TestAnIdleShardInMemoryFreesItsSpace(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		volume := &smallVolume{root: f.root}
		f.history = 4 * time.Second
		f.start(1)
		c := f.clerk(clerk.Hooks{}, 1)
		for _, size := range []int{512 << 10, 10} {
			for n := range 6 {
				require.NoError(f, c.Put(f.ctx, fmt.Sprint(n), make([]byte, size)))
			}
			time.Sleep(time.Second)
			require.NoError(f, f.nodes[1].node.localOf(1).hosted.Load().Replicator.Checkpoint(f.ctx))
		}
		before, _, _ := volume.Measure("")
		time.Sleep(3 * f.history)
		after, _, _ := volume.Measure("")
		require.Greater(f, after, before+2<<20)
	})
}

func TestALargeTransactionMustFitTheDisk(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSmallVolume(t, func(f *fleet, c *clerk.Clerk) {
		write := func(values int) error {
			return c.Update(f.ctx, func(tx *clerk.Txn) error {
				err := tx.Delete("absent")
				for n := range values {
					err = errors.Join(err, tx.Put(fmt.Sprint(n), make([]byte, txn.ValueBytesMax)))
				}
				return err
			})
		}
		require.ErrorIs(f, write(15), txn.ErrDiskFull)
		require.NoError(f, write(5))
	})
}

func TestExpiredRowsLeaveANearlyFullDiskAtOnce(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSpilledFleets(t, 1, func(s *spilledFleet) {
		const ttl = 30 * time.Second
		for n := range spilledKeys {
			require.NoError(s, s.client.PutFor(s.ctx, spilledKey(n), spilledValue(n), ttl))
		}
		time.Sleep(4 * s.history)
		require.NoError(s, s.stop(1))
		s.history = time.Hour
		s.free.Store(900 << 20)
		s.start(1)
		time.Sleep(ttl + 10*time.Second)
		require.Less(s, counters.OfShard(s.replica(1).describe().GetCounters()).DiskBytes, uint64(128<<10))
	})
}
