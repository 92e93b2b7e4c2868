package vr_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/storage"
)

// transfer makes the current primary hand over, and returns that replica.
func (g *group) transfer(to replication.ReplicaID) (from int, view replication.ViewNumber, err error) {
	g.t.Helper()
	ctx, cancel := context.WithTimeout(g.t.Context(), waitTimeout)
	defer cancel()
	from, view = g.primary()
	return from, view, g.replicas[from].TransferPrimary(ctx, to)
}

func TestTransferPrimaryToEachOther(t *testing.T) { synctest.Test(t, testTransferPrimaryToEachOther) }

func testTransferPrimaryToEachOther(t *testing.T) {
	for _, n := range []int{2, 3, 5} {
		g := newMemoryGroup(t, n, nil)
		g.mustCommit(1, 5)
		for to := range n {
			from, view, err := g.transfer(replication.ReplicaID(to + 1))
			require.NoError(t, err)
			leader, now := g.primary()
			require.Equal(t, to, leader)
			if from != to {
				require.Greater(t, now, view)
				var refused *replication.NotPrimaryError
				require.ErrorAs(t, replication.Propose(t.Context(), g.replicas[from], view, []byte("late")).Err, &refused)
				require.Equal(t, replication.ReplicaID(to+1), refused.Primary, "callers are redirected")
				require.NotZero(t, g.value(from, "view_changes.handover"))
			}
			require.NotZero(t, g.value(from, "handovers.done"))
			g.mustCommit(10*(to+1), 10*(to+1)+5)
		}
		g.converged(uint64(5 + 6*n))
	}
}

func TestTransferPrimaryIsRefused(t *testing.T) { synctest.Test(t, testTransferPrimaryIsRefused) }

func testTransferPrimaryIsRefused(t *testing.T) {
	g := newMemoryGroup(t, 3, nil)
	leader, view := g.primary()
	backup := g.backups(leader)[0]
	err := g.replicas[backup].TransferPrimary(t.Context(), 0)
	var notPrimary *replication.NotPrimaryError
	require.ErrorAs(t, err, &notPrimary)
	require.Equal(t, replication.ReplicaID(leader+1), notPrimary.Primary)
	require.ErrorIs(t, g.replicas[leader].TransferPrimary(t.Context(), 9), replication.ErrNoMember)
	require.NoError(t, g.replicas[leader].TransferPrimary(t.Context(), replication.ReplicaID(leader+1)), "it is already the primary")
	require.True(t, replication.DidNotHappen(replication.ErrBehind))
	require.Equal(t, uint64(1), g.value(leader, "handovers.refused"))
	_, now := g.primary()
	require.Equal(t, view, now)
	g.stop(leader)
	alone := newMemoryGroup(t, 1, nil)
	alone.primary()
	require.ErrorIs(t, alone.replicas[0].TransferPrimary(t.Context(), 0), replication.ErrNoMember)
	require.NoError(t, alone.replicas[0].Close())
	require.ErrorIs(t, alone.replicas[0].TransferPrimary(t.Context(), 0), replication.ErrClosed)
	alone.replicas[0] = nil
}

// The transfer times out within the configured bound, and the primary serves throughout.
func TestTransferPrimaryToADeadReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newMemoryGroup(t, 3, nil)
		leader, view := g.primary()
		dead, alive := g.backups(leader)[0], g.backups(leader)[1]
		g.stop(dead)
		began := time.Now()
		ended := make(chan error, 1)
		go func() { ended <- g.replicas[leader].TransferPrimary(t.Context(), replication.ReplicaID(dead+1)) }()
		synctest.Wait()
		require.ErrorIs(t, g.replicas[leader].TransferPrimary(t.Context(), replication.ReplicaID(alive+1)), replication.ErrTransferUnderWay)
		committed := 0
		for ; len(ended) == 0; committed++ {
			result := replication.Propose(t.Context(), g.replicas[leader], view, fmt.Appendf(nil, "operation %d", committed))
			require.NoError(t, result.Err)
			time.Sleep(vr.TickIntervalDefault)
		}
		require.ErrorIs(t, <-ended, replication.ErrBehind)
		require.Greater(t, committed, 100)
		require.LessOrEqual(t, time.Since(began), 5*vr.ViewChangeTimeoutMaxDefault)
		require.NoError(t, g.replicas[leader].TransferPrimary(t.Context(), 0))
		now, _ := g.primary()
		require.Equal(t, alive, now, "target 0 means any responsive backup")
		g.closeAll()
	})
}

// An early cancellation aborts the transfer. A late one reports an unknown outcome.
func TestTransferPrimaryEndsWithItsContext(t *testing.T) {
	synctest.Test(t, testTransferPrimaryEndsWithItsContext)
}

func testTransferPrimaryEndsWithItsContext(t *testing.T) {
	var cutting atomic.Bool
	network := make(chan *network, 1)
	g := newMemoryGroup(t, 3, func(o *vr.Options) {
		self := core.ReplicaID(o.Self)
		o.ViewChangeTimeoutMin = 2 * time.Second
		o.Trace = func(event vr.TraceEvent) {
			if event.Kind == vr.TraceSent && event.Message.Kind == core.KindStartViewChange && cutting.CompareAndSwap(true, false) {
				(<-network).cut(self, true, true)
			}
		}
	})
	network <- g.network
	leader, view := g.primary()
	dead := g.backups(leader)[0]
	g.stop(dead)
	cause := errors.New("no more patience")
	ctx, cancel := context.WithCancelCause(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- g.replicas[leader].TransferPrimary(ctx, replication.ReplicaID(dead+1)) }()
	cancel(cause)
	err := <-ended
	require.ErrorIs(t, err, context.Canceled)
	require.True(t, replication.DidNotHappen(err))
	require.NoError(t, replication.Propose(t.Context(), g.replicas[leader], view, []byte("x")).Err)

	// The remaining backup responds, and the primary is partitioned as it leaves its view, so it never learns the
	// outcome.
	ctx, cancel = context.WithCancelCause(t.Context())
	cutting.Store(true)
	go func() { ended <- g.replicas[leader].TransferPrimary(ctx, 0) }()
	g.eventually("the view is left", func() bool { return g.replicas[leader].Status().View > view })
	cancel(cause)
	err = <-ended
	require.ErrorIs(t, err, context.Canceled)
	require.ErrorIs(t, err, replication.ErrOutcomeUnknown)
}

// Close fails a pending TransferPrimary.
func TestCloseWhileHandingOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newMemoryGroup(t, 3, nil)
		leader, _ := g.primary()
		dead := g.backups(leader)[0]
		g.stop(dead)
		ended := make(chan error, 1)
		go func() { ended <- g.replicas[leader].TransferPrimary(t.Context(), replication.ReplicaID(dead+1)) }()
		synctest.Wait()
		g.stop(leader)
		err := <-ended
		require.ErrorIs(t, err, replication.ErrClosed)
		require.ErrorIs(t, err, replication.ErrOutcomeUnknown)
		g.closeAll()
	})
}

// With instant disks and network, a transfer completes within one tick.
func TestTransferTakesLittleTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storages := []vr.Storage{storage.NewMemory(), storage.NewMemory(), storage.NewMemory()}
		g := newGroupOver(t, storages, nil)
		g.primary()
		began := time.Now()
		_, _, err := g.transfer(0)
		require.NoError(t, err)
		require.LessOrEqual(t, time.Since(began), vr.TickIntervalDefault)
		g.closeAll()
	})
}
