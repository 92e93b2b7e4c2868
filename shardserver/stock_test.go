package shardserver

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// TestStock: a timestamp is given once, only if it was asked for after the request began to wait, and not when it is old. A
// commit with another one could come before a transaction that ended before it began.
func TestStock(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		server := c.shards[1].primary()
		take := func(above txn.Timestamp, since time.Time) txn.Timestamp {
			return locked(server, func() txn.Timestamp { return server.timestamps.takePrefetched(above, since) })
		}
		order := func(count int) {
			locked(server, func() any {
				for range count {
					server.timestamps.prefetch()
				}
				return nil
			})
			pass(time.Millisecond)
		}
		before := c.stamp()
		order(3)
		later := time.Now()
		require.Zero(t, take(0, later), "they were asked for earlier")
		first := take(before, time.Time{})
		require.Greater(t, first, before)
		second := take(first, time.Time{})
		require.Greater(t, second, first)
		order(1)
		require.Greater(t, take(0, later), second, "the third one was asked for too early")
		pass(2 * poolAgeMax)
		take(0, time.Now()) // throws away what is old
		require.Zero(t, take(0, time.Time{}))
		order(2 * prefetchesMax)
		require.Len(t, locked(server, func() []pooledTimestamp { return server.timestamps.pool }), prefetchesMax)
	})
}

func TestBatcherAddsWaitersToTheNextRequest(t *testing.T) {
	var sent [][]int
	b := batcher[int]{limit: 2, send: func(batch []int) { sent = append(sent, batch) }}
	for waiter := range 4 {
		b.add(waiter)
	}
	require.Equal(t, [][]int{{0}}, sent, "one request is in flight at a time")
	b.done()
	b.add(4)
	require.Equal(t, [][]int{{0}, {1, 2}}, sent)
	require.Equal(t, []int{3, 4}, b.drain())
	b.done()
	require.Len(t, sent, 2, "no request without waiters")
	b.add(5)
	require.Equal(t, [][]int{{0}, {1, 2}, {5}}, sent)
}
