package table

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/failcall"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// runWithFailedCalls runs a test for each fault of each call that the fixture's clerk makes in Injector.Do.
func runWithFailedCalls(t *testing.T, test func(f *fixture, in *failcall.Injector)) {
	options := failcall.Options{Runs: testutil.Size(2, failcall.EachCall)}
	failcall.Run(t, options, func(t *testing.T, c *cluster.Cluster, in *failcall.Injector) {
		test(&fixture{T: t, ctx: t.Context(), cluster: c, clerk: in.Clerk(t, c), name: "users"}, in)
	})
}

func TestBuildIndexWithFailedCalls(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	runWithFailedCalls(t, func(f *fixture, in *failcall.Injector) {
		rows := someUsers(batchRowsMax + 3)
		require.NoError(f, putMulti(f, f.open(), rows...))
		users := f.open(byEmail)
		err := in.Do(f.T, func(ctx context.Context) error { return users.BuildIndex(ctx, "email") })
		require.NoError(f, f.verify(), "an index that is ready must be complete")
		if err != nil {
			require.NoError(f, users.BuildIndex(f.ctx, "email"))
			require.NoError(f, f.verify())
		}
		require.Len(f, f.ids(users, Query{Index: "email"}), len(rows))
	})
}

func TestDropIndexWithFailedCalls(t *testing.T) {
	runWithFailedCalls(t, func(f *fixture, in *failcall.Injector) {
		users := f.open(byEmail, byAge)
		require.NoError(f, put(f, users, someUsers(8)...))
		err := in.Do(f.T, func(ctx context.Context) error { return users.DropIndex(ctx, "email") })
		require.NoError(f, f.verify(), "an index that is ready must be complete")
		if err != nil {
			require.NoError(f, users.DropIndex(f.ctx, "email"))
		}
		require.Empty(f, f.stored(f.clerk.Begin(), "index", 1))
		_, err = list(f, users, Query{Index: "email"})
		require.ErrorIs(f, err, ErrIndexNotReady)
		require.Len(f, f.ids(users, Query{Index: "age"}), 8)
	})
}

func TestIndexScanWithFailedCalls(t *testing.T) {
	runWithFailedCalls(t, func(f *fixture, in *failcall.Injector) {
		users, want, got := f.unindexed(byAge), someUsers(lookupRowsMax+3), []user{}
		require.NoError(f, putMulti(f, users, want...))
		require.NoError(f, users.BuildIndex(f.ctx, "age"))
		err := in.Do(f.T, func(ctx context.Context) error {
			return f.clerk.View(ctx, func(s *clerk.Snapshot) error {
				for row, err := range users.Scan(ctx, s, Query{Index: "age"}) {
					if err != nil {
						return err
					}
					got = append(got, row)
				}
				return nil
			})
		})
		if err != nil {
			want = want[:len(got)]
		}
		require.Equal(f, want, got)
	})
}

func TestResumedWatchWithFailedCalls(t *testing.T) {
	runWithFailedCalls(t, func(f *fixture, in *failcall.Injector) {
		healthy := *f
		healthy.clerk = clustertest.Clerk(f, f.cluster)
		users, written := f.open(), healthy.open()
		mark, err := clerk.DoView(f.ctx, f.clerk, func(s *clerk.Snapshot) (txn.Timestamp, error) {
			return s.Timestamp(), nil
		})
		require.NoError(f, err)
		var writer sync.WaitGroup
		defer writer.Wait()
		writer.Go(func() {
			assert.NoError(f, put(&healthy, written, someUsers(3)...))
			time.Sleep(200 * time.Millisecond)
			assert.NoError(f, remove(&healthy, written, 1))
		})
		var got []string
		follow := func(ctx context.Context) error {
			var aboveMark []string
			for event, err := range users.Watch(ctx, mark, clerk.WatchOptions{}) {
				if err != nil {
					return err
				}
				mark, aboveMark = event.Mark, append(aboveMark, fmt.Sprint(event.Row.ID, event.Deleted))
				if mark >= event.Timestamp {
					got, aboveMark = append(got, aboveMark...), nil
				}
				if slices.Contains(got, "1 true") {
					break
				}
			}
			return nil
		}
		if in.Do(f.T, follow) != nil {
			ctx, cancel := context.WithTimeout(f.ctx, time.Minute)
			defer cancel()
			require.NoError(f, follow(ctx))
		}
		require.Equal(f, []string{"0 false", "1 false", "2 false", "1 true"}, got)
	})
}

func TestRewriteWithFailedCalls(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	runWithFailedCalls(t, func(f *fixture, in *failcall.Injector) {
		users, rows := f.open(byAge), someUsers(batchRowsMax+3)
		require.NoError(f, putMulti(f, users, rows...))
		var count int
		var rest Query
		err := in.Do(f.T, func(ctx context.Context) (err error) {
			count, rest, err = users.Rewrite(ctx, Query{}, birthday)
			return err
		})
		f.resume(users, len(rows), count, rest, err)
	})
}

func TestRaiseWithFailedCalls(t *testing.T) {
	runWithFailedCalls(t, func(f *fixture, in *failcall.Injector) {
		older, newer := openVersion[user](f, 1), openVersion[user](f, 2)
		var err error
		_ = f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
			err = in.Do(f.T, func(ctx context.Context) error { return newer.Put(ctx, tx, user{ID: 1}) })
			return clerk.ErrClosed // it ends the call without a commit or a retry
		})
		require.NotErrorIs(f, err, clerk.ErrOutcomeUnknown, "the caller has not committed")
		if err == nil {
			require.ErrorIs(f, put(f, older, user{ID: 2}), ErrMismatch)
		}
		require.NoError(f, put(f, newer, user{ID: 3}))
		require.Equal(f, 2, f.storedVersion())
	})
}
