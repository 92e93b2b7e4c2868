package server

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/server/config"
	"github.com/viewline/viewline/internal/testutil"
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
