package operator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWarningsOfAShardThatCanSpill(t *testing.T) {
	type counters = map[string]uint64
	for name, c := range map[string]struct {
		counters counters
		want     string
	}{
		"about to spill":     {counters{"data_bytes": 99e6}, ""},
		"unable to spill":    {counters{"data_bytes": 99e6, "disk_full": 1}, "The disk is nearly full at a:1;"},
		"far from the limit": {counters{"data_bytes": 1e6, "disk_full": 1}, ""},
		"spilled":            {counters{"spilled": 1, "disk_full": 1}, "The disk is nearly full at a:1;"},
		"no spare space":     {counters{"disk_spare_bytes": 0}, "a new shard needs 3 nodes with room."},
		"slowed long ago":    {counters{"writes_slowed": 5}, ""},
		"slowed": {
			counters{"writes_slowed_last_minute": 1, "spilled": 1}, "to disk: shard 1 (limit 100 MB).",
		},
		"slowed by the log": {
			counters{"writes_slowed_last_minute": 1},
			"shard 1 (full log). If this persists, give the machine or container more memory, or use faster disks.",
		},
	} {
		c.counters["can_spill"], c.counters["memory_max_bytes"] = 1, 100e6
		warnings := Warnings([]Replica{{Group: 1, Address: "a:1", Counters: c.counters}}, Assessment{}, time.Time{})
		if c.want == "" {
			require.Empty(t, warnings, name)
			continue
		}
		require.Len(t, warnings, 1, name)
		require.Contains(t, warnings[0], c.want, name)
	}
}
