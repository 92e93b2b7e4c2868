package server

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/bubble"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// writeContinuously starts callers that put keys until stop is called.
func (c *trio) writeContinuously(callers int) (stop func()) {
	ctx, cancel := context.WithCancel(c.Context())
	var work sync.WaitGroup
	for i := range callers {
		work.Go(func() {
			for ctx.Err() == nil {
				assert.NoError(c, c.clerk.Put(c.Context(), fmt.Sprint("key", i), nil))
			}
		})
	}
	return func() {
		cancel()
		work.Wait()
	}
}

// The nearer backup completes every quorum, so the target never has all committed entries while the primary serves.
func TestTransferToADistantReplica(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, backend := range []string{config.BackendVR, config.BackendRaft} {
		for seed := range testutil.Size[uint64](2, 12) {
			random, group := rand.New(rand.NewPCG(seed, 0)), uint32(seed%2)
			delay, callers := time.Duration(40+random.IntN(60))*time.Millisecond, 1+random.IntN(3)
			name := fmt.Sprintf("%s/group=%d/delay=%v/callers=%d", backend, group, delay, callers)
			testutil.RunVirtual(t, name, func(t *testing.T) {
				c := startTrio(t, backend, 2*time.Millisecond)
				target := (c.primary(group)+random.Uint32N(2))%3 + 1
				c.network.Delay(c.nodes[target].Addr(), delay)
				defer c.writeContinuously(callers)()
				time.Sleep(2 * delay)
				_, err := operator.Transfer(t.Context(), c.groups[group], target, DialThrough(c.network, "")...)
				require.NoError(t, err)
				require.Equal(t, target, c.primary(group))
			})
		}
	}
}

// All primaries but the coordinator's are chosen, and on one node. The planner moves only that one, and thus itself.
func TestAChoiceOutlastsThePlannerAndTheFormerPrimary(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{Shards: 2}, func(f *fleet) {
		log := &syncText{}
		f.logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		s := newSite(f)
		s.form()
		s.converge()
		s.placePrimary(0, 1)
		for _, shard := range []uint32{1, 2} {
			s.placePrimary(shard, 3)
			group := operator.Group{ID: shard}
			for i := 1; i <= 3; i++ {
				replica := s.nodes[i].node.localOf(shard).config.Replica
				group.Members = append(group.Members, operator.Member{Replica: replica, Address: s.address(i)})
			}
			done, err := operator.Transfer(s.ctx, group, group.Members[0].Replica, s.dial()...)
			require.NoError(s, err)
			require.NoError(s, operator.ConfirmTransfer(s.ctx, group, done, s.dial()...))
		}
		require.NoError(s, s.stop(3))
		s.boot(3)
		time.Sleep(140 * time.Second)
		bubble.Settle()
		require.Equal(s, []int{1, 1}, []int{s.primaryOf(1), s.primaryOf(2)})
		require.Contains(s, []int{2, 3}, s.primaryOf(0))
		require.Equal(s, 1, strings.Count(log.String(), "the planner transfers a primary"), log.String())
	})
}
