package threads

import (
	"context"
	"math"
	"runtime"
	"runtime/metrics"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
)

// Threads double at once under load, and are removed one at a time when idle.
func TestThreadsFollowTheLoad(t *testing.T) {
	n := controller{cores: 6, threads: 1}
	observe := func(busy float64, times int) int {
		for range times {
			n.observe(busy, 0)
		}
		return n.threads
	}
	require.Equal(t, 1, observe(0.7, 1000))
	require.Equal(t, 2, observe(0.9, 1))
	require.Equal(t, 2, observe(1.5, 1000), "two are enough")
	require.Equal(t, 4, observe(1.9, 1))
	require.Equal(t, 6, observe(5, 2), "never more than cores")
	require.Equal(t, 6, observe(0.1, idleSamplesMin-1))
	require.Equal(t, 6, observe(4, 1), "busy again: the idle count restarts")
	require.Equal(t, 5, observe(0.1, idleSamplesMin))
	require.Equal(t, 1, observe(0.1, 4*idleSamplesMin))
	require.Equal(t, 1, observe(0, 1000))
}

func TestAdaptRestoresGOMAXPROCS(t *testing.T) {
	t.Setenv("GOMAXPROCS", "")
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		Adapt(ctx)
	}()
	var seen []int
	testutil.Within(t, func() bool {
		seen = append(seen, runtime.GOMAXPROCS(0))
		return slices.Contains(seen, 1)
	}, 10*time.Second, time.Millisecond)
	cancel()
	<-ended
	require.Equal(t, 4, runtime.GOMAXPROCS(0))
	t.Setenv("GOMAXPROCS", "3")
	Adapt(context.Background()) // returns at once, because the variable is set
}

func TestSchedulerLatencyAddsThreads(t *testing.T) {
	n := controller{cores: 4, threads: 1}
	n.observe(0.3, 2*waitMax)
	require.Equal(t, 2, n.threads)
	for range 10 * idleSamplesMin {
		n.observe(0.3, waitMax/2)
	}
	require.Equal(t, 2, n.threads, "goroutines still wait")
	for range idleSamplesMin {
		n.observe(0.3, 0)
	}
	require.Equal(t, 1, n.threads)
}

func TestThreadsFollowAResizedContainer(t *testing.T) {
	n := controller{cores: 1, threads: 1}
	n.setCores(8)
	for range 3 {
		n.observe(8, 0)
	}
	require.Equal(t, 8, n.threads)
	n.setCores(3)
	require.Equal(t, 3, n.threads)

	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(runtime.NumCPU() + 1))
	require.LessOrEqual(t, cores(), runtime.NumCPU(), "it asks the system, not the current setting")
}

func TestMeanWaitCoversOnlyTheLastInterval(t *testing.T) {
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
