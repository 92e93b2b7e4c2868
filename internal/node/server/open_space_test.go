package server

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
)

// openEmbedded opens the store of node 1 as package cluster does, and returns the error of that. It checks that the
// result is prompt, and that the store can be read, or the error is a txn.ErrDiskFull.
func (f *fleet) openEmbedded(listen string, disk replication.DiskMeter) error {
	ctx, cancel := context.WithTimeout(f.ctx, time.Minute)
	defer cancel()
	options := StoreOptions{Directory: f.directory(1), Embedded: true, Layout: f.layout, Listen: listen}
	options.Node = WithMemoryBudget(NodeOptions{Network: f.network}, 1<<20)
	options.Node.test.diskSpace = disk
	began := time.Now()
	store, err := OpenStore(ctx, options)
	if err != nil {
		require.ErrorIs(f, err, txn.ErrDiskFull)
		require.Less(f, time.Since(began), 2*spaceWait, err)
		return err
	}
	defer func() {
		cancel()
		_ = store.Run(ctx, time.Second) // it may lack space
	}()
	c, err := clerk.Dial(ctx, clerk.Options{Coordinators: []string{store.Address}, DialOptions: store.DialOptions()})
	require.NoError(f, err)
	defer c.Close()
	require.NoError(f, c.View(ctx, func(snapshot *clerk.Snapshot) error {
		_, err := snapshot.GetMulti(ctx, "0")
		return err
	}))
	require.Less(f, time.Since(began), 2*spaceWait)
	return nil
}

func diskWith(free uint64) *fakeDisk {
	disk := &fakeDisk{}
	disk.free.Store(free)
	return disk
}

// The coordinator's reserve is 4 MiB, and that of a shard 32 MiB.
func TestAnEmbeddedStoreReportsAFullDisk(t *testing.T) {
	const address = "127.0.0.1:7001"
	for name, prepare := range map[string]func(*fleet){
		"new":      func(*fleet) {},
		"existing": func(f *fleet) { require.NoError(f, f.openEmbedded(address, &fakeDisk{})) },
		"moved":    func(f *fleet) { require.NoError(f, f.openEmbedded("", &fakeDisk{})) },
		"managed": func(f *fleet) {
			f.host = "127.0.0.%d:7001"
			f.start(1)
			f.start(2, 1)
			require.NoError(f, f.stop(2))
			require.NoError(f, f.stop(1))
		},
	} {
		for _, free := range testutil.Size([]uint64{32 << 20}, []uint64{1, 4 << 20, 5 << 20, 32 << 20}) {
			t.Run(fmt.Sprint(name, "/", free), func(t *testing.T) {
				onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
					prepare(f)
					require.ErrorContains(f, f.openEmbedded(address, diskWith(free)), "free disk space")
					require.NoError(f, f.openEmbedded(address, diskWith(33<<20)))
				})
			})
		}
	}
}

func TestOnlyAnEmbeddedStoreGivesUpOnAFullDisk(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		disk := diskWith(1)
		f.adjust = func(o *NodeOptions) { o.test.diskSpace = disk }
		time.AfterFunc(3*spaceWait, func() { disk.free.Store(0) })
		f.start(1)
		require.NoError(f, f.stop(1))

		disk.free.Store(1)
		time.AfterFunc(2*time.Second, func() { disk.free.Store(0) })
		require.NoError(f, f.openEmbedded("", disk), "a checkpoint may free space as late")
	})
}
