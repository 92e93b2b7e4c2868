package table

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster/clustertest"
)

// putTogether puts each row on a goroutine of its own, in one transaction. It returns the number of duplicates.
func putTogether(f *fixture, t *Table[user], rows []user) (duplicates int) {
	results := make([]error, len(rows))
	require.NoError(f, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
		var writers sync.WaitGroup
		for i, row := range rows {
			writers.Go(func() { results[i] = t.Put(f.ctx, tx, row) })
		}
		writers.Wait()
		return nil
	}))
	for _, err := range results {
		if _, isDuplicate := errors.AsType[*DuplicateError](err); isDuplicate {
			duplicates++
		} else {
			require.NoError(f, err)
		}
	}
	return duplicates
}

func TestGoroutinesOfATransactionKeepAnIndexUnique(t *testing.T) {
	runBackends(t, func(f *fixture) {
		users, rows := f.open(byEmail), someUsers(20)
		for i := range rows {
			rows[i].Email = new("same")
		}
		require.Equal(f, len(rows)-1, putTogether(f, users, rows))
		require.Len(f, f.ids(users, Query{}), 1)
	})
}

func TestGoroutinesOfATransactionLeaveNoEntryBehind(t *testing.T) {
	runBackends(t, func(f *fixture) {
		users, rows := f.open(byEmail), someUsers(20)
		for i := range rows {
			rows[i].ID = 100
		}
		require.Zero(f, putTogether(f, users, rows))
		require.NoError(f, remove(f, users, 100))
		require.NoError(f, putMulti(f, users, someUsers(20)...), "every address is free again")
	})
}

func TestGoroutinesOfATransactionWriteInFewRoundTrips(t *testing.T) {
	runBackends(t, func(f *fixture) {
		users := f.open(byEmail)
		took := func(rows []user) time.Duration {
			began := time.Now()
			require.Zero(f, putTogether(f, users, rows))
			return time.Since(began)
		}
		rows := someUsers(52)
		took(rows[:1]) // it connects
		alone := took(rows[1:2])
		require.Less(f, took(rows[2:]), 4*alone)
	})
}

func TestWriteThatWaitsForAnotherEndsWithItsContext(t *testing.T) {
	runBackends(t, func(f *fixture) {
		users, tx := f.open(), f.clerk.Begin()
		defer tx.Abort()
		for _, shard := range f.cluster.Shards() {
			time.AfterFunc(time.Second, clustertest.Unreachable(f, f.cluster, shard))
		}
		var first sync.WaitGroup
		defer first.Wait()
		first.Go(func() { assert.NoError(f, users.Put(f.ctx, tx, user{ID: 1})) })
		time.Sleep(time.Millisecond)
		brief, cancel := context.WithTimeout(f.ctx, 100*time.Millisecond)
		defer cancel()
		err := users.Put(brief, tx, user{ID: 2})
		require.ErrorIs(f, err, clerk.ErrUnavailable)
		require.ErrorIs(f, err, context.DeadlineExceeded)
	})
}
