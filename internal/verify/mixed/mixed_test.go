//go:build e2e

package mixed

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/internal/verify/workload"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// The check passes on a correct cluster, and detects a missed watch event and a wrong read.
func TestOnACluster(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Replicas: 1}, testOnACluster)
}

func testOnACluster(t *testing.T, c *cluster.Cluster) {
	h := New("a/", "b/")
	connected := clustertest.ClerkWith(t, c, clerk.Options{Hooks: h.Hooks()})
	defer h.Close()
	require.NoError(t, h.Watch(t.Context(), connected, WatchOptions{Name: "one"}))
	require.NoError(t, h.Watch(t.Context(), connected, WatchOptions{Name: "another", KeysOnly: true, Restart: 10}))
	runUntilEnough(t, h, connected)
	require.NoError(t, h.finishFollowing(t.Context(), connected))
	watches, err := h.stopWatchers(t.Context(), connected)
	require.NoError(t, err)
	require.NoError(t, h.checkHistory(watches))
	counts := h.Counts()
	t.Logf("%+v", counts)
	require.Greater(t, least(counts), 3)
	require.Greater(t, h.leastWitnessed(), 3)

	watches[1].Events = slices.Delete(watches[1].Events, 5, 6)
	require.ErrorIs(t, h.checkHistory(watches), check.ErrWatch)
	history := h.recorder.History()
	changed := slices.IndexFunc(history, func(t check.Transaction) bool { return len(t.Reads) > 0 && t.Reads[0].Present })
	history[changed].Reads[0].Present = false
	require.ErrorContains(t, h.checkHistory(watches), "should have read")
}

// runUntilEnough runs clients until every kind of event has occurred several times, or for a minute.
func runUntilEnough(t *testing.T, h *History, connected *clerk.Clerk) {
	ctx, end := context.WithTimeout(t.Context(), time.Minute)
	defer end()
	driver := workload.NewDriver(t.Context())
	for seed := range uint64(4) {
		// The timeout that leaves an outcome unknown depends on the machine, so try several.
		driver.Start(h.Step, workload.Options{Clerks: []*clerk.Clerk{connected}, Seed: seed, Timeout: StepTimeout, ShortTimeout: time.Millisecond << seed})
	}
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	var err error
	for err == nil && min(least(h.Counts()), h.leastWitnessed()) <= 3 && ctx.Err() == nil {
		<-ticker.C
		err = h.Resolve(t.Context(), connected)
	}
	require.NoError(t, driver.Finish())
	require.NoError(t, err)
	require.NoError(t, h.Resolve(t.Context(), connected))
}

// leastWitnessed returns the number of shared commits or that of stamped ones, whichever is smaller.
func (h *History) leastWitnessed() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	var shared, stamped int
	for _, w := range h.witnesses {
		shared += min(1, len(w.reads))
		stamped += min(1, len(w.entries))
	}
	return min(shared, stamped)
}

// least returns the smallest of the counts that a test needs.
func least(c Counts) int {
	return min(c.Updates, c.Views, c.Scans, c.Changes, c.Expired, c.Settled, c.Sums, c.Past)
}
