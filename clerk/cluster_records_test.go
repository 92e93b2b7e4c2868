package clerk_test

import (
	"context"
	"errors"
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/txn"
)

const (
	recordA = callopt.RecordPrefix + "a"
	recordB = callopt.RecordPrefix + "b"
	// The ordinary keys that are next to the records.
	belowRecords = "viewline/idempotency"
	aboveRecords = "viewline/idempotency0"
)

var aroundRecords = []string{"a", "view1", belowRecords, callopt.RecordPrefix, recordA, recordB, aboveRecords, "z"}

// recordCases are ranges, with those keys of aroundRecords that an application finds in them.
var recordCases = []struct {
	within clerk.Range
	want   []string
}{
	{clerk.Range{}, []string{"a", "view1", belowRecords, aboveRecords, "z"}},
	{clerk.Prefix("view"), []string{"view1", belowRecords, aboveRecords}},
	{clerk.Prefix(belowRecords), []string{belowRecords, aboveRecords}},
	{clerk.Range{To: recordB}, []string{"a", "view1", belowRecords}},
	{clerk.Range{From: "b", To: aboveRecords}, []string{"view1", belowRecords}},
	{clerk.Range{From: recordA}, []string{aboveRecords, "z"}},
	{clerk.Range{From: callopt.RecordPrefix, To: "z"}, []string{aboveRecords}},
	{clerk.Prefix(callopt.RecordPrefix), []string{callopt.RecordPrefix, recordA, recordB}},
	{clerk.Range{From: recordA, To: recordB}, []string{recordA}},
	{clerk.Key(recordB), []string{recordB}},
}

func keysOfScan(t *testing.T, scan iter.Seq2[clerk.Object, error]) (keys []string) {
	t.Helper()
	for object, err := range scan {
		require.NoError(t, err)
		keys = append(keys, object.OID)
	}
	return keys
}

// requireRecordCases scans every case in both directions, with every limit.
func requireRecordCases(t *testing.T, from clerk.Reader) error {
	t.Helper()
	for _, c := range recordCases {
		for _, reverse := range []bool{false, true} {
			want := slices.Clone(c.want)
			if reverse {
				slices.Reverse(want)
			}
			for limit := range len(want) + 2 {
				options := clerk.ScanOptions{Reverse: reverse, Limit: limit}
				got := keysOfScan(t, from.Scan(t.Context(), c.within, options))
				if limit == 0 || limit > len(want) {
					require.Equal(t, want, got, "%q", c.within)
				} else {
					require.Equal(t, want[:limit], got, "%q", c.within)
				}
			}
		}
	}
	require.Equal(t, aroundRecords,
		keysOfScan(t, from.Scan(callopt.IncludeRecords(t.Context()), clerk.Range{}, clerk.ScanOptions{})))
	for range from.Scan(t.Context(), clerk.Range{}, clerk.ScanOptions{}) {
		break // the second part must not call the loop again
	}
	return nil
}

func TestScansSkipRecords(t *testing.T) {
	watchCluster(t, 2, func(t *testing.T, c *cluster.Cluster) {
		ctx, k := t.Context(), clustertest.Clerk(t, c)
		inTxn := func(tx *clerk.Txn) error { return requireRecordCases(t, tx) }
		inSnapshot := func(s *clerk.Snapshot) error { return requireRecordCases(t, s) }
		require.NoError(t, k.Update(ctx, func(tx *clerk.Txn) error {
			for _, key := range aroundRecords {
				require.NoError(t, tx.Put(key, nil))
			}
			return inTxn(tx)
		}))
		require.NoError(t, k.Update(ctx, inTxn))
		require.NoError(t, k.View(ctx, inSnapshot))
		time.Sleep(2 * time.Second)
		require.NoError(t, k.ViewAgo(ctx, time.Second, inSnapshot))

		consistent := clustertest.ClerkWith(t, c, clerk.Options{ConsistentReads: true})
		require.NoError(t, consistent.Update(ctx, func(tx *clerk.Txn) error {
			s, err := tx.Snapshot(ctx)
			require.NoError(t, err)
			return errors.Join(inTxn(tx), inSnapshot(s))
		}))
	})
}

func TestScanAcrossRecordsConflictsOnlyWithOtherKeys(t *testing.T) {
	watchCluster(t, 2, func(t *testing.T, c *cluster.Cluster) {
		ctx, k := t.Context(), clustertest.Clerk(t, c)
		for _, key := range aroundRecords {
			runs := 0
			require.NoError(t, k.Update(ctx, func(tx *clerk.Txn) error {
				runs++
				keysOfScan(t, tx.Scan(ctx, clerk.Range{}, clerk.ScanOptions{}))
				if runs == 1 {
					require.NoError(t, k.Put(ctx, key, nil))
				}
				return tx.Put("total", nil)
			}))
			require.Equal(t, clerk.Prefix(callopt.RecordPrefix).Contains(key), runs == 1, key)
		}
	})
}

func TestScanAcrossRecordsDoesNotSeeTheWritesOfItsLoop(t *testing.T) {
	watchCluster(t, 1, func(t *testing.T, c *cluster.Cluster) {
		ctx, k := t.Context(), clustertest.Clerk(t, c)
		require.NoError(t, watchPutAll(ctx, k, nil, "a", "y"))
		require.NoError(t, k.Update(ctx, func(tx *clerk.Txn) error {
			var keys []string
			for object, err := range tx.Scan(ctx, clerk.Range{}, clerk.ScanOptions{}) {
				require.NoError(t, errors.Join(err, tx.Put("z"+object.OID, nil), tx.Delete("y")))
				keys = append(keys, object.OID)
			}
			require.Equal(t, []string{"a", "y"}, keys)
			return nil
		}))
	})
}

func TestRangeDeletesSkipRecords(t *testing.T) {
	watchCluster(t, 2, func(t *testing.T, c *cluster.Cluster) {
		ctx, k := t.Context(), clustertest.Clerk(t, c)
		inOneTxn := func(ctx context.Context, within clerk.Range) (int, error) {
			return clerk.Do(ctx, k, func(tx *clerk.Txn) (int, error) { return tx.DeleteRange(ctx, within) })
		}
		for _, deleteRange := range []func(context.Context, clerk.Range) (int, error){inOneTxn, k.DeleteRange} {
			for _, c := range recordCases {
				require.NoError(t, watchPutAll(ctx, k, nil, aroundRecords...))
				deleted, err := deleteRange(ctx, c.within)
				require.NoError(t, err)
				require.Equal(t, len(c.want), deleted)
				for _, key := range aroundRecords {
					_, err := k.GetLatest(ctx, key)
					require.Equal(t, slices.Contains(c.want, key), errors.Is(err, clerk.ErrNotFound), key)
				}
			}
		}
	})
}

func TestWatchesSkipRecords(t *testing.T) {
	watchCluster(t, 2, func(t *testing.T, c *cluster.Cluster) {
		ctx, k := t.Context(), clustertest.Clerk(t, c)
		now := func() txn.Timestamp {
			at, err := k.RequestMark(ctx, clerk.Range{})
			require.NoError(t, err)
			return at
		}
		before := now()
		require.NoError(t, watchPutAll(ctx, k, nil, aroundRecords...))
		after := now()
		changes := func(ctx context.Context, ranges ...clerk.Range) (keys []string) {
			for event, err := range k.Watch(ctx, before, clerk.WatchOptions{Marks: true}, ranges...) {
				require.NoError(t, err)
				if event.OID != "" {
					keys = append(keys, event.OID)
				}
				if event.Mark >= after {
					break
				}
			}
			return keys
		}
		for _, c := range recordCases {
			require.Equal(t, c.want, changes(ctx, c.within), "%q", c.within)
		}
		require.Equal(t, aroundRecords, changes(callopt.IncludeRecords(ctx), clerk.Range{}))
		most := append(slices.Repeat([]clerk.Range{clerk.Prefix("view")}, txn.WatchRangesMax-1), clerk.Key(recordB))
		require.Equal(t, []string{"view1", belowRecords, recordB, aboveRecords}, changes(ctx, most...))
	})
}
