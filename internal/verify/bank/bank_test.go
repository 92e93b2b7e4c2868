//go:build e2e

package bank

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/workload"
	"github.com/viewline/viewline/txn"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const accountsInTests = 20

// run transfers money until this many transfers have committed, and returns the ledger.
func run(t *testing.T, c *clerk.Clerk, commits int) *Ledger {
	t.Helper()
	ledger := NewLedger(accountsInTests)
	require.NoError(t, ledger.Setup(t.Context(), c))
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	driver := workload.NewDriver(ctx)
	driver.Start(ledger.Step, workload.Options{Clerks: []*clerk.Clerk{c}, Clients: 4})
	for _, shard := range []txn.ShardID{0, 1, 2} {
		after, err := ledger.NextCommit(shard)(ctx)
		require.NoError(t, err)
		require.Positive(t, after)
	}
	for ledger.Counts().Committed < commits {
		_, err := ledger.NextCommit(0)(ctx)
		require.NoError(t, err)
	}
	require.NoError(t, driver.Finish())
	return ledger
}

func TestOnlyASpeculativeRunSeesAWrongTotal(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Replicas: 1}, func(t *testing.T, c *cluster.Cluster) {
		ledger, writer := NewLedger(accountsInTests), clustertest.Clerk(t, c)
		require.NoError(t, ledger.Setup(t.Context(), writer))
		for _, options := range []clerk.Options{{}, {ConsistentReads: true}, {Concurrency: clerk.Speculative}} {
			reader := clustertest.ClerkWith(t, c, options)
			driver := workload.NewDriver(t.Context())
			driver.Start(ledger.Step, workload.Options{Clerks: []*clerk.Clerk{writer}, Clients: 4, Pause: sumPause})
			driver.Start(ledger.SumAndAbort, workload.Options{Clerks: []*clerk.Clerk{reader}})
			time.Sleep(500 * time.Millisecond)
			if workload.SeesOneState(options) {
				require.NoError(t, driver.Finish())
			} else {
				require.ErrorIs(t, driver.Finish(), ErrAudit)
			}
		}
	})
}

func TestOnACluster(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Replicas: 1}, testOnACluster)
}

func testOnACluster(t *testing.T, c *cluster.Cluster) {
	connected := clustertest.Clerk(t, c)
	ctx := t.Context()

	ledger := run(t, connected, 50)
	require.NoError(t, ledger.Check(ctx, connected))
	audit := ledger.Audit()
	require.Equal(t, int64(accountsInTests*Initial), audit.Total)
	require.Equal(t, Audit{Accounts: accountsInTests, Total: audit.Total, Committed: ledger.Counts().Committed}, audit)
	require.GreaterOrEqual(t, audit.Committed, 50)

	testutil.Step(t, "every transfer has its markers on both shards", func(t *testing.T) {
		within := 0
		for _, transfer := range ledger.committed {
			require.NotEqual(t, connected.ShardOf(transfer.markers[0]), connected.ShardOf(transfer.markers[1]))
			require.Len(t, transfer.shards, 2)
			if connected.ShardOf(account(transfer.From)) == connected.ShardOf(account(transfer.To)) {
				within++
			}
		}
		require.Positive(t, within, "between accounts of one shard too")
	})
	testutil.Step(t, "opening again leaves balances alone", func(t *testing.T) {
		require.NoError(t, ledger.Setup(ctx, connected))
		err := ledger.Check(ctx, connected)
		require.NoError(t, err)
	})
	testutil.Step(t, "an acknowledged transfer is missing", func(t *testing.T) {
		record := ledger.committed[7].markers[1]
		value, err := connected.Get(ctx, record)
		require.NoError(t, err)
		require.NoError(t, connected.Delete(ctx, record))
		err = ledger.Check(ctx, connected)
		require.ErrorIs(t, err, ErrAudit)
		require.ErrorContains(t, err, record)
		require.NoError(t, connected.Put(ctx, record, value))
	})
	testutil.Step(t, "an aborted transfer is stored", func(t *testing.T) {
		lying := NewLedger(accountsInTests)
		lying.record(ledger.committed[3], time.Now(), clerk.ErrUnavailable)
		require.Equal(t, map[string]int{clerk.ErrUnavailable.Error(): 1}, lying.Failures())
		err := lying.Check(ctx, connected)
		require.ErrorIs(t, err, ErrAudit)
	})
	testutil.Step(t, "the total has changed", func(t *testing.T) {
		value, err := connected.Get(ctx, account(5))
		require.NoError(t, err)
		require.NoError(t, connected.Put(ctx, account(5), []byte("1000000")))
		err = ledger.Check(ctx, connected)
		require.ErrorIs(t, err, ErrAudit)
		require.NoError(t, connected.Put(ctx, account(5), value))
	})
	testutil.Step(t, "unknown outcomes are looked up", func(t *testing.T) {
		testUnknown(t, c)
	})
}

// testUnknown uses a ledger with one committed transfer and one that was never sent, both recorded as unknown.
func testUnknown(t *testing.T, c *cluster.Cluster) {
	var committed clerk.Committed
	connected := clustertest.ClerkWith(t, c, clerk.Options{Hooks: clerk.Hooks{Committed: func(c clerk.Committed) { committed = c }}})
	ledger := NewLedger(accountsInTests)
	sent, never := NewTransfer(connected, "unknown-1", 1, 2, 5), NewTransfer(connected, "unknown-2", 1, 2, 5)
	require.NoError(t, sent.Do(t.Context(), connected))
	ledger.record(sent, time.Now(), fmt.Errorf("wrapped: %w", &clerk.UnknownError{Attempt: committed.Attempt}))
	unsent := committed.Attempt
	unsent.ID.Sequence += 100
	ledger.record(never, time.Now(), &clerk.UnknownError{Attempt: unsent})
	require.NoError(t, ledger.Resolve(t.Context(), connected))
	require.Equal(t, []int{1, 1}, []int{len(ledger.resolvedCommitted), len(ledger.resolvedAborted)}, "a long run does not wait for the audit to ask")
	require.Equal(t, Counts{Unknown: 2}, ledger.Counts())
	require.NoError(t, ledger.Check(t.Context(), connected))
	audit := ledger.Audit()
	require.Equal(t, []int{1, 1, 2}, []int{audit.UnknownCommitted, audit.UnknownAborted, ledger.Counts().Unknown})
}

func TestLedgerLimitsDistinctErrors(t *testing.T) {
	ledger := NewLedger(2)
	for n := range 2 * failuresMax {
		ledger.record(Transfer{}, time.Now(), fmt.Errorf("error %d", n))
	}
	require.Len(t, ledger.Failures(), failuresMax)
	ledger.record(Transfer{ID: "t"}, time.Now(), ErrAudit)
	err := ledger.Check(t.Context(), nil)
	require.ErrorIs(t, err, ErrAudit, "an impossible balance is found by the audit, whatever else is in order")
}

func TestFailedLookupIsRetried(t *testing.T) { synctest.Test(t, testFailedLookupIsRetried) }

func testFailedLookupIsRetried(t *testing.T) {
	ledger := NewLedger(2)
	ledger.record(Transfer{ID: "t"}, time.Now(), &clerk.UnknownError{})
	c := clustertest.Clerk(t, clustertest.Start(t, cluster.Options{Coordinators: 1, Replicas: 1, Network: memnet.New()}))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.Error(t, ledger.Resolve(ctx, c))
	require.Equal(t, Counts{Unknown: 1}, ledger.Counts())
	err := ledger.Check(ctx, c)
	require.Error(t, err)
}

func TestNextCommitIsCanceled(t *testing.T) {
	ledger := NewLedger(2)
	ctx, cancel := context.WithCancel(t.Context())
	wait := ledger.NextCommit(1)
	ledger.record(Transfer{shards: []txn.ShardID{2, 3}}, time.Now(), nil)
	ledger.record(Transfer{shards: []txn.ShardID{1, 1}}, time.Now().Add(-time.Hour), nil)
	cancel()
	_, err := wait(ctx)
	require.ErrorIs(t, err, context.Canceled)
	require.Empty(t, ledger.waiters)
}
