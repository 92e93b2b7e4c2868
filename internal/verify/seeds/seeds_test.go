package seeds

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

// nondeterministic returns a worker whose event hash differs in every run.
func nondeterministic() (func(uint64) (uint64, uint64), func()) {
	runs := uint64(0)
	return func(seed uint64) (uint64, uint64) {
		runs++
		return seed, runs
	}, func() {}
}

func TestEachSeedIsReportedOnceAndMultiplesAreRepeated(t *testing.T) {
	var all, differing []uint64
	Range[uint64]{Start: 3, Count: 6, RepeatEvery: 4, NewWorker: nondeterministic, Add: func(seed *uint64, deterministic bool) int {
		if all = append(all, *seed); !deterministic {
			differing = append(differing, *seed)
		}
		return len(differing)
	}}.Run(t.Context())
	require.ElementsMatch(t, []uint64{3, 4, 5, 6, 7, 8}, all)
	require.ElementsMatch(t, []uint64{4, 8}, differing)
}

func TestRunStopsAfterFailuresMax(t *testing.T) {
	failures := 0
	Range[uint64]{Count: 100_000, RepeatEvery: 1, NewWorker: nondeterministic, Add: func(*uint64, bool) int {
		failures++
		return failures
	}}.Run(t.Context())
	require.GreaterOrEqual(t, failures, 5)
	require.Less(t, failures, 5+runtime.GOMAXPROCS(0))
}
