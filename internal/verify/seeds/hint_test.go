package seeds

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAHintOnlySavesTime(t *testing.T) {
	file := filepath.Join(t.TempDir(), "hints", "mutant")
	runsToFind := func(failing uint64) (runs int) {
		found, err := Find(file, 100, func(start, count uint64) uint64 {
			for seed := start; seed < start+count; seed++ {
				runs++
				if seed == failing {
					return seed
				}
			}
			return 0
		})
		require.NoError(t, err)
		require.Equal(t, failing, found)
		return runs
	}
	require.Equal(t, 40, runsToFind(40), "no hint")
	require.Equal(t, 1, runsToFind(40), "a valid hint")
	require.Equal(t, 1+7, runsToFind(7), "a stale hint")
	require.Equal(t, 1, runsToFind(7), "its replacement")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	require.Equal(t, 7, runsToFind(7), "an interrupted write")

	_, err := Find(file, 100, func(_, _ uint64) uint64 { return 0 })
	require.EqualError(t, err, "none of 100 seeds fails")
}
