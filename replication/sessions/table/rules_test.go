package table

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/internal/testutil"
)

const (
	playSeeds   = 400
	playBatches = 60
)

// TestTableMatchesModel checks that tables agree with the model on random operations of faulty clients, and that all
// cases are covered.
func TestTableMatchesModel(t *testing.T) {
	seeds := uint64(playSeeds)
	if testing.Short() {
		seeds /= 8
	}
	all := coverage{}
	for seed := range seeds {
		p := newPlayer(seed, 0)
		require.NoError(t, p.play(playBatches), "seed %d", seed)
		for kind, times := range p.seen {
			all[kind] += times
		}
	}
	t.Logf("%d seeds: %v", seeds, all)
	for _, kind := range kinds() {
		require.Greater(t, all[kind], int(seeds), "%s: too few to prove anything", kind)
	}
	require.Less(t, all["runs"], all["executed"]*9/10, "consecutive requests are applied in one batch")
}

// TestEachRuleIsNeeded checks that the random runs detect each disabled rule within a bounded number of seeds.
func TestEachRuleIsNeeded(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	for rule := range ruleCount {
		var err error
		for seed := uint64(0); seed < 50 && err == nil; seed++ {
			if err = newPlayer(seed, omit.Of(rule)).play(playBatches); err != nil {
				t.Logf("rule %d: seed %d: %v", rule, seed, err)
			}
		}
		require.Error(t, err, "the mutant of rule %d was not detected", rule)
	}
}
