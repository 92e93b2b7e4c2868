package cluster_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/bank"
	"github.com/viewline/viewline/internal/verify/workload"
)

// TestEveryMemberIsReplaced: while money moves between two shards, all members of one of them and of the
// coordinator are replaced, in two changes each. No transfer fails, and the balances are right. A client that knows
// only the original coordinators finds the current ones: a clerk through a former member that is still running, and
// a restarted shard, when all of them are gone, through the addresses that it stored.
func TestEveryMemberIsReplaced(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBackendsInFull(t, testEveryMemberIsReplaced)
}

func testEveryMemberIsReplaced(t *testing.T, backend string) {
	const accounts = 30
	c := startOn(t, backend, cluster.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), 8*testTimeout)
	defer cancel()
	first := c.Endpoints()
	connected := clustertest.Clerk(t, c)
	ledger := bank.NewLedger(accounts)
	require.NoError(t, ledger.Setup(ctx, connected))
	driver := workload.NewDriver(t.Context())
	driver.Start(ledger.Step, workload.Options{Clerks: []*clerk.Clerk{connected}, Clients: 4, Pause: 50 * time.Millisecond, Timeout: 8 * testTimeout})
	replace := func(group uint32, gone ...uint32) {
		t.Helper()
		var learners []uint32
		for range gone {
			replica, err := c.AddNode(ctx, group)
			require.NoError(t, err)
			learners = append(learners, replica)
		}
		require.NoError(t, c.ChangeMembers(ctx, group, learners, gone))
		awaitTransfers(t, ledger, 20)
	}
	for _, group := range []uint32{1, cluster.CoordinatorGroup} {
		replace(group, 1)
		require.NoError(t, c.Kill(group, 1))
		replace(group, 2, 3)
		require.NoError(t, c.Kill(group, 2))
		awaitTransfers(t, ledger, 20)
	}
	require.NoError(t, c.Kill(1, 3))
	require.NoError(t, c.AwaitHealthy(ctx))

	learner, err := clerk.Dial(ctx, clerk.Options{DialOptions: onNetwork, Coordinators: first})
	require.NoError(t, err)
	defer func() { require.NoError(t, learner.Close()) }()
	total, err := ledger.CheckTotal(ctx, learner)
	require.NoError(t, err)
	require.EqualValues(t, accounts*bank.Initial, total)
	require.NoError(t, bank.NewTransfer(learner, "newcomer", 1, 2, 5).Do(ctx, learner))

	require.NoError(t, c.Kill(cluster.CoordinatorGroup, 3)) // the last coordinator that is in the shards' files
	for replica := uint32(1); replica <= 3; replica++ {
		require.NoError(t, c.Kill(2, replica))
		require.NoError(t, c.Restart(2, replica))
	}
	awaitTransfers(t, ledger, 20)
	require.NoError(t, c.AwaitHealthy(ctx))
	require.NoError(t, driver.Finish())
	require.Empty(t, ledger.Failures())
	require.Zero(t, ledger.Counts().Unknown)
	require.NoError(t, ledger.Check(ctx, connected))
	audit := ledger.Audit()
	require.EqualValues(t, accounts*bank.Initial, audit.Total)
	t.Logf("%+v", audit)
}

// awaitTransfers waits until this many more transfers are committed.
func awaitTransfers(t *testing.T, ledger *bank.Ledger, more int) {
	t.Helper()
	until := ledger.Counts().Committed + more
	testutil.Within(t, func() bool { return ledger.Counts().Committed >= until }, 2*testTimeout, 10*time.Millisecond)
}
