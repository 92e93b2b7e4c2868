package clerk_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// An event takes four round trips of 2 ms. Without leases, quorum rounds also confirm its timestamp and its page.
func TestEventFollowsItsCommitWithinAFewRoundTrips(t *testing.T) {
	limits := map[bool]time.Duration{true: 9 * time.Millisecond, false: 13 * time.Millisecond}
	for _, options := range backendsAndLeases(2) {
		t.Run(fmt.Sprintf("%s/leases=%t", options.Backend, options.Leases), func(t *testing.T) {
			clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
				k := clustertest.Clerk(t, c)
				stream := watchInBackground(t, k, clerk.Prefix("job/"))
				<-stream.started
				for range 5 {
					time.Sleep(50 * time.Millisecond)
					require.NoError(t, k.Put(t.Context(), "job/1", nil))
					stream.next(t, limits[options.Leases])
				}
			})
		})
	}
}

// The commit's own keys are in a watched range that others keep writing.
func TestSlowCommitDelaysOnlyWatchesOfItsKeys(t *testing.T) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		testutil.RunVirtual(t, backend, func(t *testing.T) {
			w := linkCase{bitsPerSecond: 1e6, bytes: 300_000, valueBytes: 10_000, shards: 3, backend: backend}.start(t)
			related := watchInBackground(t, w.near, clerk.Prefix("data/"))
			unrelated := watchInBackground(t, w.near, clerk.Key("config"))
			<-unrelated.started
			go func() {
				for range related.changes {
					continue
				}
			}()
			ctx, cancel := context.WithCancel(t.Context())
			var writer sync.WaitGroup
			defer writer.Wait()
			defer cancel()
			writer.Go(func() {
				for ctx.Err() == nil {
					assert.NoError(t, w.near.Put(t.Context(), "data/busy", nil))
					assert.NoError(t, w.near.Put(t.Context(), "config", nil))
					written := time.Now()
					<-unrelated.changes
					assert.Less(t, time.Since(written), 20*time.Millisecond)
					time.Sleep(100 * time.Millisecond)
				}
			})
			w.carry(t, "commit", 2, w.commit)
		})
	}
}
