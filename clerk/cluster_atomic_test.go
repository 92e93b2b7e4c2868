package clerk_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// testCounting: many clients add to the same two keys on two shards, while others read both from a snapshot. No
// transaction is rejected, no increment is lost, and the two counters are always equal.
func testCounting(t *testing.T, c *cluster.Cluster) {
	const callers = 8
	each := testutil.Size(8, 25)
	var refused atomic.Int64
	connected := clustertest.ClerkWith(t, c, clerk.Options{Hooks: clerk.Hooks{Aborted: func(txn.Verdict) { refused.Add(1) }}})
	one, two := onShard(connected, 1, "counting/a"), onShard(connected, 2, "counting/b")
	require.NoError(t, connected.Update(within(t), func(tx *clerk.Txn) error { return errors.Join(tx.Add(one, 0), tx.Add(two, 0)) }))
	var work sync.WaitGroup
	errs := make([]error, 2*callers)
	for caller := range callers {
		work.Go(func() {
			for range each {
				errs[caller] = errors.Join(errs[caller], connected.Update(within(t), func(tx *clerk.Txn) error {
					return errors.Join(tx.Add(one, 1), tx.Add(two, 1), tx.Append("counting/log", []byte("x")))
				}))
			}
		})
		work.Go(func() {
			for range each {
				values, err := connected.GetMulti(within(t), one, two)
				if err == nil && string(values[0].Bytes) != string(values[1].Bytes) {
					err = fmt.Errorf("a snapshot shows %s and %s", values[0].Bytes, values[1].Bytes)
				}
				errs[callers+caller] = errors.Join(errs[callers+caller], err)
			}
		})
	}
	work.Wait()
	require.NoError(t, errors.Join(errs...))
	values, err := connected.GetMulti(within(t), one, two, "counting/log")
	require.NoError(t, err)
	require.Equal(t, []int{callers * each, callers * each, callers * each}, []int{number(values[0]), number(values[1]), len(values[2].Bytes)})
	require.Zero(t, refused.Load())
}

// testAddWithin: many clients decrement a counter that is too small for all of them, while others increment it. It
// never falls below zero, and each decrement is applied once.
func testAddWithin(t *testing.T, c *cluster.Cluster) {
	const callers, each, stock = 8, 20, 50
	connected := clustertest.Clerk(t, c)
	require.NoError(t, connected.Add(within(t), "stock", stock))
	var work sync.WaitGroup
	var taken atomic.Int64
	errs := make([]error, callers)
	for caller := range callers {
		work.Go(func() {
			for i := range each {
				left, err := connected.AddWithin(within(t), "stock", -1, 0, stock)
				switch {
				case err == nil && left >= 0:
					taken.Add(1)
				case !errors.Is(err, clerk.ErrBounds):
					errs[caller] = errors.Join(errs[caller], fmt.Errorf("%d left: %w", left, err))
				case i%10 == caller:
					errs[caller] = errors.Join(errs[caller], connected.Add(within(t), "stock", 1))
					taken.Add(-1)
				}
			}
		})
	}
	work.Wait()
	require.NoError(t, errors.Join(errs...))
	value, err := connected.Get(within(t), "stock")
	require.NoError(t, err)
	require.Equal(t, fmt.Sprint(stock-taken.Load()), string(value))
}

// testCompareAndSet: many clients increment a number with CompareAndSet. Exactly one succeeds for each expected value.
func testCompareAndSet(t *testing.T, c *cluster.Cluster) {
	const callers, limit = 4, 60
	won := make([]atomic.Int64, limit)
	var work sync.WaitGroup
	for range callers {
		connected := clustertest.Clerk(t, c)
		work.Go(func() {
			var old []byte
			for n := 0; n < limit; {
				err := connected.CompareAndSet(within(t), "cas", old, []byte(strconv.Itoa(n+1)))
				var other *clerk.ConditionError
				if err == nil {
					won[n].Add(1)
					n++
					old = []byte(strconv.Itoa(n))
				} else if errors.As(err, &other) {
					old, n = other.Found.Bytes, number(other.Found)
				} else {
					t.Error(err)
					return
				}
			}
		})
	}
	work.Wait()
	for n := range won {
		require.Equal(t, int64(1), won[n].Load(), n)
	}
}

// testLease: in serial order a lease has one holder at a time, although no holder releases it.
func testLease(t *testing.T, c *cluster.Cluster) {
	const ttl = 5 * time.Millisecond
	var mu sync.Mutex
	var taken []txn.Timestamp
	var work sync.WaitGroup
	for range 4 {
		connected := clustertest.Clerk(t, c)
		work.Go(func() {
			for n := 0; n < 10; {
				held, err := clerk.Do(within(t), connected, func(tx *clerk.Txn) (*clerk.Txn, error) {
					return tx, errors.Join(tx.Expect("lease", nil), tx.PutFor("lease", []byte("mine"), ttl))
				})
				if errors.Is(err, clerk.ErrCondition) {
					continue
				}
				if err != nil {
					t.Error(err)
					return
				}
				n++
				mu.Lock()
				taken = append(taken, held.Timestamp())
				mu.Unlock()
			}
		})
	}
	work.Wait()
	slices.Sort(taken)
	for i := range taken[1:] {
		require.GreaterOrEqual(t, taken[i+1], taken[i]+txn.TimestampAt(uint64(ttl.Milliseconds())))
	}
}

// testMixedAtomicOps covers operations on one key that cannot be merged, the key's expiry, and an update that read the
// key before it expired.
func testMixedAtomicOps(t *testing.T, c *cluster.Cluster) {
	connected := clustertest.Clerk(t, c)
	var value []byte
	for ttl := 200 * time.Millisecond; string(value) != "7"; ttl *= 2 { // on a busy machine it may expire before it is changed
		require.Less(t, ttl, time.Minute, "it is %q", value)
		require.NoError(t, connected.PutFor(within(t), "mixed", []byte("5"), ttl))
		require.NoError(t, connected.Update(within(t), func(tx *clerk.Txn) error { return errors.Join(tx.Add("mixed", 3), tx.Min("mixed", 7)) }))
		value, _ = connected.Get(within(t), "mixed")
	}
	runs := 0
	require.NoError(t, connected.Update(within(t), func(tx *clerk.Txn) error {
		began := time.Now()
		values, err := tx.GetMulti(within(t), "mixed")
		if runs++; values[0].Present { // wait until the key has expired and the commit needs a newer timestamp than the read's
			testutil.Within(t, func() bool {
				_, err := connected.Get(within(t), "mixed")
				return errors.Is(err, clerk.ErrNotFound) && time.Since(began) > 150*time.Millisecond
			}, testTimeout, time.Millisecond)
			require.NoError(t, tx.Put("mixed/seen", nil))
		}
		return err
	}))
	_, err := connected.Get(within(t), "mixed/seen")
	require.ErrorIs(t, err, clerk.ErrNotFound, "what was read had expired when the transaction committed")
}

// testAtomicOpErrors: a real shard's rejection of an atomic operation is reported with the correct cause.
func testAtomicOpErrors(t *testing.T, c *cluster.Cluster) {
	connected := clustertest.Clerk(t, c)
	require.NoError(t, connected.Put(within(t), "word", []byte("cheap")))
	err := connected.Update(within(t), func(tx *clerk.Txn) error { return errors.Join(tx.Put("word/other", nil), tx.Add("word", 1)) })
	require.ErrorIs(t, err, clerk.ErrUnfit)
	require.ErrorContains(t, err, `"word" is "cheap"`)
	err = connected.Update(within(t), func(tx *clerk.Txn) error {
		return errors.Join(tx.Expect("word", []byte("cheap")), tx.Expect("word/other", []byte{}), tx.Delete("word"))
	})
	require.ErrorIs(t, err, clerk.ErrCondition)
	require.ErrorContains(t, err, `"word/other" is absent`)
	require.NoError(t, connected.Update(within(t), func(tx *clerk.Txn) error {
		return errors.Join(tx.Expect(onShard(connected, 1, "nothing"), nil), tx.Expect(onShard(connected, 2, "nothing"), nil))
	}), "conditions alone")
}

// testDeleteRange deletes more keys than fit in one transaction.
func testDeleteRange(t *testing.T, c *cluster.Cluster) {
	connected := clustertest.Clerk(t, c)
	const count = 50_500
	for first := 0; first < count; first += count / 2 {
		require.NoError(t, connected.Update(within(t), func(tx *clerk.Txn) (err error) {
			for i := range count / 2 {
				err = errors.Join(err, tx.Put(fmt.Sprintf("many to delete/%05d", first+i), nil))
			}
			return err
		}))
	}
	all := clerk.Prefix("many to delete/")
	err := connected.Update(within(t), func(tx *clerk.Txn) error {
		_, err := tx.DeleteRange(within(t), all)
		return err
	})
	require.ErrorContains(t, err, "keys of a transaction is 50001, the limit is 50000")
	deleted, err := connected.DeleteRange(within(t), all)
	require.NoError(t, err)
	require.Equal(t, count, deleted)
	require.NoError(t, connected.View(within(t), func(s *clerk.Snapshot) error {
		for object, err := range s.Scan(within(t), all, clerk.ScanOptions{}) {
			return errors.Join(err, fmt.Errorf("%q is left", object.OID))
		}
		return nil
	}))
}
