package servers_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// TestPagingEndsWithAnEmptyPage: the last full page ends at the bound of the range, in both directions.
func TestPagingEndsWithAnEmptyPage(t *testing.T) {
	scenario(t, 2, func(t *testing.T, w *world) {
		k, ctx, keys := w.client(t), limit(t, time.Minute), []string{"\x00", "a", "b", "c"}
		_, err := put(t, k, time.Second, keys...)
		require.NoError(t, err)
		pages := func(from clerk.Reader, within clerk.Range, reverse bool) (all []string) {
			for before := -2; len(all) == before+2; {
				before = len(all)
				for object, err := range from.Scan(ctx, within, clerk.ScanOptions{Limit: 2, Reverse: reverse}) {
					require.NoError(t, err)
					if all = append(all, object.OID); reverse {
						within.To = object.OID
					} else {
						within.From = object.OID + "\x00"
					}
				}
			}
			return all
		}
		check := func(from clerk.Reader) error {
			require.Equal(t, keys, pages(from, clerk.Range{To: "c\x00"}, false))
			require.Equal(t, []string{"c", "b", "a", "\x00"}, pages(from, clerk.Range{}, true))
			require.Equal(t, []string{"c", "b"}, pages(from, clerk.Range{From: "b", To: "z"}, true))
			return nil
		}
		require.NoError(t, k.View(ctx, func(s *clerk.Snapshot) error { return check(s) }))
		require.NoError(t, k.Update(ctx, func(tx *clerk.Txn) error { return errors.Join(check(tx), tx.Put("a", nil)) }))
		require.ErrorIs(t, k.View(ctx, func(s *clerk.Snapshot) error {
			return drain(s.Scan(ctx, clerk.Range{From: "b", To: "a"}, clerk.ScanOptions{}))
		}), clerk.ErrScan)
	})
}

// TestAKeyCountsOnceInATransaction: 50,000 keys are scanned twice and written, and one more exceeds the limit.
func TestAKeyCountsOnceInATransaction(t *testing.T) {
	testutil.SkipUnlessFull(t)
	scenario(t, 1, func(t *testing.T, w *world) {
		k, ctx, keys := w.client(t), limit(t, time.Minute), make([]string, 50_000)
		for i := range keys {
			keys[i] = fmt.Sprint("k", i)
		}
		_, err := put(t, k, time.Minute, keys...)
		require.NoError(t, err)
		rewrite := func(tx *clerk.Txn) error {
			for object, err := range tx.Scan(ctx, clerk.Prefix("k"), clerk.ScanOptions{KeysOnly: true}) {
				if err = errors.Join(err, tx.Put(object.OID, nil)); err != nil {
					return err
				}
			}
			return drain(tx.Scan(ctx, clerk.Prefix("k"), clerk.ScanOptions{KeysOnly: true}))
		}
		require.NoError(t, k.Update(ctx, rewrite))
		require.NoError(t, k.Put(ctx, "k", nil))
		require.ErrorIs(t, k.Update(ctx, rewrite), txn.ErrLimit)
	})
}

func TestATransactionCopiesTheCallersBuffer(t *testing.T) {
	scenario(t, 1, func(t *testing.T, w *world) {
		k, ctx := w.client(t), limit(t, time.Minute)
		require.NoError(t, k.Put(ctx, "guard", []byte("1")))
		require.NoError(t, k.Update(ctx, func(tx *clerk.Txn) error {
			buffer := []byte("1")
			defer copy(buffer, "2")
			return errors.Join(tx.Expect("guard", buffer), tx.Put("put", buffer), tx.Append("append", buffer))
		}))
		requireValue(t, k, "put", "1")
		requireValue(t, k, "append", "1")
	})
}
