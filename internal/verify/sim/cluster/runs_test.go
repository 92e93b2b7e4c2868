package cluster

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/search"
)

func TestSuccessiveReads(t *testing.T) {
	runProfile(t, "successiveReads", func(r *Report) []uint64 {
		return []uint64{r.judged.judged, r.Coverage[EventScan], r.Coverage[EventHandover]}
	})
}

// speculate returns the parameters of a seed in which speculative clerks are held to the promise of the default.
func speculate(seed uint64, profile func(*Params)) Params {
	p := DrawBaseParams(seed)
	profile(&p)
	p.speculative, p.consistent, p.judgesAll = 1000, 0, true
	return p
}

func TestSpeculativeRunsSeeStatesThatNeverExisted(t *testing.T) {
	for name, configure := range map[string]func(*Params){
		"gets on one shard":      func(p *Params) { p.Shards, p.Scans = 1, 0 },
		"gets on several shards": func(p *Params) { p.Shards, p.Scans = 3, 0 },
		"scans":                  func(p *Params) { p.Scans, p.Blind = 1000, 1000 },
	} {
		var problems []string
		for seed := uint64(1); len(problems) == 0; seed++ {
			require.Less(t, seed, uint64(10), "%s: no counterexample", name)
			p := speculate(seed, successiveReads)
			configure(&p)
			problems = Run(seed, p, nil).Problems
		}
		require.Contains(t, fmt.Sprint(problems), "did not see one state", name)
	}
}

// On one shard, a speculative clerk that gets one key sees only validated puts. But they may be taken back.
func TestARunMaySeeALostAttempt(t *testing.T) {
	for _, profile := range []func(*Params){failovers, shortLogQueue} {
		sawLost := uint64(0)
		for i := uint64(0); i < seedCount/10 || sawLost == 0; i++ {
			require.Less(t, i, 100+seedCount, "no run has seen a lost attempt")
			p := speculate(search.First()+i, profile)
			p.ReadsMax, p.Scans, p.Changes, p.Views = 1, 0, 0, 0
			report := Run(search.First()+i, p, nil)
			require.Empty(t, report.Problems, "seed %d of %s", search.First()+i, nameOf(profile))
			sawLost += report.judged.sawLost
		}
		t.Log(sawLost)
	}
}
