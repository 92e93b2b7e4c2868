package queue_test

import (
	"context"
	"errors"
	"fmt"
	"math"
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
	"github.com/viewline/viewline/keys"
	"github.com/viewline/viewline/recipes/queue"
	"github.com/viewline/viewline/txn"
)

func claim(t *testing.T, q *queue.Queue, options queue.ClaimOptions) *queue.Job {
	t.Helper()
	job, err := q.Claim(within(t), options)
	require.NoError(t, err)
	return job
}

func requireNoClaim(t *testing.T, q *queue.Queue, wait time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	_, err := q.Claim(ctx, queue.ClaimOptions{})
	require.ErrorIs(t, err, context.DeadlineExceeded)
}

func requireLen(t *testing.T, q *queue.Queue, want int) {
	t.Helper()
	items, err := q.Len(within(t))
	require.NoError(t, err)
	require.Equal(t, want, items)
}

func deadItems(t *testing.T, q *queue.Queue) (items []queue.DeadItem) {
	for dead, err := range q.Dead(within(t)) {
		require.NoError(t, err)
		items = append(items, dead)
	}
	return items
}

// TestClaimTimesOut: an item is hidden for the timeout and its extension, and a stale job can change nothing afterwards.
func TestClaimTimesOut(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, connected := within(t), clustertest.Clerk(t, c)
		q := open(t, connected, "q/")
		add(t, q, "a")
		stale := claim(t, q, queue.ClaimOptions{Timeout: time.Second})
		requireNoClaim(t, q, 800*time.Millisecond)
		extended := time.Now()
		require.NoError(t, stale.Extend(ctx, 1500*time.Millisecond))
		requireLen(t, q, 1)

		job := claim(t, q, queue.ClaimOptions{})
		require.WithinRange(t, time.Now(), extended.Add(1500*time.Millisecond), extended.Add(1600*time.Millisecond))
		require.Equal(t, []any{stale.ID, "a", 2, "the claim timed out"}, []any{job.ID, string(job.Item), job.Attempt, job.LastError})
		for _, err := range []error{stale.Ack(ctx), stale.Extend(ctx, time.Second), stale.Retry(ctx, 0, nil), stale.Release(ctx)} {
			require.ErrorIs(t, err, queue.ErrClaimLost)
		}
		require.NoError(t, job.Ack(ctx))
		require.ErrorIs(t, job.Ack(ctx), queue.ErrClaimLost)
		requireNoKeys(t, connected, "q/")
	})
}

// TestAckIn: the acknowledgement and the caller's writes commit together, also while the claim is being extended.
func TestAckIn(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, connected := within(t), clustertest.Clerk(t, c)
		q := open(t, connected, "q/")
		add(t, q, "a")
		job := claim(t, q, queue.ClaimOptions{})
		require.ErrorIs(t, connected.Update(ctx, func(tx *clerk.Txn) error { return errors.Join(job.AckIn(ctx, tx), assert.AnError) }), assert.AnError)
		requireLen(t, q, 1)
		extend := sync.OnceValue(func() error { return job.Extend(ctx, time.Minute) })
		finish := func(tx *clerk.Txn) error { return errors.Join(job.AckIn(ctx, tx), extend(), tx.Add("sent", 1)) }
		require.NoError(t, connected.Update(ctx, finish))
		require.ErrorIs(t, connected.Update(ctx, finish), queue.ErrClaimLost)
		sent, err := connected.Get(ctx, "sent")
		require.NoError(t, err)
		require.Equal(t, "1", string(sent))
		requireNoKeys(t, connected, "q/")
	})
}

// TestFailingItem: an item that fails blocks no other, is retried after its delay up to the limit, and can be requeued.
func TestFailingItem(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, connected := within(t), clustertest.Clerk(t, c)
		q := open(t, connected, "q/")
		add(t, q, "bad", "a", "b", "c")
		var order []string
		var failed time.Time
		for range 6 {
			job := claim(t, q, queue.ClaimOptions{MaxAttempts: 3})
			if order = append(order, fmt.Sprintf("%s/%d/%s", job.Item, job.Attempt, job.LastError)); string(job.Item) != "bad" {
				require.NoError(t, job.Ack(ctx))
				continue
			}
			require.GreaterOrEqual(t, time.Since(failed), 500*time.Millisecond)
			failed = time.Now()
			require.NoError(t, job.Retry(ctx, 500*time.Millisecond, fmt.Errorf("no %d", job.Attempt)))
		}
		require.Equal(t, []string{"bad/1/", "a/1/", "b/1/", "c/1/", "bad/2/no 1", "bad/3/no 2"}, order)
		requireNoClaim(t, q, time.Second)
		requireLen(t, q, 0)

		dead := deadItems(t, q)
		require.Len(t, dead, 1)
		require.Equal(t, []any{"bad", 3, "no 3"}, []any{string(dead[0].Item), dead[0].Attempts, dead[0].LastError})
		require.WithinDuration(t, failed, dead[0].Since, 100*time.Millisecond)
		require.NoError(t, q.Requeue(ctx, dead[0].ID))
		require.ErrorIs(t, q.Requeue(ctx, dead[0].ID), queue.ErrNotDead)
		job := claim(t, q, queue.ClaimOptions{})
		require.Equal(t, []any{"bad", 1}, []any{string(job.Item), job.Attempt})
		require.ErrorIs(t, q.Discard(ctx, job.ID), queue.ErrNotDead)
		require.NoError(t, job.Ack(ctx))
		requireNoKeys(t, connected, "q/")
	})
}

// TestLastAttemptTimesOut: items that kill their workers become dead too. There are more than Dead reads at once.
func TestLastAttemptTimesOut(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		const items = 20
		connected := clustertest.Clerk(t, c)
		q := open(t, connected, "q/")
		for i := range items {
			add(t, q, fmt.Sprint(i))
			claim(t, q, queue.ClaimOptions{Timeout: time.Second, MaxAttempts: 1})
		}
		requireNoClaim(t, q, 2*time.Second)
		require.Len(t, deadItems(t, q), items)
		for dead, err := range q.Dead(within(t)) {
			require.NoError(t, err)
			require.Equal(t, "the claim timed out", dead.LastError)
			require.NoError(t, q.Discard(within(t), dead.ID))
		}
		requireNoKeys(t, connected, "q/")
	})
}

// TestCancelledClaim: an item that was claimed just as the context ended comes back at once, and has used no attempt.
func TestCancelledClaim(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		faults, q := clustertest.NewFaults(t, c), open(t, clustertest.Clerk(t, c), "q/")
		add(t, q, "a")
		ctx, cancel := context.WithCancel(t.Context())
		faults.NextOutcomeUnknown(true, cancel)
		worker := clustertest.ClerkWith(t, c, faults.Options())
		_, err := open(t, worker, "q/").Claim(ctx, queue.ClaimOptions{MaxAttempts: 1})
		require.ErrorIs(t, err, context.Canceled)
		require.NoError(t, worker.Close()) // as a worker does that shuts down
		began := time.Now()
		require.Equal(t, 1, claim(t, q, queue.ClaimOptions{}).Attempt)
		require.Less(t, time.Since(began), time.Second)
	})
}

// TestLateResponseToAClaim: Claim does not return an item that another worker has got meanwhile.
func TestLateResponseToAClaim(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		q := open(t, clustertest.Clerk(t, c), "q/")
		add(t, q, "a")
		meanwhile := sync.OnceFunc(func() {
			claim(t, q, queue.ClaimOptions{})
			add(t, q, "b")
		})
		slow := clustertest.ClerkWith(t, c, clerk.Options{Hooks: clerk.Hooks{Committed: func(clerk.Committed) { meanwhile() }}})
		require.Equal(t, "b", string(claim(t, open(t, slow, "q/"), queue.ClaimOptions{Timeout: time.Second}).Item))
	})
}

// TestManyClaimersAcrossFailover: each job runs once for each failure that it reports, and once more, although the primary dies.
func TestManyClaimersAcrossFailover(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1}, func(t *testing.T, c *cluster.Cluster) {
		const processes, workers, items = 4, 4, 60
		ctx, stop := context.WithCancel(within(t))
		defer stop()
		var runs, done atomic.Int32
		var all sync.WaitGroup
		work := func(q *queue.Queue, connected *clerk.Clerk) {
			for job, err := q.Claim(ctx, queue.ClaimOptions{}); err == nil; job, err = q.Claim(ctx, queue.ClaimOptions{}) {
				runs.Add(1)
				time.Sleep(100 * time.Millisecond)
				if job.Attempt == 1 && strings.HasSuffix(string(job.Item), "0") {
					assert.NoError(t, job.Retry(ctx, 200*time.Millisecond, nil))
					continue
				}
				assert.NoError(t, connected.Update(ctx, func(tx *clerk.Txn) error {
					return errors.Join(job.AckIn(ctx, tx), markDone(ctx)(tx, job.Item))
				}))
				if done.Add(1) == items {
					stop()
				}
			}
		}
		for range processes {
			connected := clustertest.Clerk(t, c)
			q := open(t, connected, "q/")
			for range workers {
				all.Go(func() { work(q, connected) })
			}
		}
		connected := clustertest.Clerk(t, c)
		for i := range items {
			add(t, open(t, connected, "q/"), fmt.Sprint(i))
			if i == items/2 {
				primary, err := c.Primary(ctx, 1)
				require.NoError(t, err)
				require.NoError(t, c.Kill(1, primary))
			}
		}
		all.Wait()
		require.EqualValues(t, items+items/10, runs.Load())
		requireDone(t, connected, items)
		requireNoKeys(t, connected, "q/")
	})
}

// TestTakeAndClaimShareAQueue: neither gets the item that the other has, and Take gets one whose claim has timed out.
func TestTakeAndClaimShareAQueue(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		connected := clustertest.Clerk(t, c)
		taker, claimer := open(t, connected, "q/"), open(t, clustertest.Clerk(t, c), "q/")
		add(t, taker, "a", "b")
		var job *queue.Job
		require.NoError(t, taker.Take(within(t), func(*clerk.Txn, []byte) error {
			job = claim(t, claimer, queue.ClaimOptions{Timeout: time.Second})
			return nil
		}))
		require.Equal(t, "b", string(job.Item))
		began := time.Now()
		requireNext(t, taker, "b", 1200*time.Millisecond)
		require.Greater(t, time.Since(began), 900*time.Millisecond)
		require.ErrorIs(t, job.Ack(within(t)), queue.ErrClaimLost)
		requireNoKeys(t, connected, "q/")
	})
}

// TestReleasedLayout: items that release 9fa2822 stores are delivered, and the range that its workers read has exactly the unclaimed
// items, whatever else the queue stores.
func TestReleasedLayout(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, connected := within(t), clustertest.Clerk(t, c)
		key := func(elements ...any) string {
			name, err := keys.Append("q/", elements...)
			require.NoError(t, err)
			return name
		}
		for i, item := range []string{"claimed", "delayed", "dead", "requeued", "reserved"} {
			require.NoError(t, connected.Put(ctx, key(time.Now().UnixNano(), math.MaxUint64-uint64(i)), []byte(item)))
		}
		q := open(t, connected, "q/")
		require.Equal(t, "claimed", string(claim(t, q, queue.ClaimOptions{}).Item))
		require.NoError(t, claim(t, q, queue.ClaimOptions{}).Retry(ctx, time.Hour, nil))
		for range 2 {
			require.NoError(t, claim(t, q, queue.ClaimOptions{MaxAttempts: 1}).Retry(ctx, 0, nil))
		}
		require.NoError(t, q.Requeue(ctx, deadItems(t, q)[1].ID))
		crashIn(t, c, "q/")
		add(t, q, "added")
		var seen []string
		require.NoError(t, connected.View(ctx, func(s *clerk.Snapshot) error {
			for object, err := range s.Scan(ctx, clerk.Range{From: key(0), To: key(int64(math.MaxInt64))}, clerk.ScanOptions{}) {
				require.NoError(t, err)
				seen = append(seen, string(object.Value))
			}
			return nil
		}))
		require.Equal(t, []string{"reserved", "requeued", "added"}, seen)
	})
}

func TestClaimLimits(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, q := within(t), open(t, clustertest.Clerk(t, c), strings.Repeat("x", txn.OIDBytesMax-18))
		for _, options := range []queue.ClaimOptions{{Timeout: queue.TimeoutMin - 1}, {Timeout: -1}, {MaxAttempts: -1}} {
			_, err := q.Claim(ctx, options)
			require.ErrorIs(t, err, queue.ErrOptions)
		}
		require.NoError(t, q.Add(ctx, make([]byte, txn.ValueBytesMax)))
		job := claim(t, q, queue.ClaimOptions{Timeout: queue.TimeoutMin})
		require.ErrorIs(t, job.Extend(ctx, queue.TimeoutMin-1), queue.ErrOptions)
		require.ErrorIs(t, job.Retry(ctx, -1, nil), queue.ErrOptions)
		require.NoError(t, job.Extend(ctx, math.MaxInt64))
		requireNoClaim(t, q, 300*time.Millisecond)
		for attempt := 1; attempt < queue.DefaultMaxAttempts; attempt++ {
			require.Equal(t, attempt, job.Attempt)
			require.NoError(t, job.Retry(ctx, 0, errors.New(strings.Repeat("e", queue.ErrorBytesMax+attempt%2))))
			job = claim(t, q, queue.ClaimOptions{})
			require.Len(t, job.LastError, queue.ErrorBytesMax)
		}
		require.NoError(t, job.Retry(ctx, math.MaxInt64, nil))
		require.Len(t, deadItems(t, q)[0].Item, txn.ValueBytesMax)
	})
}
