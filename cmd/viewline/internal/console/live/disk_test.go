package live

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/admin/operator"
)

func TestSummaryOfSpilledReplicas(t *testing.T) {
	var sum summarizer
	type counters = map[string]uint64
	survey := func(second int64, c counters) *Summary {
		return sum.summarize([]operator.Replica{{Group: 1, Replica: 1, Address: "a:1", Counters: c}}, time.Unix(second, 0))
	}
	require.Nil(t, survey(2, nil).Disk)
	require.Equal(t, &Disk{Bytes: 5}, survey(4, counters{"spilled": 1, "disk_bytes": 5, "row_cache_hits": 10}).Disk)
	s := survey(6, counters{
		"spilled": 1, "disk_bytes": 7, "row_cache_hits": 16, "row_cache_misses": 4, "writes_slowed": 2,
	})
	require.Equal(t, &Disk{Bytes: 7, CacheHits: 3, CacheMisses: 2, WritesSlowed: 1}, s.Disk)
	require.EqualValues(t, 7, s.Nodes[0].DiskBytes)
}
