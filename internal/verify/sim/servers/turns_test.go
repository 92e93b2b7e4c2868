package servers_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// A run that stalls loses its turn after a few usual runs. So does a second one, but a third commits.
func TestStalledRunLosesItsTurn(t *testing.T) {
	onBothBackends(t, nil, func(t *testing.T, _ *world, c *clerk.Clerk) {
		increment := func(stall time.Duration) (runs int) {
			assert.NoError(t, c.Update(t.Context(), func(tx *clerk.Txn) error {
				runs++
				defer time.Sleep(stall)
				return add(t.Context(), tx, "hot")
			}))
			return runs
		}
		increment(0)
		increment(0) // a single call sets no estimate
		var stalled sync.WaitGroup
		stalled.Go(func() { assert.Equal(t, 3, increment(150*time.Millisecond)) })
		time.Sleep(2 * time.Millisecond)
		began := time.Now()
		require.Equal(t, 1, increment(0))
		require.Less(t, time.Since(began), 20*time.Millisecond)
		time.Sleep(200 * time.Millisecond)
		require.Equal(t, 1, increment(0))
		time.Sleep(150 * time.Millisecond)
		require.Equal(t, 1, increment(0))
		stalled.Wait()
		require.Equal(t, 6, valueOfHot(t, c))
	})
}

// A first run that is blocked at its second key lets others use the first.
func TestFirstRunDoesNotHoldAndWait(t *testing.T) {
	withTwoKeys(t, func(t *testing.T, _ *world, first, second *clerk.Clerk, a, b string) {
		var work sync.WaitGroup
		defer work.Wait()
		work.Go(func() {
			assert.NoError(t, first.Update(t.Context(), func(tx *clerk.Txn) error {
				defer time.Sleep(180 * time.Millisecond)
				return add(t.Context(), tx, b)
			}))
		})
		time.Sleep(15 * time.Millisecond)
		release := make(chan struct{})
		defer close(release)
		work.Go(func() {
			assert.NoError(t, second.Update(t.Context(), func(tx *clerk.Txn) error {
				defer func() { <-release }()
				return add(t.Context(), tx, a, b)
			}))
		})
		time.Sleep(15 * time.Millisecond)
		began := time.Now()
		require.NoError(t, first.Update(t.Context(), func(tx *clerk.Txn) error { return add(t.Context(), tx, a) }))
		require.Less(t, time.Since(began), 60*time.Millisecond)
	})
}

// The paused client has waited in a long queue, which must not earn it a long timeout.
func TestPausedClientBlocksAKeyBriefly(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	var paused atomic.Bool
	pausable := func(w *world) {
		paused.Store(false)
		w.roundTrip = func(client string) time.Duration {
			if client == "paused" && paused.Load() {
				return 3 * time.Second
			}
			return time.Millisecond
		}
	}
	onBothBackends(t, pausable, func(t *testing.T, w *world, c *clerk.Clerk) {
		other, load := w.clerk(t, "paused"), &openLoop{t: t}
		defer func() { assert.NoError(t, other.Close()) }()
		for range 50 {
			load.start(c, "hot", 20*time.Millisecond)
			load.start(other, "hot", 20*time.Millisecond)
			time.Sleep(time.Millisecond)
		}
		time.Sleep(time.Second)
		paused.Store(true)
		before := load.commits.Load()
		time.Sleep(480 * time.Millisecond)
		assert.Greater(t, load.commits.Load(), before+2, "two commits may be in flight")
		paused.Store(false)
		load.calls.Wait()
	})
}

// A retry reads the keys of both shards in one round, and does not block those who read what it only reads. By default,
// it reads them once more from a snapshot if their spans do not overlap.
func TestRetryReadsAheadAndSharesItsReads(t *testing.T) {
	for concurrency, waitsMax := range map[clerk.Concurrency]int{0: 1, clerk.Speculative: 0} {
		withTwoKeys(t, func(t *testing.T, w *world, _, second *clerk.Clerk, a, b string) {
			first := w.clerk(t, "retrying", func(o *clerk.Options) { o.Concurrency = concurrency })
			defer func() { assert.NoError(t, first.Close()) }()
			ctx, runs := t.Context(), 0
			require.NoError(t, first.Update(ctx, func(tx *clerk.Txn) error {
				runs++
				_, err := tx.GetMulti(ctx, b)
				waits := 0
				for _, key := range []string{"c0", "c1", "c2", "c3", "c4", "c5", "c6", "c7", a} {
					sent := time.Now()
					_, failure := tx.GetMulti(ctx, key)
					err = errors.Join(err, failure)
					if time.Since(sent) > 0 {
						waits++
					}
				}
				err = errors.Join(err, add(ctx, tx, a))
				if runs == 1 {
					return errors.Join(err, second.Update(ctx, func(tx *clerk.Txn) error { return add(ctx, tx, a) }))
				}
				assert.LessOrEqual(t, waits, waitsMax)
				began := time.Now()
				assert.NoError(t, second.Update(ctx, func(tx *clerk.Txn) error {
					_, err := tx.GetMulti(ctx, b)
					return err
				}))
				assert.Less(t, time.Since(began), 60*time.Millisecond)
				return err
			}))
			require.Equal(t, 2, runs)
		})
	}
}

// A function that is usually fast runs for longer than any reservation's timeout, and its reads renew the reservation.
func TestTurnGrowsBeyondTheLongestTimeout(t *testing.T) {
	withTwoKeys(t, func(t *testing.T, _ *world, first, second *clerk.Clerk, a, _ string) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		var writer sync.WaitGroup
		defer writer.Wait()
		defer cancel()
		writer.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(time.Second) {
				_ = second.Put(ctx, a, []byte("0"))
			}
		})
		for _, steps := range []int{1, 110} {
			require.NoError(t, first.Update(ctx, func(tx *clerk.Txn) error {
				err := add(ctx, tx, a)
				for i := 0; i < steps && err == nil; i++ {
					time.Sleep(100 * time.Millisecond)
					_, err = tx.GetMulti(ctx, keyOn(first, 1, fmt.Sprint("step", time.Now().UnixMilli())))
				}
				return err
			}))
		}
	})
}
