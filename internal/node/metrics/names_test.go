package metrics

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Apart from the aliases for released names, points in time end in _timestamp_seconds, and no two metrics are one OpenMetrics family.
func TestNamesFollowTheConventions(t *testing.T) {
	families := map[string]string{}
	for _, m := range slices.Concat(nodeMetrics(), replicaMetrics(), shardMetrics(), coordinatorMetrics()) {
		if strings.HasPrefix(m.help, "Older name of ") {
			continue
		}
		family := strings.TrimSuffix(m.name, "_total")
		require.Empty(t, families[family], m.name)
		families[family] = m.name
		if strings.Contains(m.help, "Unix time") || strings.Contains(m.help, "1970") {
			require.True(t, strings.HasSuffix(m.name, "_timestamp_seconds"), m.name)
		}
	}
}
