package loads

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/measure/runner"
)

func constantPair(context.Context, benchload.Row, int) (pair, error) {
	return pair{Viewline: run{PerSecond: 300}, Peer: run{PerSecond: 100}}, nil
}

// failingAt returns a measureFunc that counts its calls, and fails in one.
func failingAt(call int, calls *int, failure error) measureFunc {
	return func(ctx context.Context, r benchload.Row, round int) (pair, error) {
		*calls++
		if *calls == call {
			return pair{}, failure
		}
		return constantPair(ctx, r, round)
	}
}

func TestRowsAreInterleaved(t *testing.T) {
	var rounds []int
	fake := func(ctx context.Context, r benchload.Row, round int) (pair, error) {
		rounds = append(rounds, round)
		return constantPair(ctx, r, round)
	}
	results, err := measurePairs(t.Context(), benchload.Rows(benchload.Peers)[:2], 6, 0, &storedRuns{}, fake)
	require.NoError(t, err)
	require.Equal(t, []int{1, 1, 2, 2, 3, 3, 4, 4, 5, 5, 6, 6}, rounds)
	for _, c := range results {
		require.Len(t, c.Pairs, 6)
		f := c.Figures[0]
		require.Equal(t, []float64{300, 100, 3, 3, 3}, []float64{f[0].Median, f[1].Median, f[2].Median, f[2].Low, f[2].High})
		require.InDelta(t, 3, f[2].Estimate.Mean, 1e-9)
	}
}

// An interrupted comparison reports its complete pairs, measures each pair once, and rejects another build.
func TestResume(t *testing.T) {
	path, program := filepath.Join(t.TempDir(), "runs.jsonl"), filepath.Join(t.TempDir(), "viewline")
	require.NoError(t, os.WriteFile(program, []byte("a build"), 0o600))
	interrupted, calls := errors.New("interrupted"), 0
	for _, want := range []error{interrupted, nil} {
		stored, err := openStored(path, program, &results{})
		require.NoError(t, err)
		measure := failingAt(2, &calls, interrupted)
		all, err := measurePairs(t.Context(), benchload.Rows(benchload.Peers)[:1], 3, 0, stored, measure)
		require.ErrorIs(t, err, want)
		require.Len(t, all[0].Pairs, calls-1)
		require.InDelta(t, 3, all[0].Figures[0][2].Median, 1e-9)
		require.NoError(t, stored.close())
	}
	require.Equal(t, 4, calls)
	require.NoError(t, os.WriteFile(program, []byte("another build"), 0o600))
	_, err := openStored(path, program, &results{})
	require.ErrorContains(t, err, "use another file")
}

func TestPairsOnABusyHostAreRepeated(t *testing.T) {
	stolen := [][2]float64{{0, 0.1}, {0, 0}, {0.1, 0}, {0.1, 0}}
	measure := func(ctx context.Context, r benchload.Row, round int) (pair, error) {
		p, err := constantPair(ctx, r, round)
		p.Viewline.Interference.Stolen, p.Peer.Interference.Stolen = stolen[0][0], stolen[0][1]
		stolen = stolen[1:]
		return p, err
	}
	rows, err := measurePairs(t.Context(), benchload.Rows(benchload.Peers)[:1], 2, 1, &storedRuns{}, measure)
	require.ErrorIs(t, err, runner.ErrInconclusive)
	require.Len(t, rows[0].Pairs, 1)
	require.Equal(t, runner.BusyWarning(nil, 1), (&results{Rows: rows}).warning())
}

func TestFigures(t *testing.T) {
	rate := func(r run) float64 { return r.PerSecond }
	var pairs []pair
	for _, p := range [][2]float64{{200, 100}, {90, 100}, {330, 300}, {480, 400}, {50, 100}, {450, 300}} {
		pairs = append(pairs, pair{Viewline: run{PerSecond: p[0]}, Peer: run{PerSecond: p[1]}})
	}
	// The ratios are 0.5, 0.9, 1.1, 1.2, 1.5 and 2. Six values give their minimum and maximum as the interval.
	f := figureOf("x", pairs, rate)
	require.InDelta(t, 265, f[0].Median, 1e-9)
	require.InDelta(t, 200, f[1].Median, 1e-9)
	require.InDelta(t, 1.15, f[2].Median, 1e-9, "the median of the ratios, not the ratio of the medians")
	require.InDeltaSlice(t, []float64{0.5, 2}, []float64{f[2].Low, f[2].High}, 1e-9)

	require.True(t, f[2].Confident())
	require.False(t, figureOf("x", pairs[:5], rate)[2].Confident(), "five pairs give no interval of 95 %")

	// With nine pairs, the extremes are outside.
	for _, ratio := range []float64{1.3, 1.4, 9} {
		pairs = append(pairs, pair{Viewline: run{PerSecond: ratio}, Peer: run{PerSecond: 1}})
	}
	f = figureOf("x", pairs, rate)
	require.InDelta(t, 1.3, f[2].Median, 1e-9)
	require.InDeltaSlice(t, []float64{0.9, 2}, []float64{f[2].Low, f[2].High}, 1e-9)
}
