package queue_test

import (
	"context"
	"errors"
	"fmt"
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
	"github.com/viewline/viewline/keys"
	"github.com/viewline/viewline/recipes/queue"
	"github.com/viewline/viewline/txn"
)

func TestMain(m *testing.M) { testutil.Main(m) }

func within(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func open(t testing.TB, c *clerk.Clerk, prefix string) *queue.Queue {
	q, err := queue.New(c, prefix)
	require.NoError(t, err)
	return q
}

// next takes an item and does nothing with it.
func next(ctx context.Context, q *queue.Queue) (string, error) {
	return queue.Do(ctx, q, func(_ *clerk.Txn, item []byte) (string, error) { return string(item), nil })
}

// onCluster runs a test in virtual time on a cluster without replication.
func onCluster(t *testing.T, test func(*testing.T, *cluster.Cluster)) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Replicas: 1}, test)
}

// A single worker gets the items in order, even if there are more than it prefetches and some commit late.
func TestOrder(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, connected := within(t), clustertest.Clerk(t, c)
		producer, worker := open(t, connected, "order/"), open(t, connected, "order/")
		const items = 400
		add := func(from, to int) {
			require.NoError(t, connected.Update(ctx, func(tx *clerk.Txn) (err error) {
				for i := from; i < to; i++ {
					err = errors.Join(err, producer.AddIn(tx, fmt.Append(nil, i)))
				}
				return err
			}))
		}
		add(0, items/2)
		for i := range items {
			if i == 100 {
				add(items/2, items)
			}
			item, err := next(ctx, worker)
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint(i), item)
		}
		left, err := worker.Len(ctx)
		require.NoError(t, err)
		require.Zero(t, left)
	})
}

// Each producer and worker has its own Queue, as in separate processes.
func TestEachItemIsProcessedOnce(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		const processes, callers = 3, 4
		items := testutil.Size(15, 100)
		ctx := within(t)
		var all sync.WaitGroup
		var done atomic.Int32
		for process := range processes {
			q := open(t, clustertest.Clerk(t, c), "once/")
			for caller := range callers {
				all.Go(func() {
					for i := range items {
						assert.NoError(t, q.Add(ctx, fmt.Appendf(nil, "%d-%d-%d", process, caller, i)))
					}
				})
				all.Go(func() {
					for int(done.Add(1)) <= processes*callers*items {
						assert.NoError(t, q.Take(ctx, markDone(ctx)))
					}
				})
			}
		}
		all.Wait()
		requireDone(t, clustertest.Clerk(t, c), processes*callers*items)
	})
}

// markDone returns a function for Take that writes "done/" and the item, and fails if that is there already.
func markDone(ctx context.Context) func(tx *clerk.Txn, item []byte) error {
	return func(tx *clerk.Txn, item []byte) error {
		name := "done/" + string(item)
		if _, err := tx.Get(ctx, name); !errors.Is(err, clerk.ErrNotFound) {
			return errors.Join(err, fmt.Errorf("%s is done already", item))
		}
		return tx.Put(name, nil)
	}
}

func requireDone(t *testing.T, c *clerk.Clerk, items int) {
	done := 0
	require.NoError(t, c.View(within(t), func(s *clerk.Snapshot) error {
		for _, err := range s.Scan(within(t), clerk.Prefix("done/"), clerk.ScanOptions{KeysOnly: true}) {
			if err != nil {
				return err
			}
			done++
		}
		return nil
	}))
	require.Equal(t, items, done)
}

// An item stays at the head until the function returns nil, and the writes of failed calls are discarded.
func TestFailingFunction(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, connected, failure := within(t), clustertest.Clerk(t, c), errors.New("no")
		q := open(t, connected, "failing/")
		for _, item := range []string{"a", "b", "c"} {
			require.NoError(t, q.Add(ctx, []byte(item)))
		}
		require.ErrorIs(t, q.Take(ctx, func(tx *clerk.Txn, _ []byte) error { return errors.Join(tx.Put("failed", nil), failure) }), failure)
		require.Panics(t, func() { _ = q.Take(ctx, func(*clerk.Txn, []byte) error { panic("no") }) })
		require.ErrorIs(t, q.Take(ctx, func(tx *clerk.Txn, _ []byte) error { return tx.Put("", nil) }), txn.ErrLimit)
		for _, want := range []string{"a", "b", "c"} {
			item, err := next(ctx, q)
			require.NoError(t, err)
			require.Equal(t, want, item)
		}
		_, err := connected.Get(ctx, "failed")
		require.ErrorIs(t, err, clerk.ErrNotFound)
	})
}

func TestFailedItemWakesAWaitingWorker(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, q, failure := within(t), open(t, clustertest.Clerk(t, c), "back/"), errors.New("no")
		require.NoError(t, q.Add(ctx, []byte("item")))
		took, wait, failed := make(chan struct{}), make(chan struct{}), make(chan error)
		go func() {
			failed <- q.Take(ctx, func(*clerk.Txn, []byte) error {
				close(took)
				<-wait
				return failure
			})
		}()
		<-took
		waits, cancel := context.WithTimeout(ctx, 200*time.Millisecond) // until it has begun to watch
		defer cancel()
		_, err := next(waits, q)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		found := make(chan string)
		go func() {
			item, err := next(ctx, q)
			assert.NoError(t, err)
			found <- item
		}()
		close(wait)
		require.ErrorIs(t, <-failed, failure)
		require.Equal(t, "item", <-found)
	})
}

func TestTakeBlocksOnAnEmptyQueue(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		q, other := open(t, clustertest.Clerk(t, c), "empty/"), open(t, clustertest.Clerk(t, c), "empty/")
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		_, err := next(ctx, q)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		found := make(chan string, 2)
		for range 2 {
			go func() {
				item, err := next(within(t), q)
				assert.NoError(t, err)
				found <- item
			}()
		}
		require.NoError(t, other.Add(within(t), []byte("first")))
		require.Equal(t, "first", <-found)
		require.NoError(t, other.Add(within(t), nil))
		require.Empty(t, <-found)
	})
}

func TestBadInput(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		connected := clustertest.Clerk(t, c)
		_, err := queue.New(connected, "")
		require.ErrorIs(t, err, queue.ErrPrefix)
		_, err = queue.New(connected, strings.Repeat("x", txn.OIDBytesMax-17))
		require.ErrorIs(t, err, txn.ErrLimit)
		q := open(t, connected, strings.Repeat("x", txn.OIDBytesMax-18))
		require.ErrorIs(t, q.Add(within(t), make([]byte, txn.ValueBytesMax+1)), txn.ErrLimit)
		require.NoError(t, q.Add(within(t), make([]byte, txn.ValueBytesMax)))
		item, err := next(within(t), q)
		require.NoError(t, err)
		require.Len(t, item, txn.ValueBytesMax)
	})
}

// The delay of an item does not depend on how long the worker has waited.
func TestWaitingWorkerIsPrompt(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1}, func(t *testing.T, c *cluster.Cluster) {
		producer := open(t, clustertest.Clerk(t, c), "q/")
		worker := open(t, clustertest.Clerk(t, c), "q/")
		const items = 8
		for range items { // the clerks find the primaries
			require.NoError(t, producer.Add(within(t), nil))
			_, err := next(within(t), worker)
			require.NoError(t, err)
		}
		for _, millis := range []int{200, 50, 8} {
			var total time.Duration
			for i := range items {
				idle := time.Duration(millis+i) * time.Millisecond
				added := time.Now().Add(idle)
				var adding sync.WaitGroup
				adding.Go(func() {
					time.Sleep(idle)
					assert.NoError(t, producer.Add(within(t), nil))
				})
				_, err := next(within(t), worker)
				total += time.Since(added)
				adding.Wait()
				require.NoError(t, err)
			}
			require.Less(t, total/items, 30*time.Millisecond, "after %d ms", millis)
		}
	})
}

func TestQueuesAtNestedTuplesAreSeparate(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, k := within(t), clustertest.Clerk(t, c)
		at := func(elements ...any) *queue.Queue {
			prefix, err := keys.Pack(elements...)
			require.NoError(t, err)
			return open(t, k, prefix)
		}
		const count = 300 // more than one scan returns
		outer := at("jobs")
		nested := []*queue.Queue{at("jobs", 7), at("jobs", 0, 1), at("jobs", -1), at("jobs", -2), at("jobs", "a")}
		for _, q := range nested {
			require.NoError(t, k.Update(ctx, func(tx *clerk.Txn) (err error) {
				for range count {
					err = errors.Join(err, q.AddIn(tx, []byte("nested")))
				}
				return err
			}))
			_, err := q.Claim(ctx, queue.ClaimOptions{Timeout: time.Hour})
			require.NoError(t, err)
		}
		require.NoError(t, outer.Add(ctx, []byte("own")))
		item, err := next(ctx, outer)
		require.NoError(t, err)
		require.Equal(t, "own", item)
		brief, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		_, err = next(brief, outer)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		for dead, err := range outer.Dead(ctx) {
			require.Fail(t, "a dead item", "%v: %v", dead, err)
		}
		for _, q := range append(nested, outer) {
			length, err := q.Len(ctx)
			require.NoError(t, err)
			require.Equal(t, map[bool]int{false: count}[q == outer], length)
		}
	})
}
