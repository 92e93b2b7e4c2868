//go:build e2e

package scale

import (
	"fmt"
	"math"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/callopt"
)

// lockingWorkloads returns two workloads that write all keys that they read, and three that do not.
func lockingWorkloads() []workload {
	all := []workload{
		{Keys: 20_000, Reads: 2, Written: 1, Skew: 1.2, Shards: 2, Callers: 64},
		{Keys: 10, Reads: 2, Written: 1, Shards: 1, Callers: 64},
		{Keys: 10_000, Reads: 8, Written: 0.1, Skew: 0.9, Think: 20 * ms, Shards: 2, Callers: 64},
		{Keys: 200, Reads: 4, Written: 0.5, Skew: 0.5, Think: 20 * ms, Shards: 2, Callers: 32},
	}
	for i := range all {
		w := &all[i]
		w.Order, w.RoundTrip, w.Clerks = together, ms, 4
		w.WarmUp, w.Window = max(300*ms, 30*w.uncontended()), max(700*ms, 60*w.uncontended())
	}
	return append(all, distantHotKeys())
}

// distantHotKeys returns a workload whose callers hold the locks of a few keys for long round trips.
func distantHotKeys() workload {
	w := workload{
		Keys: 10, Reads: 2, Skew: 0.5, Written: 0.5, Order: together, RoundTrip: 10 * ms,
		Shards: 1, Clerks: 4, Callers: 64, Deadline: time.Minute,
	}
	w.WarmUp = 40 * w.uncontended()
	w.Window = 120 * w.uncontended()
	return w
}

// TestLockingBackoff compares the default backoffs with others, and prints the throughput of each workload relative to
// plain OCC, with the runs per commit. A backoff takes about 15 s:
//
//	VIEWLINE_BACKOFFS="30us 100us 300us 1ms 8ms" go test -tags e2e ./bench/internal/scale -run LockingBackoff -v
func TestLockingBackoff(t *testing.T) {
	others := strings.Fields(os.Getenv("VIEWLINE_BACKOFFS"))
	if len(others) == 0 {
		t.Skip("VIEWLINE_BACKOFFS is not set")
	}
	workloads := lockingWorkloads()
	var plain []outcomes
	for _, w := range workloads {
		plain = append(plain, startLoad(t, w, callopt.ModeOCC, costs{}).finish(t))
	}
	geometricMean := func(name string, mode callopt.Mode, backoff time.Duration) float64 {
		mean, row := 1.0, ""
		for i, w := range workloads {
			w.Backoff = backoff
			got := startLoad(t, w, mode, costs{}).finish(t)
			ratio := float64(got.commits) / float64(plain[i].commits)
			mean *= math.Pow(ratio, 1/float64(len(workloads)))
			row += fmt.Sprintf("  %.2f (%.1f)", ratio, float64(got.runs)/float64(got.commits))
		}
		t.Logf("%s, backoff %v:%s; mean %.2f", name, backoff, row, mean)
		return mean
	}
	for name, mode := range map[string]callopt.Mode{"no-wait": callopt.ModeNoWait, "wait-die": callopt.ModeWaitDie} {
		standard := geometricMean(name, mode, 0)
		for _, text := range others {
			backoff, err := time.ParseDuration(text)
			require.NoError(t, err)
			assert.Greater(t, standard, 0.95*geometricMean(name, mode, backoff), "%s, backoff %v", name, backoff)
		}
	}
}

// Under wait-die a call keeps its age, so the slowest one is much faster than under no-wait.
func TestWaitDieBoundsTheWait(t *testing.T) {
	w := distantHotKeys()
	noWait := startLoad(t, w, callopt.ModeNoWait, costs{}).finish(t)
	waitDie := startLoad(t, w, callopt.ModeWaitDie, costs{}).finish(t)
	assert.Less(t, waitDie.slowest, noWait.slowest*2/3)
}
