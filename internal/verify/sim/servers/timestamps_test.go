package servers_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// TestACommitFollowsWritesThatFinishedBeforeIt: the transaction's first read has prefetched a timestamp from before them.
func TestACommitFollowsWritesThatFinishedBeforeIt(t *testing.T) {
	for shards := 1; shards <= 2; shards++ {
		t.Run(fmt.Sprint(shards, " shards"), func(t *testing.T) {
			scenario(t, shards, func(t *testing.T, w *world) {
				k, ctx := w.client(t), limit(t, time.Minute)
				input, status := keyOn(k, 1, "input"), keyOn(k, uint32(shards), "status")
				tx := k.Begin()
				_, err := tx.GetMulti(ctx, input)
				require.NoError(t, errors.Join(err, k.Put(ctx, status, []byte("running")), tx.Put(status, []byte("done"))))
				_, err = tx.Commit(ctx)
				require.NoError(t, err)
				requireValue(t, k, status, "done")
			})
		})
	}
}

// TestAReadGuardsACommit: the key is deleted after the function has read it, so the function is retried.
func TestAReadGuardsACommit(t *testing.T) {
	scenario(t, 1, func(t *testing.T, w *world) {
		k, ctx := w.client(t), limit(t, time.Minute)
		for name, guard := range map[string]func(tx *clerk.Txn, key string) error{
			"Get": func(tx *clerk.Txn, key string) error {
				_, err := tx.Get(ctx, key)
				return err
			},
			"Scan": func(tx *clerk.Txn, key string) error {
				for _, err := range tx.Scan(ctx, clerk.Key(key), clerk.ScanOptions{}) {
					return err
				}
				return clerk.ErrNotFound
			},
			"Expect": func(tx *clerk.Txn, key string) error {
				_, err := tx.GetMulti(ctx, "input")
				return errors.Join(err, tx.Expect(key, []byte("a")))
			},
		} {
			require.NoError(t, k.Put(ctx, name, []byte("a")))
			err := k.Update(ctx, func(tx *clerk.Txn) error {
				if err := guard(tx, name); err != nil {
					return err
				}
				return errors.Join(k.Delete(ctx, name), tx.Put("guarded", nil))
			})
			require.True(t, errors.Is(err, clerk.ErrNotFound) || errors.Is(err, clerk.ErrCondition), "%s: %v", name, err)
		}
	})
}

// TestADurationBeginsAtTheCommit: the function takes most of the time for which a prefetched timestamp is used.
func TestADurationBeginsAtTheCommit(t *testing.T) {
	scenario(t, 1, func(t *testing.T, w *world) {
		k, ctx := w.client(t), limit(t, time.Minute)
		require.NoError(t, k.Update(ctx, func(tx *clerk.Txn) error {
			_, err := tx.GetMulti(ctx, "input")
			time.Sleep(80 * time.Millisecond)
			return errors.Join(err, tx.PutFor("session", []byte("token"), 50*time.Millisecond))
		}))
		requireValue(t, k, "session", "token")
	})
}

// TestASlowFunctionDoesNotKeepAPiggybackedTimestamp: it waits for a hot key, gets a timestamp with the value, and commits under a
// lease that has another holder by then.
func TestASlowFunctionDoesNotKeepAPiggybackedTimestamp(t *testing.T) {
	scenario(t, 1, func(t *testing.T, w *world) {
		a, b, ctx, busy := w.client(t), w.client(t, w.withLink(time.Millisecond)), limit(t, time.Minute), limit(t, 300*time.Millisecond)
		require.NoError(t, a.PutFor(ctx, "lease", []byte("a"), time.Second))
		for range 8 {
			background(t, func(context.Context) {
				for busy.Err() == nil {
					_, _ = b.AddWithin(ctx, "hot", 1, 0, 1<<40)
				}
			})
		}
		time.Sleep(100 * time.Millisecond)
		time.AfterFunc(2*time.Second, func() { assert.NoError(t, b.CompareAndSet(ctx, "lease", nil, []byte("b"))) })
		require.ErrorIs(t, a.Update(ctx, func(tx *clerk.Txn) error {
			_, err := tx.GetMulti(ctx, "hot")
			time.Sleep(3 * time.Second)
			return errors.Join(err, tx.Expect("lease", []byte("a")), tx.Put("report", []byte("by a")))
		}), clerk.ErrCondition)
	})
}

// TestReadersDoNotStarveADistantWriter: a reader near the cluster reads every 5 ms, and a new clerk is a round trip of 20 ms away.
func TestReadersDoNotStarveADistantWriter(t *testing.T) {
	testutil.SkipUnlessFull(t)
	reads := map[string]func(context.Context, *clerk.Clerk, string){
		"Get": func(ctx context.Context, k *clerk.Clerk, key string) { _, _ = k.Get(ctx, key) },
		"Scan": func(ctx context.Context, k *clerk.Clerk, _ string) {
			_ = k.View(ctx, func(s *clerk.Snapshot) error { return drain(s.Scan(ctx, clerk.Prefix("job"), clerk.ScanOptions{})) })
		},
		"Expect": func(ctx context.Context, k *clerk.Clerk, key string) {
			_ = k.Update(ctx, func(tx *clerk.Txn) error { return tx.Expect(key, nil) })
		},
	}
	for name, read := range reads {
		t.Run(name, func(t *testing.T) {
			scenario(t, 2, func(t *testing.T, w *world) {
				reader, ctx := w.client(t), limit(t, time.Minute)
				until, other := txn.TimestampAt(uint64(time.Now().Add(time.Hour).UnixMilli())), keyOn(reader, 2, "other")
				for kind, write := range map[string]func(tx *clerk.Txn, key string) error{
					"Put":      func(tx *clerk.Txn, key string) error { return tx.Put(key, nil) },
					"PutUntil": func(tx *clerk.Txn, key string) error { return tx.PutUntil(key, nil, until) },
					"two shards": func(tx *clerk.Txn, key string) error {
						_, err := tx.GetMulti(ctx, key, other)
						return errors.Join(err, tx.PutUntil(key, nil, until), tx.Put(other, nil))
					},
				} {
					key, writer := keyOn(reader, 1, "job "+kind), w.client(t, w.withLink(20*time.Millisecond))
					reading, stop := context.WithCancel(ctx)
					background(t, func(context.Context) {
						for ; reading.Err() == nil; time.Sleep(5 * time.Millisecond) {
							read(reading, reader, key)
						}
					})
					require.NoError(t, writer.Update(limit(t, time.Second), func(tx *clerk.Txn) error { return write(tx, key) }), kind)
					stop()
					found, err := clerk.DoView(ctx, reader, func(s *clerk.Snapshot) (map[string]clerk.Object, error) { return s.Objects(ctx, key) })
					require.NoError(t, err)
					if kind != "Put" {
						require.Equal(t, until.Millis(), found[key].Expires.Millis(), kind)
					}
				}
			})
		})
	}
}
