package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench/peers/internal/features"
	"github.com/viewline/viewline/bench/peers/internal/side"
	"github.com/viewline/viewline/internal/measure/runner"
)

func TestAllFeaturesArePublished(t *testing.T) {
	results := runner.Results{
		Parameters: []string{"row", "load", "callers", "system"},
		Notes:      []string{"postgres (PostgreSQL) 18.1, etcd Version: 3.7.5, Badger Version: 4.9.6"},
	}
	for _, r := range features.Rows() {
		add := func(system string, figures ...runner.Figure) {
			results.Rows = append(results.Rows, runner.Row{Setting: []string{r.Name, "", "1", system}, Figures: figures})
		}
		add(side.Viewline, single(side.Millis, 1200), single(side.ClientsP99, 9))
		add(r.Peer(), single(side.Millis, 48))
		add(runner.Versus(side.Viewline, r.Peer()),
			runner.RatioOf(side.Millis, []float64{24, 25, 26}), runner.RatioOf(side.ClientsP99, []float64{2, 2, 2}))
	}
	require.Len(t, featureRows(), len(features.Rows()))
	copied := filepath.Join(t.TempDir(), "copy")
	require.NoError(t, copyDocs(root, copied))
	file := buildNote + "fedcba9.\n" + releaseNote + "9.0.0.\n" + results.CSV()
	require.NoError(t, publish(copied, map[string]string{featuresName: file}))
	page, err := os.ReadFile(filepath.Join(copied, "docs/measure/BENCHMARKS.md"))
	require.NoError(t, err)
	require.Contains(t, string(page), "| `restore` | 1,200 | PostgreSQL | 0.040 [0.036, 0.044] |")
	require.Contains(t, string(page), "| clients' p99 during that backup | 9 | without it | 0.50 |")
	require.Contains(t, string(page), "release 9.0.0.\nThe peers are PostgreSQL 18.1, etcd 3.7.5 and Badger 4.9.6.")
}
