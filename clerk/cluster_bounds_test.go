package clerk_test

import (
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// testAddBounded runs a bounded add alone and with other operations on its key. Each transaction also writes another
// shard, which must happen exactly if the bounds hold.
func testAddBounded(t *testing.T, c *cluster.Cluster) {
	connected := clustertest.Clerk(t, c)
	key, orders := onShard(connected, 1, "bounded/stock"), onShard(connected, 2, "bounded/orders")
	type operation = func(*clerk.Txn) error
	add := func(n int64) operation { return func(tx *clerk.Txn) error { return tx.AddBounded(key, n, 0, 10) } }
	plainAdd := func(tx *clerk.Txn) error { return tx.Add(key, 3) }
	put := func(tx *clerk.Txn) error { return tx.Put(key, []byte("2")) }
	remove := func(tx *clerk.Txn) error { return tx.Delete(key) }
	expect := func(tx *clerk.Txn) error { return tx.Expect(key, []byte("5")) }
	expiring := func(tx *clerk.Txn) error { return tx.PutFor(key, []byte("5"), time.Hour) }
	get := func(tx *clerk.Txn) error {
		_, err := tx.Get(within(t), key)
		return err
	}
	for _, test := range []struct {
		name, before string // "" is an absent key
		operations   []operation
		after        string
		sum          int64 // of the BoundsError; 0 if there is none
		err          error
	}{
		{"to the lower bound", "5", []operation{add(-5)}, "0", 0, nil},
		{"to the upper bound", "5", []operation{add(5)}, "10", 0, nil},
		{"below", "5", []operation{add(-6)}, "5", -1, clerk.ErrBounds},
		{"above", "5", []operation{add(6)}, "5", 11, clerk.ErrBounds},
		{"from outside", "20", []operation{add(-10)}, "10", 0, nil},
		{"still outside", "20", []operation{add(-1)}, "20", 19, clerk.ErrBounds},
		{"absent", "", []operation{add(3)}, "3", 0, nil},
		{"absent and below", "", []operation{add(-1)}, "", -1, clerk.ErrBounds},
		{"not a number", "word", []operation{add(1)}, "word", 0, clerk.ErrUnfit},
		{"overflow", "5", []operation{add(math.MaxInt64)}, "5", 0, clerk.ErrUnfit},
		{"twice", "5", []operation{add(-2), add(-3)}, "0", 0, nil},
		{"the first of two", "5", []operation{add(-6), add(6)}, "5", -1, clerk.ErrBounds},
		{"the second of two", "5", []operation{add(-3), add(-3)}, "5", -1, clerk.ErrBounds},
		{"after an add", "5", []operation{plainAdd, add(-8)}, "0", 0, nil},
		{"before an add", "5", []operation{add(5), plainAdd}, "13", 0, nil},
		{"a later add does not help", "5", []operation{add(-6), plainAdd}, "5", -1, clerk.ErrBounds},
		{"after a put", "5", []operation{put, add(-3)}, "5", -1, clerk.ErrBounds},
		{"after a put with a TTL", "", []operation{expiring, add(-3)}, "2", 0, nil},
		{"after a delete", "5", []operation{remove, add(-1)}, "5", -1, clerk.ErrBounds},
		{"before a put", "5", []operation{add(-5), put, add(1)}, "3", 0, nil},
		{"a put keeps the check", "5", []operation{add(-6), put}, "5", -1, clerk.ErrBounds},
		{"a delete keeps every check", "5", []operation{plainAdd, add(3), remove}, "5", 11, clerk.ErrBounds},
		{"after a read", "5", []operation{get, add(-5)}, "0", 0, nil},
		{"after a read and below", "5", []operation{get, add(-6)}, "5", -1, clerk.ErrBounds},
		{"before a read", "5", []operation{add(-6), get}, "5", -1, clerk.ErrBounds},
		{"with a condition", "5", []operation{expect, add(-6)}, "5", -1, clerk.ErrBounds},
		{"with a failed condition", "6", []operation{expect, add(-6)}, "6", 0, clerk.ErrCondition},
	} {
		require.NoError(t, errors.Join(connected.Delete(within(t), key), connected.Delete(within(t), orders)))
		if test.before != "" {
			require.NoError(t, connected.Put(within(t), key, []byte(test.before)))
		}
		err := connected.Update(within(t), func(tx *clerk.Txn) error {
			for _, operation := range test.operations {
				_ = operation(tx) // the commit must fail even if the function ignores an error
			}
			return tx.Add(orders, 1)
		})
		require.ErrorIs(t, err, test.err, test.name)
		require.Equal(t, err != nil, errors.Is(err, clerk.ErrAborted), test.name)
		if test.sum != 0 {
			require.Equal(t, &clerk.BoundsError{OID: key, Sum: test.sum, Bounds: txn.Bounds{Upper: 10}}, err, test.name)
		}
		values, readErr := connected.GetMulti(within(t), key, orders)
		require.NoError(t, readErr)
		require.Equal(t, test.after, string(values[0].Bytes), test.name)
		require.Equal(t, err == nil, values[1].Present, test.name)
	}
}

func TestBoundsErrorOmitsTheLimitsOfInt64(t *testing.T) {
	for want, bounds := range map[string]txn.Bounds{
		"which is below 0":         {Lower: 0, Upper: math.MaxInt64},
		"which is above -2":        {Lower: math.MinInt64, Upper: -2},
		"outside the range 0 to 3": {Lower: 0, Upper: 3},
	} {
		err := &clerk.BoundsError{OID: "k", Sum: -1, Bounds: bounds}
		require.EqualError(t, err, `clerk: out of bounds: "k" would become -1, `+want)
	}
}

func TestReversedBoundsPreventTheCommit(t *testing.T) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		options := cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1, Backend: backend}
		clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
			connected := clustertest.Clerk(t, c)
			err := connected.Update(within(t), func(tx *clerk.Txn) error {
				require.NoError(t, tx.Add("orders", 1))
				require.ErrorContains(t, tx.AddBounded("stock", 1, 10, 0), "lower bound 10 is above the upper bound 0")
				return nil
			})
			require.ErrorIs(t, err, txn.ErrWrite)
			require.NotErrorIs(t, err, clerk.ErrBounds)
			_, err = connected.Get(within(t), "orders")
			require.ErrorIs(t, err, clerk.ErrNotFound)
		})
	}
}

func TestBoundedAddsUnderContention(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		clustertest.Run(t, cluster.Options{Coordinators: 1, Backend: backend}, func(t *testing.T, c *cluster.Cluster) {
			testBoundedAddsTakeNoTurns(t, c)
			testBoundedAddsDoNotStarve(t, c)
		})
	}
}

// testBoundedAddsTakeNoTurns: far from their bounds, transfers need one attempt and do not wait for each other,
// although they arrive out of timestamp order.
func testBoundedAddsTakeNoTurns(t *testing.T, c *cluster.Cluster) {
	const callers, each = 16, 5
	var retries atomic.Int64
	hooks := clerk.Hooks{
		Committed: func(committed clerk.Committed) { retries.Add(int64(committed.Attempt.Number) - 1) },
		Aborted:   func(txn.Verdict) { retries.Add(1) },
	}
	near := clustertest.ClerkWith(t, c, clerk.Options{Hooks: hooks})
	far := distantClerk(t, c, hooks)
	keys := []string{onShard(near, 1, "turns/a"), onShard(near, 2, "turns/b")}
	run := func(subtract func(*clerk.Txn, string) error) time.Duration {
		began := time.Now()
		var work sync.WaitGroup
		for i := range callers {
			work.Go(func() {
				for range each {
					assert.NoError(t, []*clerk.Clerk{near, far}[i/2%2].Update(within(t), func(tx *clerk.Txn) error {
						return errors.Join(subtract(tx, keys[i%2]), tx.Add(keys[1-i%2], 1))
					}))
				}
			})
		}
		work.Wait()
		return time.Since(began)
	}
	require.NoError(t, near.Add(within(t), keys[0], callers*each))
	require.NoError(t, far.Add(within(t), keys[1], callers*each))
	plain := run(func(tx *clerk.Txn, key string) error { return tx.Add(key, -1) })
	bounded := run(func(tx *clerk.Txn, key string) error { return tx.AddBounded(key, -1, 0, math.MaxInt64) })
	require.Zero(t, retries.Load())
	require.Less(t, bounded, plain*3/2)
}

func distantClerk(t *testing.T, c *cluster.Cluster, hooks clerk.Hooks) *clerk.Clerk {
	network := c.Network().(*memnet.Network)
	network.Delay("distant", 5*time.Millisecond)
	options := []grpc.DialOption{network.DialOption("distant")}
	return clustertest.ClerkWith(t, c, clerk.Options{DialOptions: options, Hooks: hooks})
}

// testBoundedAddsDoNotStarve: there are always undecided debits of a key, each of which would leave too little.
func testBoundedAddsDoNotStarve(t *testing.T, c *cluster.Cluster) {
	busy, far := clustertest.Clerk(t, c), distantClerk(t, c, clerk.Hooks{})
	key, word := onShard(busy, 1, "starving/stock"), onShard(busy, 2, "starving/word")
	require.NoError(t, errors.Join(busy.Add(within(t), key, 10), busy.Put(within(t), word, []byte("word"))))
	ctx, stop := context.WithCancel(t.Context())
	var work sync.WaitGroup
	defer work.Wait()
	defer stop()
	for range 16 {
		time.Sleep(700 * time.Microsecond)
		work.Go(func() {
			for ctx.Err() == nil { // the other shard rejects it
				_ = busy.Update(ctx, func(tx *clerk.Txn) error { return errors.Join(tx.Add(key, -10), tx.Add(word, 1)) })
			}
		})
	}
	for range testutil.Size(3, 10) {
		runs := 0
		require.NoError(t, far.Update(within(t), func(tx *clerk.Txn) error {
			if runs++; runs > 10 {
				return errors.New("too many runs")
			}
			return tx.AddBounded(key, -1, 0, math.MaxInt64)
		}))
	}
}
