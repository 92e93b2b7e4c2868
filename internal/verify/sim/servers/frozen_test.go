package servers_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// freeze pauses a node's process for a time: it accepts and keeps connections, but never responds.
func (w *world) freeze(address string, duration time.Duration) {
	w.set(w.stalled, address, duration)
	w.mute(address, duration)
}

// The primary of the coordinator, of the shard, or of both is frozen, and successors were elected a while ago. Both a
// new client and an existing one write well within their ten-second timeout. If both are frozen, the shard must first
// find the coordinator.
func TestClientsFailOverFromFrozenPrimary(t *testing.T) {
	for _, frozen := range [][]uint32{{0}, {1}, {0, 1}} {
		if !testutil.Full() && len(frozen) == 1 {
			continue // both include each
		}
		t.Run(fmt.Sprintf("groups%v", frozen), func(t *testing.T) {
			forEachBackend(t, 1, 1, func(t *testing.T, w *world) {
				w.start()
				defer w.close()
				old := w.clerk(t, "old")
				for range 30 {
					_, err := put(t, old, 30*time.Second, "a")
					require.NoError(t, err)
				}
				for _, group := range frozen {
					w.freeze(w.primary(group).address, time.Minute)
				}
				time.Sleep(10 * time.Second)
				fresh := w.clerk(t, "fresh")
				for _, c := range []*clerk.Clerk{fresh, old} {
					took, err := put(t, c, 10*time.Second, "a")
					require.NoError(t, err)
					require.Less(t, took, time.Duration(2*len(frozen))*time.Second)
				}
				time.Sleep(time.Minute)
				require.NoError(t, old.Close())
				require.NoError(t, fresh.Close())
			})
		})
	}
}
