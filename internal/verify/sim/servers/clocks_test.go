package servers_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/shardserver"
)

// The coordinator's primary has a clock that is eight hours ahead, and the next one a clock that is eight hours behind.
// Shards collect decisions by timestamp, and refuse transactions if they hold too many. Collection must continue, so
// that none is refused.
func TestCoordinatorClockSkewDoesNotStopCollection(t *testing.T) {
	testutil.SkipUnlessFull(t)
	withRaftInFull(t, 1, func(t *testing.T, w *world) {
		w.skews = []time.Duration{0, 8 * time.Hour, -8 * time.Hour}
		w.tune = func(o *shardserver.Options) {
			o.ThresholdLag, o.VersionHorizonLag, o.RecordHorizonLag, o.DecisionsMax = 6*time.Second, 10*time.Second, 20*time.Second, 150
		}
		w.start()
		defer w.close()
		c := w.clerk(t, "writer")
		defer func() { require.NoError(t, c.Close()) }()
		write := func(times int) {
			for i := range times {
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				require.NoError(t, c.Put(ctx, fmt.Sprint(i%7), []byte("value")))
				cancel()
				time.Sleep(250 * time.Millisecond)
			}
		}
		for _, leads := range []struct{ id, writes int }{{1, 20}, {2, 20}, {3, 600}} {
			if primary := w.primary(0); primary.id != uint32(leads.id) {
				require.NoError(t, primary.replica.TransferPrimary(t.Context(), replication.ReplicaID(leads.id)))
			}
			write(leads.writes)
		}
	})
}
