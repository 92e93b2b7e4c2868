package server

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/backup/bulk"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/replication"
)

// fakeDisk is a testSwitches.diskSpace of 512 MiB. It is empty, or has only a part of its reserve left.
type fakeDisk struct {
	full atomic.Bool
	// free, if set, is the free space of a disk of 100 GiB instead.
	free atomic.Uint64
}

func (d *fakeDisk) Measure(string) (free, total uint64, known bool) {
	if free := d.free.Load(); free != 0 {
		return free, 100 << 30, true
	}
	if d.full.Load() {
		return 6 << 20, 512 << 20, true
	}
	return 512 << 20, 512 << 20, true
}

func (f *fleet) shardStatus(i int) replication.Status {
	return f.nodes[i].node.localOf(1).hosted.Load().Replicator.Status()
}

func TestReplicasSurviveFullDisks(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	withRaftInFull(t, provision.StoreLayout{}, func(f *fleet) {
		var disks [4]fakeDisk
		for i := 1; i <= 3; i++ {
			f.launchFounder(i, func(o *StoreOptions) { o.Node.test.diskSpace = &disks[i] })
		}
		time.Sleep(10 * time.Second)
		f.put(1, 2, 3)
		first := 1
		for !f.shardStatus(first).Leading {
			first++
		}
		second := 1 + first%3
		disks[first].full.Store(true)
		time.Sleep(3 * time.Second)
		require.Contains(f, f.shardStatus(first).Reason, "the disk is full")
		require.False(f, f.shardStatus(first).Leading, "a full primary hands over")
		before := f.shardStatus(first).Op
		f.put(1, 2, 3)
		time.Sleep(time.Second)
		require.Equal(f, before, f.shardStatus(first).Op, "a full backup stores nothing")

		c := f.clerk(clerk.Hooks{}, 1, 2, 3)
		disks[second].full.Store(true)
		time.Sleep(3 * time.Second)
		ctx, cancel := context.WithTimeout(f.ctx, 2*time.Second)
		defer cancel()
		require.Error(f, c.Put(ctx, "k", []byte("refused")))

		disks[first].full.Store(false)
		time.Sleep(2 * time.Second)
		require.Empty(f, f.shardStatus(first).Reason)
		f.requireWrites(1, 2, 3)
		for i := range f.nodes {
			require.NoError(f, f.shardStatus(i).Failure)
		}
	})
}

// Restore and import write through a bulk.Writer.
func TestBulkWritesWaitForAnOverloadedShard(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		s := newSite(f)
		s.records = time.Minute // longer than the outage, so that the writer learns every outcome
		s.form()
		s.converge()
		setFull := func(full bool) {
			for i := 1; i <= 3; i++ {
				s.machine[i].disk.full.Store(full)
			}
		}
		writer := bulk.NewWriter(s.ctx, s.clerk(clerk.Hooks{}, 1, 2, 3), time.Minute)
		setFull(true)
		time.Sleep(time.Second)
		began := time.Now()
		time.AfterFunc(10*time.Second, func() { setFull(false) })
		require.NoError(s, writer.Put("k", nil, 0))
		require.NoError(s, writer.Close())
		require.GreaterOrEqual(s, time.Since(began), 10*time.Second)
	})
}

func TestReadsContinueWhileMostDisksAreFull(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for name, count := range map[string]int{"the primary's and another": 2, "all": 3} {
		t.Run(name, func(t *testing.T) {
			onSites(t, provision.StoreLayout{}, func(s *site) {
				c := s.clerk(clerk.Hooks{}, 1, 2, 3)
				require.NoError(s, c.Put(s.ctx, "k", []byte("v")))
				primary := slices.IndexFunc(s.running(), func(i int) bool { return s.shardStatus(i).Leading })
				for i := range count {
					s.machine[1+(primary+i)%3].disk.full.Store(true)
				}
				time.Sleep(15 * time.Second)
				ctx, cancel := context.WithTimeout(s.ctx, 2*time.Second)
				defer cancel()
				value, err := c.Get(ctx, "k")
				require.NoError(s, err)
				require.Equal(s, "v", string(value))
				require.ErrorContains(s, c.Put(ctx, "k", nil), "the disk is full")
			})
		})
	}
}

func TestADamagedReplicaDoesNotStopItsNode(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		all, c := f.foundWithData()
		_, err := c.SetPolicy(f.ctx, manage.Policy{Mode: manage.Off}, manage.ChangeOptions{})
		require.NoError(f, err)
		require.NoError(f, f.stop(1))
		databases, err := filepath.Glob(filepath.Join(f.directory(1), "shard-1-1", config.DataDirectory, "*.db"))
		require.NoError(f, err)
		require.NoError(f, os.WriteFile(databases[0], make([]byte, 64<<10), 0o600))
		refusing := f.options(1, all...)
		refusing.Node.RefuseDamage = true
		require.ErrorContains(f, f.launch(1, refusing)(), "damaged")

		f.start(1, all...)
		time.Sleep(3 * time.Second)
		require.ErrorContains(f, f.shardStatus(1).Failure, "damaged")
		require.Equal(f, "normal", f.nodes[1].node.localOf(0).hosted.Load().Replicator.Status().Protocol)
		f.requireWrites(1)
	})
}

func TestAReplicaWithADamagedIdentityIsRebuilt(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		all, _ := f.foundWithData()
		require.NoError(f, f.stop(1))
		damaged := filepath.Join(f.directory(1), "shard-1-1")
		require.NoError(f, os.WriteFile(filepath.Join(damaged, config.DataDirectory, "IDENTITY"), nil, 0o600))
		f.start(1, all...)
		time.Sleep(20 * time.Second)
		require.NoError(f, f.shardStatus(1).Failure)
		require.NoDirExists(f, damaged)
		f.requireWrites(1)
	})
}

func TestFullDisksWithDurabilityMemoryAreUnhealthyButServe(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onSites(t, provision.StoreLayout{Durability: "memory"}, func(s *site) {
		s.fillDisk()
		for _, i := range s.running() {
			s.machine[i].disk.full.Store(true)
		}
		s.pass(time.Second)
		s.requireServes()
		require.Equal(s, operator.Reduced, s.assess().Health)
		require.Zero(s, s.assess().Groups[0].Healthy)
	})
}
