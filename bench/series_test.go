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

// Nothing starts during 1,000 s, at a million operations a second.
func TestLongBacklogTakesFewSteps(t *testing.T) {
	line, start := newTimeline(time.Hour), time.Now()
	line.begin(start)
	line.end(start.Add(1000 * time.Second))
	line.recordBacklog(newPace(1e6, start), false)
	require.EqualValues(t, 1e9, line.latency.sample().Unfinished)
	require.InEpsilon(t, 1000*time.Second, line.latency.quantile(1), 0.01)
	require.InEpsilon(t, 500*time.Second, line.latency.quantile(0.5), 0.01)
}
