package runner

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/measure/ratio"
)

func TestCSVKeepsEstimates(t *testing.T) {
	want := Results{Parameters: []string{"system"}, Rows: []Row{
		{[]string{"a"}, []Figure{{Name: "rate", Interval: Summarize([]float64{7})}}},
		{[]string{"a : b"}, []Figure{RatioOf("rate", []float64{0.5, 1, 16})}},
	}}
	require.Equal(t, `system,figure,runs,median,low,high,geometric_mean,mean_low,mean_high,log_deviation
a,rate,1,7,7,7,,,,
a : b,ratio of rate,3,1,0.5,16,2,0.0210154,190.337,1.8339
`, want.CSV())
	got, err := ParseCSV(want.CSV())
	require.NoError(t, err)
	require.Equal(t, want.Text(), got.Text())
	require.Equal(t, "?2 [0.021, 190]", got.FindFigure("ratio of rate", "a : b").Text())
	require.InDelta(t, 2, got.FindFigure("ratio of rate", "a : b").Published().Median, 1e-9)

	_, err = ParseCSV(want.CSV() + "c,rate,3,1,1,1,1,,,\n")
	require.Error(t, err)
}

func TestCSVKeepsTheIntervalOfFewCalls(t *testing.T) {
	f := RatioOf("rate", []float64{0.8, 0.8, 0.8})
	f.Estimate = f.Estimate.WithResolution(0.5)
	got, err := ParseCSV(Results{Parameters: []string{"system"}, Rows: []Row{{[]string{"a"}, []Figure{f}}}}.CSV())
	require.NoError(t, err)
	require.Equal(t, ratio.Inconclusive, got.FindFigure("ratio of rate", "a").Verdict())
}

func TestRatiosWithoutAnEstimateHaveAVerdict(t *testing.T) {
	for record, want := range map[string]string{
		"6,1.2,1.1,1.3": ratio.Differs, "6,1,0.95,1.05": ratio.Equal, "6,1,0.8,1.05": ratio.Inconclusive,
		"5,1.2,1.1,1.3": ratio.Inconclusive,
	} {
		got, err := ParseCSV("figure,runs,median,low,high\nratio of rate," + record + "\n")
		require.NoError(t, err)
		require.Equal(t, want, got.FindFigure("ratio of rate").Verdict(), record)
	}
}

func TestCSVKeepsLowerBounds(t *testing.T) {
	longest := Figure{Name: "max", Interval: Summarize([]float64{7}), IsLowerBound: true}
	results := Results{Parameters: []string{"system"}, Rows: []Row{{[]string{"a"}, []Figure{longest}}}}
	require.Equal(t, "system,figure,runs,median,low,high\na,max,1,7,7,7\na,max is a lower bound,1,1,1,1\n",
		results.CSV())
	parsed, err := ParseCSV(results.CSV())
	require.NoError(t, err)
	require.Equal(t, [][][]string{{{"system", "max"}, {"a", "≥7"}}}, parsed.Tables())
}
