package servers_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/search"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/shardserver"
)

// shortenedScenario runs a test on two shards. Overwrites keep the history of shard 1 at its minimum.
func shortenedScenario(t *testing.T, test func(*testing.T, *world, *clerk.Clerk)) {
	forEachBackend(t, search.First(), 2, func(t *testing.T, w *world) {
		w.byte = time.Nanosecond
		w.tune = func(o *shardserver.Options) { o.MemoryMax = 16 << 10 }
		w.start()
		t.Cleanup(w.close)
		time.Sleep(time.Second)
		c := w.client(t)
		background(t, func(ctx context.Context) {
			for busy := keyOn(c, 1, "busy"); ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
				_ = c.Put(ctx, busy, make([]byte, 4<<10)) // it may fail during a failover
			}
		})
		time.Sleep(4 * time.Second)
		require.EqualValues(t, 1, statusOf(w.primary(1).shard)["history_shortened"])
		test(t, w, c)
	})
}

// A watch that keeps up is not ended by a shortened history, even if its keys rarely change.
func TestWatchKeepsUpWithShortenedHistory(t *testing.T) {
	testutil.SkipUnlessFull(t)
	failover := func(_ *testing.T, w *world) {
		primary := w.primary(1)
		primary.stop()
		time.Sleep(2 * time.Second)
		primary.start()
	}
	otherShardDown := func(t *testing.T, w *world) { // the next change waits for it
		background(t, func(context.Context) { w.restart(4*time.Second, 2) })
		time.Sleep(100 * time.Millisecond)
	}
	for name, test := range map[string]struct {
		fault func(*testing.T, *world)
		shard uint32 // of the key that changes
	}{
		"reconnect":        {func(_ *testing.T, w *world) { w.clients.Reset("client") }, 2},
		"handover":         {func(t *testing.T, w *world) { w.handOver(t, 1) }, 2},
		"failover":         {failover, 2},
		"other shard down": {otherShardDown, 1},
	} {
		t.Run(name, func(t *testing.T) {
			shortenedScenario(t, func(t *testing.T, w *world, c *clerk.Clerk) {
				key, events := keyOn(c, test.shard, "quiet"), make(chan string, 1)
				watch := c.Watch(t.Context(), 0, clerk.WatchOptions{}, clerk.Prefix("quiet"))
				background(t, func(ctx context.Context) {
					defer close(events)
					for event, err := range watch {
						if ctx.Err() != nil || !assert.NoError(t, err) {
							return
						}
						events <- string(event.Bytes)
					}
				})
				for round := range testutil.Size(1, 3) {
					time.Sleep(1900 * time.Millisecond)
					test.fault(t, w)
					require.NoError(t, c.Put(limit(t, time.Minute), key, fmt.Append(nil, round)))
					require.Equal(t, fmt.Sprint(round), <-events)
				}
			})
		})
	}
}

// Validation needs no history, so a function may take longer than the history lasts.
func TestUpdateOutlastsShortenedHistory(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	shortenedScenario(t, func(t *testing.T, _ *world, c *clerk.Clerk) {
		ctx, runs := limit(t, time.Minute), 0
		counter, deleted, other := keyOn(c, 1, "k/counter"), keyOn(c, 1, "k/deleted"), keyOn(c, 2, "other")
		require.NoError(t, c.Put(ctx, deleted, []byte("1")))
		require.NoError(t, c.Delete(ctx, deleted))
		for range 2 {
			require.NoError(t, c.Update(ctx, func(tx *clerk.Txn) error { return tx.Add(counter, 1) }))
		}
		require.NoError(t, c.Update(ctx, func(tx *clerk.Txn) error {
			runs++
			if _, err := tx.GetMulti(ctx, counter, deleted); err != nil {
				return err
			}
			if err := drain(tx.Scan(ctx, clerk.Prefix("k/"), clerk.ScanOptions{})); err != nil {
				return err
			}
			time.Sleep(5 * time.Second)
			return tx.Put(other, nil)
		}))
		require.Equal(t, 1, runs)
	})
}
