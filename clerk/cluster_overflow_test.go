package clerk_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// exceedBytes makes scans whose bounds exceed the bytes of a transaction. Their ranges are empty, and need no request.
func exceedBytes(ctx context.Context, tx *clerk.Txn) error {
	bound := strings.Repeat("x", 4000) // leaves room for a small write
	for range txn.TxnBytesMax/(2*len(bound)) + 1 {
		for _, err := range tx.Scan(ctx, clerk.Range{From: bound, To: bound}, clerk.ScanOptions{}) {
			return err
		}
	}
	return nil
}

func TestRulesOfLargeReaders(t *testing.T) {
	for _, test := range []struct {
		name  string
		rule  omit.Rule
		holds func(*readerStage) bool
	}{
		{"write first", "clerk.RuleOnlyReadersOverflow", writerKeepsItsLimits},
		{"write last", "workset.RuleOverflowForbidsWrites", largeReaderCannotWrite},
		{"advance", "clerk.RuleOverflowPinsSnapshot", largeReaderSeesOneState},
	} {
		t.Run(test.name, func(t *testing.T) {
			onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
				s := newReaderStage(t, c)
				omit.Of(test.rule).Apply(s.reader)
				require.Equal(t, !omit.Enabled, test.holds(s))
			})
		})
	}
}

func writerKeepsItsLimits(s *readerStage) bool {
	return errors.Is(s.reader.Update(s.Context(), func(tx *clerk.Txn) error {
		return errors.Join(tx.Put("a", nil), exceedBytes(s.Context(), tx))
	}), txn.ErrLimit)
}

func largeReaderCannotWrite(s *readerStage) bool {
	fails := func(change func(*clerk.Txn)) bool {
		return errors.Is(s.reader.Update(s.Context(), func(tx *clerk.Txn) error {
			require.NoError(s, exceedBytes(s.Context(), tx))
			change(tx)
			return nil
		}), txn.ErrLimit)
	}
	stamped := func(txn.Timestamp) (string, []byte, error) { return "a", nil, nil }
	return fails(func(tx *clerk.Txn) { _ = tx.Put("a", nil) }) &&
		fails(func(tx *clerk.Txn) { _ = tx.Expect("a", nil) }) &&
		fails(func(tx *clerk.Txn) { _ = tx.PutStamped(stamped) })
}

// The scan of a retry takes its turn, and would advance the snapshot past the change of a key that was not recorded.
func largeReaderSeesOneState(s *readerStage) (holds bool) {
	s.update(func(tx *clerk.Txn, run int) {
		if run == 1 {
			s.number(tx.GetMulti, "conflict")
			s.overtake("conflict")
			s.write(tx, "result")
			return
		}
		require.NoError(s, exceedBytes(s.Context(), tx))
		a := s.number(tx.GetMulti, "a")
		s.overtake("a", "b")
		holds = a == s.sum(tx, "b")
	})
	return holds
}

func TestConsistentReaderExceedsEachLimitInBoundedMemory(t *testing.T) {
	clustertest.Run(t, unreplicated(1), func(t *testing.T, c *cluster.Cluster) {
		s := newReaderStage(t, c)
		s.bump("a/1", "a/2")
		tx := s.reader.Begin()
		for range txn.TxnScansMax + 1 {
			require.Equal(t, 2, s.sum(tx, "a/"))
		}
		s.bump("a/1", "a/3")
		require.Equal(t, 2, s.sum(tx, "a/"))
		require.Equal(t, 1, s.number(tx.GetMulti, "a/1"))
		require.Equal(t, 2*txn.TxnScansMax, clerk.RecordedKeys(tx))
		committed, err := tx.Commit(t.Context())
		require.NoError(t, err)
		require.NotZero(t, committed)

		_, err = s.other.Begin().GetMulti(t.Context(), numberedKeys(txn.TxnKeysMax+1)...)
		require.ErrorIs(t, err, txn.ErrLimit, "other readers are validated")
		tx = s.reader.Begin()
		_, err = tx.GetMulti(t.Context(), numberedKeys(txn.TxnKeysMax+1)...)
		require.NoError(t, err)
		require.Zero(t, clerk.RecordedKeys(tx))
		committed, err = tx.Commit(t.Context())
		require.NoError(t, err)
		require.NotZero(t, committed)
	})
}

// The limit of scanned keys is reached in the middle of a scan, whose recorded part must stay true.
func TestConsistentScanContinuesBeyondItsLimit(t *testing.T) {
	testutil.SkipUnlessFull(t)
	clustertest.Run(t, unreplicated(2), func(t *testing.T, c *cluster.Cluster) {
		var reported clerk.Committed
		hooks := clerk.Hooks{Committed: func(last clerk.Committed) { reported = last }}
		reader := clustertest.ClerkWith(t, c, clerk.Options{ConsistentReads: true, Hooks: hooks})
		s := newReaderStage(t, c)
		keys := slices.Sorted(slices.Values(numberedKeys(txn.TxnScannedKeysMax + 10)))
		for batch := range slices.Chunk(keys, 10_000) {
			s.bump(batch...)
		}
		require.NoError(t, reader.Update(t.Context(), func(tx *clerk.Txn) error {
			require.Equal(t, len(keys), s.sum(tx, ""))
			return nil
		}))
		require.Len(t, reported.Reads, txn.TxnScannedKeysMax)
		require.Equal(t, []clerk.Range{{To: txn.Successor(keys[txn.TxnScannedKeysMax-1])}}, reported.Ranges)
	})
}

func TestConcurrentScansKeepTheirLimit(t *testing.T) {
	clustertest.Run(t, unreplicated(1), func(t *testing.T, c *cluster.Cluster) {
		s := newReaderStage(t, c)
		tx := s.other.Begin()
		for range txn.TxnScansMax - 1 {
			s.sum(tx, "a")
		}
		together(2, func(int) { s.sum(tx, "b") })
		_, err := tx.Commit(t.Context())
		require.ErrorContains(t, err, "scans of a transaction is 10001")
	})
}

func TestReadsSplitALargeResponse(t *testing.T) {
	clustertest.Run(t, unreplicated(1), func(t *testing.T, c *cluster.Cluster) {
		s := newReaderStage(t, c)
		keys := numberedKeys(18)
		value := func(key string) []byte { return bytes.Repeat([]byte(key), txn.ValueBytesMax/len(key)) }
		for _, key := range keys {
			require.NoError(t, s.other.Put(t.Context(), key, value(key)))
		}
		check := func(values []clerk.Value, err error) error {
			for i := range values {
				require.True(t, bytes.Equal(value(keys[i]), values[i].Bytes))
			}
			return err
		}
		for _, reader := range []*clerk.Clerk{s.other, s.reader} {
			require.NoError(t, check(reader.GetMulti(t.Context(), keys...)))
			require.NoError(t, reader.Update(t.Context(), func(tx *clerk.Txn) error {
				return errors.Join(check(tx.GetMulti(t.Context(), keys...)), tx.Put("result", nil))
			}))
		}
		_, err := s.other.GetMulti(callopt.WithSplitReads(t.Context(), false), keys...)
		require.ErrorIs(t, err, txn.ErrLimit)
	})
}
