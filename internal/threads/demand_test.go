package threads

import (
	"math"
	"runtime"
	"runtime/metrics"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAProcessOnABusyHostGetsMoreThreads(t *testing.T) {
	n := need{cores: 4, threads: 1}
	n.look(0.3, 2*waitMax)
	require.Equal(t, 2, n.threads)
	for range 10 * patience {
		n.look(0.3, waitMax/2)
	}
	require.Equal(t, 2, n.threads, "goroutines still wait")
	for range patience {
		n.look(0.3, 0)
	}
	require.Equal(t, 1, n.threads)
}

func TestThreadsFollowAResizedContainer(t *testing.T) {
	n := need{cores: 1, threads: 1}
	n.limit(8)
	for range 3 {
		n.look(8, 0)
	}
	require.Equal(t, 8, n.threads)
	n.limit(3)
	require.Equal(t, 3, n.threads)

	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(runtime.NumCPU() + 1))
	require.LessOrEqual(t, cores(), runtime.NumCPU(), "it asks the system, not the current setting")
}

func TestMeanWaitIsThatOfTheLastInterval(t *testing.T) {
	var q runQueue
	after := func(counts ...uint64) float64 {
		return float64(q.advance(&metrics.Float64Histogram{Counts: counts, Buckets: []float64{math.Inf(-1), 0.001, 0.008, math.Inf(1)}}))
	}
	require.InDelta(t, float64(4*time.Millisecond), after(50, 0, 50), 10)
	require.InDelta(t, float64(time.Millisecond), after(50, 100, 50), 10)
	require.Zero(t, after(50, 100, 50))
	require.InDelta(t, float64(time.Millisecond), after(50, 100, 51), 10, "a single sample")
	require.GreaterOrEqual(t, new(runQueue).meanWait(), time.Duration(0), "the runtime has the metric")
}
