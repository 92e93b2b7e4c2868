package main

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTestsShareTheBudget(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		const budget = 3 * time.Minute
		var tests []*test
		costs := map[*test]time.Duration{}
		for i := range 1 + random.IntN(30) {
			tests = append(tests, &test{})
			costs[tests[i]] = time.Millisecond << random.IntN(12)
		}
		remaining := budget
		for next, count := nextBatch(tests, remaining); next != nil; next, count = nextBatch(tests, remaining) {
			took := time.Duration(count) * costs[next]
			next.runs, next.spent, remaining = next.runs+count, next.spent+took, remaining-took
		}
		require.Positive(t, remaining, "seed %d", seed)
		for _, one := range tests {
			share := int(budget / time.Duration(len(tests)) / costs[one])
			require.LessOrEqual(t, one.runs, runsMax, "seed %d", seed)
			require.GreaterOrEqual(t, one.runs, min(max(share/3, 1), runsMax), "seed %d", seed)
		}
	}
}

func TestRunningTestGetsNoSecondBatch(t *testing.T) {
	next, _ := nextBatch([]*test{{running: true}}, time.Minute)
	require.Nil(t, next)
}
