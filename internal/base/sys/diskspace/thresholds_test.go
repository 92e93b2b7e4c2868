package diskspace

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestThresholds(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	for name, c := range map[string]struct {
		total   uint64
		claims  Claims
		spilled bool
		want    Thresholds
	}{
		"an empty shard":        {100 * gib, Claims{}, false, Thresholds{68 * mib, 48 * mib}},
		"a small disk":          {128 * mib, Claims{CheckpointBytes: 48 * mib}, false, Thresholds{71 * mib, 60 * mib}},
		"beside a large store":  {100 * gib, Claims{TableBytes: 50 * gib}, false, Thresholds{1220 * mib, 1072 * mib}},
		"a spilled shard":       {100 * gib, Claims{TableBytes: 50 * gib}, true, Thresholds{10 * gib, 7680 * mib}},
		"beside large memories": {100 * gib, Claims{CheckpointBytes: 16 * gib}, true, Thresholds{18500 * mib, 16432 * mib}},
	} {
		require.Equal(t, c.want, ThresholdsOf(c.total, c.claims, c.spilled), name)
	}
}
