package queue_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/recipes/queue"
)

// randomStep runs one random worker operation, with a context that may end at any point. Each success increments the
// item's counter.
func randomStep(ctx context.Context, random *rand.Rand, c *clerk.Clerk, q *queue.Queue) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(1<<random.IntN(11))*time.Millisecond)
	defer cancel()
	if random.IntN(5) == 0 {
		_ = q.Take(ctx, func(tx *clerk.Txn, item []byte) error { return tx.Add("done/"+string(item), 1) })
		return
	}
	job, err := q.Claim(ctx, queue.ClaimOptions{Timeout: 200 * time.Millisecond, MaxAttempts: 3})
	if err != nil {
		return
	}
	time.Sleep(time.Duration(random.IntN(300)) * time.Millisecond)
	switch random.IntN(5) {
	case 0:
		_ = job.Retry(ctx, 100*time.Millisecond, nil)
	case 1:
		_ = job.Release(ctx)
	case 2:
		_ = job.Extend(ctx, 200*time.Millisecond)
	}
	_ = c.Update(ctx, func(tx *clerk.Txn) error { return errors.Join(job.AckIn(ctx, tx), tx.Add("done/"+string(job.Item), 1)) })
}

// Under random operations, cancellations and stalls, each item either commits exactly once or becomes dead.
func TestRandomFaults(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for seed := range testutil.Size[uint64](1, 15) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			onCluster(t, func(t *testing.T, c *cluster.Cluster) {
				const workers, items = 5, 40
				network, connected := c.Network().(*memnet.Network), clustertest.Clerk(t, c)
				ctx, stop := context.WithCancel(within(t))
				var all sync.WaitGroup
				defer all.Wait()
				defer stop()
				for worker := range uint64(workers) {
					own := clustertest.ClerkWith(t, c, clerk.Options{DialOptions: []grpc.DialOption{network.DialOption(fmt.Sprint(worker))}})
					q, random := open(t, own, "q/"), rand.New(rand.NewPCG(seed, worker))
					all.Go(func() {
						for ctx.Err() == nil {
							randomStep(ctx, random, own, q)
						}
					})
				}
				q, random := open(t, connected, "q/"), rand.New(rand.NewPCG(seed, workers))
				for i := range items {
					add(t, q, fmt.Sprint(i))
				}
				for left := items; left > 0; {
					stalled := fmt.Sprint(random.IntN(workers))
					network.Pause(stalled)
					time.Sleep(time.Duration(random.IntN(500)) * time.Millisecond)
					network.Resume(stalled)
					var err error
					left, err = q.Len(ctx)
					require.NoError(t, err)
				}
				for _, dead := range deadItems(t, q) {
					require.Equal(t, 3, dead.Attempts)
					require.NoError(t, errors.Join(connected.Add(ctx, "done/"+string(dead.Item), 1), q.Discard(ctx, dead.ID)))
				}
				for i := range items {
					count, err := connected.Get(ctx, fmt.Sprint("done/", i))
					require.NoError(t, err)
					require.Equal(t, "1", string(count), "item %d", i)
				}
				time.Sleep(3 * time.Second) // reservations of cancelled workers expire
				requireNoKeys(t, connected, "q/")
			})
		})
	}
}
