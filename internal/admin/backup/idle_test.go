package backup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// The backup's own reads during the outage outnumber the requests that the replica forgets, so the total does not fall.
func TestIdleDetectorSeesAClientAfterARestart(t *testing.T) {
	const forgotten = 20
	options := cluster.Options{Shards: 1, Replicas: 3, Coordinators: 1}
	forEachBackend(t, options, func(t *testing.T, source *cluster.Cluster) {
		ctx, own, other := t.Context(), clustertest.Clerk(t, source), clustertest.Clerk(t, source)
		readAsOther := func() {
			_, err := other.GetMulti(ctx, "key")
			require.NoError(t, err)
		}
		for range forgotten {
			readAsOther()
		}
		detector := operator.NewIdleDetector(ctx, route.Of(own), source.DialOptions()...)
		defer detector.Close()
		require.True(t, detector.IsIdle(ctx))

		primary, err := source.Primary(ctx, 1)
		require.NoError(t, err)
		require.NoError(t, source.Kill(1, primary))
		time.Sleep(5 * time.Second)
		require.False(t, detector.IsIdle(ctx))
		for range 2 * forgotten {
			require.NoError(t, own.ViewAgo(ctx, age, func(s *clerk.Snapshot) error {
				_, err := s.GetMulti(ctx, "key")
				return err
			}))
		}
		require.NoError(t, source.Restart(1, primary))
		testutil.Eventually(t, "the cluster is idle", func() bool { return detector.IsIdle(ctx) })

		readAsOther()
		require.False(t, detector.IsIdle(ctx))
	})
}
