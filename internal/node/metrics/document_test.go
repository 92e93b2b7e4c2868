package metrics

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
)

// TestMetricsPageIsCurrent compares the tables of docs/reference/METRICS.md with table.go. With VIEWLINE_UPDATE_DOCS=1 it rewrites them.
func TestMetricsPageIsCurrent(t *testing.T) {
	const path, marker = "../../../docs/reference/METRICS.md", "<!-- The rest of this page is generated from internal/node/metrics/table.go. -->\n"
	page, err := os.ReadFile(path)
	require.NoError(t, err)
	introduction, got, found := strings.Cut(string(page), marker)
	require.True(t, found)
	requests, queueWaits := latencyMetrics()
	want := section("Nodes", append(nodeMetrics(), requests, queueWaits)) + section("All replicas", replicaMetrics()) +
		section("Shards", shardMetrics()) + section("Coordinator", coordinatorMetrics())
	if os.Getenv("VIEWLINE_UPDATE_DOCS") != "" {
		require.NoError(t, os.WriteFile(path, []byte(introduction+marker+want), 0o644))
		return
	}
	require.Equal(t, want, got, "run: VIEWLINE_UPDATE_DOCS=1 go test ./internal/node/metrics")
}

func section(title string, metrics []metric) string {
	slices.SortFunc(metrics, func(a, b metric) int { return strings.Compare(a.name, b.name) })
	text := "\n## " + title + "\n\n| Name | Type | Description |\n|---|---|---|\n"
	for _, m := range metrics {
		name, kind := m.name, "gauge"
		if m.label != "" {
			name += "{" + m.label + "}"
		}
		if m.histogram {
			kind = "histogram"
		} else if m.kind == prometheus.CounterValue {
			kind = "counter"
		}
		text += fmt.Sprintf("| `%s` | %s | %s |\n", name, kind, m.help)
	}
	return text
}
