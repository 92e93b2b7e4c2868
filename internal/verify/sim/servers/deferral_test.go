package servers_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
)

// Shards may defer a commit for 100 ms, but neither the next commit nor Close waits for that, whatever BackgroundMax is.
func TestNoCallerWaitsForADeferredCommit(t *testing.T) {
	withRaftInFull(t, 2, func(t *testing.T, w *world) {
		w.start()
		defer w.close()
		for _, limit := range []int{0, 1, 4} {
			c := w.clerk(t, fmt.Sprint("limit", limit), func(o *clerk.Options) { o.BackgroundMax = limit })
			keys := []string{keyOn(c, 1, "a"), keyOn(c, 2, "a")}
			_, err := put(t, c, time.Minute, keys...)
			require.NoError(t, err)
			time.Sleep(time.Second)
			_, err = put(t, c, time.Minute, keys...)
			require.NoError(t, err)
			prepared := func() uint64 { return statusOf(w.primary(1).shard)["prepared"] }
			time.Sleep(50 * time.Millisecond)
			require.Equal(t, limit != 1, prepared() == 1, "limit %d: a commit is deferred, unless it uses the only permit", limit)
			time.Sleep(time.Second)
			for range 4 {
				took, err := put(t, c, time.Minute, keys...)
				require.NoError(t, err)
				require.Less(t, took, 80*time.Millisecond)
			}
			began := time.Now()
			require.NoError(t, c.Close())
			require.Less(t, time.Since(began), 80*time.Millisecond)
			require.Zero(t, prepared())
		}
	})
}
