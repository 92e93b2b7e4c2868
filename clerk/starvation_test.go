package clerk_test

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// T@100 writes keys that many Views read, and View@105 repeatedly arrives first. Both single-shard and two-shard
// writers need few attempts, because the shards assign their timestamps.
func TestWritersDoNotStarveUnderViews(t *testing.T) {
	clustertest.Run(t, cluster.Options{}, testWritersDoNotStarveUnderViews)
}

func testWritersDoNotStarveUnderViews(t *testing.T, c *cluster.Cluster) {
	var passedOver, viewed atomic.Int64
	network := c.Network().(*memnet.Network)
	network.Delay("writer", 5*time.Millisecond) // views with later timestamps overtake its commits
	slow := []grpc.DialOption{network.DialOption("writer")}
	writer := clustertest.ClerkWith(t, c, clerk.Options{DialOptions: slow, Hooks: clerk.Hooks{Committed: func(committed clerk.Committed) {
		passedOver.Add(int64(committed.Attempt.Number) - 1)
	}}})
	hot := []string{onShard(writer, 1, "hot/a"), onShard(writer, 2, "hot/b")}
	ctx, stop := context.WithCancel(t.Context())
	var viewers sync.WaitGroup
	t.Cleanup(func() {
		stop()
		viewers.Wait()
	})
	for range 3 {
		viewer := clustertest.Clerk(t, c)
		for range testutil.Size(4, 16) {
			viewers.Go(func() {
				for ctx.Err() == nil {
					err := viewer.View(ctx, func(s *clerk.Snapshot) error {
						_, err := s.GetMulti(ctx, hot...)
						return err
					})
					if err == nil {
						viewed.Add(1)
					}
				}
			})
		}
	}
	writes := 0
	for ; writes < 20; writes++ {
		oids, longCtx := hot[:1+writes%2], within(t)
		require.NoError(t, writer.Update(longCtx, func(tx *clerk.Txn) error {
			if _, err := tx.GetMulti(longCtx, oids...); err != nil {
				return err
			}
			for _, oid := range oids {
				if err := tx.Put(oid, []byte(strconv.Itoa(writes))); err != nil {
					return err
				}
			}
			return nil
		}), "write %d, %d attempts passed over", writes, passedOver.Load())
	}
	require.Greater(t, viewed.Load(), int64(writes), "enough views ran to cause conflicts")
	require.LessOrEqual(t, passedOver.Load(), int64(writes))
	t.Logf("%d writes beside %d views, passed over %d times", writes, viewed.Load(), passedOver.Load())
}
