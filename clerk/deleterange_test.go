package clerk

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// TestDeleteRange deletes the existing keys in the range, including the transaction's own writes, and nothing else.
func TestDeleteRange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startStore(t)
		for _, oid := range []string{"a", "job/1", "job/2", "job/3", "k"} {
			s.put(oid, "x")
		}
		deleted := 0
		require.NoError(t, c.Update(t.Context(), func(tx *Txn) (err error) {
			err = errors.Join(tx.Put("job/own", nil), tx.Add("job/n", 1), tx.Delete("job/2"))
			require.NoError(t, err)
			deleted, err = tx.DeleteRange(t.Context(), Prefix("job/"))
			return err
		}))
		require.Equal(t, 4, deleted)
		require.Len(t, s.objects, 2)
		sent := s.commits[0].GetRanges()
		require.Len(t, sent, 1)
		require.True(t, sent[0].GetNamesOnly())
		require.Equal(t, []string{"job/", "job0"}, []string{string(sent[0].GetFrom()), string(sent[0].GetTo())})
	})
}

// TestDeleteRangeHasTheLimitOfATransaction: each key counts once.
func TestDeleteRangeHasTheLimitOfATransaction(t *testing.T) {
	testutil.SkipUnlessFull(t)
	synctest.Test(t, func(t *testing.T) {
		s, c := startStore(t)
		for i := range txn.TxnKeysMax {
			s.put(fmt.Sprintf("job/%05d", i), "")
		}
		remove := func(tx *Txn) error {
			_, err := tx.DeleteRange(t.Context(), Prefix("job/"))
			return err
		}
		s.put("job/one more", "")
		requireLimit(t, c.Update(t.Context(), remove), "keys of a transaction", txn.TxnKeysMax, txn.TxnKeysMax+1)
		require.Len(t, s.objects, txn.TxnKeysMax+1)
		delete(s.objects, "job/one more")
		require.NoError(t, c.Update(t.Context(), remove))
		require.Empty(t, s.objects)
	})
}

// fillBeyondATransaction stores keys with a prefix, whose size exceeds that of a transaction, and returns their number.
func fillBeyondATransaction(prefix string, put func(oid, value string)) int {
	const count = txn.TxnBytesMax/txn.OIDBytesMax + 1
	for i := range count {
		put(fmt.Sprintf("%s%05d%s", prefix, i, strings.Repeat("x", txn.OIDBytesMax-len(prefix)-5)), "")
	}
	return count
}

func TestDeleteRangeOfAClerkIsAtomicIfItFits(t *testing.T) {
	for _, count := range []int{0, deleteBatchMax, 2*deleteBatchMax + 500} {
		synctest.Test(t, func(t *testing.T) {
			s, c := startStore(t)
			for i := range count {
				s.put(fmt.Sprintf("job/%05d", i), "")
			}
			s.put("other", "")
			deleted, err := c.DeleteRange(t.Context(), Prefix("job/"))
			require.NoError(t, err)
			require.Equal(t, count, deleted)
			require.Len(t, s.commits, 1)
			require.Len(t, s.objects, 1)
			_, err = c.DeleteRange(t.Context(), Range{From: "b", To: "a"})
			require.ErrorIs(t, err, ErrScan)
		})
	}
}

func TestDeleteRangeInBatchesKeepsItsBounds(t *testing.T) {
	for prefix, outside := range map[string]string{"a\xff": "b", "\xff": "\xfe"} {
		synctest.Test(t, func(t *testing.T) {
			s, c := startStore(t)
			count := fillBeyondATransaction(prefix, s.put)
			s.put(prefix+"\xff", "")
			s.put(outside, "")
			deleted, err := c.DeleteRange(t.Context(), Prefix(prefix))
			require.NoError(t, err)
			require.Equal(t, count+1, deleted)
			require.Equal(t, []string{outside}, slices.Collect(maps.Keys(s.objects)))
		})
	}
}

func TestDeleteRangeReportsItsProgressAfterAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startStore(t)
		count := fillBeyondATransaction("job/", s.put)
		s.shard = func(request *pb.Request) *pb.Response {
			if len(s.objects) == count-2*deleteBatchMax {
				return refuse(pb.Code_CODE_INVALID_ARGUMENT)(request)
			}
			return s.serve(request)
		}
		deleted, err := c.DeleteRange(t.Context(), Prefix("job/"))
		require.ErrorIs(t, err, ErrRefused)
		require.ErrorContains(t, err, "partly deleted; after 2000 keys")
		require.Equal(t, 2*deleteBatchMax, deleted)
	})
}

func TestDeleteRangeGivesUpAfterConflicts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startStore(t)
		s.put("job/old", "")
		s.refuse = slices.Repeat([]pb.Reason{pb.Reason_REASON_STALE_READ}, deleteRunsMax)
		deleted, err := c.DeleteRange(t.Context(), Prefix("job/"))
		require.ErrorIs(t, err, ErrRangeBusy)
		require.Zero(t, deleted)
		require.Contains(t, s.objects, "job/old")
	})
}

// TestSnapshotOfATransaction: snapshot reads are not part of the transaction's read set. The transaction is ordered
// after the snapshot, even if it began with an earlier timestamp.
func TestSnapshotOfATransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startStore(t)
		s.put("a", "old")
		var seen, place txn.Timestamp
		require.NoError(t, c.Update(t.Context(), func(tx *Txn) error {
			_, err := tx.GetMulti(t.Context(), "b") // requests a timestamp
			require.NoError(t, err)
			synctest.Wait()
			require.NoError(t, tx.Put("a", []byte("own")))
			snapshot, err := tx.Snapshot(t.Context())
			require.NoError(t, err)
			value, err := snapshot.Get(t.Context(), "a")
			require.Equal(t, "old", string(value))
			seen = snapshot.Timestamp()
			s.mu.Lock()
			defer s.mu.Unlock()
			s.put("a", "new")
			return err
		}))
		require.Len(t, s.commits, 1, "no conflict")
		require.Len(t, s.commits[0].GetReads(), 1)
		place = txn.Timestamp(s.commits[0].GetAttempt().GetTimestamp())
		require.Greater(t, place, seen)
		tx := c.Begin()
		tx.Abort()
		_, err := tx.Snapshot(t.Context())
		require.ErrorIs(t, err, ErrTxnDone)
	})
}

// A sweep reads the second batch while the first one commits, so what it has read may be outdated.
func TestDeleteRangeCountsABatchAgainAfterAConflict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startStore(t)
		const count = 2*deleteBatchMax + 1
		for i := range count {
			s.put(fmt.Sprintf("job/%05d", i), "")
		}
		s.before = func(*pb.Transaction) {
			if len(s.commits) == 2 {
				delete(s.objects, fmt.Sprintf("job/%05d", deleteBatchMax+5))
				s.refuse = []pb.Reason{pb.Reason_REASON_STALE_READ}
			}
		}
		ctx := callopt.WithDeletion(t.Context(), callopt.Deletion{InBatches: true})
		deleted, err := c.DeleteRange(ctx, Prefix("job/"))
		require.NoError(t, err)
		require.Equal(t, count-1, deleted)
		require.Empty(t, s.objects)
	})
}

// A client that is paused loses the snapshot that it has just taken, wherever in a sweep that happens.
func TestDeleteRangeOutlivesADroppedSnapshot(t *testing.T) {
	const count = deleteBatchMax + 1
	for dropped := 1; dropped <= 4; dropped++ { // each of the two batches has a survey and a scan
		synctest.Test(t, func(t *testing.T) {
			s, c := startStore(t)
			for i := range count {
				s.put(fmt.Sprintf("job/%05d", i), "")
			}
			scans := 0
			s.shard = func(request *pb.Request) *pb.Response {
				if request.GetScan() == nil {
					return s.serve(request)
				}
				scans++
				if scans == dropped {
					return refuse(pb.Code_CODE_SNAPSHOT_TOO_OLD)(request)
				}
				return s.serve(request)
			}
			ctx := callopt.WithDeletion(t.Context(), callopt.Deletion{InBatches: true})
			deleted, err := c.DeleteRange(ctx, Prefix("job/"))
			require.NoError(t, err, "scan %d", dropped)
			require.Equal(t, count, deleted)
			require.Greater(t, scans, dropped)
		})
	}
}
