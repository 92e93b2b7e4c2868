//go:build e2e

package programs

import (
	"context"
	"flag"
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/measure/benchmode"
	"github.com/viewline/viewline/internal/parts/callopt"
)

const ms = time.Millisecond

var backoffsFlag = flag.String("backoffs", "", "the backoffs of TestLockingBackoff, separated by spaces")

// contention is a closed loop of one function.
type contention struct {
	function
	keys, shards, callers int
	roundTrip             time.Duration
}

// measure returns the rate of commits in a concurrency mode, and the longest call. A backoff of 0 is the default.
func (c contention) measure(t *testing.T, name string, backoff time.Duration) (rate float64, slowest time.Duration) {
	mode, found := benchmode.Find(name)
	require.True(t, found, name)
	c.Weight = 1
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t, program{
			Backend: cluster.BackendVR, Shards: c.shards, Replicas: 1, RoundTrip: c.roundTrip, Keys: c.keys, Clerks: 4,
			Functions: []function{c.function},
		})
		mode.Configure(&b.options, backoff, 0)
		b.prepare = func(ctx context.Context, next *call) context.Context {
			return callopt.Declare(ctx, callopt.Keys{Reads: next.keys, Writes: next.keys[:next.Writes]})
		}
		rate = b.closedLoop(c.callers, confirmationWindows)
		slowest = b.slowest
	})
	return rate, slowest
}

// TestTurnsAgainstOCC has the loads that lose to plain OCC if turns are long, or if calls wait for calls that do not
// use their keys.
func TestTurnsAgainstOCC(t *testing.T) {
	stalling := function{Reads: 2, Writes: 2, Rounds: 1, Stall: 150 * ms, StallEvery: 50}
	wide := function{Reads: 16, Writes: 2, Rounds: 1, Think: 20 * ms}
	transfer := function{Reads: 2, Writes: 2, Rounds: 1, Think: 20 * ms}
	refresh := function{Reads: 1, Writes: 1, Rounds: 1, StaleAfter: 50 * ms}
	for name, test := range map[string]struct {
		load  contention
		least float64
	}{
		"distant reads in sequence": {contention{function{Reads: 12, Writes: 1, Rounds: 12}, 200, 2, 32, 4 * ms}, 1.2},
		"many reads in sequence":    {contention{function{Reads: 16, Writes: 8, Rounds: 16}, 1000, 2, 32, 2 * ms}, 1.2},
		"rare stalls":               {contention{stalling, 50, 2, 32, ms}, 0.5},
		"slow and wide":             {contention{wide, 200, 4, 32, ms}, 0.82},
		"slow transfers":            {contention{transfer, 10, 2, 32, ms}, 0.95},
		"refresh if stale":          {contention{refresh, 1, 4, 32, ms}, 0.85},
	} {
		t.Run(name, func(t *testing.T) {
			plain, _ := test.load.measure(t, "occ", 0)
			turns, _ := test.load.measure(t, benchmode.Default, 0)
			t.Logf("%.2f of OCC", turns/plain)
			assert.Greater(t, turns/plain, test.least)
		})
	}
}

// distantHotKeys returns a load whose callers hold the locks of a few keys for long round trips.
func distantHotKeys() contention {
	return contention{function{Reads: 2, Writes: 1, Rounds: 1}, 4, 1, 32, 10 * ms}
}

// Under wait-die a call keeps its age, so the slowest one takes about a second. With a new age for each run, it takes
// two or more.
func TestWaitDieBoundsTheWait(t *testing.T) {
	_, slowest := distantHotKeys().measure(t, "wait-die", 0)
	assert.Less(t, slowest, 1600*ms)
}

// TestLockingBackoff compares the default backoffs with others, and prints the rate of each load:
//
//	go test -tags e2e ./cmd/viewline/internal/programs -run LockingBackoff -v -backoffs "30us 100us 1ms 8ms"
func TestLockingBackoff(t *testing.T) {
	if *backoffsFlag == "" {
		t.Skip("set -backoffs")
	}
	loads := []contention{
		{function{Reads: 2, Writes: 2, Rounds: 1}, 10, 1, 64, ms},
		{function{Reads: 4, Writes: 2, Rounds: 1, Think: 20 * ms}, 200, 2, 32, ms},
		distantHotKeys(),
	}
	geometricMean := func(name string, backoff time.Duration) float64 {
		mean, row := 1.0, ""
		for _, load := range loads {
			rate, _ := load.measure(t, name, backoff)
			mean *= math.Pow(rate, 1/float64(len(loads)))
			row += fmt.Sprintf(" %.0f", rate)
		}
		t.Logf("%s, backoff %v:%s; mean %.0f", name, backoff, row, mean)
		return mean
	}
	for _, name := range benchmode.Names(benchmode.Locking()) {
		standard := geometricMean(name, 0)
		for text := range strings.FieldsSeq(*backoffsFlag) {
			backoff, err := time.ParseDuration(text)
			require.NoError(t, err)
			assert.Greater(t, standard, 0.9*geometricMean(name, backoff), "%s, backoff %v", name, backoff)
		}
	}
}
