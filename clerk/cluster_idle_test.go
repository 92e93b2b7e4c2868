package clerk_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

func TestIdleWriteChangesNoVersionAndSendsNoEvent(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, k := t.Context(), clustertest.Clerk(t, c)
		lock, absent := onShard(k, 1, "lock"), onShard(k, 1, "absent")
		elsewhere := onShard(k, 2, "absent")
		require.NoError(t, k.Put(ctx, lock, []byte("holder")))
		held, err := k.GetObject(ctx, lock)
		require.NoError(t, err)

		for _, write := range []func(*clerk.Txn) error{
			func(tx *clerk.Txn) error { return tx.SetIfAbsent(lock, []byte("rival")) },
			func(tx *clerk.Txn) error { return tx.SetIfAbsentFor(lock, []byte("rival"), time.Second) },
			func(tx *clerk.Txn) error { return tx.Delete(absent) },
			func(tx *clerk.Txn) error { return errors.Join(tx.Put(absent, nil), tx.Delete(absent)) },
			func(tx *clerk.Txn) error { return errors.Join(tx.SetIfAbsent(lock, nil), tx.Delete(elsewhere)) },
			func(tx *clerk.Txn) error {
				_, err := tx.Get(ctx, lock)
				return errors.Join(err, tx.SetIfAbsent(lock, nil), tx.SetIfAbsent(lock, nil))
			},
		} {
			require.NoError(t, k.Update(ctx, write))
		}

		released, err := k.DeleteIfVersion(ctx, lock, held.Version)
		require.NoError(t, err)
		require.True(t, released)
		for event, err := range k.Watch(ctx, held.Version, clerk.WatchOptions{}, clerk.Range{}) {
			require.NoError(t, err)
			require.Equal(t, lock, event.OID)
			require.False(t, event.Present, "the first event is the release")
			break
		}
	})
}
