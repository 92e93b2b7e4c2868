package bench

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTypeThatStartedInTheWarmUpHasALatency(t *testing.T) {
	line, start := newTimeline(time.Minute), time.Now()
	line.begin(start.Add(time.Second))
	line.done(start, start, start.Add(2*time.Second), outcome{typeName: "rare"})
	stats := line.types.stats(1)[0]
	require.EqualValues(t, 1, stats.Commits)
	require.InEpsilon(t, 2*time.Second, stats.P50, 0.01)
}
