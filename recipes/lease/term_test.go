package lease_test

import (
	"context"
	"errors"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/recipes/lease"
)

// afterCommits returns a clerk that calls a function between each commit and the return of its Update.
func afterCommits(t *testing.T, c *cluster.Cluster, call func()) *clerk.Clerk {
	return clustertest.ClerkWith(t, c, clerk.Options{Hooks: clerk.Hooks{Committed: func(clerk.Committed) { call() }}})
}

// TestLateResponse: however late the response to its commit is, Acquire returns a term that is held and stays so.
func TestLateResponse(t *testing.T) {
	for _, delay := range []time.Duration{600 * time.Millisecond, 950 * time.Millisecond, 1500 * time.Millisecond} {
		t.Run(delay.String(), func(t *testing.T) {
			onCluster(t, func(t *testing.T, c *cluster.Cluster) {
				var once sync.Once
				slow := afterCommits(t, c, func() { once.Do(func() { time.Sleep(delay) }) })
				mine, other := open(t, slow, "l", lease.Options{Lasts: time.Second}), open(t, clustertest.Clerk(t, c), "l", lease.Options{})
				var holders exclusion
				var all sync.WaitGroup
				all.Go(func() { holders.hold(t, mine, "mine", 2*time.Second) })
				time.Sleep(500 * time.Millisecond)
				holders.hold(t, other, "other", 2*time.Second)
				all.Wait()
				require.Len(t, holders.order, 2)
			})
		})
	}
}

// TestTooSlowForLasts: a caller that could not renew a term does not get one, and leaves the lease free.
func TestTooSlowForLasts(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		slow := afterCommits(t, c, func() { time.Sleep(500 * time.Millisecond) })
		_, err := open(t, slow, "l", lease.Options{Lasts: time.Second}).TryAcquire(within(t))
		require.ErrorIs(t, err, lease.ErrLost)
		_, err = open(t, slow, "l", lease.Options{Lasts: time.Second}).Acquire(within(t))
		require.ErrorIs(t, err, lease.ErrLost)
		time.Sleep(600 * time.Millisecond)
		_, err = open(t, clustertest.Clerk(t, c), "l", lease.Options{}).Owner(within(t))
		require.ErrorIs(t, err, lease.ErrFree)
	})
}

// TestCancelledAcquireReleases: a lease that was taken just as the context ended does not stay without a holder.
func TestCancelledAcquireReleases(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		faults := clustertest.NewFaults(t, c)
		l := open(t, clustertest.ClerkWith(t, c, faults.Options()), "l", lease.Options{Lasts: time.Minute})
		ctx, cancel := context.WithCancel(t.Context())
		faults.NextOutcomeUnknown(true, cancel)
		_, err := l.Acquire(ctx)
		require.ErrorIs(t, err, context.Canceled)

		began := time.Now()
		term, err := l.Acquire(within(t))
		require.NoError(t, err)
		require.Less(t, time.Since(began), time.Second)
		time.Sleep(time.Second)
		require.NoError(t, term.Release(within(t)), "the background release must not end a later term")
	})
}

func TestCancelledAcquireReleasesBeforeTheClerkIsClosed(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		faults := clustertest.NewFaults(t, c)
		closing := clustertest.ClerkWith(t, c, faults.Options())
		ctx, cancel := context.WithCancel(t.Context())
		faults.NextOutcomeUnknown(true, cancel)
		_, err := open(t, closing, "l", lease.Options{Lasts: time.Minute}).Acquire(ctx)
		require.ErrorIs(t, err, context.Canceled)
		require.NoError(t, closing.Close())
		require.Empty(t, storedKeys(t, clustertest.Clerk(t, c)))
	})
}

func TestSlowGuardedTransactionDoesNotEndTheTerm(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, connected := within(t), clustertest.Clerk(t, c)
		term, err := open(t, connected, "l", lease.Options{Lasts: 2 * time.Second}).Acquire(ctx)
		require.NoError(t, err)
		runs := 0
		require.NoError(t, connected.Update(ctx, func(tx *clerk.Txn) error {
			_, err := tx.GetMulti(ctx, "data")
			if runs++; runs == 1 { // after this conflict, the retry has a reservation of the lease's key
				require.NoError(t, connected.Put(ctx, "data", nil))
			}
			time.Sleep(3 * time.Second)
			return errors.Join(err, term.Guard(tx), tx.Put("data", nil))
		}))
		require.NoError(t, term.Context().Err())
		require.NoError(t, term.Release(ctx))
	})
}

// TestContextEndsFirst: the context of a holder whose renewal hangs ends before the key expires.
func TestContextEndsFirst(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		commits, resume := 0, make(chan struct{})
		defer close(resume)
		hanging := afterCommits(t, c, func() {
			if commits++; commits > 2 {
				<-resume
			}
		})
		term, err := open(t, hanging, "l", lease.Options{Lasts: time.Second}).Acquire(within(t))
		require.NoError(t, err)
		ended := term.Context().Done()
		next, err := open(t, clustertest.Clerk(t, c), "l", lease.Options{}).Acquire(within(t))
		require.NoError(t, err)
		select {
		case <-ended:
		default:
			t.Fatal("two holders")
		}
		require.ErrorIs(t, context.Cause(term.Context()), lease.ErrLost)
		require.NoError(t, next.Release(within(t)))
	})
}

func TestReleaseWithTheTermsContext(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		l := open(t, clustertest.Clerk(t, c), "l", lease.Options{})
		term, err := l.Acquire(within(t))
		require.NoError(t, err)
		require.NoError(t, term.Release(term.Context()))
		_, err = l.Owner(within(t))
		require.ErrorIs(t, err, lease.ErrFree)
	})
}

func TestLimitsOfLasts(t *testing.T) {
	onCluster(t, func(t *testing.T, c *cluster.Cluster) {
		connected := clustertest.Clerk(t, c)
		_, err := lease.New(connected, "l", lease.Options{Lasts: lease.LastsMin - 1})
		require.ErrorIs(t, err, lease.ErrOptions)
		for _, ttl := range []time.Duration{lease.LastsMin, math.MaxInt64} {
			new(exclusion).hold(t, open(t, connected, "l", lease.Options{Lasts: ttl}), "", time.Second)
		}
	})
}
