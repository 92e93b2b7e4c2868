package servers_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
)

// dial calls clerk.Dial and measures how long it takes.
func (w *world) dial(t *testing.T, limit, refused time.Duration, coordinators ...string) (*clerk.Clerk, time.Duration, error) {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	began := time.Now()
	c, err := clerk.Dial(ctx, clerk.Options{
		Coordinators: coordinators, Insecure: true, DialOptions: []grpc.DialOption{w.dialer("client")}, RefusedTimeout: refused,
	})
	return c, time.Since(began), err
}

// Dial fails at once if all addresses belong to shards. If all refuse connections, it retries until its deadline,
// because the cluster may be starting, and then names them all.
func TestDialErrorNamesTheCause(t *testing.T) {
	withRaftInFull(t, 1, func(t *testing.T, w *world) {
		shard := []string{address(1, 1), address(1, 2)}
		for _, refused := range []time.Duration{0, 2 * time.Second} {
			_, took, err := w.dial(t, 10*time.Second, refused, w.coordinators()...)
			require.ErrorIs(t, err, clerk.ErrUnavailable)
			for _, a := range w.coordinators() {
				require.ErrorContains(t, err, a+": connect: connection refused")
			}
			if refused == 0 {
				require.ErrorIs(t, err, context.DeadlineExceeded)
				refused = 10 * time.Second
			}
			require.InDelta(t, refused, took, float64(time.Second))
		}

		time.AfterFunc(6*time.Second, w.startNodes)
		defer w.close()
		c, _, err := w.dial(t, 10*time.Second, 0, w.coordinators()...)
		require.NoError(t, err, "a cluster that is started meanwhile")
		require.NoError(t, c.Close())

		_, took, err := w.dial(t, 10*time.Second, 0, shard...)
		require.ErrorIs(t, err, clerk.ErrUnavailable)
		require.ErrorIs(t, err, clerk.ErrNoCoordinator)
		require.ErrorContains(t, err, shard[1]+" is ")
		require.Less(t, took, time.Second)

		c, took, err = w.dial(t, 10*time.Second, 0, append(shard, address(0, 1))...)
		require.NoError(t, err, "one address is right")
		require.Less(t, took, time.Second)
		require.NoError(t, c.Close())
	})
}

// If the only node that can serve is at its client limit, a new client soon gets a definite error that names the node.
// Connected clients continue.
func TestNodeAtClientLimitRefusesNewClients(t *testing.T) {
	withRaftInFull(t, 1, func(t *testing.T, w *world) {
		w.start()
		defer w.close()
		early, late := w.clerk(t, "early"), w.clerk(t, "late")
		_, err := put(t, early, 30*time.Second, "a")
		require.NoError(t, err)
		full := w.primary(1)
		full.server.SetMemory(1) // enough for one client
		took, err := put(t, late, 30*time.Second, "a")
		require.ErrorIs(t, err, clerk.ErrAborted)
		require.ErrorIs(t, err, clerk.ErrOverloaded)
		require.ErrorContains(t, err, full.address)
		require.Less(t, took, time.Second)
		began := time.Now()
		_, err = late.Get(t.Context(), "a")
		require.ErrorIs(t, err, clerk.ErrUnavailable)
		require.ErrorIs(t, err, clerk.ErrOverloaded)
		require.Less(t, time.Since(began), time.Second)
		_, err = put(t, early, 30*time.Second, "a")
		require.NoError(t, err)

		full.server.SetMemory(0)
		time.Sleep(time.Second)
		_, err = put(t, late, 30*time.Second, "a")
		require.NoError(t, err)
		require.NoError(t, early.Close())
		require.NoError(t, late.Close())
	})
}
