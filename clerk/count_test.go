package clerk_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

func TestCountEqualsTheLengthOfAScan(t *testing.T) {
	const keys = 10_000 // several pages for each shard
	name := func(i int) string { return fmt.Sprintf("k%05d", i) }
	clustertest.Run(t, unreplicated(2), func(t *testing.T, nodes *cluster.Cluster) {
		ctx, c := t.Context(), clustertest.Clerk(t, nodes)
		require.NoError(t, c.Update(ctx, func(tx *clerk.Txn) error {
			for i := range keys {
				require.NoError(t, tx.Put(name(i), nil))
			}
			require.NoError(t, tx.Put("viewline/idempotency/a", nil))
			return tx.Put("z", nil)
		}))
		before, err := c.Snapshot(ctx)
		require.NoError(t, err)
		_, err = c.DeleteRange(ctx, clerk.Range{From: name(100), To: name(300)})
		require.NoError(t, err)
		after, err := c.Snapshot(ctx)
		require.NoError(t, err)

		for _, test := range []struct {
			within        clerk.Range
			before, after int
		}{
			{clerk.Range{}, keys + 1, keys + 1 - 200},
			{clerk.Range{From: name(100), To: name(300)}, 200, 0},
			{clerk.Range{From: name(5), To: name(5)}, 0, 0},
			{clerk.Prefix("viewline/idempotency/"), 1, 1},
		} {
			assert.Equal(t, test.before, countOf(t, before, test.within), "%v", test.within)
			assert.Equal(t, test.after, countOf(t, after, test.within), "%v", test.within)
		}
		require.NoError(t, c.Update(ctx, func(tx *clerk.Txn) error {
			s, err := tx.Snapshot(ctx)
			require.NoError(t, err)
			assert.Equal(t, 100, countOf(t, s, clerk.Range{To: name(300)}))
			return nil
		}))

		_, err = after.Count(ctx, clerk.Range{From: "b", To: "a"})
		require.ErrorIs(t, err, clerk.ErrScan)
		cancelled, cancel := context.WithCancel(ctx)
		cancel()
		_, err = after.Count(cancelled, clerk.Range{})
		require.ErrorIs(t, err, context.Canceled)
	})
}

func countOf(t *testing.T, s *clerk.Snapshot, within clerk.Range) int {
	count, err := s.Count(t.Context(), within)
	require.NoError(t, err)
	return count
}
