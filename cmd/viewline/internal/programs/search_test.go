//go:build e2e

package programs

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/testutil"
)

var (
	firstSeed    = flag.Uint64("seed", 1, "the first seed of TestSearch")
	programCount = flag.Int("programs", 0, "the number of programs that TestSearch judges")
	resultsFlag  = flag.String("results", "", "the directory in which TestSearch keeps its measurements")
	baselineFlag = flag.String("baseline", "", "the -results of an earlier search, whose loads TestSearch offers again")
)

func TestMain(m *testing.M) { testutil.Main(m) }

// The targets of a program, and the share of the programs that must meet all of them.
const (
	goodputTarget, halfLoadTarget, wrapperTarget = 0.8, 0.99, 0.9
	programsTarget                               = 0.97
)

// score is a result in the units of the targets.
type score struct {
	goodput, halfLoad, wrapper float64
	// overrun is in round trips.
	overrun float64
}

func (r result) score(p program) score {
	overload := r.Direct
	if p.Wrapped {
		overload = r.Wrapped
	}
	return score{
		goodput:  overload.Goodput / r.Capacity,
		halfLoad: float64(r.Half.Committed) / float64(r.Half.calls()),
		wrapper:  r.Wrapped.Goodput / max(r.Direct.Goodput, 1e-9),
		overrun:  float64(max(r.Direct.Overrun, r.Wrapped.Overrun, r.Half.Overrun)) / float64(p.RoundTrip),
	}
}

func (s score) meetsTargets() bool {
	return s.goodput >= goodputTarget && s.halfLoad >= halfLoadTarget && s.wrapper >= wrapperTarget
}

func (s score) String() string {
	return fmt.Sprintf("goodput %.2f, half load %.3f, wrapper %.2f", s.goodput, s.halfLoad, s.wrapper)
}

// directories has the values of -results and -baseline. Each may be empty.
type directories struct{ results, baseline string }

func resultFile(directory string, p program) string {
	return filepath.Join(directory, fmt.Sprint(p.Seed, ".json"))
}

func readResult(directory string, p program) (r result, found bool) {
	text, err := os.ReadFile(resultFile(directory, p))
	found = directory != "" && err == nil && json.Unmarshal(text, &r) == nil
	return r, found
}

// measure runs a program, unless its result is stored.
func measure(t *testing.T, p program, in directories) result {
	r, found := readResult(in.results, p)
	if found {
		return r
	}
	var earlier *calibration
	if in.baseline != "" {
		baseline, found := readResult(in.baseline, p)
		require.True(t, found, "%s has no result for seed %d; search the same seeds", in.baseline, p.Seed)
		earlier = &baseline.calibration
	}
	synctest.Test(t, func(t *testing.T) { r = newTestbed(t, p).measure(earlier) })
	if in.results != "" && !t.Failed() {
		text, _ := json.Marshal(r) // it has only numbers and strings
		require.NoError(t, os.MkdirAll(in.results, 0o700))
		require.NoError(t, os.WriteFile(resultFile(in.results, p), text, 0o600))
	}
	return r
}

// judge returns the score of a program, or false if its deadline is too short. No program may have less than half of
// the goodput target, or wait beyond its deadline.
func judge(t *testing.T, p program, in directories) (score, bool) {
	r := measure(t, p, in)
	if !r.qualifies(p) {
		return score{}, false
	}
	s := r.score(p)
	if t.Logf("seed %d: %v", p.Seed, s); !s.meetsTargets() {
		t.Logf("missed: %v\n%+v", p, r)
	}
	if baseline, found := readResult(in.baseline, p); found {
		t.Logf("baseline: %v", baseline.score(p))
	}
	assert.GreaterOrEqual(t, s.goodput, goodputTarget/2)
	assert.LessOrEqual(t, s.overrun, 1.0, "round trips of waiting beyond the deadline")
	return s, true
}

// somePrograms returns programs that are far from the targets' limits.
func somePrograms() map[string]program {
	const ms, us = time.Millisecond, time.Microsecond
	return map[string]program{
		"a slow and a fast function": {
			Backend: cluster.BackendRaft, Shards: 1, Replicas: 1, Deadline: 336 * ms, RoundTrip: 330 * us,
			Keys: 1, Clerks: 2, Load: 3.5,
			Functions: []function{
				{Reads: 1, Writes: 1, Rounds: 1, Think: 39 * ms, Weight: 3},
				{Reads: 1, Writes: 1, Rounds: 1, Think: 13 * ms, Weight: 3},
			},
		},
		"a long queue behind a gateway": {
			Backend: cluster.BackendRaft, Shards: 2, Replicas: 1, Deadline: 222 * ms, RoundTrip: 240 * us,
			Keys: 1, Clerks: 1, Gateways: 1, Wrapped: true, Load: 2.3,
			Functions: []function{
				{Reads: 1, Writes: 1, Rounds: 1, Think: 580 * us, Weight: 4},
				{Reads: 1, Writes: 1, Rounds: 1, Think: 30 * us, Weight: 4},
				{Reads: 1, Writes: 1, Rounds: 1, Think: 90 * us, Weight: 2},
			},
		},
		"a busy shard": {
			Backend: cluster.BackendVR, Shards: 2, Replicas: 1, Deadline: 1875 * ms, RoundTrip: 350 * us,
			PerByte: 20 * us, Keys: manyKeys, Clerks: 4, Gateways: 3, Load: 3, Regular: true,
			Functions: []function{
				{Reads: 1, Writes: 1, Rounds: 1, Think: 84 * ms, Weight: 1},
				{Reads: 2, Writes: 2, Rounds: 2, Think: 3 * ms, Weight: 2},
				{Reads: 3, Writes: 3, Rounds: 3, Think: 27 * ms, Weight: 4},
			},
		},
		"two keys": {
			Backend: cluster.BackendVR, Shards: 2, Replicas: 1, Deadline: 482 * ms, RoundTrip: 210 * us,
			Keys: 2, Clerks: 1, Wrapped: true, Load: 4, Regular: true,
			Functions: []function{
				{Reads: 2, Writes: 2, Rounds: 1, Think: 35 * ms, Weight: 2},
				{Reads: 1, Writes: 1, Rounds: 1, Think: 20 * ms, Weight: 3},
				{Reads: 2, Writes: 2, Rounds: 1, Think: 2 * ms, Weight: 2},
			},
		},
	}
}

// TestSomePrograms is the short form of the search.
func TestSomePrograms(t *testing.T) {
	for name, p := range somePrograms() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, qualifies := judge(t, p, directories{})
			require.True(t, qualifies)
			require.True(t, s.meetsTargets())
		})
	}
}

// TestSearch judges the first programs from -seed on whose deadline is long enough.
func TestSearch(t *testing.T) {
	if *programCount == 0 {
		t.Skip("run make programs")
	}
	var mu sync.Mutex
	var scores []score
	for next := *firstSeed; len(scores) < *programCount; {
		require.Less(t, next-*firstSeed, uint64(10**programCount+100), "too few programs have a result")
		t.Run("seeds", func(t *testing.T) {
			for range *programCount - len(scores) {
				seed := next
				next++
				t.Run(fmt.Sprint(seed), func(t *testing.T) {
					t.Parallel()
					if s, qualifies := judge(t, draw(seed), directories{*resultsFlag, *baselineFlag}); qualifies {
						mu.Lock()
						defer mu.Unlock()
						scores = append(scores, s)
					}
				})
			}
		})
	}
	t.Log("goodput:", summarize(scores, goodputTarget, func(s score) float64 { return s.goodput }))
	t.Log("half load:", summarize(scores, halfLoadTarget, func(s score) float64 { return s.halfLoad }))
	t.Log("wrapper:", summarize(scores, wrapperTarget, func(s score) float64 { return s.wrapper }))
	met := len(slices.DeleteFunc(slices.Clone(scores), func(s score) bool { return !s.meetsTargets() }))
	t.Logf("%d of %d programs meet all targets", met, len(scores))
	require.GreaterOrEqual(t, float64(met), programsTarget*float64(len(scores)))
}

func summarize(scores []score, target float64, of func(score) float64) string {
	values := make([]float64, len(scores))
	for i, s := range scores {
		values[i] = of(s)
	}
	slices.Sort(values)
	below, _ := slices.BinarySearch(values, target)
	return fmt.Sprintf("%d below %.2f; least %.3f, median %.3f", below, target, values[0], values[len(values)/2])
}
