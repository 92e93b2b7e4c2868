//go:build e2e

package scale

import (
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/viewline/viewline/internal/parts/callopt"
)

const ms = time.Millisecond

func oneOf[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

// drawWorkload returns the workload of a seed. Do not change the ranges to suit a change of the protocol.
func drawWorkload(seed uint64) workload {
	random := rand.New(rand.NewPCG(seed, 0))
	w := workload{
		Reads:      oneOf(random, 1, 2, 4, 8, 16),
		Keys:       oneOf(random, 2, 10, 50, 200, 1000, 10_000, 100_000),
		Skew:       oneOf(random, 0, 0.5, 0.7, 0.9, 0.99, 1.2),
		Written:    oneOf(random, 0.1, 0.5, 1),
		Order:      oneOf(random, together, together, inSequence, inKeyOrder),
		RoundTrip:  oneOf(random, ms/2, ms, 4*ms, 10*ms),
		Think:      oneOf(random, 0, 0, ms, 5*ms, 20*ms),
		StallShare: oneOf(random, 0, 0, 0.005, 0.02),
		Shards:     oneOf(random, 1, 2, 4),
		Clerks:     oneOf(random, 1, 4, 8),
		Callers:    oneOf(random, 8, 32, 64),
	}
	w.Keys = max(w.Keys, w.Reads)
	if w.StallShare > 0 {
		w.Stall = oneOf[time.Duration](random, 10, 50) * w.uncontended()
	}
	w.ReadOnly = oneOf(random, 0, 0, 0.5, 0.9)
	w.Scans = oneOf(random, 0, 0, 0, 0.1, 0.5)
	w.Conditional = oneOf(random, false, false, false, true)
	w.Refresh = oneOf[time.Duration](random, 0, 0, 0, 0, 10, 40) * w.uncontended()
	w.GetInterval = oneOf[time.Duration](random, 0, 0, 2, 10) * w.uncontended()
	w.Deadline, w.WarmUp, w.Window = time.Minute, 40*w.uncontended(), 120*w.uncontended()
	return w
}

// uncontended returns the approximate duration of a call without contention or a stall.
func (w workload) uncontended() time.Duration {
	rounds := 2
	if w.Order != together {
		rounds = w.Reads + 1
	}
	return time.Duration(rounds)*w.RoundTrip + w.Think + ms
}

// againstOCC returns the outcomes of the default mode, and its throughput relative to plain OCC.
func againstOCC(t *testing.T, w workload) (got outcomes, ratio float64) {
	plain := startLoad(t, w, callopt.ModeOCC, costs{}).finish(t)
	got = startLoad(t, w, callopt.ModeDependencies, costs{}).finish(t)
	return got, float64(got.commits) / float64(plain.commits)
}

// TestRandomWorkloads compares the default mode with plain OCC. `make bench-random` runs 200 workloads, and prints each.
// All calls pass through one function literal, as with a wrapper.
//
// Queues lose to OCC on some workloads; see docs/internals/HOT-KEYS.md. The limits here keep that from getting worse.
func TestRandomWorkloads(t *testing.T) {
	count, err := strconv.Atoi(os.Getenv("VIEWLINE_WORKLOADS"))
	if err != nil {
		count = 5
	}
	first, _ := strconv.ParseUint(os.Getenv("VIEWLINE_FIRST_WORKLOAD"), 10, 64) // 0 if it is not set
	var ratios []float64
	var logarithms float64
	for seed := first; len(ratios) < count; seed++ {
		w := drawWorkload(seed)
		got, ratio := againstOCC(t, w)
		t.Logf("seed %d: %.2f of OCC; %+v; %+v", seed, ratio, got, w)
		assert.Greater(t, ratio, 0.5, "seed %d", seed)
		assert.LessOrEqual(t, got.runsMax, 20, "seed %d: a call starves", seed)
		assert.Zero(t, got.refused+got.late+got.unknown, "seed %d", seed)
		ratios, logarithms = append(ratios, ratio), logarithms+math.Log(ratio)
	}
	slices.Sort(ratios)
	short, _ := slices.BinarySearch(ratios, 0.8)
	t.Logf("worst %.2f, median %.2f, geometric mean %.2f, best %.2f; %d of %d below 0.8",
		ratios[0], ratios[count/2], math.Exp(logarithms/float64(count)), ratios[count-1], short, count)
	assert.LessOrEqual(t, short, count/10)
}

// TestWorkloadsThatHoldTheirTurnsLong has the workloads that lose to OCC unless turns are short.
func TestWorkloadsThatHoldTheirTurnsLong(t *testing.T) {
	for name, w := range map[string]workload{
		"distant reads in sequence": {Keys: 200, Reads: 12, Written: 1.0 / 12, Order: inSequence, RoundTrip: 4 * ms},
		"many reads in sequence":    {Keys: 1000, Reads: 16, Written: 0.5, Order: inSequence, RoundTrip: 2 * ms},
		"rare stalls":               {Keys: 50, Reads: 2, Written: 1, RoundTrip: ms, Stall: 150 * ms, StallShare: 0.02},
	} {
		w.Shards, w.Clerks, w.Callers, w.WarmUp, w.Window = 2, 4, 32, 300*ms, 700*ms
		_, ratio := againstOCC(t, w)
		assert.Greater(t, ratio, 1.2, name)
	}
}

// TestWorkloadsThatFormChains has the workloads that lose to OCC if calls wait for calls that do not use their keys.
func TestWorkloadsThatFormChains(t *testing.T) {
	for name, w := range map[string]workload{
		"slow and wide":    {Keys: 200, Reads: 16, Written: 0.1, Think: 20 * ms, Shards: 4},
		"slow transfers":   {Keys: 10, Reads: 2, Written: 1, Think: 20 * ms, Shards: 2},
		"refresh if stale": {Keys: 100_000, Reads: 2, Written: 1, Scans: 1, Refresh: 50 * ms, Shards: 4},
	} {
		w.Order = together
		w.RoundTrip = ms
		w.Clerks = 4
		w.Callers = 32
		w.WarmUp = 30 * w.uncontended()
		w.Window = 80 * w.uncontended()
		_, ratio := againstOCC(t, w)
		assert.Greater(t, ratio, 0.85, name)
	}
}

// TestOverloadWithoutHotKeys offers twice the load for which the simulated machines have CPU time. Goodput varies by a
// tenth with the order of events, so the tight limits apply to the sum of several schedules.
func TestOverloadWithoutHotKeys(t *testing.T) {
	model := costs{Node: vector{160, 80, 0, 140, 1200, 90}, Client: vector{220, 110}, Fsync: 150 * time.Microsecond}
	var capacities, commits, failures int
	for schedule := range uint64(10) {
		w := workload{
			Keys: 1_000_000, Reads: 2, Written: 1, RoundTrip: ms / 5, Shards: 2, Clerks: 4, Callers: 256,
			WarmUp: time.Second, Window: 2 * time.Second, Schedule: schedule,
		}
		capacity := startLoad(t, w, callopt.ModeDependencies, model).finish(t).commits
		w.Callers, w.Interval, w.Deadline = 0, w.Window/time.Duration(2*capacity), 500*ms
		got := startLoad(t, w, callopt.ModeDependencies, model).finish(t)
		t.Logf("capacity %d; %+v", capacity, got)
		assert.Greater(t, got.commits, capacity*8/10, "schedule %d", schedule)
		capacities, commits, failures = capacities+capacity, commits+got.commits, failures+got.unknown+got.late
	}
	assert.Greater(t, commits, capacities*9/10)
	assert.LessOrEqual(t, failures, 2*capacities/1000)
}
