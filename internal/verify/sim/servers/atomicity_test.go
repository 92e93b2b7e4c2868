package servers_test

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// The transaction that closed the account is acknowledged, but still only prepared at its shards.
func TestATransferToAClosedAccountHasNoEffect(t *testing.T) {
	scenario(t, 2, func(t *testing.T, w *world) {
		k, ctx := w.client(t), limit(t, time.Minute)
		alice, bob, audit := keyOn(k, 1, "alice"), keyOn(k, 1, "bob"), keyOn(k, 2, "audit")
		require.NoError(t, k.Add(ctx, alice, 100))
		require.NoError(t, k.Update(ctx, func(tx *clerk.Txn) error {
			return errors.Join(tx.Put(bob, []byte("closed")), tx.Put(audit, []byte("bob has left")))
		}))
		err := k.Update(ctx, func(tx *clerk.Txn) error { return errors.Join(tx.Add(alice, -30), tx.Add(bob, 30)) })
		require.ErrorIs(t, err, clerk.ErrUnfit)
		requireValue(t, k, alice, "100")
	})
}

// Callers append to a key that has space for five operations, and count them in another key.
func TestExactlyTheOperationsThatFitCommit(t *testing.T) {
	testutil.SkipUnlessFull(t)
	record := make([]byte, 1000)
	for name, kind := range map[string]struct {
		initial []byte
		fill    func(tx *clerk.Txn, key string) error
	}{
		"Append": {make([]byte, txn.ValueBytesMax-5*len(record)), func(tx *clerk.Txn, key string) error { return tx.Append(key, record) }},
		"Add":    {fmt.Append(nil, int64(math.MaxInt64-5)), func(tx *clerk.Txn, key string) error { return tx.Add(key, 1) }},
	} {
		for _, c := range []struct {
			counterShard uint32
			callers      int
			reads        bool
		}{{2, 1, false}, {2, 1, true}, {1, 16, false}, {2, 16, false}} {
			t.Run(fmt.Sprintf("%s %+v", name, c), func(t *testing.T) {
				scenario(t, 2, func(t *testing.T, w *world) {
					k, ctx := w.client(t), limit(t, time.Minute)
					key, counter := keyOn(k, 1, "key"), keyOn(k, c.counterShard, "counter")
					require.NoError(t, k.Put(ctx, key, kind.initial))
					var acknowledged atomic.Int64
					var callers sync.WaitGroup
					update := func(tx *clerk.Txn) (err error) {
						if c.reads {
							_, err = tx.Get(ctx, key)
						}
						return errors.Join(err, kind.fill(tx, key), tx.Add(counter, 1))
					}
					for range c.callers {
						callers.Go(func() {
							err := k.Update(ctx, update)
							for ; err == nil; err = k.Update(ctx, update) {
								acknowledged.Add(1)
							}
							assert.ErrorIs(t, err, clerk.ErrUnfit)
						})
					}
					callers.Wait()
					require.EqualValues(t, 5, acknowledged.Load())
					requireValue(t, k, counter, "5")
				})
			})
		}
	}
}

// TestAtomicOperationsDoNotConflict: each function runs once, on keys of two shards that all callers change.
func TestAtomicOperationsDoNotConflict(t *testing.T) {
	scenario(t, 2, func(t *testing.T, w *world) {
		ctx := limit(t, time.Minute)
		var runs atomic.Int64
		var callers sync.WaitGroup
		k := w.client(t)
		counter, log := keyOn(k, 1, "counter"), keyOn(k, 2, "log")
		for _, k := range []*clerk.Clerk{k, w.client(t, w.withLink(3*time.Millisecond))} {
			for range 16 {
				callers.Go(func() {
					for range 10 {
						assert.NoError(t, k.Update(ctx, func(tx *clerk.Txn) error {
							runs.Add(1)
							return errors.Join(tx.Add(counter, 1), tx.Append(log, []byte("x")))
						}))
					}
				})
			}
		}
		callers.Wait()
		require.EqualValues(t, 320, runs.Load())
		requireValue(t, k, counter, "320")
	})
}

func requireValue(t *testing.T, k *clerk.Clerk, key, want string) {
	t.Helper()
	value, err := k.Get(limit(t, time.Minute), key)
	require.NoError(t, err)
	require.Equal(t, want, string(value))
}
