package cluster_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/registers"
	"github.com/viewline/viewline/internal/verify/workload"
)

// TestKeysAreLinearizable reads single keys with Get and GetLatest while primaries are killed, cut off and
// paused. Every value is written only once, so each read identifies its writer.
func TestKeysAreLinearizable(t *testing.T) { onBackendsInFull(t, testKeysAreLinearizable) }

func testKeysAreLinearizable(t *testing.T, backend string) {
	c := startOn(t, backend, cluster.Options{})
	oids := []string{onShard(clustertest.Clerk(t, c), 1, "x"), onShard(clustertest.Clerk(t, c), 2, "y"), onShard(clustertest.Clerk(t, c), 1, "z")}
	h := registers.New(func(r *rand.Rand) string { return oids[r.IntN(len(oids))] }, time.Minute)
	var clerks []*clerk.Clerk
	for range testutil.Size(3, 6) {
		clerks = append(clerks, clustertest.Clerk(t, c))
	}
	driver := workload.NewDriver(t.Context())
	driver.Start(h.Step, workload.Options{Clerks: clerks, Timeout: 2 * time.Second, Pause: 20 * time.Millisecond})
	for round, fault := range faultsOf(t, c) {
		group := []uint32{1, cluster.CoordinatorGroup, 2, 1}[round]
		primary, err := c.Primary(within(t), group)
		require.NoError(t, err)
		heal := fault(group, primary)
		awaitProgress(t, h, testutil.Size(25, 150))
		heal()
		awaitProgress(t, h, testutil.Size(10, 50))
		require.NoError(t, c.AwaitHealthy(within(t)))
	}
	require.NoError(t, driver.Finish())
	t.Logf("%+v", h.Counts())
	require.NoError(t, h.Check(t.Context(), clerks[0]))
}

// awaitProgress waits until this many more puts and gets are answered.
func awaitProgress(t *testing.T, h *registers.History, more int) {
	t.Helper()
	answered := func() int { return min(h.Counts().Puts, h.Counts().Gets) }
	until := answered() + more
	testutil.Eventually(t, "more operations", func() bool { return answered() >= until })
}

// faultsOf returns faults of a primary, each with the function that ends it.
func faultsOf(t *testing.T, c *cluster.Cluster) []func(group, primary uint32) (heal func()) {
	must := func(err error) {
		t.Helper()
		require.NoError(t, err)
	}
	kill := func(group, primary uint32) func() {
		must(c.Kill(group, primary))
		return func() { must(c.Restart(group, primary)) }
	}
	hang := func(group, primary uint32) func() {
		must(c.Pause(group, primary))
		return func() { must(c.Resume(group, primary)) }
	}
	isolate := func(group, primary uint32) func() {
		c.Isolate(group, primary)
		return c.Heal
	}
	return []func(group, primary uint32) func(){kill, kill, isolate, hang}
}
