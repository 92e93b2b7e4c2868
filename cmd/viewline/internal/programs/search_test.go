//go:build e2e

package programs

import (
	"flag"
	"maps"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/testing/search"
	"github.com/viewline/viewline/internal/testing/testutil"
)

var (
	baselineFlag = flag.String("baseline", "testdata", "the directory of the stored results")
	updateFlag   = flag.Bool("update", false, "TestSearch stores its results in -baseline, and does not compare them")
)

// The targets of a program.
const goodputTarget, halfLoadTarget, wrapperTarget = 0.8, 0.99, 0.9

func (r record) meetsTargets(p program) bool {
	goodput := r.direct
	if p.Wrapped {
		goodput = r.wrapped
	}
	return goodput >= goodputTarget && r.halfLoad >= halfLoadTarget && r.wrapped >= wrapperTarget*r.direct
}

// judge summarizes a result. No call may wait for more than a round trip beyond its deadline.
func judge(t *testing.T, p program, r result) record {
	assert.LessOrEqual(t, max(r.Direct.Overrun, r.Wrapped.Overrun, r.Half.Overrun), p.RoundTrip,
		"the wait beyond the deadline")
	summary := record{
		calibration: r.calibration, direct: r.Direct.Goodput / r.Capacity, wrapped: r.Wrapped.Goodput / r.Capacity,
		halfLoad: float64(r.Half.Committed) / float64(r.Half.calls()),
	}
	t.Log(summary)
	if !summary.meetsTargets(p) {
		t.Logf("misses a target: %v\n%+v", p, r)
	}
	return summary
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

// TestSomePrograms checks the targets themselves.
func TestSomePrograms(t *testing.T) {
	for name, p := range somePrograms() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				b := newTestbed(t, p)
				c, callers := b.calibrate()
				require.True(t, c.qualifies(p))
				if !judge(t, p, b.measure(c, 1)).meetsTargets(p) {
					c.Capacity = b.closedLoop(callers, confirmationWindows)
					assert.True(t, judge(t, p, b.measure(c, confirmationWindows)).meetsTargets(p))
				}
			})
		})
	}
}

// TestSearch compares drawn programs with their stored results. Its sample is the stored programs.
func TestSearch(t *testing.T) {
	if !search.Requested() {
		testutil.SkipUnlessLong(t, "programs")
	}
	// Virtual time takes several times as much CPU time on more threads, and its results vary more.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	stored, err := readRecords(*baselineFlag)
	require.NoError(t, err)
	measured := records{}
	search.RunSerially(t, stored.seeds(), func(t *testing.T, seed uint64) { compareProgram(t, seed, stored, measured) })
	missed := slices.DeleteFunc(measured.seeds(), func(seed uint64) bool {
		return measured[seed].meetsTargets(draw(seed))
	})
	t.Logf("%d of %d programs miss a target: %v", len(missed), len(measured), missed)
	sum := totalOf(measured, stored)
	t.Log(sum)
	if !*updateFlag {
		assert.False(t, sum.isWorse(), "regression: %v", sum)
	} else if !t.Failed() {
		maps.Copy(stored, measured)
		require.NoError(t, stored.write(*baselineFlag))
	}
}

// compareProgram adds a program's result to measured, unless its deadline is too short for the targets.
func compareProgram(t *testing.T, seed uint64, baseline, measured records) {
	p := draw(seed)
	stored, isStored := baseline[seed]
	r := measure(t, p, stored.calibration)
	if !r.qualifies(p) {
		return
	}
	isSuspect := func(r record) bool { return r.isWorseThan(stored) }
	if *updateFlag { // a lucky result would fail later checks
		isSuspect = stored.isWorseThan
	}
	if isStored {
		t.Log("stored:", stored)
		r = confirm(r, isSuspect, func() record { return measure(t, p, stored.calibration) })
	}
	measured[seed] = r
	if isStored && !*updateFlag {
		assert.False(t, r.isWorseThan(stored), "regression: %v; stored: %v\n%v", r, stored, p)
	}
}

// measure runs a program on a new cluster. It calibrates the loads first, if c is zero.
func measure(t *testing.T, p program, c calibration) record {
	if c == (calibration{}) {
		synctest.Test(t, func(t *testing.T) { c, _ = newTestbed(t, p).calibrate() })
	}
	r := record{calibration: c}
	if c.qualifies(p) {
		synctest.Test(t, func(t *testing.T) { r = judge(t, p, newTestbed(t, p).measure(c, 1)) })
	}
	return r
}
