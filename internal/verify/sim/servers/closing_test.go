package servers_test

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
)

// No replica of shard 2 runs, so many commits cannot be sent. When the clerk is closed, each fails with a definite
// error.
func TestCloseWithCommitsThatWereNeverSent(t *testing.T) {
	withRaftInFull(t, 2, func(t *testing.T, w *world) {
		w.start()
		defer w.close()
		c := w.clerk(t, "closed", func(o *clerk.Options) { o.DrainTimeout = 100 * time.Millisecond })
		two := keyOn(c, 2, "two")
		_, err := put(t, c, 30*time.Second, two)
		require.NoError(t, err)
		for r := uint32(1); r <= 3; r++ {
			w.nodes[address(2, r)].stop()
		}
		time.Sleep(time.Second) // until the clerk knows that its connections are broken
		var callers sync.WaitGroup
		ended := make(chan error, 1000)
		for range cap(ended) {
			callers.Go(func() {
				_, err := put(t, c, time.Minute, two)
				ended <- err
			})
		}
		time.Sleep(100 * time.Millisecond)
		require.NoError(t, c.Close())
		callers.Wait()
		close(ended)
		for err := range ended {
			require.ErrorIs(t, err, clerk.ErrAborted)
			require.ErrorIs(t, err, clerk.ErrClosed)
		}
	})
}
