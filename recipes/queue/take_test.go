package queue_test

import (
	"context"
	"errors"
	"fmt"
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
	"github.com/viewline/viewline/recipes/queue"
)

func add(t *testing.T, q *queue.Queue, items ...string) {
	for _, item := range items {
		require.NoError(t, q.Add(within(t), []byte(item)))
	}
}

func requireNext(t *testing.T, q *queue.Queue, want string, limit time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	item, err := next(ctx, q)
	require.NoError(t, err)
	require.Equal(t, want, item)
}

// requireNoKeys checks that a drained queue leaves nothing in the store.
func requireNoKeys(t *testing.T, c *clerk.Clerk, prefix string) {
	t.Helper()
	require.NoError(t, c.View(within(t), func(s *clerk.Snapshot) error {
		for object, err := range s.Scan(within(t), clerk.Prefix(prefix), clerk.ScanOptions{KeysOnly: true}) {
			require.NoError(t, err)
			t.Errorf("key %q is left", object.OID)
		}
		return nil
	}))
}

// TestLateCommit: an item that commits long after AddIn, and so lies before items already taken, reaches a waiting worker.
func TestLateCommit(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		connected := clustertest.Clerk(t, c)
		q, tx := open(t, connected, "q/"), connected.Begin()
		require.NoError(t, q.AddIn(tx, []byte("late")))
		time.Sleep(300 * time.Millisecond)
		add(t, q, "prompt")
		requireNext(t, q, "prompt", time.Second)
		_, err := tx.Commit(within(t))
		require.NoError(t, err)
		requireNext(t, q, "late", 300*time.Millisecond)
	})
}

// More workers than one scan has items can all be busy at once.
func TestBusyWorkersHideNothing(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		const workers = 300
		ctx, connected := within(t), clustertest.Clerk(t, c)
		q := open(t, connected, "q/")
		require.NoError(t, connected.Update(ctx, func(tx *clerk.Txn) (err error) {
			for range workers {
				err = errors.Join(err, q.AddIn(tx, nil))
			}
			return err
		}))
		var busy atomic.Int32
		var all sync.WaitGroup
		finish := make(chan struct{})
		for range workers {
			all.Go(func() {
				assert.NoError(t, q.Take(ctx, func(*clerk.Txn, []byte) error { busy.Add(1); <-finish; return nil }))
			})
		}
		time.Sleep(time.Second)
		assert.EqualValues(t, workers, busy.Load())
		close(finish)
		all.Wait()
	})
}

// TestTakeRunsOnce: processes do not repeat each other's work, whether items arrive one by one or wait already.
func TestTakeRunsOnce(t *testing.T) {
	for name, interval := range map[string]time.Duration{"one by one": 200 * time.Millisecond, "backlog": 0} {
		t.Run(name, func(t *testing.T) {
			onCluster(t, func(t *testing.T, c *cluster.Cluster) {
				const processes = 8
				items := testutil.Size[int32](10, 20)
				ctx, stop := context.WithCancel(within(t))
				defer stop()
				connected := clustertest.Clerk(t, c)
				var runs, done atomic.Int32
				var all sync.WaitGroup
				for range processes {
					q := open(t, clustertest.Clerk(t, c), "q/")
					all.Go(func() {
						for q.Take(ctx, func(*clerk.Txn, []byte) error { runs.Add(1); time.Sleep(100 * time.Millisecond); return nil }) == nil {
							if done.Add(1) == items {
								time.AfterFunc(200*time.Millisecond, stop)
							}
						}
					})
				}
				producer := open(t, connected, "q/")
				for i := range items {
					add(t, producer, fmt.Sprint(i))
					time.Sleep(interval)
				}
				all.Wait()
				require.EqualValues(t, items, done.Load())
				require.EqualValues(t, items, runs.Load())
				requireNoKeys(t, connected, "q/")
			})
		})
	}
}

// crashIn lets a worker die in the function of Take, so that its reservation stays.
func crashIn(t *testing.T, c *cluster.Cluster, prefix string) {
	dies := clustertest.Clerk(t, c)
	require.ErrorIs(t, open(t, dies, prefix).Take(within(t), func(*clerk.Txn, []byte) error { return dies.Close() }), clerk.ErrClosed)
}

// The successor of the only worker continues with the item that its predecessor was processing.
func TestOrderAfterACrash(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		q := open(t, clustertest.Clerk(t, c), "q/")
		add(t, q, "a", "b")
		crashIn(t, c, "q/")
		requireNext(t, q, "a", 3200*time.Millisecond)
		requireNext(t, q, "b", time.Second)
	})
}

// A worker skips an item that a crashed worker has reserved, and gets it later.
func TestItemOfADeadWorker(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		q := open(t, clustertest.Clerk(t, c), "q/")
		add(t, q, "a", "b", "c")
		requireNext(t, q, "a", time.Second)
		crashIn(t, c, "q/")
		requireNext(t, q, "c", 100*time.Millisecond)
		requireNext(t, q, "b", 4200*time.Millisecond)
	})
}

// TestFailureEndsTheReservation: another process need not wait for an item whose function has failed.
func TestFailureEndsTheReservation(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		q := open(t, clustertest.Clerk(t, c), "q/")
		add(t, q, "a")
		require.ErrorIs(t, q.Take(within(t), func(*clerk.Txn, []byte) error { return assert.AnError }), assert.AnError)
		requireNext(t, open(t, clustertest.Clerk(t, c), "q/"), "a", 100*time.Millisecond)
	})
}
