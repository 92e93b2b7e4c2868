package tree

import (
	"context"
	"errors"
	"fmt"
	"strings"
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
func runWithFailedCalls(t *testing.T, test func(*testing.T, *fixture, *failcall.Injector)) {
	options := failcall.Options{Runs: testutil.Size(2, failcall.EachCall)}
	failcall.Run(t, options, func(t *testing.T, c *cluster.Cluster, in *failcall.Injector) {
		test(t, &fixture{Tree: open(t, in.Clerk(t, c)), t: t, ctx: t.Context(), cluster: c}, in)
	})
}

func TestRemoveAllWithFailedCalls(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	runWithFailedCalls(t, func(t *testing.T, f *fixture, in *failcall.Injector) {
		f.create("/other")
		keys, paths := f.storedKeys(), []string{"/a", "/a/b", "/other"}
		f.create("/a", "/a/b")
		err := in.Do(t, func(ctx context.Context) error { return f.RemoveAll(ctx, "/a") })
		if err != nil {
			left := f.all()
			require.Contains(t, [][]string{paths, {"/other"}}, left, "the subtree disappears atomically")
			if !errors.Is(err, clerk.ErrOutcomeUnknown) {
				require.Equal(t, len(left) == 1, errors.Is(err, ErrNotPurged), "%v", err)
			}
			require.NoError(t, f.RemoveAll(f.ctx, "/a"))
		}
		require.Equal(t, []string{"/other"}, f.all())
		require.Equal(t, keys, f.storedKeys())
	})
}

func TestResumedWatchWithFailedCalls(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	runWithFailedCalls(t, func(t *testing.T, f *fixture, in *failcall.Injector) {
		healthy := open(t, clustertest.Clerk(t, f.cluster))
		f.create("/a", "/a/x")
		mark, err := clerk.DoView(f.ctx, f.clerk, func(s *clerk.Snapshot) (txn.Timestamp, error) {
			return s.Timestamp(), nil
		})
		require.NoError(t, err)
		var writer sync.WaitGroup
		defer writer.Wait()
		writer.Go(func() {
			assert.NoError(t, healthy.Rename(f.ctx, "/a/x", "/a/y"))
			assert.NoError(t, errOf(healthy.Set(f.ctx, "/a/y", nil)))
			time.Sleep(200 * time.Millisecond)
			assert.NoError(t, healthy.Rename(f.ctx, "/a", "/b"))
			assert.NoError(t, errOf(healthy.Create(f.ctx, "/a", nil)))
		})
		var got []string // the events of each transaction
		follow := func(ctx context.Context) error {
			var aboveMark []string
			for event, err := range f.Watch(ctx, "/a", WatchOptions{After: mark, Children: true}) {
				if err != nil {
					return err
				}
				mark, aboveMark = event.Mark, append(aboveMark, fmt.Sprint(event.Kind, " ", event.Path))
				if mark >= event.Timestamp {
					got, aboveMark = append(got, strings.Join(aboveMark, ", ")), nil
				}
				if event.Kind == Created && event.Path == "/a" {
					break
				}
			}
			return nil
		}
		if in.Do(t, follow) != nil {
			ctx, cancel := context.WithTimeout(f.ctx, time.Minute)
			defer cancel()
			require.NoError(t, follow(ctx))
		}
		require.Equal(t, []string{"removed /a/x, created /a/y", "changed /a/y", "removed /a", "created /a"}, got)
	})
}
