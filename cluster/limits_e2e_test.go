//go:build e2e

package cluster_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

// A group has at most seven replicas (TestOptionsRefused has eight), and then tolerates three failures but not four.
func TestLargestGroup(t *testing.T) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 7, Backend: backend}, func(t *testing.T, c *cluster.Cluster) {
				connected := clustertest.Clerk(t, c)
				putWithoutPrimary := func(timeout time.Duration) error {
					primary, err := c.Primary(t.Context(), 1)
					require.NoError(t, err)
					require.NoError(t, c.Kill(1, primary))
					ctx, cancel := context.WithTimeout(t.Context(), timeout)
					defer cancel()
					return connected.Put(ctx, "key", nil)
				}
				require.NoError(t, c.AwaitHealthy(t.Context()))
				for range 3 {
					require.NoError(t, putWithoutPrimary(time.Minute))
				}
				require.ErrorIs(t, putWithoutPrimary(5*time.Second), context.DeadlineExceeded)
			})
		})
	}
}
