package server

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/txn"
)

func keyUnder(prefix string, n int) string { return fmt.Sprintf("%s%06d", prefix, n) }

// putThousands writes values of 100 bytes, which contain a version, in transactions of 1,000 keys.
func putThousands(t testing.TB, c *clerk.Clerk, prefix string, keys, version int) {
	value := fmt.Appendf(nil, "%100d", version)
	for first := 0; first < keys; first += 1000 {
		require.NoError(t, c.Update(t.Context(), func(tx *clerk.Txn) (err error) {
			for i := first; i < first+1000 && err == nil; i++ {
				err = tx.Put(keyUnder(prefix, i), value)
			}
			return err
		}))
	}
}

// requireFirstVersions checks that a snapshot has version 0 of the keys of putThousands.
func (f *fleet) requireFirstVersions(c *clerk.Clerk, at txn.Timestamp, keys int) {
	found := map[string]int{}
	require.NoError(f, c.ViewAt(f.ctx, at, func(s *clerk.Snapshot) error {
		for object, err := range s.Scan(f.ctx, clerk.Range{}, clerk.ScanOptions{}) {
			if err != nil {
				return err
			}
			found[string(object.Value)]++
		}
		return nil
	}))
	require.Equal(f, map[string]int{fmt.Sprintf("%100d", 0): keys}, found)
}

// The full size is 4 GiB, 100,000 deleted keys, and then two hours of 100 writes a second.
func TestHistoryReachesBackHours(t *testing.T) {
	scale := testutil.Size(20, 1)
	withRaftInFull(t, provision.StoreLayout{}, func(f *fleet) {
		f.ctx = f.Context()
		memory, deleted := config.Size(4096/scale)<<20, 100_000/scale
		options := f.options(1)
		options.Settings = map[string]string{"memory": memory.String()}
		require.NoError(f, f.launch(1, options)())
		c := f.clerk(clerk.Hooks{}, 1)
		putThousands(f, c, "deleted/", deleted, 0)
		putThousands(f, c, "written/", 1000, 0)
		before := currentTimestamp(f.T, c)
		_, err := c.DeleteRange(f.ctx, clerk.Prefix("deleted/"))
		require.NoError(f, err)
		for i := range 720 / scale {
			putThousands(f, c, "written/", 1000, i+1)
			time.Sleep(10 * time.Second)
		}
		f.kill(1)
		f.start(1)
		time.Sleep(5 * time.Second)
		f.requireFirstVersions(c, before, deleted+1000)

		for range 1000 / scale {
			putThousands(f, c, "written/", 1000, 1)
			time.Sleep(time.Second)
		}
		time.Sleep(140 * time.Second)
		store := f.nodes[1].Store
		require.Greater(f, shardCounter(store, "oldest_readable"), uint64(before))
		require.Greater(f, shardCounter(store, "extra_history_bytes"), uint64(memory/10))
		require.Less(f, shardCounter(store, "memory_bytes"), uint64(memory/8))
	})
}

func TestAnEmbeddedStoreKeepsASmallHistory(t *testing.T) {
	withRaftInFull(t, provision.StoreLayout{}, func(f *fleet) {
		options := f.options(1)
		options.Embedded = true
		require.NoError(f, f.launch(1, options)())
		require.EqualValues(f, rows.ExtraBytesSmall, shardCounter(f.nodes[1].Store, "extra_history_room_bytes"))
		time.Sleep(2 * time.Second)
		c := f.clerk(clerk.Hooks{}, 1)
		for range 150 {
			putThousands(f, c, "", 1000, 0)
		}
		require.NoError(f, f.stop(1))
		time.Sleep(3 * time.Minute)
		require.NoError(f, f.launch(1, options)())
		require.Less(f, shardCounter(f.nodes[1].Store, "history_bytes"), uint64(rows.ExtraBytesSmall),
			"a short-lived program takes all steps while it opens the store")
	})
}

func TestALargeHistoryMovesAndFitsTheSmallestMember(t *testing.T) {
	testutil.SkipUnlessLarge(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		all := f.found(3)
		manager, c := f.manager(all...), f.clerk(clerk.Hooks{}, all...)
		f.settle(manager)
		putThousands(f, c, "", 1000, 0)
		before := currentTimestamp(f.T, c)
		for range 100 {
			putThousands(f, c, "", 1000, 1)
		}
		time.Sleep(140 * time.Second)
		require.Equal(f, []int{512, 512}, f.moved(manager)(manager.AddShards(f.ctx, 1, manage.ChangeOptions{})))
		f.kill(3)
		time.Sleep(10 * time.Second)
		f.requireFirstVersions(c, before, 1000)

		f.adjust = func(o *NodeOptions) { *o = WithMemoryBudget(*o, 128<<20) }
		f.start(3, all...)
		time.Sleep(10 * time.Second)
		require.Zero(f, shardCounter(f.nodes[3].Store, "leads"))
		require.Greater(f, shardCounter(f.nodes[3].Store, "oldest_readable"), uint64(before))
	})
}
