package election_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/recipes/election"
	"github.com/viewline/viewline/recipes/lease"
)

func TestMain(m *testing.M) { testutil.Main(m) }

// TestElection checks that candidates lead one at a time, also after a leader crashes, and that an observer sees each
// of them.
func TestElection(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1}, func(t *testing.T, c *cluster.Cluster) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		candidate := func(name string) (*election.Election, *clerk.Clerk) {
			connected := clustertest.Clerk(t, c)
			e, err := election.New(connected, "leader", lease.Options{Owner: name, Lasts: 500 * time.Millisecond})
			require.NoError(t, err)
			return e, connected
		}
		observer, _ := candidate("nobody")
		_, err := observer.Leader(ctx)
		require.ErrorIs(t, err, lease.ErrFree)
		leaders := make(chan string)
		go func() {
			defer close(leaders)
			for leader, err := range observer.Observe(ctx) {
				if err != nil {
					assert.ErrorIs(t, err, context.Canceled)
					return
				}
				leaders <- leader
			}
		}()
		require.Empty(t, <-leaders)

		first, _ := candidate("first")
		term, err := first.Campaign(ctx)
		require.NoError(t, err)
		require.Equal(t, "first", <-leaders)
		require.NoError(t, term.Release(ctx))
		require.Empty(t, <-leaders)

		second, dies := candidate("second")
		term, err = second.Campaign(ctx)
		require.NoError(t, err)
		require.Equal(t, "second", <-leaders)
		require.NoError(t, dies.Close())
		<-term.Context().Done()
		require.Empty(t, <-leaders)

		third, _ := candidate("third")
		term, err = third.Campaign(ctx)
		require.NoError(t, err)
		require.Equal(t, "third", <-leaders)
		leader, err := observer.Leader(ctx)
		require.NoError(t, err)
		require.Equal(t, "third", leader)
		require.NoError(t, term.Release(ctx))
		require.Empty(t, <-leaders)
		cancel()
		_, more := <-leaders
		require.False(t, more)
	})
}
