package clerk_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/txn"
)

var errPaymentDeclined = errors.New("declined")

func commitOnce(ctx context.Context, c *clerk.Clerk, function func(*clerk.Txn) error) error {
	tx := c.Begin()
	defer tx.Abort()
	if err := function(tx); err != nil {
		return err
	}
	_, err := tx.Commit(ctx)
	return err
}

func stampedAs(key string, value []byte, err error) func(*clerk.Txn) error {
	return func(tx *clerk.Txn) error {
		return tx.PutStamped(func(txn.Timestamp) (string, []byte, error) { return key, value, err })
	}
}

func TestPermanentErrorsAskForNoRetry(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, k := t.Context(), clustertest.Clerk(t, c)
		require.NoError(t, k.Put(ctx, "text", []byte("text")))
		long, large := strings.Repeat("k", 5000), make([]byte, txn.ValueBytesMax+1)
		for name, test := range map[string]struct {
			function  func(*clerk.Txn) error
			want      error
			isAborted bool
		}{
			"long key":            {func(tx *clerk.Txn) error { return tx.Put(long, nil) }, txn.ErrLimit, false},
			"long stamped key":    {stampedAs(long, nil, nil), txn.ErrLimit, false},
			"large stamped value": {stampedAs("k", large, nil), txn.ErrLimit, false},
			"error of a stamp":    {stampedAs("k", nil, errPaymentDeclined), errPaymentDeclined, false},
			"error of a function": {func(*clerk.Txn) error { return errPaymentDeclined }, errPaymentDeclined, false},
			"expiry":              {func(tx *clerk.Txn) error { return tx.PutFor("k", nil, -1) }, clerk.ErrExpiry, false},
			"condition":           {func(tx *clerk.Txn) error { return tx.Expect("text", nil) }, clerk.ErrCondition, true},
			"operation":           {func(tx *clerk.Txn) error { return tx.Add("text", 1) }, clerk.ErrUnfit, true},
			"bounds":              {func(tx *clerk.Txn) error { return tx.AddBounded("n", 2, 0, 1) }, clerk.ErrBounds, true},
		} {
			for _, err := range []error{commitOnce(ctx, k, test.function), k.Update(ctx, test.function)} {
				assert.ErrorIs(t, err, test.want, name)
				assert.Equal(t, test.isAborted, errors.Is(err, clerk.ErrAborted), "%s: %v", name, err)
				assert.False(t, clerk.CanRetry(ctx, err), "%s: %v", name, err)
			}
		}
	})
}

func TestTransientErrorsAskForARetry(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, k := t.Context(), clustertest.Clerk(t, c)
		conflict := commitOnce(ctx, k, func(tx *clerk.Txn) error {
			_, err := tx.GetMulti(ctx, "k")
			return errors.Join(err, k.Put(ctx, "k", nil), tx.Put("k", nil))
		})
		assert.True(t, clerk.CanRetry(ctx, conflict), "%v", conflict)

		attempt, cancel := context.WithTimeout(ctx, time.Nanosecond)
		defer cancel()
		<-attempt.Done()
		_, readErr := k.Get(attempt, "k")
		for _, err := range []error{readErr, k.Put(attempt, "k", nil)} {
			assert.True(t, clerk.CanRetry(ctx, err), "%v", err)
			assert.False(t, clerk.CanRetry(attempt, err), "a loop with this context would never end: %v", err)
		}
	})
}

func TestCanRetry(t *testing.T) {
	unavailable := func(err error) error { return fmt.Errorf("%w: %w", clerk.ErrUnavailable, err) }
	limit := &txn.LimitError{}
	for _, test := range []struct {
		err  error
		want bool
	}{
		{nil, false},
		{context.DeadlineExceeded, false},
		{clerk.ErrNotFound, false},
		{clerk.ErrCommitInUpdate, false},
		{clerk.ErrOutcomeForgotten, false},
		{&clerk.UnknownError{Cause: unavailable(context.DeadlineExceeded)}, false},
		{errors.Join(&clerk.AbortedError{}, &clerk.UnknownError{}), false},
		{unavailable(clerk.ErrWrongCluster), false},
		{unavailable(clerk.ErrNoCoordinator), false},
		{&clerk.AbortedError{Cause: limit}, false},
		{&clerk.AbortedError{Cause: txn.ErrDiskFull}, false},
		{&clerk.AbortedError{Cause: clerk.ErrClosed}, false},
		{&clerk.AbortedError{Cause: clerk.ErrSnapshotTooOld}, false},
		{&clerk.AbortedError{Cause: clerk.ErrDenied, Last: clerk.ErrOverloaded}, false},
		{&clerk.AbortedError{Cause: unavailable(clerk.ErrWrongCluster)}, false},
		{&clerk.AbortedError{Cause: context.DeadlineExceeded, Last: limit}, true},
		{&clerk.AbortedError{Cause: clerk.ErrOverloaded}, true},
		{fmt.Errorf("pay: %w", &clerk.AbortedError{}), true},
		{unavailable(clerk.ErrOverloaded), true},
	} {
		assert.Equal(t, test.want, clerk.CanRetry(t.Context(), test.err), "%v", test.err)
	}
}

func TestCommitInsideUpdateHasNoEffect(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, k := t.Context(), clustertest.Clerk(t, c)
		var last *clerk.Txn
		for _, result := range []error{errPaymentDeclined, nil} {
			require.Equal(t, result, k.Update(ctx, func(tx *clerk.Txn) error {
				last = tx
				require.NoError(t, tx.Add("paid", 100))
				_, err := tx.Commit(ctx)
				require.ErrorIs(t, err, clerk.ErrCommitInUpdate)
				_, err = k.Get(ctx, "paid")
				require.ErrorIs(t, err, clerk.ErrNotFound)
				return result
			}))
		}
		paid, err := k.Get(ctx, "paid")
		require.NoError(t, err)
		require.Equal(t, "100", string(paid))
		_, err = last.Commit(ctx)
		require.ErrorIs(t, err, clerk.ErrTxnDone)
	})
}

// Another call of an errgroup is declined, and cancels a payment at each of its stages.
func TestCancelledPaymentIsNotDeclined(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		faults := clustertest.NewFaults(t, c)
		k := clustertest.ClerkWith(t, c, faults.Options())
		for _, stage := range []string{"function", "function returns the cause", "lost commit", "lost response"} {
			ctx, cancel := context.WithCancelCause(t.Context())
			decline := func() { cancel(errPaymentDeclined) }
			isSent := strings.HasPrefix(stage, "lost")
			if isSent {
				faults.NextOutcomeUnknown(stage == "lost response", decline)
			}
			err := k.Update(ctx, func(tx *clerk.Txn) error {
				if !isSent {
					decline()
				}
				if stage == "function returns the cause" {
					return context.Cause(ctx)
				}
				return tx.Put("payment", nil)
			})
			cancel(nil)
			assert.NotErrorIs(t, err, errPaymentDeclined, stage)
			assert.ErrorIs(t, err, context.Canceled, stage)
			assert.ErrorContains(t, err, "declined", stage)
			assert.Equal(t, isSent, errors.Is(err, clerk.ErrOutcomeUnknown), stage)
			assert.Equal(t, stage == "function", clerk.CanRetry(t.Context(), err), stage)
		}
	})
}

func TestConflictFromAStampIsNotRetried(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		other := &clerk.AbortedError{}
		require.ErrorIs(t, clustertest.Clerk(t, c).Update(ctx, stampedAs("k", nil, other)), other)
		require.NoError(t, ctx.Err())
	})
}
