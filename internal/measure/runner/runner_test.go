package runner

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func orderOf(steps []Step[Name]) (order string) {
	for _, step := range steps {
		order += string(step.Setting)
	}
	return order
}

func TestScheduleBalancesTheOrder(t *testing.T) {
	groups := [][]Name{{"a", "b"}, {"x", "y"}}
	require.Equal(t, "abxy"+"yxba"+"abxy", orderOf(Schedule(groups, 3, nil)))
	orders, aFirst := map[string]bool{}, 0
	for round := range slices.Chunk(Schedule(groups, 20, rand.New(rand.NewPCG(1, 2))), 4) {
		order := orderOf(round)
		require.Regexp(t, `^((ab|ba)(xy|yx)|(xy|yx)(ab|ba))$`, order)
		orders[order] = true
		aFirst += strings.Count(order, "ab")
	}
	require.Equal(t, 10, aFirst)
	require.Greater(t, len(orders), 2)
}

func TestVoidRunsAreRetriedOrSkipped(t *testing.T) {
	errVoid := errors.New("void")
	for _, c := range []struct {
		retry         bool
		void          int // attempts, from the second on
		tried, result string
		err           error
	}{
		{true, 2, "abbbcd", "abcde", nil},
		{true, 3, "abbb", "ae", errVoid},
		{false, 2, "abcd", "ade", errVoid},
		{false, 3, "abcd", "ae", errVoid},
	} {
		tried, stored := "", "e"
		results, err := Run(t.Context(), Job[Name, string]{
			Steps: Schedule([][]Name{{"a", "b", "c", "d", "e"}}, 1, nil), Void: errVoid, VoidMax: 3, RetryVoid: c.retry,
			Stored: func(s Step[Name]) (*string, error) { return map[Name]*string{"e": &stored}[s.Setting], nil },
			Run: func(_ context.Context, s Step[Name], _ int) (string, error) {
				if tried += string(s.Setting); len(tried) > 1 && len(tried) <= 1+c.void {
					return "", errVoid
				}
				return string(s.Setting), nil
			},
		})
		require.ErrorIs(t, err, c.err, c)
		require.Equal(t, c.tried, tried)
		require.Equal(t, c.result, strings.Join(results, ""))
	}
}

func TestFailedAppendLeavesTheFileUnchanged(t *testing.T) {
	path := filepath.Join(t.TempDir(), "results")
	file, err := Open(path, nil)
	require.NoError(t, err)
	require.NoError(t, file.Append(struct{}{}))
	require.NoError(t, file.Close())
	require.ErrorIs(t, file.Append(struct{}{}), ErrNotStored)
	require.EqualValues(t, 3, file.size)
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "{}\n", string(text))
}

func TestLinesAreBounded(t *testing.T) {
	_, err := ReadLines(strings.NewReader("{}\n"+strings.Repeat("x", lineMax+1)), func([]byte) error { return nil })
	require.EqualError(t, err, "line 2: longer than 16777216 bytes")
}

func TestSummarize(t *testing.T) {
	for _, c := range []struct {
		values            []float64
		median, low, high float64
		confidence        float64
	}{
		{nil, 0, 0, 0, 0},
		{[]float64{7}, 7, 7, 7, 0},
		{[]float64{3, 1}, 2, 1, 3, 0.5},
		{[]float64{5, 1, 3, 4, 2}, 3, 1, 5, 0.9375},
		{[]float64{6, 5, 4, 3, 2, 1}, 3.5, 1, 6, 0.96875},
		{[]float64{1, 2, 3, 4, 5, 6, 7, 8, 9}, 5, 2, 8, 0.9609375},
		{[]float64{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20}, 10.5, 6, 15, 0.9586},
	} {
		s := Summarize(c.values)
		require.Equal(t, len(c.values), s.Runs)
		require.InDeltaSlice(t, []float64{c.median, c.low, c.high}, []float64{s.Median, s.Low, s.High}, 1e-9, c.values)
		require.InDelta(t, c.confidence, s.Confidence, 1e-4, c.values)
	}
}

func TestGridStep(t *testing.T) {
	for top, step := range map[float64]float64{0: 1, 4: 1, 9: 2, 24: 5, 49: 10, 102_000: 50_000, 80_000: 20_000} {
		require.InDelta(t, step, gridStep(top), 1e-9*step, top)
	}
}

func TestParseCSV(t *testing.T) {
	rate := Interval{Runs: 6, Median: 2e6, Low: 1.5, High: 3e6}
	want := Results{Notes: []string{"a note"}, Parameters: []string{"system"}, Rows: []Row{
		{[]string{"a, b"}, []Figure{{Name: "p99", Interval: Interval{Runs: 1}}, {Name: "rate", Interval: rate}}},
		{[]string{"c"}, []Figure{{Name: "p99", Interval: rate}}},
	}}
	got, err := ParseCSV(want.CSV())
	require.NoError(t, err)
	require.Equal(t, want, got)
	require.Equal(t, rate, got.FindFigure("rate", "a, b").Published())
	require.Zero(t, got.FindFigure("rate", "c").Published())
	for _, text := range []string{"", "a,b\n", "figure\nrate\n", want.CSV() + "c,rate,1,x,1,1\n", want.CSV() + "c\n"} {
		_, err := ParseCSV(text)
		require.Error(t, err, text)
	}
}

func TestASystemKeepsItsColour(t *testing.T) {
	color := func(label string) string { return colorOf(PlotRow{Label: label}) }
	require.Equal(t, color("VR"), color("vr/wal"))
	require.Equal(t, color("hashicorp/raft"), color("raft/wal"))
	require.NotEqual(t, color("VR"), color("Raft"))
	require.Equal(t, "#000000", colorOf(PlotRow{Label: "VR", Color: "#000000"}))
}
