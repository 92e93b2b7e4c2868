package table

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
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

// withBatches stores the rows of some batches, and returns the table with an index that has not been built.
func (f *fixture) withBatches(index Index, batches int) *Table[user] {
	require.NoError(f, putMulti(f, f.open(), someUsers(batches*batchRowsMax)...))
	time.Sleep(2 * time.Second) // new keys count as contended
	return f.openPending(index)
}

func TestRoundTripsOfABuild(t *testing.T) {
	const batches = 10
	runBackends(t, func(f *fixture) {
		for _, index := range []Index{byAge, byEmail} {
			f.name = index.Name
			users, began := f.withBatches(index, batches), time.Now()
			require.NoError(f, users.BuildIndex(f.ctx, index.Name))
			f.Logf("%s: %d round trips", index.Name, time.Since(began)/roundTrip)
			assert.Less(f, time.Since(began), (20+batches)*roundTrip, index.Name)
			require.NoError(f, f.verify())
		}
	})
}

// stallingCodec is JSON, and calls stall before it decodes a row.
type stallingCodec struct{ stall func(data []byte) }

func (stallingCodec) Name() string                    { return "stalling" }
func (stallingCodec) Marshal(row any) ([]byte, error) { return json.Marshal(row) }
func (c stallingCodec) Unmarshal(data []byte, row any) error {
	c.stall(data)
	return json.Unmarshal(data, row)
}

// A commit after a stall needs a new timestamp. That must not make the prefetched ones of all later batches too old.
func TestBuildRegainsItsPaceAfterAStall(t *testing.T) {
	const batches, stall = 10, 200 * time.Millisecond
	runBackends(t, func(f *fixture) {
		codec, definition := &stallingCodec{func([]byte) {}}, f.definition()
		definition.Codec = codec
		require.NoError(f, putMulti(f, open[user](f, definition), someUsers(batches*batchRowsMax)...))
		time.Sleep(2 * time.Second) // new keys count as contended
		definition.Indexes = []Index{byAge}
		users, began := open[user](f, definition), time.Now()
		codec.stall = func(data []byte) {
			if strings.HasPrefix(string(data), `{"ID":600,`) {
				time.Sleep(stall)
			}
		}
		require.NoError(f, users.BuildIndex(f.ctx, "age"))
		require.Greater(f, time.Since(began), stall)
		require.Less(f, time.Since(began), stall+(20+batches)*roundTrip)
	})
}

func TestBuildStopsAtTheFirstBadBatch(t *testing.T) {
	runBackends(t, func(f *fixture) {
		users := f.withBatches(byEmail, 5)
		const bad = 3 * batchRowsMax // it repeats the last value of the batch before
		require.NoError(f, put(f, users, user{ID: bad, Email: new(fmt.Sprint(bad - 1))}))
		require.ErrorIs(f, users.BuildIndex(f.ctx, "email"), ErrDuplicate)
		require.Len(f, f.stored(f.clerk.Begin(), "index"), bad+1, "the entries before it, and the cursor")
		require.NoError(f, remove(f, users, bad))
		require.NoError(f, users.BuildIndex(f.ctx, "email"))
		require.NoError(f, f.verify())
	})
}

func TestCancelledBuildResumes(t *testing.T) {
	runBackends(t, func(f *fixture) {
		users := f.withBatches(byAge, 6)
		ctx, cancel := context.WithCancel(f.ctx)
		defer cancel()
		var batches atomic.Int64
		hooks := clerk.Hooks{Committed: func(c clerk.Committed) {
			if len(c.Writes) > batchRowsMax && batches.Add(1) == 3 {
				cancel()
			}
		}}
		f.clerk = clustertest.ClerkWith(f.T, f.cluster, clerk.Options{Hooks: hooks})
		require.ErrorIs(f, f.open(byAge).BuildIndex(ctx, "age"), context.Canceled)
		_, err := list(f, users, Query{Index: "age"})
		require.ErrorIs(f, err, ErrIndexNotReady)
		require.NoError(f, users.BuildIndex(f.ctx, "age"))
		require.NoError(f, f.verify())
	})
}

// Each writer keeps changing a row of another batch.
func TestWritersWaitLittleForABuild(t *testing.T) {
	const batches = 6
	runBackends(t, func(f *fixture) {
		users := f.withBatches(byAge, batches)
		other := *f
		other.clerk = clustertest.Clerk(f.T, f.cluster)
		written := other.open(byAge)
		f.beginBuild(users, "age")
		time.Sleep(2 * time.Second)
		var done atomic.Bool
		var writers sync.WaitGroup
		longest := make([]time.Duration, batches)
		for i := range batches {
			writers.Go(func() {
				for age := 0; !done.Load(); age++ {
					began := time.Now()
					assert.NoError(f, put(&other, written, user{ID: i * batchRowsMax, Age: age}))
					longest[i] = max(longest[i], time.Since(began))
					time.Sleep(time.Duration(i) * 2 * roundTrip)
				}
			})
		}
		began := time.Now()
		assert.NoError(f, users.BuildIndex(f.ctx, "age"))
		f.Logf("the build took %v", time.Since(began))
		done.Store(true)
		writers.Wait()
		f.Logf("the longest writes took %v", longest)
		require.Less(f, slices.Max(longest), 25*roundTrip)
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

func TestAUniqueIndexThatIsNotReadyRefusesNewValues(t *testing.T) {
	states := map[string]func(*fixture, *Table[user]){
		"new":        func(*fixture, *Table[user]) {},
		"half built": func(f *fixture, users *Table[user]) { f.beginBuild(users, "email") },
		"dropped": func(f *fixture, users *Table[user]) {
			require.NoError(f, users.BuildIndex(f.ctx, "email"))
			require.NoError(f, users.DropIndex(f.ctx, "email"))
		},
	}
	runBackends(t, func(f *fixture) {
		for name, reach := range states {
			f.name = name
			users := f.unindexed(byEmail, someUsers(3)...)
			reach(f, users)
			require.ErrorIs(f, put(f, users, user{ID: 9, Email: new("0")}), ErrIndexNotReady, name)
			require.ErrorContains(f, put(f, users, user{ID: 1, Email: new("0")}), "Definition.PendingIndexes", name)
			_, _, err := users.Rewrite(f.ctx, Query{}, func(row user) (user, error) {
				row.Email = new("same")
				return row, nil
			})
			require.ErrorIs(f, err, ErrIndexNotReady, name)
			require.NoError(f, put(f, users, user{ID: 0, Age: 30, Email: new("0")}, user{ID: 1}, user{ID: 9}), name)
			require.NoError(f, remove(f, users, 2), name)

			pending := f.openPending(byEmail)
			require.NoError(f, put(f, pending, user{ID: 9, Email: new("9")}), name)
			require.NoError(f, users.BuildIndex(f.ctx, "email"), name)
			require.NoError(f, put(f, users, user{ID: 1, Email: new("1")}), name)
			require.ErrorIs(f, put(f, pending, user{ID: 2, Email: new("9")}), ErrDuplicate, name)
			require.NoError(f, f.verify())
		}
	})
}

// A large transaction would pause the shards of a table that is in use.
func TestDropIndexUsesSmallTransactions(t *testing.T) {
	runBackends(t, func(f *fixture) {
		rows := make([]user, 1200)
		for i := range rows {
			rows[i].ID = i
		}
		require.NoError(f, putMulti(f, f.open(byAge), rows...))
		var deleted, largest int
		f.clerk = clustertest.ClerkWith(f.T, f.cluster, clerk.Options{Hooks: clerk.Hooks{Committed: func(c clerk.Committed) {
			deleted += len(c.Writes)
			largest = max(largest, len(c.Writes))
		}}})
		require.NoError(f, f.open(byAge).DropIndex(f.ctx, "age"))
		require.GreaterOrEqual(f, deleted, len(rows))
		require.LessOrEqual(f, largest, 1000)
	})
}
