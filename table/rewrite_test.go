package table

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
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

// birthday is not idempotent, so a row shows how often it was rewritten.
func birthday(row user) (user, error) {
	row.Age++
	return row, nil
}

// rewritten returns the rows of someUsers that birthday has changed, and fails if it has changed one twice.
func (f *fixture) rewritten(users *Table[user]) (ids []int) {
	rows, err := list(f, users, Query{})
	require.NoError(f, err)
	for _, row := range rows {
		if row.Age != row.ID {
			require.Equal(f, row.ID+1, row.Age)
			ids = append(ids, row.ID)
		}
	}
	require.NoError(f, f.verify())
	return ids
}

// resume checks the results of a call with birthday against the table, and finishes its work.
func (f *fixture) resume(users *Table[user], total, count int, rest Query, err error) {
	changed := f.rewritten(users)
	require.Len(f, f.ids(users, rest), total-count)
	change := birthday
	if errors.Is(err, clerk.ErrOutcomeUnknown) {
		require.GreaterOrEqual(f, len(changed), count)
		change = func(row user) (user, error) {
			row.Age = row.ID + 1
			return row, nil
		}
	} else {
		require.Len(f, changed, count)
	}
	require.True(f, err != nil || count == total)
	more, _, err := users.Rewrite(f.ctx, rest, change)
	require.NoError(f, err)
	require.Equal(f, total, count+more)
	require.Len(f, f.rewritten(users), total)
}

func TestRewriteSelectsByQuery(t *testing.T) {
	run(t, func(f *fixture) {
		users := f.open(byAge)
		count, rest, err := users.Rewrite(f.ctx, Query{}, birthday)
		require.Equal(f, []any{0, Query{}, nil}, []any{count, rest, err}, "an empty table")
		require.NoError(f, putMulti(f, users, someUsers(10)...))
		rest = Query{From: 2, To: 7, Limit: 3}
		for _, want := range []int{3, 2, 0} {
			count, rest, err = users.Rewrite(f.ctx, rest, birthday)
			require.NoError(f, err)
			require.Equal(f, want, count)
		}
		require.Equal(f, Query{From: 2, To: 7, Limit: 3, After: user{ID: 6}}, rest)
		for _, invalid := range []Query{{Index: "age"}, {Reverse: true}, {Limit: -1}, {From: "a"}} {
			_, _, err = users.Rewrite(f.ctx, invalid, birthday)
			require.ErrorIs(f, err, ErrInvalid)
		}
		require.Equal(f, []int{2, 3, 4, 5, 6}, f.rewritten(users))
	})
}

func TestRewriteStopsAtARow(t *testing.T) {
	errOwn := errors.New("the function's own")
	run(t, func(f *fixture) {
		const bad = batchRowsMax + 2
		tooLong := strings.Repeat("x", txn.ValueBytesMax)
		for i, test := range []struct {
			change func(*user) (*user, error)
			want   error
		}{
			{func(*user) (*user, error) { return nil, errOwn }, errOwn},
			{func(*user) (*user, error) { return nil, nil }, ErrInvalid},
			{func(*user) (*user, error) { return &user{ID: -1}, nil }, ErrInvalid},
			{func(*user) (*user, error) { return &user{ID: bad, Email: new("0")}, nil }, ErrDuplicate},
			{func(*user) (*user, error) { return &user{ID: bad, Notes: tooLong}, nil }, txn.ErrLimit},
		} {
			f.name = fmt.Sprint("table ", i)
			users := f.open(byEmail)
			require.NoError(f, putMulti(f, users, someUsers(bad+2)...))
			pointers := open[*user](f, f.definition(byEmail))
			count, rest, err := pointers.Rewrite(f.ctx, Query{}, func(row *user) (*user, error) {
				if row.Age++; row.ID == bad {
					return test.change(row)
				}
				return row, nil
			})
			require.ErrorIs(f, err, test.want)
			require.ErrorContains(f, err, fmt.Sprintf("row (%d)", bad))
			require.Positive(f, count)
			f.resume(users, bad+2, count, rest, err)
		}
	})
}

func TestRewriteOfRowsThatDoNotDecode(t *testing.T) {
	run(t, func(f *fixture) {
		users := f.open()
		require.NoError(f, putMulti(f, users, user{ID: 1, Age: 1000}, user{ID: 2}, user{ID: 3, Age: 1000}, user{ID: 4}))
		before, narrow := f.stored(f.clerk.Begin(), "row"), open[narrowUser](f, f.definition())
		_, _, err := narrow.Rewrite(f.ctx, Query{}, nil)
		require.ErrorIs(f, err, ErrMismatch)
		var skipped []int
		calls := 0
		count, rest, err := narrow.SkipUndecodable(func(key narrowUser, err error) {
			assert.ErrorIs(f, err, ErrMismatch)
			skipped = append(skipped, key.ID)
		}).Rewrite(f.ctx, Query{Limit: 2}, func(row narrowUser) (narrowUser, error) {
			if calls++; calls == 1 { // a retry must not report a row again
				require.NoError(f, put(f, users, user{ID: 2, Age: 7}))
			}
			return row, nil
		})
		require.Equal(f, []any{2, narrowUser{ID: 4}, nil, []int{1, 3}}, []any{count, rest.After, err, skipped})
		before[f.pack(2)] = `{"ID":2,"City":"","Age":7,"Email":null,"Notes":""}`
		require.Equal(f, before, f.stored(f.clerk.Begin(), "row"))
	})
}

func TestRewriteWritesOnlyChangesAndKeepsExpiries(t *testing.T) {
	runBackends(t, func(f *fixture) {
		users := open[user](f, Definition{Name: f.name, Key: []string{"ID"}, DroppedFields: []string{"Removed"}})
		const unchanged = `{"ID":0,"Unknown":1,"City":"","Age":0,"Email":null,"Notes":""}`
		require.NoError(f, f.clerk.Put(f.ctx, f.pack("table", f.name, "row", 0), []byte(unchanged)))
		require.NoError(f, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
			return tx.PutFor(f.pack("table", f.name, "row", 1), []byte(`{"ID":1,"Removed":true}`), time.Hour)
		}))
		objects := func() (all []clerk.Object) {
			for object, err := range f.clerk.Begin().Scan(f.ctx, tuplesUnder(users.core.rowPrefix), clerk.ScanOptions{}) {
				require.NoError(f, err)
				all = append(all, object)
			}
			return all
		}
		before := objects()
		count, _, err := users.Rewrite(f.ctx, Query{}, nil)
		require.NoError(f, err)
		require.Equal(f, 2, count)
		after := objects()
		require.Equal(f, before[0], after[0])
		require.NotContains(f, string(after[1].Value), "Removed")
		require.NotZero(f, after[1].Expires)
		require.Equal(f, before[1].Expires, after[1].Expires)
	})
}

func TestRewriteObeysVersions(t *testing.T) {
	run(t, func(f *fixture) {
		older := openVersion[user](f, 1)
		require.NoError(f, putMulti(f, older, someUsers(3)...))
		_, _, err := openVersion[narrowUser](f, 2).Rewrite(f.ctx, Query{}, nil)
		require.NoError(f, err)
		require.Equal(f, 1, f.storedVersion(), "no row has changed")
		_, _, err = openVersion[user](f, 2).Rewrite(f.ctx, Query{}, birthday)
		require.NoError(f, err)
		_, _, err = older.Rewrite(f.ctx, Query{}, birthday)
		require.ErrorIs(f, err, ErrMismatch)
		require.Len(f, f.rewritten(older), 3)
	})
}

// Each case exceeds a limit in a batch of batchRowsMax rows.
func TestRewriteAtTheLimits(t *testing.T) {
	testutil.SkipUnlessFull(t)
	type row struct{ ID, Text, Notes string }
	for _, test := range []struct {
		name                        string
		rows, indexes               int
		idBytes, textBytes, growsTo int
	}{
		{name: "keys", rows: 130, indexes: 40},
		{name: "long entries", rows: 110, indexes: 8, idBytes: 4000, textBytes: 4000},
		{name: "growing rows", rows: 17, growsTo: txn.ValueBytesMax - 100},
	} {
		t.Run(test.name, func(t *testing.T) {
			runOn(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1}, func(f *fixture) {
				definition := f.definition()
				for i := range test.indexes {
					definition.Indexes = append(definition.Indexes, Index{fmt.Sprint(i), []string{"Text"}, true})
				}
				rows := open[row](f, definition)
				for i := range test.rows {
					id, text := fmt.Sprintf("%*d", test.idBytes, i), fmt.Sprintf("%*d", test.textBytes, i)
					require.NoError(f, put(f, rows, row{ID: id, Text: text}))
				}
				count, _, err := rows.Rewrite(f.ctx, Query{}, func(r row) (row, error) {
					return row{ID: r.ID, Text: r.Text + "!", Notes: strings.Repeat("x", test.growsTo)}, nil
				})
				require.NoError(f, err)
				require.Equal(f, test.rows, count)
				stored, err := list(f, rows, Query{})
				require.NoError(f, err)
				require.Len(f, stored, test.rows)
				for _, r := range stored {
					require.Equal(f, 1, strings.Count(r.Text, "!"))
				}
				require.NoError(f, f.verify())
			})
		})
	}
}

func TestACancelledRewriteResumes(t *testing.T) {
	runBackends(t, func(f *fixture) {
		const total = 20
		for i := range testutil.Size(4, 40) {
			f.name = fmt.Sprint("table ", i)
			users := f.open(byAge)
			require.NoError(f, putMulti(f, users, someUsers(total)...))
			ctx, cancel := context.WithCancel(f.ctx)
			time.AfterFunc(rand.N(total*10*time.Millisecond), cancel)
			count, rest, err := users.Rewrite(ctx, Query{}, func(row user) (user, error) {
				time.Sleep(10 * time.Millisecond)
				return birthday(row)
			})
			require.ErrorIs(f, err, context.Canceled)
			f.resume(users, total, count, rest, err)
		}
	})
}

func TestRewriteEndsWhileTheTableGrows(t *testing.T) {
	run(t, func(f *fixture) {
		users := f.open()
		require.NoError(f, put(f, users, user{}))
		count, _, err := users.Rewrite(f.ctx, Query{Limit: 5}, func(row user) (user, error) {
			return row, put(f, users, user{ID: row.ID + 1})
		})
		require.NoError(f, err)
		require.Equal(f, 1, count)
	})
}

// rewriteBeside rewrites a table while writers increment the ages of its first rows, and checks that no increment is
// lost or repeated. It returns the longest write.
func (f *fixture) rewriteBeside(total, hot int, perRow, pause time.Duration, during func()) time.Duration {
	users, other := f.open(byAge), clustertest.Clerk(f.T, f.cluster)
	require.NoError(f, putMulti(f, users, someUsers(total)...))
	var mu sync.Mutex
	var longest time.Duration
	var done atomic.Bool
	var all sync.WaitGroup
	increments := make([]int, total)
	for range 4 {
		all.Go(func() {
			for ; !done.Load(); time.Sleep(pause) {
				id, began := rand.N(hot), time.Now()
				assert.NoError(f, other.Update(f.ctx, func(tx *clerk.Txn) error {
					row, err := users.GetForUpdate(f.ctx, tx, id)
					if row.Age++; err != nil {
						return err
					}
					return users.Put(f.ctx, tx, row)
				}))
				mu.Lock()
				increments[id], longest = increments[id]+1, max(longest, time.Since(began))
				mu.Unlock()
			}
		})
	}
	all.Go(func() {
		defer done.Store(true)
		ctx, cancel := context.WithTimeout(f.ctx, time.Minute)
		defer cancel()
		count, _, err := users.Rewrite(ctx, Query{}, func(row user) (user, error) {
			time.Sleep(perRow)
			return birthday(row)
		})
		assert.NoError(f, err)
		assert.Equal(f, total, count)
	})
	during()
	all.Wait()
	rows, err := list(f, users, Query{})
	require.NoError(f, err)
	require.Len(f, rows, total)
	for id, row := range rows {
		require.Equal(f, id+1+increments[id], row.Age, "row %d", id)
	}
	require.NoError(f, f.verify())
	return longest
}

func TestRewriteBesideWriters(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	runBackends(t, func(f *fixture) {
		for _, test := range []struct {
			rows   int
			perRow time.Duration
		}{{batchRowsMax + 50, 0}, {40, 10*time.Millisecond + rand.N(10*time.Millisecond)}} {
			f.name = fmt.Sprint("rows ", test.rows)
			hot, began := pick(1, 5, test.rows), time.Now()
			longest := f.rewriteBeside(test.rows, hot, test.perRow, rand.N(10*time.Millisecond), func() {})
			require.Less(f, longest, 7*rewriteTimeMax, "%+v, %d hot", test, hot)
			work := time.Duration(test.rows) * test.perRow
			require.Less(f, time.Since(began), time.Second+4*work, "%+v, %d hot", test, hot)
		}
	})
}

func TestRewriteAcrossAFailover(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			runOn(t, cluster.Options{Backend: backend}, func(f *fixture) {
				f.rewriteBeside(100, 100, 3*time.Millisecond, 100*time.Millisecond, func() {
					time.Sleep(rand.N(300 * time.Millisecond))
					f.failOver(rand.N[uint32](3))
				})
			})
		})
	}
}
