package clerk_test

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

func TestErrorHintsAtAConflictWithTheSameClerk(t *testing.T) {
	options := cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1}
	clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
		own := clustertest.Clerk(t, c)
		for key, writer := range map[string]*clerk.Clerk{"own": own, "other": clustertest.Clerk(t, c)} {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			runs := 0
			err := own.Update(ctx, func(tx *clerk.Txn) error {
				runs++
				_, _ = tx.Get(ctx, key)
				time.Sleep(time.Millisecond)
				return writer.Put(ctx, key, []byte(strconv.Itoa(runs)))
			})
			cancel()
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.Equal(t, writer == own, strings.Contains(err.Error(), "use its Txn instead"), "%v", err)
		}
	})
}
