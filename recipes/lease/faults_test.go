package lease_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/recipes/lease"
)

// succession checks that each term begins after the context of the previous one has ended, and has a larger token.
type succession struct {
	mu    sync.Mutex
	last  *lease.Term
	terms int
}

func (s *succession) begin(t *testing.T, term *lease.Term) {
	s.mu.Lock()
	defer s.mu.Unlock()
	assert.NoError(t, term.Context().Err(), "the term is over already")
	if s.last != nil {
		assert.Error(t, s.last.Context().Err(), "two holders")
		assert.Greater(t, term.Token(), s.last.Token())
	}
	s.last = term
	s.terms++
}

// TestRandomFaults: callers give up at random times, their networks stall for up to twice Lasts, and the coordinator changes its
// primary. Terms never overlap, and afterwards the lease is free without a wait.
func TestRandomFaults(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for seed := range testutil.Size[uint64](1, 15) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			clustertest.Run(t, cluster.Options{Shards: 1, Replicas: 1}, func(t *testing.T, c *cluster.Cluster) {
				const callers, ttl = 4, time.Second
				network := c.Network().(*memnet.Network)
				ctx, stop := context.WithCancel(within(t))
				defer stop()
				var terms succession
				var all sync.WaitGroup
				for caller := range uint64(callers) {
					connected := clustertest.ClerkWith(t, c, clerk.Options{DialOptions: []grpc.DialOption{network.DialOption(fmt.Sprint(caller))}})
					l, random := open(t, connected, "l", lease.Options{Lasts: ttl}), rand.New(rand.NewPCG(seed, caller))
					all.Go(func() {
						for ctx.Err() == nil {
							waiting, cancel := context.WithTimeout(ctx, time.Duration(random.Int64N(int64(ttl))))
							if term, err := l.Acquire(waiting); err == nil {
								terms.begin(t, term)
								time.Sleep(time.Duration(random.Int64N(int64(2 * ttl))))
								_ = term.Release(within(t)) // it may be lost
							}
							cancel()
						}
					})
				}
				random := rand.New(rand.NewPCG(seed, callers))
				for range 10 {
					stalled := fmt.Sprint(random.IntN(callers))
					network.Pause(stalled)
					_, err := c.Transfer(ctx, 0, 0)
					require.NoError(t, err)
					time.Sleep(time.Duration(random.Int64N(int64(2 * ttl))))
					network.Resume(stalled)
				}
				stop()
				all.Wait()
				require.Greater(t, terms.terms, 3)

				time.Sleep(ttl + ttl/10)
				term, err := open(t, clustertest.Clerk(t, c), "l", lease.Options{}).TryAcquire(within(t))
				require.NoError(t, err)
				terms.begin(t, term)
				require.NoError(t, term.Release(within(t)))
			})
		})
	}
}
