package servers_test

import (
	"context"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/recipes/lease"
	"github.com/viewline/viewline/txn"
)

// readers returns every way to read the current value of a key. Each reports whether the key is present.
func readers(ctx context.Context, k *clerk.Clerk) map[string]func(key string) (value []byte, err error) {
	first := func(from clerk.Reader, key string) ([]byte, error) {
		for object, err := range from.Scan(ctx, clerk.Key(key), clerk.ScanOptions{}) {
			return object.Value, err
		}
		return nil, clerk.ErrNotFound
	}
	return map[string]func(string) ([]byte, error){
		"Get":       func(key string) ([]byte, error) { return k.Get(ctx, key) },
		"GetLatest": func(key string) ([]byte, error) { return k.GetLatest(ctx, key) },
		"Snapshot.Scan": func(key string) ([]byte, error) {
			return clerk.DoView(ctx, k, func(s *clerk.Snapshot) ([]byte, error) { return first(s, key) })
		},
		"Txn.Get": func(key string) ([]byte, error) {
			tx := k.Begin()
			defer tx.Abort()
			return tx.Get(ctx, key)
		},
		"Txn.Scan": func(key string) ([]byte, error) {
			tx := k.Begin()
			defer tx.Abort()
			return first(tx, key)
		},
	}
}

// TestNoReadReturnsAnExpiredKey: the shard is idle, so only the read itself can advance its time.
func TestNoReadReturnsAnExpiredKey(t *testing.T) {
	scenario(t, 1, func(t *testing.T, w *world) {
		k, ctx := w.client(t), limit(t, time.Minute)
		for name, read := range readers(ctx, k) {
			require.NoError(t, k.PutFor(ctx, name, []byte("token"), time.Second))
			time.Sleep(900 * time.Millisecond)
			_, err := read(name)
			require.NoError(t, err, name)
			time.Sleep(102 * time.Millisecond)
			_, err = read(name)
			require.ErrorIs(t, err, clerk.ErrNotFound, name)
		}
	})
}

func TestExpiryInThePastAndInTheFarFuture(t *testing.T) {
	scenario(t, 1, func(t *testing.T, w *world) {
		k, ctx := w.client(t), limit(t, time.Minute)
		require.NoError(t, k.Put(ctx, "past", []byte("old")))
		tx := k.Begin()
		require.NoError(t, errors.Join(tx.PutUntil("past", []byte("v"), 1), tx.PutUntil("last", []byte("v"), math.MaxUint64), tx.PutFor("long", []byte("v"), math.MaxInt64)))
		committed, err := tx.Commit(ctx)
		require.NoError(t, err)
		require.ErrorIs(t, k.ViewAt(ctx, committed, func(s *clerk.Snapshot) error {
			_, err := s.Get(ctx, "past")
			return err
		}), clerk.ErrNotFound)
		for name, read := range readers(ctx, k) {
			for _, key := range []string{"last", "long"} {
				_, err := read(key)
				require.NoError(t, err, name)
			}
		}
	})
}

// TestCoordinatorFailoversDoNotMoveAnExpiry: the primary changes repeatedly, by handover or by crash.
func TestCoordinatorFailoversDoNotMoveAnExpiry(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for name, failover := range map[string]func(*testing.T, *world){
		"handover": func(t *testing.T, w *world) { w.handOver(t, 0) },
		"crash": func(_ *testing.T, w *world) {
			n := w.primary(0)
			n.stop()
			n.start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, 1, func(t *testing.T, w *world) {
				k, ctx, earliest := w.client(t), limit(t, time.Minute), time.Now().Add(5*time.Second)
				require.NoError(t, k.PutFor(ctx, "session", nil, 5*time.Second))
				latest := time.Now().Add(5 * time.Second)
				for began := time.Now(); ; began = time.Now() {
					if _, err := k.Get(ctx, "session"); err != nil {
						require.ErrorIs(t, err, clerk.ErrNotFound)
						require.False(t, time.Now().Before(earliest), "expired %v early", time.Until(earliest))
						return
					}
					require.True(t, began.Before(latest), "still there %v late", began.Sub(latest))
					failover(t, w)
				}
			})
		})
	}
}

func TestALeaseHasOneHolderAcrossCoordinatorFailovers(t *testing.T) {
	scenario(t, 1, func(t *testing.T, w *world) {
		ctx := limit(t, time.Minute)
		a, err := lease.New(w.client(t), "leader", lease.Options{Owner: "a", Lasts: 2 * time.Second})
		require.NoError(t, err)
		b, err := lease.New(w.client(t), "leader", lease.Options{Owner: "b", Lasts: 2 * time.Second})
		require.NoError(t, err)
		term, err := a.Acquire(ctx)
		require.NoError(t, err)
		for range 4 {
			time.Sleep(200 * time.Millisecond)
			w.handOver(t, 0)
			_, err = b.TryAcquire(ctx)
			require.ErrorIs(t, err, lease.ErrHeld)
		}
		require.NoError(t, term.Release(ctx))
	})
}

func TestAWatchIsPromptAfterACoordinatorFailover(t *testing.T) {
	scenario(t, 1, func(t *testing.T, w *world) {
		k, ctx := w.client(t), limit(t, time.Minute)
		w.handOver(t, 0)
		tx := k.Begin()
		require.NoError(t, tx.Put("k", nil))
		committed, err := tx.Commit(ctx)
		require.NoError(t, err)
		began := time.Now()
		for _, err = range k.Watch(ctx, committed-1, clerk.WatchOptions{}, clerk.Key("k")) {
			break
		}
		require.NoError(t, err)
		require.Less(t, time.Since(began), 200*time.Millisecond)
	})
}

// TestAPresentValueIsNeverNil: CompareAndSet and Expect take nil for an absent key.
func TestAPresentValueIsNeverNil(t *testing.T) {
	scenario(t, 1, func(t *testing.T, w *world) {
		k, ctx := w.client(t, func(o *clerk.Options) { o.CacheBytes = 1 << 20 }), limit(t, time.Minute)
		require.NoError(t, k.Put(ctx, "empty", nil))
		for name, read := range readers(ctx, k) {
			value, err := read("empty")
			require.NoError(t, err)
			require.Equal(t, []byte{}, value, name)
			require.NoError(t, k.CompareAndSet(ctx, "empty", value, value), name)
		}
		condition, ok := errors.AsType[*clerk.ConditionError](k.CompareAndSet(ctx, "empty", nil, []byte("a")))
		require.True(t, ok)
		require.Equal(t, clerk.Value{Present: true, Bytes: []byte{}}, condition.Found)
		require.NoError(t, k.Update(ctx, func(tx *clerk.Txn) error {
			require.NoError(t, errors.Join(tx.Put("own", nil), tx.Append("appended", nil)))
			values, err := tx.GetMulti(ctx, "empty", "own", "appended") // from the cache, and the transaction's own
			for _, value := range values {
				require.Equal(t, []byte{}, value.Bytes)
			}
			for object, err := range tx.Scan(ctx, txn.Range{}, clerk.ScanOptions{}) {
				require.NoError(t, err)
				require.Equal(t, []byte{}, object.Value, object.OID)
			}
			return err
		}))
	})
}
