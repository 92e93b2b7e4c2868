package bench_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/internal/admin/operator"
)

// A process's counters count once, although each of its replicas reports them.
func TestMeterOf(t *testing.T) {
	replica := func(group uint32, address string, fsyncs, sent uint64, cpu float64) operator.Replica {
		return operator.Replica{
			Group: group, Replica: 1, Address: address,
			Counters:     map[string]uint64{"fsyncs": fsyncs, "reads.lease": 2 * fsyncs, "reads.round": 3 * fsyncs},
			NodeCounters: map[string]uint64{"peers_frames_sent": sent, "request_frames": 1, "response_frames": 1}, CPUSeconds: cpu,
		}
	}
	cost, err := bench.MeterOf([]operator.Replica{replica(0, "a:1", 1, 10, 3), replica(1, "a:1", 2, 10, 3), replica(2, "b:1", 4, 20, 5)})
	require.NoError(t, err)
	require.Equal(t, bench.Cost{Fsyncs: 7, Frames: 34, CPUSeconds: 8, LeaseReads: 14, RoundReads: 21}, cost)
	_, err = bench.MeterOf([]operator.Replica{replica(0, "a:1", 1, 10, 3), {Group: 1, Address: "a:1", Error: "no such replica"}})
	require.ErrorIs(t, err, bench.ErrUnmeasured)
}
