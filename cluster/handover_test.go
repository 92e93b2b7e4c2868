package cluster_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

// TestCoordinatorHandoversKeepTimeAndService: a key outlives them, and no read waits for the clock to reach the high-water mark.
func TestCoordinatorHandoversKeepTimeAndService(t *testing.T) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			clustertest.Run(t, cluster.Options{Shards: 1, Replicas: 1, Backend: backend}, func(t *testing.T, c *cluster.Cluster) {
				k, ctx, done := clustertest.Clerk(t, c), t.Context(), make(chan struct{})
				require.NoError(t, k.PutFor(ctx, "lease", []byte("a"), 5*time.Second))
				go func() {
					defer close(done)
					for range 4 {
						_, err := c.Transfer(ctx, 0, 0)
						assert.NoError(t, err)
					}
				}()
				for {
					began := time.Now()
					_, err := k.Get(ctx, "lease")
					assert.NotErrorIs(t, err, clerk.ErrNotFound)
					assert.Less(t, time.Since(began), 250*time.Millisecond)
					select {
					case <-done:
						return
					case <-time.After(20 * time.Millisecond):
					}
				}
			})
		})
	}
}
