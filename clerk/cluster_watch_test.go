package clerk_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// TestWatchOfACluster: writers change keys on two shards while both change primaries, one of them after a crash. The
// watcher receives exactly the committed changes, once each and in order.
func TestWatchOfACluster(t *testing.T) {
	clustertest.Run(t, cluster.Options{}, testWatchOfACluster)
}

func testWatchOfACluster(t *testing.T, c *cluster.Cluster) {
	var mu sync.Mutex
	var want []string
	connected := clustertest.ClerkWith(t, c, clerk.Options{Hooks: clerk.Hooks{Committed: func(committed clerk.Committed) {
		mu.Lock()
		defer mu.Unlock()
		for _, w := range committed.Writes {
			if w.OID >= "watch/" && w.OID < "watch0" {
				want = append(want, fmt.Sprintf("%d %s %s", committed.Attempt.TS, w.OID, w.Value))
			}
		}
	}}})
	ctx, cancel := context.WithTimeout(t.Context(), 10*testTimeout) // for up to 1,200 updates
	defer cancel()
	var began txn.Timestamp
	require.NoError(t, connected.View(ctx, func(s *clerk.Snapshot) error {
		began = s.Timestamp()
		return nil
	}))
	updates := testutil.Size(50, 300)
	var writers sync.WaitGroup
	for writer := range 4 {
		writers.Go(func() {
			for i := range updates {
				require.NoError(t, connected.Update(ctx, func(tx *clerk.Txn) error {
					value := fmt.Appendf(nil, "%d-%d", writer, i)
					first, second := fmt.Sprintf("watch/%d", i%7), fmt.Sprintf("watch/%d", (i+writer)%5)
					return errors.Join(tx.Put(first, value), tx.Put(second, value), tx.Put("other", value))
				}))
			}
		})
	}
	writers.Go(func() {
		primary, err := c.Primary(ctx, 1)
		require.NoError(t, err)
		require.NoError(t, c.Kill(1, primary))
		_, err = c.Transfer(ctx, 2, 0)
		require.NoError(t, err)
	})
	ended := make(chan error, 1)
	go func() {
		writers.Wait()
		ended <- connected.Put(ctx, "watch/end", nil)
	}()
	var got []string
	for event, err := range connected.Watch(ctx, began, clerk.WatchOptions{}, clerk.Prefix("watch/")) {
		require.NoError(t, err)
		got = append(got, fmt.Sprintf("%d %s %s", event.Timestamp, event.OID, event.Bytes))
		if event.OID == "watch/end" {
			break
		}
	}
	require.NoError(t, <-ended) // a watch can report a commit before its writer calls the hook
	mu.Lock()
	defer mu.Unlock()
	slices.SortFunc(want, cmp.Compare[string])
	require.Greater(t, len(want), 4*updates)
	require.Equal(t, want, got)
}

// testWatch: a change arrives soon after its commit, on any shard.
func testWatch(t *testing.T, c *cluster.Cluster) {
	connected := clustertest.Clerk(t, c)
	ctx, cancel := context.WithCancel(within(t))
	defer cancel()
	one, two, first := onShard(connected, 1, "soon/a"), onShard(connected, 2, "soon/b"), true
	took, puts, written := time.Duration(0), 0, time.Time{}
	put := func() {
		written = time.Now()
		puts++
		require.NoError(t, connected.Put(ctx, []string{one, two}[puts%2], nil))
	}
	var last error
	for event, err := range connected.Watch(ctx, 0, clerk.WatchOptions{Marks: true}, clerk.Key(one), clerk.Prefix("soon/b")) {
		switch {
		case err != nil:
			last = err
		case first:
			require.Empty(t, event.OID)
			first = false
			put()
		case event.OID != "":
			if took += time.Since(written); puts == 20 {
				cancel()
			} else {
				put()
			}
		}
	}
	require.ErrorIs(t, last, context.Canceled)
	t.Log("a change takes", took/20)
	require.Less(t, took/20, time.Second)
}
