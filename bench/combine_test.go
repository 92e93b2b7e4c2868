package bench

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestMergeWithAnEarlierReleaseHasNoSample(t *testing.T) {
	const earlier = `{"result": {"options": {"staleness_ns": 0}, "commits": 2, "seconds": 1, "types": [{"name": "A"}],
		"time": {"operations": 2, "mean_ns": 1000000}}, "latencies": {"all": {"1000": 2}}}`
	footers := make([]historyFooter, 2)
	for i := range footers {
		require.NoError(t, json.Unmarshal([]byte(earlier), &footers[i]))
	}
	footers[0].Result.Sample = &Sample{Finished: 2}
	footers[0].Result.Starved = 0.5
	result := combine(footers)
	require.Equal(t, []*Sample{nil, nil, nil}, []*Sample{result.Sample, result.Types[0].Sample, result.Reads.Sample})
	require.Zero(t, result.Starved)
	require.Equal(t, time.Millisecond, result.Max)
	require.Equal(t, &Breakdown{Operations: 4, Mean: time.Millisecond}, result.Time)
}
