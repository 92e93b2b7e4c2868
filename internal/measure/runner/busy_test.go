package runner

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestJudge(t *testing.T) {
	for name, test := range map[string]struct {
		stolen              float64
		retries, retriesMax int
		want                verdict
	}{
		"quiet, or not known":     {0, 0, 3, accept},
		"at the limit":            {0.05, 0, 3, accept},
		"over the limit":          {0.051, 0, 3, retry},
		"one retry is left":       {0.5, 2, 3, retry},
		"quiet in the last retry": {0.01, 3, 3, accept},
		"busy in the last retry":  {0.06, 3, 3, giveUp},
		"without the check":       {0.5, 0, 0, accept},
	} {
		require.Equal(t, test.want, judge(test.stolen, test.retries, test.retriesMax), name)
	}
}

func TestDisturbedRunsAreRepeatedAndNotStored(t *testing.T) {
	type result struct {
		Name    Name
		Stolen  float64
		Retries int
	}
	path := filepath.Join(t.TempDir(), "results")
	measure := func(retries int, settings []Name, stolen ...float64) ([]result, error) {
		stored := map[Name]*result{}
		file, err := OpenRecords(path, func(r *result) error { stored[r.Name] = r; return nil })
		require.NoError(t, err)
		defer func() {
			require.NoError(t, file.Close())
			require.Empty(t, stolen, "attempts are missing")
		}()
		return Run(t.Context(), Job[Name, result]{
			Steps: Schedule([][]Name{settings}, 1, nil), File: file, BusyRetries: retries,
			Stolen: func(r result) float64 { return r.Stolen },
			Stored: func(s Step[Name]) (*result, error) { return stored[s.Setting], nil },
			Run: func(_ context.Context, s Step[Name], _ int) (result, error) {
				r := result{s.Setting, stolen[0], s.BusyRetries}
				stolen = stolen[1:]
				return r, nil
			},
		})
	}
	results, err := measure(2, []Name{"a", "b", "c"}, 0.1, 0.2, 0.01, 0.1, 0.2, 0.3)
	require.ErrorIs(t, err, ErrInconclusive)
	require.EqualError(t, err, "b, round 1, retry 2 for a busy host: inconclusive: the host stayed busy, "+
		"and stole 30.0 % of the CPU time in the last of 3 attempts")
	require.Equal(t, []result{{"a", 0.01, 2}}, results)

	results, err = measure(2, []Name{"a", "b", "c"}, 0.1, 0, 0)
	require.NoError(t, err)
	require.Equal(t, []result{{"a", 0.01, 2}, {"b", 0, 1}, {"c", 0, 0}}, results)

	_, err = measure(0, []Name{"d"}, 0.5)
	require.NoError(t, err)
	_, err = measure(2, []Name{"d"})
	require.ErrorContains(t, err, "the stored run was measured on a busy host")
}
