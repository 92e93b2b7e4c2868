package reconcile

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/health/counters"
)

func TestExtraHistoryDoesNotDelaySpillableData(t *testing.T) {
	shard := counters.OfShard(map[string]uint64{
		"data_bytes": 1000, "extra_history_bytes": 100,
		"history_milliseconds": 3_720_000, "extra_history_milliseconds": 3_600_000,
	})
	var h primaryHistory
	start := time.Unix(1, 0)
	require.Zero(t, h.measureSpillable(&shard, start))
	require.EqualValues(t, 900, h.measureSpillable(&shard, start.Add(5*time.Minute+time.Second)))
}
