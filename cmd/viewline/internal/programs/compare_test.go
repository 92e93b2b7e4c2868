package programs

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestMain(m *testing.M) { testutil.Main(m) }

func resultOf(direct, wrapped, halfLoad float64) record {
	return record{direct: direct, wrapped: wrapped, halfLoad: halfLoad}
}

func TestRecordsAreReadAsWritten(t *testing.T) {
	directory := filepath.Join(t.TempDir(), "new")
	none, err := readRecords(directory)
	require.NoError(t, err)
	assert.Empty(t, none)

	written := records{
		7:     {calibration{316238073 * time.Nanosecond, 20.242}, 0.705, 0.694, 1},
		88041: {calibration{750 * time.Microsecond, 0.512}, 1.25, 0.015, 0.993},
	}
	require.NoError(t, written.write(directory))
	read, err := readRecords(directory)
	require.NoError(t, err)
	assert.Equal(t, written, read)

	for _, line := range []string{"7 1ms 20 0.7 0.7\n", "7 1ms 20 0.7 0.7 1 1\n", "7 1 20 0.7 0.7 1\n"} {
		require.NoError(t, os.WriteFile(filepath.Join(directory, recordsFile), []byte(line), 0o600))
		_, err = readRecords(directory)
		assert.ErrorContains(t, err, recordsFile, line)
	}
}

func TestAProgramIsWorseOnlyInRepeatedMeasurements(t *testing.T) {
	stored, slow := resultOf(0.9, 0.8, 1), resultOf(0.5, 0.8, 1)
	isWorse := func(r record) bool { return r.isWorseThan(stored) }
	for name, c := range map[string]struct {
		measurements []record
		isWorse      bool
	}{
		"better":                {[]record{resultOf(1.5, 1.5, 1)}, false},
		"within the noise":      {[]record{resultOf(0.8, 0.7, 0.99)}, false},
		"an outlier":            {[]record{slow, stored}, false},
		"two outliers":          {[]record{slow, slow, stored}, false},
		"without the wrapper":   {[]record{slow, slow, slow}, true},
		"in each of the others": {[]record{resultOf(0.9, 0.5, 1), resultOf(0.9, 0.8, 0.95), slow}, true},
	} {
		rest := c.measurements[1:]
		last := confirm(c.measurements[0], isWorse, func() record {
			require.NotEmpty(t, rest, name)
			next := rest[0]
			rest = rest[1:]
			return next
		})
		assert.Empty(t, rest, name)
		assert.Equal(t, c.isWorse, isWorse(last), name)
	}
}

func TestSmallLossesOfManyProgramsAreARegression(t *testing.T) {
	for _, c := range []struct {
		programs uint64
		goodput  float64
		isWorse  bool
	}{{0, 0, false}, {2, 0.85, false}, {40, 0.85, true}, {40, 0.89, false}, {40, 0.95, false}} {
		measured, stored := records{100: resultOf(0, 0, 1)}, records{200: resultOf(9, 9, 1)} // these do not count
		for seed := range c.programs {
			measured[seed] = resultOf(c.goodput, c.goodput, 1)
			stored[seed] = resultOf(0.9, 0.9, 1)
		}
		assert.Equal(t, c.isWorse, totalOf(measured, stored).isWorse(), "%+v", c)
	}
}
