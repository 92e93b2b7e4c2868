package benchcmd

import (
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/ratio"
)

func parseStopping(arguments ...string) (*sweepFlags, error) {
	f := &sweepFlags{}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.IntVar(&f.repeats, "repeats", 6, "")
	f.addStopping(flags)
	if err := flags.Parse(arguments); err != nil {
		return nil, err
	}
	return f, f.applyStopping(flags.Changed)
}

func TestStoppingFlags(t *testing.T) {
	for _, text := range []string{"5%", "5 %"} {
		f, err := parseStopping("--precision", text)
		require.NoError(t, err)
		assert.Equal(t, "5%", f.precision.String())
		assert.Equal(t, openEndedRepeats, f.repeats)
	}
	for _, text := range []string{"5", "0.5", "0%", "-1%", "100%", "NaN%", "", "tight"} {
		_, err := parseStopping("--precision", text)
		assert.ErrorContains(t, err, "such as 5%", text)
	}
	_, err := parseStopping("--budget", "0s")
	require.ErrorContains(t, err, "must be positive")
	f, err := parseStopping("--budget", "1m", "--repeats", "6")
	require.NoError(t, err)
	assert.Equal(t, 6, f.repeats)
}

func TestPrecisionTestsTheWidthOfEveryInterval(t *testing.T) {
	f, err := parseStopping("--precision", "5%", "--repeats", "8")
	require.NoError(t, err)
	var options sweep.Options
	f.limit(&options)
	for name, test := range map[string]struct {
		rounds       int
		dependencies []float64
		note         string
	}{
		"tight, without a difference": {6, []float64{99, 101}, ""},
		"a clear but wide difference": {6, []float64{300, 400}, "the widest interval is ±18.0%; raise --budget"},
		"the last round":              {8, []float64{300, 400}, "raise --repeats"},
		"no interval":                 {2, []float64{100}, "an interval needs 3 rounds"},
	} {
		plan, runs := modeRuns(test.rounds, []float64{100}, []float64{100}, test.dependencies)
		for _, axes := range [][]sweep.Axis{plan.Axes, nil} { // without ratios, the throughputs count
			f.intervals = func(runs []sweep.Run) []ratio.Estimate { return throughputEstimates(axes, runs) }
			note := f.stoppingNote(test.rounds, runs)
			assert.Equal(t, test.note == "", options.IsPrecise(runs), name)
			assert.Equal(t, test.note == "", note == "", name)
			assert.Contains(t, note, test.note, name)
		}
	}
}

func TestPrecisionThatNoRoundCanReach(t *testing.T) {
	f, err := parseStopping("--precision", "5%")
	require.NoError(t, err)
	var options sweep.Options
	f.limit(&options)
	f.intervals = func([]sweep.Run) []ratio.Estimate {
		return []ratio.Estimate{ratio.Of([]float64{2, 2, 2}).WithResolution(0.2)}
	}
	assert.True(t, options.IsPrecise(nil))
	assert.Contains(t, f.stoppingNote(6, nil), "±20.0%; raise --duration")

	_, runs := modeRuns(6, []float64{0}, nil, nil)
	f.intervals = func(runs []sweep.Run) []ratio.Estimate { return throughputEstimates(nil, runs) }
	assert.True(t, options.IsPrecise(runs), "a goodput that is always 0")
}
