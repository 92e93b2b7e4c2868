package clerk_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/txn"
)

func requireSafeAppend(t *testing.T, value []byte, err error) {
	t.Helper()
	require.NoError(t, err)
	require.NotEmpty(t, value)
	first := append(value, 'a')
	second := append(value, 'b')
	require.NotEqual(t, first, second)
}

func TestAppendToAReturnedValueChangesNoOther(t *testing.T) {
	runWorker(t, "", func(t *testing.T, w *worker) {
		ctx := within(t)
		c := clustertest.ClerkWith(t, w.cluster, clerk.Options{CacheBytes: 1 << 20})
		readAll := func(from clerk.Reader) error {
			for object, err := range from.Scan(ctx, clerk.Prefix("k/"), clerk.ScanOptions{}) {
				requireSafeAppend(t, object.Value, err)
				value, err := from.Get(ctx, object.OID)
				requireSafeAppend(t, value, err)
			}
			return nil
		}
		before, err := c.Begin().Snapshot(ctx)
		require.NoError(t, errors.Join(err, w.clerk.Put(ctx, "k/stored", []byte("x"))))
		for range 2 { // the second time from the cache
			require.NoError(t, c.Update(ctx, func(tx *clerk.Txn) error {
				return errors.Join(readAll(tx),
					tx.Put("k/put", []byte("x")), tx.Add("k/add", 1), tx.Append("k/append", []byte("x")), readAll(tx))
			}))
		}
		require.NoError(t, c.View(ctx, func(s *clerk.Snapshot) error { return readAll(s) }))
		value, err := c.GetLatest(ctx, "k/stored")
		requireSafeAppend(t, value, err)
		for event, err := range c.Watch(ctx, before.Timestamp(), clerk.WatchOptions{}, clerk.Prefix("k/")) {
			requireSafeAppend(t, event.Bytes, err)
			break
		}
		node, err := w.tree.Set(ctx, "/worker", []byte("x"))
		requireSafeAppend(t, node.Value, err)

		var condition *clerk.ConditionError
		require.ErrorAs(t, c.CompareAndSet(ctx, "k/stored", nil, nil), &condition)
		requireSafeAppend(t, condition.Found.Bytes, nil)
		var unfit *clerk.UnfitError
		require.ErrorAs(t, c.Add(ctx, "k/stored", 1), &unfit)
		requireSafeAppend(t, unfit.Found, nil)
		requireSafeAppend(t, unfit.Change.Value, nil)
	})
}

// Each pair of writes is applied to a key with a TTL, one without, and an absent one.
func TestScanOfOwnWritesPredictsTheirExpiry(t *testing.T) {
	one := []byte("1")
	writes := map[string]func(tx *clerk.Txn, key string) error{
		"add":    func(tx *clerk.Txn, key string) error { return tx.Add(key, 1) },
		"append": func(tx *clerk.Txn, key string) error { return tx.Append(key, one) },
		"put":    func(tx *clerk.Txn, key string) error { return tx.Put(key, one) },
		"delete": func(tx *clerk.Txn, key string) error { return tx.Delete(key) },
		"for":    func(tx *clerk.Txn, key string) error { return tx.PutFor(key, one, 2*time.Hour) },
		"create": func(tx *clerk.Txn, key string) error { return tx.SetIfAbsentFor(key, one, 3*time.Hour) },
		"until":  func(tx *clerk.Txn, key string) error { return tx.PutUntil(key, one, txn.TimestampAt(1<<42)) },
	}
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		ctx := within(t)
		connected := clustertest.Clerk(t, c)
		setup := connected.Begin()
		tx := connected.Begin()
		for first := range writes {
			for second := range writes {
				pair := first + "," + second
				require.NoError(t, errors.Join(setup.PutFor(pair+"/ttl", one, time.Hour), setup.Put(pair, one)))
				for _, key := range []string{pair, pair + "/ttl", pair + "/absent"} {
					require.NoError(t, errors.Join(writes[first](tx, key), writes[second](tx, key)))
				}
			}
		}
		began, err := setup.Commit(ctx)
		require.NoError(t, err)
		predicted := expiriesIn(t, tx)
		committed, err := tx.Commit(ctx)
		require.NoError(t, err)
		after := connected.Begin()
		defer after.Abort()
		actual := expiriesIn(t, after)
		require.InDeltaMapValues(t, actual, predicted, float64(committed.Millis()-began.Millis()))
		for key := range actual {
			require.LessOrEqual(t, predicted[key], actual[key], key)
		}
		require.Equal(t, actual["add,append/ttl"], predicted["add,append/ttl"])
		require.Equal(t, actual["until,add"], predicted["until,add"])
	})
}

func expiriesIn(t *testing.T, tx *clerk.Txn) map[string]uint64 {
	millis := map[string]uint64{}
	for object, err := range tx.Scan(within(t), clerk.Range{}, clerk.ScanOptions{}) {
		require.NoError(t, err)
		millis[object.OID] = object.Expires.Millis()
	}
	return millis
}
