package server

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
)

const shortestHistory = 15 * time.Second

// startWithShortestHistory starts node 1. Nodes that join it inherit the setting.
func (f *fleet) startWithShortestHistory() *clerk.Clerk {
	options := f.options(1)
	options.Settings = map[string]string{"history": shortestHistory.String()}
	require.NoError(f, f.launch(1, options)())
	return f.clerk(clerk.Hooks{}, 1)
}

func TestShortestHistoryAcrossAMoveAndAFailover(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		c := f.startWithShortestHistory()
		require.NoError(f, c.Put(f.ctx, "old", nil))
		require.NoError(f, f.stop(1))
		f.start(1, 1)
		f.start(2, 1)
		f.start(3, 1, 2)
		manager := f.manager(1, 2, 3)
		f.settle(manager)
		finishLoad, finishObserver := f.load(2, 3), f.observe(2, 3)
		require.Equal(f, []int{512, 512}, f.moved(manager)(manager.AddShards(f.ctx, 1, manage.ChangeOptions{})))
		f.kill(1)
		read := func(s *clerk.Snapshot) error {
			_, err := s.Get(f.ctx, "old")
			return err
		}
		require.ErrorIs(f, c.View(f.ctx, func(s *clerk.Snapshot) error {
			time.Sleep(shortestHistory - 2*time.Second)
			require.NoError(f, read(s))
			time.Sleep(6 * time.Second)
			return read(s)
		}), clerk.ErrSnapshotTooOld)
		require.NoError(f, c.ViewAgo(f.ctx, 10*time.Second, read))
		finishLoad()
		finishObserver()
	})
}

func TestCallsOutlastTheShortestHistory(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	withRaftInFull(t, provision.StoreLayout{Shards: 2}, func(f *fleet) {
		const keys = 24
		c, all := f.startWithShortestHistory(), clerk.Prefix("")
		for i := range keys {
			require.NoError(f, c.Put(f.ctx, fmt.Sprint("key", i), make([]byte, backup.RateMin)))
		}
		require.NoError(f, c.Delete(f.ctx, "key0"))
		outlast := func(call func() error) {
			began := time.Now()
			require.NoError(f, call())
			require.Greater(f, time.Since(began), shortestHistory+4*time.Second)
		}
		runs := 0
		require.NoError(f, c.Update(f.ctx, func(tx *clerk.Txn) error {
			runs++
			require.Equal(f, 1, runs)
			_, err := tx.GetMulti(f.ctx, "key0", "key1", "absent")
			require.NoError(f, err)
			for _, err := range tx.Scan(f.ctx, all, clerk.ScanOptions{}) {
				require.NoError(f, err)
			}
			time.Sleep(shortestHistory + 5*time.Second)
			return tx.Put("key0", nil)
		}))
		slow, exported := backup.Options{Rate: backup.RateMin}, 0
		outlast(func() error {
			done, err := backup.Run(f.ctx, c, backup.NewDirectory(tempdir.New(f)), slow)
			require.EqualValues(f, keys, done.Objects, err)
			return err
		})
		outlast(func() error {
			_, err := backup.Export(f.ctx, c, all, backup.NewDirectory(tempdir.New(f)), slow, func(clerk.Object) error {
				exported++
				return nil
			})
			return err
		})
		require.Equal(f, keys, exported)
	})
}

// deletePrefix writes and deletes some keys. It returns a function that checks that their values can still be read.
func (f *fleet) deletePrefix(c *clerk.Clerk) (requireReadable func()) {
	const keys = 20
	prefix := clerk.Prefix("deleted/")
	for i := range keys {
		require.NoError(f, c.Put(f.ctx, fmt.Sprint("deleted/", i), fmt.Append(nil, "deleted/", i)))
	}
	time.Sleep(2 * time.Second)
	before := time.Now().Add(-time.Second)
	deleted, err := c.DeleteRange(f.ctx, prefix)
	require.NoError(f, err)
	require.Equal(f, keys, deleted)
	return func() {
		found := 0
		require.NoError(f, c.ViewAgo(f.ctx, time.Since(before), func(s *clerk.Snapshot) error {
			for object, err := range s.Scan(f.ctx, prefix, clerk.ScanOptions{}) {
				require.NoError(f, err)
				require.Equal(f, object.OID, string(object.Value))
				found++
			}
			return nil
		}))
		require.Equal(f, keys, found)
	}
}

func TestDefaultHistoryKeepsADeletedPrefixForAnHour(t *testing.T) {
	testutil.SkipUnlessLarge(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Hour)
		defer cancel()
		f.ctx = ctx
		f.start(1)
		c := f.clerk(clerk.Hooks{}, 1)
		requireReadable := f.deletePrefix(c)
		for i := range 3600 {
			require.NoError(f, c.Put(ctx, fmt.Sprint("key", i%100), make([]byte, 1<<10)))
			time.Sleep(time.Second)
		}
		requireReadable()
		f.kill(1)
		f.start(1)
		time.Sleep(30 * time.Second)
		requireReadable()
		require.NoError(f, f.stop(1))
		time.Sleep(10 * time.Minute)
		f.start(1)
		time.Sleep(30 * time.Second)
		requireReadable()
	})
}

func TestDefaultHistoryAcrossAMoveAndAFailover(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		f.start(1)
		requireReadable := f.deletePrefix(f.clerk(clerk.Hooks{}, 1))
		require.NoError(f, f.stop(1))
		f.start(1, 1)
		time.Sleep(3 * time.Minute)
		f.start(2, 1)
		f.start(3, 1, 2)
		manager := f.manager(1, 2, 3)
		f.settle(manager)
		require.Equal(f, []int{512, 512}, f.moved(manager)(manager.AddShards(f.ctx, 1, manage.ChangeOptions{})))
		f.kill(1)
		time.Sleep(20 * time.Second)
		requireReadable()
	})
}

func TestOnlyAStoreWithAutoHistoryServesALongView(t *testing.T) {
	withRaftInFull(t, provision.StoreLayout{}, func(f *fleet) {
		f.start(1)
		c := f.clerk(clerk.Hooks{}, 1)
		require.NoError(f, c.Put(f.ctx, "key", nil))
		require.ErrorIs(f, c.View(f.ctx, func(s *clerk.Snapshot) error {
			time.Sleep(150 * time.Second)
			_, err := s.Get(f.ctx, "key")
			require.NoError(f, err)

			require.NoError(f, f.stop(1))
			file := provision.StandaloneFiles(f.directory(1))[1]
			text, err := os.ReadFile(file)
			require.NoError(f, err)
			asReleased := bytes.Replace(text, []byte(`history = "auto"`), nil, 1)
			require.NoError(f, os.WriteFile(file, asReleased, 0o600))
			f.start(1)
			time.Sleep(2 * time.Second)
			_, err = s.Get(f.ctx, "key")
			return err
		}), clerk.ErrSnapshotTooOld)
	})
}
