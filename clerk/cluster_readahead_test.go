package clerk_test

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/memnet"
)

func TestGetPassesAGetOfAKeyInDoubt(t *testing.T) {
	onThreeShards(t, "", func(t *testing.T, s *turnStage) {
		defer s.leaveInDoubt()()
		for _, hasRead := range []bool{false, true} {
			tx := s.own.Begin()
			if hasRead {
				require.NoError(t, getOf(t.Context(), tx, s.b))
			}
			ctx, cancel := context.WithTimeout(t.Context(), 800*ms)
			staggered(func() {
				assert.ErrorContains(t, getOf(ctx, tx, s.a), strconv.Quote(s.a))
			}, func() {
				time.Sleep(200 * ms)
				assert.NoError(t, getOf(ctx, tx, s.c))
			})
			cancel()
			tx.Abort()
		}
	})
}

// A turn advances the snapshot and reads its key ahead. At one of the tried moments, that request is still on its way
// when another turn advances the snapshot again.
func TestLateReadAheadIsDiscarded(t *testing.T) {
	const distance = 20 * roundTrip
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		s := newReaderStage(t, c)
		network := c.Network().(*memnet.Network)
		network.Delay("distant", distance)
		options := clerk.Options{ConsistentReads: true, DialOptions: []grpc.DialOption{network.DialOption("distant")}}
		s.reader = clustertest.ClerkWith(t, c, options)
		omit.Of("clerk.RuleReadAheadBelongsToSnapshot").Apply(s.reader)
		near, far := onShard(s.other, 1, "near"), onShard(s.other, 2, "far")
		holds := true
		for delay := time.Duration(0); delay < 4*distance; delay += distance / 4 {
			s.update(func(tx *clerk.Txn, run int) {
				if run > 1 {
					return
				}
				s.number(tx.GetMulti, onShard(s.other, 1, "constant"))
				s.bump(near, far)
				var a, b int
				staggered(func() { a = s.number(tx.GetMultiForUpdate, far) }, func() {
					time.Sleep(delay)
					s.overtake(near, far)
					time.AfterFunc(10*distance, clustertest.Unreachable(t, c, 2))
					b = s.number(tx.GetMultiForUpdate, near)
				})
				holds = holds && a == b
			})
			time.Sleep(12 * distance)
		}
		require.Equal(t, !omit.Enabled, holds)
	})
}
