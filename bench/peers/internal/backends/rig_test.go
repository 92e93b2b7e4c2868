//go:build e2e

package backends

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAVoidGroupHidesNoFailure(t *testing.T) {
	outcome := func(i int) error { return []error{nil, ErrVoid, ErrDiffers}[i] }
	require.NoError(t, inParallel(1, outcome))
	require.ErrorIs(t, inParallel(2, outcome), ErrVoid)
	require.Equal(t, ErrDiffers, inParallel(3, outcome))
}

func TestEveryBackendIsMeasured(t *testing.T) {
	for _, b := range registry() {
		t.Run(b.name, func(t *testing.T) {
			requireCleanUp(t)
			policy, err := probe(t.Context(), testRig().groupOf(b.name))
			require.NoError(t, err)
			require.GreaterOrEqual(t, policy.Operations, probeOperations)

			figures, err := testRig().Throughput(t.Context(), b.name, Load{Proposers: 4, Duration: time.Second / 10})
			require.NoError(t, err)
			require.Positive(t, figures["ops/s"])
			require.Positive(t, figures["fsyncs/op"])
			require.GreaterOrEqual(t, figures["max ms"], figures["p50 ms"])

			kills, err := testRig().Failover(t.Context(), b.name, Failure{Replicas: 3}, 1)
			require.NoError(t, err)
			require.Positive(t, kills[0][FailoverTime])
		})
	}
}

func TestABackendThatDoesNotSyncIsRefused(t *testing.T) {
	requireCleanUp(t)
	_, err := testRig().Probe(t.Context(), "careless")
	require.ErrorIs(t, err, ErrPolicy)
	require.ErrorContains(t, err, "careless acknowledges with fewer than 2 synced copies")
}

func TestAnInterruptedRunLeavesNothing(t *testing.T) {
	requireCleanUp(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := testRig().Throughput(ctx, "vr/wal", Load{Proposers: 4, Duration: time.Hour})
	require.ErrorIs(t, err, context.DeadlineExceeded)
}

func TestThroughputOfALap(t *testing.T) {
	const ms = time.Millisecond
	before := []Meter{{CPUSeconds: 1, Fsyncs: 10, Frames: 5, Bytes: 100}, {CPUSeconds: 2}}
	after := []Meter{
		{CPUSeconds: 1.5, Fsyncs: 40, Frames: 25, Bytes: 900},
		{CPUSeconds: 2.5, Fsyncs: 10, Frames: 40, Flushes: 10, Bytes: 200},
	}
	laps := []Lap{{Acknowledged: 20, Seconds: 2, P50: ms, P99: 2 * ms, P999: 3 * ms, Max: 4 * ms}, {Seconds: 2}}
	figures, err := throughputOf(before, after, laps)
	require.NoError(t, err)
	require.Equal(t, Figures{
		"ops/s": 10, "p50 ms": 1, "p99 ms": 2, "p99.9 ms": 3, "max ms": 4, "CPU s": 1, "CPU us/op": 50_000,
		"fsyncs/op": 2, "messages/op": 3, "flushes/op": 0.5, "bytes/op": 50,
	}, figures)

	_, err = throughputOf(before, before, laps)
	require.ErrorIs(t, err, ErrVoid, "the counters did not advance")
	for name, laps := range map[string][]Lap{"nothing": {{}, {}}, "two primaries": {laps[0], laps[0]}} {
		_, err := throughputOf(before, after, laps)
		require.ErrorIs(t, err, ErrVoid, name)
	}
}
