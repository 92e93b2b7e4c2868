package servers_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
)

// Many callers write a key of shard 1 together with a key of shard 2, which replicates slowly, so some writer is always
// undecided. GetLatest still finishes: it does not wait for writers that arrive after it.
func TestGetLatestDoesNotStarveOnBusyKey(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	withRaftInFull(t, 2, func(t *testing.T, w *world) {
		w.slow = map[uint32]time.Duration{2: 160 * time.Millisecond}
		if w.raft {
			w.slow[2] = 100 * time.Millisecond // a leader needs an answer to a heartbeat within its election timeout
		}
		w.start()
		defer w.close()
		writer, reader := w.clerk(t, "writer"), w.clerk(t, "reader")
		hot := keyOn(writer, 1, "hot")
		ctx, stop := context.WithCancel(t.Context())
		var writing sync.WaitGroup
		for i := range 32 {
			own := keyOn(writer, 2, fmt.Sprint("own", i))
			writing.Go(func() {
				for ctx.Err() == nil {
					time.Sleep(w.between(0, 100*time.Millisecond))
					_, _ = put(t, writer, time.Minute, hot, own)
				}
			})
		}
		time.Sleep(5 * time.Second)
		slowest, err := time.Duration(0), error(nil)
		for n := 0; n < 10 && err == nil; n++ {
			within, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			began := time.Now()
			_, err = reader.GetLatest(within, hot)
			cancel()
			slowest = max(slowest, time.Since(began))
		}
		stop()
		writing.Wait()
		require.NoError(t, writer.Close())
		require.NoError(t, reader.Close())
		require.NoError(t, err)
		require.Less(t, slowest, 400*time.Millisecond)
	})
}
