package server

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/bubble"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// becomesQuiet reports whether node 1 syncs nothing in the second half of 20 seconds.
func (f *fleet) becomesQuiet() bool {
	var syncs [2]uint64
	for i := range syncs {
		time.Sleep(10 * time.Second)
		bubble.Settle()
		for _, r := range f.nodes[1].node.local() {
			syncs[i] += r.hosted.Load().Replicator.Status().Counters["fsyncs"]
		}
	}
	return syncs[0] == syncs[1]
}

// putOnce uses its own clerk, because one that keeps writing refreshes its timestamp for a minute afterwards.
func (f *fleet) putOnce(key string, ttl time.Duration) error {
	c := f.clerk(clerk.Hooks{}, 1)
	defer c.Close()
	return c.PutFor(f.ctx, key, nil, ttl)
}

func TestAQuietStoreServesAsUsual(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		f.history = time.Hour
		f.start(1)
		c := f.clerk(clerk.Hooks{}, 1)
		require.NoError(f, f.putOnce("key", time.Hour))
		require.NoError(f, f.putOnce("lease", 20*time.Second+500*time.Millisecond))
		require.True(f, f.becomesQuiet())
		for _, r := range f.nodes[1].node.local() {
			require.True(f, r.describe().GetServing())
		}
		time.Sleep(501 * time.Millisecond)
		_, err := c.GetLatest(f.ctx, "lease")
		require.ErrorIs(f, err, clerk.ErrNotFound)

		read := func(s *clerk.Snapshot) error {
			_, err := s.Get(f.ctx, "key")
			return err
		}
		require.True(f, f.becomesQuiet())
		for _, call := range []func() error{
			func() error { return c.ViewAgo(f.ctx, time.Second, read) },
			func() error { return c.ViewAt(f.ctx, txn.TimestampAt(uint64(time.Now().UnixMilli()-1000)), read) },
			func() error { return f.putOnce("lease", time.Minute) },
		} {
			began := time.Now()
			require.NoError(f, call())
			require.Less(f, time.Since(began), 50*time.Millisecond, "only round trips")
			time.Sleep(5 * time.Second) // a stale read keeps the resolved timestamp recent
			require.True(f, f.becomesQuiet())
		}
		for event, err := range c.Watch(f.ctx, 0, clerk.WatchOptions{}, clerk.Range{From: "lease"}) {
			require.NoError(f, err)
			require.True(f, event.Expired)
			require.InDelta(f, event.Timestamp.Millis(), time.Now().UnixMilli(), 100)
			break
		}
	})
}

func TestAQuietStoreCollectsItsGarbage(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		f.history = 24 * time.Second
		f.records = 2 * time.Minute
		f.start(1)
		store := f.nodes[1].Store
		require.NoError(f, f.putOnce("key", time.Hour))
		require.NoError(f, f.putOnce("key", time.Minute))
		require.True(f, f.becomesQuiet())
		for _, step := range []struct {
			counter string
			want    uint64
		}{{"versions", 1}, {"data_bytes", 0}, {"versions", 0}, {"decisions", 0}} {
			require.Greater(f, shardCounter(store, step.counter), step.want, step.counter)
			time.Sleep(28 * time.Second)
			require.Equal(f, step.want, shardCounter(store, step.counter), step.counter)
		}
		require.True(f, f.becomesQuiet())
		require.InDelta(f, f.history.Milliseconds(), shardCounter(store, "history_milliseconds"), 1000)
	})
}

func TestAQuietStoreDropsItsExtraHistory(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		f.ctx = f.Context()
		f.start(1)
		time.Sleep(2 * time.Second)
		c := f.clerk(clerk.Hooks{}, 1)
		require.NoError(f, c.Put(f.ctx, "key", nil))
		require.NoError(f, c.Delete(f.ctx, "key"))
		require.NoError(f, c.Close())
		require.NoError(f, f.stop(1))
		time.Sleep(24*time.Hour - time.Minute)
		f.start(1)
		require.True(f, f.becomesQuiet())
		require.EqualValues(f, 2, shardCounter(f.nodes[1].Store, "versions"))
		time.Sleep(time.Minute)
		require.Zero(f, shardCounter(f.nodes[1].Store, "versions"))
	})
}

func TestAQuietStoreBecomesACluster(t *testing.T) {
	withRaftInFull(t, provision.StoreLayout{}, func(f *fleet) {
		f.start(1)
		require.NoError(f, f.stop(1))
		f.start(1, 1, 2, 3)
		require.True(f, f.becomesQuiet())
		f.start(2, 1)
		f.start(3, 1)
		f.settle(f.manager(1))
		require.False(f, f.becomesQuiet())
		finish := f.load(1, 2, 3)
		f.kill(1)
		time.Sleep(5 * time.Second)
		finish()
	})
}

func TestHealthChecksFindTheDiskFaultsOfAQuietStore(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		s := &site{fleet: f}
		var disk faultyDisk
		options := f.options(1)
		options.Admin = s.adminAddress(1)
		options.Node.test.diskFaults = &disk
		require.NoError(f, f.launch(1, options)())
		for _, fault := range []diskFault{{delay: time.Minute, ended: f.ctx}, {err: syscall.EIO, ended: f.ctx}} {
			require.Empty(f, s.unready(1))
			require.True(f, f.becomesQuiet())
			disk.fault.Store(&fault)
			s.unready(1)
			time.Sleep(15 * time.Second)
			require.Contains(f, s.unready(1), "disk")
			disk.fault.Store(nil)
			time.Sleep(time.Minute)
		}
	})
}
