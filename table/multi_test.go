package table

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// roundTrip is that of a test cluster.
const roundTrip = 2 * time.Millisecond

func TestBatches(t *testing.T) {
	email := func(id int, text string) user { return user{ID: id, Email: &text} }
	run(t, func(f *fixture) {
		users, tx := f.open(byAge, byEmail), f.clerk.Begin()
		require.NoError(f, users.InsertMulti(f.ctx, tx, someUsers(4)...))
		require.NoError(f, users.PutMulti(f.ctx, tx))
		require.NoError(f, users.PutMulti(f.ctx, tx, email(0, "1"), email(1, "2"), email(2, "0")), "a cycle")
		before := f.stored(tx)
		for i, test := range []struct {
			err   error
			index string
		}{
			{users.PutMulti(f.ctx, tx, email(5, "new"), email(6, "3")), "email"},
			{users.PutMulti(f.ctx, tx, email(5, "new"), email(6, "new")), "email"},
			{users.InsertMulti(f.ctx, tx, email(5, "new"), user{ID: 3}), ""},
			{users.InsertMulti(f.ctx, tx, user{ID: 5}, user{ID: 5}), ""},
		} {
			duplicate, ok := errors.AsType[*DuplicateError](test.err)
			require.True(f, ok, i)
			require.Equal(f, []string{"users", test.index}, []string{duplicate.Table, duplicate.Index})
		}
		require.Equal(f, before, f.stored(tx))
		require.NoError(f, users.DeleteMulti(f.ctx, tx, user{ID: 3}, user{ID: 3}, user{ID: 9}))
		_, err := tx.Commit(f.ctx)
		require.NoError(f, err)
		require.NoError(f, f.verify())

		rows, found, err := users.GetMulti(f.ctx, f.clerk.Begin(), user{ID: 1}, user{ID: 3, Age: 3}, user{ID: 1})
		require.NoError(f, err)
		require.Equal(f, []user{email(1, "2"), {ID: 3}, email(1, "2")}, rows)
		require.Equal(f, []bool{true, false, true}, found)
	})
}

func TestBatchesAtTheLimits(t *testing.T) {
	testutil.SkipUnlessFull(t)
	runOn(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1}, func(f *fixture) {
		users, rows := f.open(byEmail), someUsers(txn.TxnKeysMax/2)
		require.ErrorIs(f, putMulti(f, users, rows...), txn.ErrLimit)
		require.NoError(f, putMulti(f, users, rows[1:]...))
		for i := range 18 { // more than one response holds
			rows[i].Notes = strings.Repeat("x", 1<<20-100)
			require.NoError(f, put(f, users, rows[i]))
		}
		require.NoError(f, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error { return users.DeleteMulti(f.ctx, tx, rows[:20]...) }))
		require.NoError(f, f.verify())
	})
}

func TestAThousandRowsTakeFiveRoundTrips(t *testing.T) {
	onFourShards(t, func(f *fixture) {
		users, rows := f.open(byEmail), someUsers(1000)
		time.Sleep(2 * time.Second)
		began := time.Now()
		require.NoError(f, putMulti(f, users, rows...))
		f.Logf("%v", time.Since(began))
		require.LessOrEqual(f, time.Since(began), 5*roundTrip)
		require.NoError(f, f.verify())
	})
}

func TestAWriteOfRowsThatWereReadNeedsNoRoundTrip(t *testing.T) {
	run(t, func(f *fixture) {
		users, tx := f.open(byAge), f.clerk.Begin()
		rows, _, err := users.GetMulti(f.ctx, tx, someUsers(20)...)
		require.NoError(f, err)
		read := time.Now()
		for _, row := range rows {
			require.NoError(f, users.Put(f.ctx, tx, row))
		}
		require.Zero(f, time.Since(read))
	})
}

// TestTransfersCostWhatPlainKeysDo compares the virtual time of the same transfers, on the same shards.
func TestTransfersCostWhatPlainKeysDo(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onFourShards(t, func(f *fixture) {
		users := f.open(byEmail)
		require.NoError(f, putMulti(f, users, someUsers(10)...))
		for _, forUpdate := range []bool{false, true} {
			for _, callers := range []int{1, 8} {
				plain := f.timeTransfers(callers, func(tx *clerk.Txn, from, to int) error {
					keys, get := []string{users.core.rowPrefix + f.pack(from), users.core.rowPrefix + f.pack(to)}, tx.GetMulti
					if forUpdate {
						get = tx.GetMultiForUpdate
					}
					values, err := get(f.ctx, keys...)
					if err != nil {
						return err
					}
					return cmp.Or(tx.Put(keys[0], values[0].Bytes), tx.Put(keys[1], values[1].Bytes))
				})
				rows := f.timeTransfers(callers, func(tx *clerk.Txn, from, to int) (err error) {
					rows := []user{{ID: from}, {ID: to}}
					if forUpdate {
						rows, _, err = users.GetMultiForUpdate(f.ctx, tx, rows...)
					} else {
						rows, _, err = users.GetMulti(f.ctx, tx, rows...)
					}
					if err != nil {
						return err
					}
					rows[0].Age, rows[1].Age = rows[0].Age-1, rows[1].Age+1
					return cmp.Or(users.Put(f.ctx, tx, rows[0]), users.Put(f.ctx, tx, rows[1]))
				})
				ratio := plain.Seconds() / rows.Seconds()
				f.Logf("%d callers, for update: %t: %.2f of the rate of plain keys", callers, forUpdate, ratio)
				assert.GreaterOrEqual(f, ratio, 0.85)
			}
		}
	})
}

// timeTransfers returns the time that all callers spend on a fixed sequence of transfers among ten accounts.
func (f *fixture) timeTransfers(callers int, transfer func(tx *clerk.Txn, from, to int) error) time.Duration {
	time.Sleep(2 * time.Second)
	var running sync.WaitGroup
	began := time.Now()
	for caller := range callers {
		running.Go(func() {
			random := rand.New(rand.NewPCG(uint64(caller), 0))
			for range 150 {
				accounts := random.Perm(10)
				assert.NoError(f, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
					return transfer(tx, accounts[0], accounts[1])
				}))
			}
		})
	}
	running.Wait()
	return time.Since(began)
}

func TestGetForUpdateWaitsForItsTurn(t *testing.T) {
	onFourShards(t, func(f *fixture) {
		users := f.open()
		require.NoError(f, put(f, users, user{}))
		time.Sleep(2 * time.Second)
		c := clustertest.ClerkWith(f.T, f.cluster, clerk.Options{Hooks: clerk.Hooks{
			Aborted: func(verdict txn.Verdict) { f.Error("aborted:", verdict) },
		}})
		var writers sync.WaitGroup
		for range 4 {
			writers.Go(func() {
				assert.NoError(f, c.Update(f.ctx, func(tx *clerk.Txn) error {
					row, err := users.GetForUpdate(f.ctx, tx, 0)
					time.Sleep(2 * roundTrip)
					row.Age++
					return cmp.Or(err, users.Put(f.ctx, tx, row))
				}))
			})
			time.Sleep(roundTrip)
		}
		writers.Wait()
	})
}

func TestALookupNeedsOnlyItsEntryAndRow(t *testing.T) {
	const shards, rows = 12, 12
	runOn(t, cluster.Options{Coordinators: 1, Replicas: 1, Shards: shards}, func(f *fixture) {
		users := f.open(byEmail)
		require.NoError(f, putMulti(f, users, someUsers(rows)...))
		time.Sleep(2 * time.Second)
		withoutSchema := 0
		for id := range 2 * rows {
			entry := users.core.subspace("index", 1, fmt.Sprint(id))
			needed := []uint32{f.clerk.ShardOf(entry), f.clerk.ShardOf(users.core.subspace("row", id))}
			hasSchema := f.clerk.ShardOf(users.core.schemaKeyNear(entry)) == needed[0]
			if !hasSchema && id >= rows {
				continue // only the schema can confirm that there is no such row
			}
			if !hasSchema {
				withoutSchema++
			}
			var reads []clerk.Read
			c := clustertest.ClerkWith(f.T, f.cluster, clerk.Options{Hooks: clerk.Hooks{
				Viewed: func(view clerk.Viewed) { reads = view.Reads },
			}})
			require.NoError(f, c.View(f.ctx, func(s *clerk.Snapshot) error {
				_, err := users.GetBy(f.ctx, s, "email", fmt.Sprint(id))
				require.True(f, err == nil && id < rows || errors.Is(err, clerk.ErrNotFound) && id >= rows, "%d: %v", id, err)
				return nil
			}))
			require.Len(f, reads, 2)
			for _, read := range reads {
				require.Contains(f, needed, f.clerk.ShardOf(read.OID))
			}
		}
		require.Positive(f, withoutSchema)
	})
}

func TestARowAndItsEntriesAreOneState(t *testing.T) {
	runBackends(t, func(f *fixture) {
		users := f.open(byEmail)
		before := user{Email: new("old")}
		require.NoError(f, put(f, users, before))
		tx := f.clerk.Begin()
		defer tx.Abort()
		_, err := users.Get(f.ctx, tx, 0)
		require.NoError(f, err)
		require.NoError(f, put(f, users, user{Email: new("new")}))
		_, err = users.GetBy(f.ctx, tx, "email", "new")
		require.ErrorIs(f, err, clerk.ErrNotFound)
		rows, err := users.List(f.ctx, tx, Query{Index: "email"})
		require.NoError(f, err)
		require.Equal(f, []user{before}, rows)
	})
}

func TestAStaleRowIsNoDamage(t *testing.T) {
	run(t, func(f *fixture) {
		speculative := clustertest.ClerkWith(f.T, f.cluster, clerk.Options{Concurrency: clerk.Speculative})
		users := f.open(byEmail)
		require.NoError(f, put(f, users, someUsers(1)...))
		runs := 0
		require.NoError(f, speculative.Update(f.ctx, func(tx *clerk.Txn) error {
			runs++
			if runs > 1 {
				return nil
			}
			_, err := users.Get(f.ctx, tx, 0)
			require.NoError(f, err)
			other := f.clerk.Begin()
			require.NoError(f, users.Put(f.ctx, other, user{Email: new("new")}))
			_, err = other.Commit(f.ctx)
			require.NoError(f, err)
			_, err = users.GetBy(f.ctx, tx, "email", "new")
			require.ErrorIs(f, err, clerk.ErrAborted)
			_, err = users.List(f.ctx, tx, Query{Index: "email"})
			require.ErrorIs(f, err, clerk.ErrAborted)
			return err
		}))

		require.NoError(f, f.clerk.Put(f.ctx, users.core.subspace("row", 0), []byte("{}")))
		_, err := users.GetBy(f.ctx, f.clerk.Begin(), "email", "new")
		require.ErrorContains(f, err, "drop the index and build it again")
	})
}

func TestNilPointersAreNoBounds(t *testing.T) {
	run(t, func(f *fixture) {
		users := f.open()
		require.NoError(f, put(f, users, someUsers(2)...))
		require.Equal(f, []int{0, 1}, f.ids(users, Query{From: (*int)(nil), To: (*int)(nil)}))
	})
}

func TestDeletingAnAbsentRowSendsNoEvent(t *testing.T) {
	run(t, func(f *fixture) {
		users := f.open()
		events := users.Watch(f.ctx, 0, clerk.WatchOptions{})
		require.NoError(f, remove(f, users, 1))
		require.NoError(f, put(f, users, user{ID: 2}))
		for event, err := range events {
			require.NoError(f, err)
			require.Equal(f, user{ID: 2}, event.Row)
			break
		}
	})
}
