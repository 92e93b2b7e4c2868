package table

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/testutil"
	"github.com/viewline/viewline/txn"
)

func TestBuildResumesAfterARowIsRepaired(t *testing.T) {
	run(t, func(f *fixture) {
		users := f.unindexed(byCity, user{ID: 7, City: strings.Repeat("x", txn.OIDBytesMax)})
		err := users.BuildIndex(f.ctx, "city")
		require.ErrorIs(f, err, txn.ErrLimit)
		require.ErrorContains(f, err, `row (7) of "users" in index "city"`)
		require.NoError(f, put(f, users, user{ID: 7}))
		require.NoError(f, users.BuildIndex(f.ctx, "city"))
		require.Equal(f, []int{7}, f.ids(users, Query{Index: "city"}))
		require.ErrorIs(f, users.BuildIndex(f.ctx, "typo"), ErrInvalid)
	})
}

func TestBuildEndsWhileTheTableGrows(t *testing.T) {
	run(t, func(f *fixture) {
		users := f.unindexed(byAge, user{})
		b := f.beginBuild(users, "age")
		for i, want := range []bool{false, true, true} {
			require.NoError(f, put(f, users, user{ID: i + 1}))
			ready, err := f.continueBuild(users, b)
			require.NoError(f, err)
			require.Equal(f, want, ready)
		}
		require.NoError(f, f.verify())
	})
}

func TestTablesBeyondTheLimitsOfATransaction(t *testing.T) {
	testutil.SkipUnlessFull(t)
	runOn(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1}, func(f *fixture) {
		rows, old := someUsers(txn.TxnKeysMax+1), f.open()
		for i := range 18 {
			rows[i].Notes = strings.Repeat("x", 1<<20-100)
			require.NoError(f, put(f, old, rows[i]))
		}
		for batch := range slices.Chunk(rows[18:], 1000) {
			require.NoError(f, put(f, old, batch...))
		}
		users := f.open(byEmail, byAge)
		require.NoError(f, users.BuildIndex(f.ctx, "email"))
		require.NoError(f, users.BuildIndex(f.ctx, "age"))
		require.NoError(f, f.verify())
		require.Len(f, f.ids(users, Query{Index: "age"}), len(rows))
		tx := f.clerk.Begin()
		large, err := users.List(f.ctx, tx, Query{Index: "age", Limit: 18})
		require.NoError(f, err)
		require.Len(f, large, 18)
		_, err = tx.Commit(f.ctx)
		require.NoError(f, err)
		require.NoError(f, users.DropIndex(f.ctx, "email"))
		require.Empty(f, f.stored(f.clerk.Begin(), "index", 1))
		require.NoError(f, f.verify())
	})
}
