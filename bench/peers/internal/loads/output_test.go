package loads

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/measure/runner"
)

func TestSummary(t *testing.T) {
	var pairs []pair
	for i := range 6 {
		pairs = append(pairs, pair{Viewline: run{PerSecond: float64(200 + i), P50: 1}, Peer: run{PerSecond: 100, P50: 2}})
	}
	r := &results{
		Began: time.Unix(0, 0), Cores: 2, System: isEtcd,
		Peer: "etcd 3.7.4", Viewline: "viewline 1", WarmUp: time.Second, Duration: 2 * time.Second,
		Rows: []*comparison{{Row: "put", What: "put", Callers: 256, Figures: figuresOf(pairs)[:2], Pairs: pairs}},
	}
	require.Equal(t, `- viewline 1, etcd 3.7.4; 2 cores, 1970-01-01 00:00 UTC
- Runs of 2s after a warm-up of 1s. `+runner.EstimatesNote+`

| row | load | callers | system | operations/s | p50 ms |
| --- | --- | --- | --- | --- | --- |
| put | put | 256 | viewline | 202 [200, 205] | 1 |
| put | put | 256 | etcd | 100 | 2 |

| row | load | callers | system | ratio of operations/s | ratio of p50 ms |
| --- | --- | --- | --- | --- | --- |
| put | put | 256 | viewline : etcd | 2.02 [2.01, 2.04] | 0.5 |
`, r.summary().Markdown())
}

func TestTextWarnsFirstAndCountsLosses(t *testing.T) {
	r := &results{System: isPostgres}
	for _, rate := range []float64{200, 300, 100, 50} {
		pairs := slices.Repeat([]pair{{Viewline: run{PerSecond: rate}, Peer: run{PerSecond: 100}}}, 6)
		r.Rows = append(r.Rows, &comparison{Row: "put", Callers: 1, Figures: figuresOf(pairs)[:1], Pairs: pairs})
	}
	r.Rows[0].Pairs[0].Peer.Interference.Stolen = 0.5
	var text strings.Builder
	require.NoError(t, r.writeText(&text, false))
	require.Regexp(t, "^Warning: the machine was busy during 1 of 48 runs", text.String())
	require.Regexp(t, `put +1 +50 +100 +0.5\n\n.* faster in 2, slower in 1, and equal within 10 % in 1.\n$`, text.String())
}

func resultsOf(rows int, rates ...float64) *results {
	var pairs []pair
	for _, rate := range rates {
		pairs = append(pairs, pair{InTurns: true, Viewline: run{PerSecond: rate}, Peer: run{PerSecond: 100}})
	}
	row := &comparison{Row: "put", Figures: figuresOf(pairs)[:1], Pairs: pairs}
	return &results{System: isEtcd, Cores: 2, Rows: slices.Repeat([]*comparison{row}, rows)}
}

func TestSentenceAllowsForTheNumberOfRows(t *testing.T) {
	rates := []float64{105, 110, 115, 125, 130, 140}
	require.Contains(t, resultsOf(1, rates...).overview(), "faster in 1,")
	require.Regexp(t, `faster in 0, .*\nInconclusive rows: 15; --pairs \d+ would`, resultsOf(15, rates...).overview())
}

func TestNotesNameTheTurnsAndTheWorkAtRest(t *testing.T) {
	r := resultsOf(1, 100, 100)
	require.Equal(t, []string{"The systems took short turns in these rows: put."}, r.summary().Notes[2:])
	r.Rows[0].Pairs[0].Peer.RestCores = 0.4
	require.Equal(t, "put: between its turns, etcd used 0.20 cores and viewline 0.00, which may favor etcd by up to 10 %.",
		r.summary().Notes[3])
}
