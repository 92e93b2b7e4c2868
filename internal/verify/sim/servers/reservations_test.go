package servers_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
)

// withTwoKeys runs a scenario with two clerks and a recently written key on each of two shards.
func withTwoKeys(t *testing.T, play func(t *testing.T, w *world, first, second *clerk.Clerk, a, b string)) {
	withRaftInFull(t, 2, func(t *testing.T, w *world) {
		w.start()
		defer w.close()
		first, second := w.clerk(t, "first"), w.clerk(t, "second")
		defer func() { assert.NoError(t, errors.Join(first.Close(), second.Close())) }()
		a, b := keyOn(first, 1, "a"), keyOn(first, 2, "b")
		for _, c := range []*clerk.Clerk{first, second} {
			require.NoError(t, c.Update(t.Context(), func(tx *clerk.Txn) error { return add(t.Context(), tx, a, b) }))
		}
		time.Sleep(20 * time.Millisecond)
		play(t, w, first, second, a, b)
	})
}

// A reservation does not outlast its Update or its connection, whatever remains of its lease.
func TestAbandonedReservationEndsAtOnce(t *testing.T) {
	for _, disconnects := range []bool{false, true} {
		withTwoKeys(t, func(t *testing.T, w *world, first, second *clerk.Clerk, a, b string) {
			putQuickly := func() {
				began := time.Now()
				require.NoError(t, second.Update(t.Context(), func(tx *clerk.Txn) error { return add(t.Context(), tx, a, b) }))
				require.Less(t, time.Since(began), 80*time.Millisecond)
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			require.ErrorIs(t, first.Update(ctx, func(tx *clerk.Txn) error {
				require.NoError(t, add(ctx, tx, a, b))
				if disconnects {
					w.cutOff("first")
					putQuickly()
				}
				cancel()
				return ctx.Err()
			}), context.Canceled)
			putQuickly()
		})
	}
}

// While a function with a write intent waits for one key, it keeps its reservation of a key at another shard.
func TestWaitingReadRenewsEarlierReservations(t *testing.T) {
	withTwoKeys(t, func(t *testing.T, _ *world, first, second *clerk.Clerk, a, b string) {
		var work sync.WaitGroup
		update := func(c *clerk.Clerk, takes time.Duration, keys ...string) {
			work.Go(func() {
				runs := 0
				assert.NoError(t, c.Update(t.Context(), func(tx *clerk.Txn) error {
					runs++
					defer time.Sleep(takes)
					_, err := tx.GetForUpdate(t.Context(), keys[0])
					return errors.Join(err, add(t.Context(), tx, keys...))
				}))
				assert.Equal(t, 1, runs, keys)
			})
			time.Sleep(15 * time.Millisecond)
		}
		for range 5 {
			update(first, 150*time.Millisecond, b)
		}
		update(second, 0, a, b) // waits for more than three leases
		update(first, 0, a)
		work.Wait()
	})
}

// A function that no lease can cover does not keep the other writers of its keys waiting.
func TestFunctionBeyondTheLongestLease(t *testing.T) {
	withTwoKeys(t, func(t *testing.T, _ *world, first, second *clerk.Clerk, a, _ string) {
		runs := 0
		require.NoError(t, first.Update(t.Context(), func(tx *clerk.Txn) error {
			err := add(t.Context(), tx, a)
			if runs++; runs < 3 {
				began := time.Now()
				require.NoError(t, second.Put(t.Context(), a, []byte("7")))
				require.Less(t, time.Since(began), 400*time.Millisecond)
				time.Sleep(11 * time.Second)
			}
			return err
		}))
		require.Equal(t, 3, runs)
	})
}
