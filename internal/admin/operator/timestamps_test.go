package operator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func TestTimestampsAhead(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	for name, c := range map[string]struct {
		mark, want time.Duration
		clocks     []time.Duration
	}{
		"headroom":          {mark: 3 * time.Second, clocks: []time.Duration{0}},
		"corrected clocks":  {mark: time.Hour, clocks: []time.Duration{0, 0, time.Hour}, want: time.Hour},
		"slow local clock":  {mark: time.Hour, clocks: []time.Duration{time.Hour}},
		"slow primary only": {clocks: []time.Duration{-time.Hour, 0, 0}},
	} {
		var replicas []Replica
		for _, ahead := range c.clocks {
			replicas = append(replicas, Replica{clock: clockOffset{known: true, ahead: ahead, responded: now}})
		}
		replicas[0].Serving = true
		replicas[0].Counters = map[string]uint64{"mark": uint64(txn.TimestampAt(uint64(now.Add(c.mark).UnixMilli())))}
		require.Equal(t, c.want, TimestampsAhead(replicas), name)
	}
}
