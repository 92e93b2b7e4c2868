package clerk_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// keyUse is what a transaction does with a key whose value is 0.
type keyUse struct {
	do   func(tx *clerk.Txn, key string) error
	want error // nil, ErrCondition, ErrBounds or ErrUnfit
}

func keyUses(t *testing.T) []keyUse {
	take := func(tx *clerk.Txn, key string) error { return tx.AddBounded(key, -1, 0, 9) }
	get := func(tx *clerk.Txn, key string) error {
		_, err := tx.Get(t.Context(), key)
		return err
	}
	type tx = *clerk.Txn
	return []keyUse{
		{do: get},
		{do: func(tx tx, key string) error { return tx.Expect(key, []byte("0")) }},
		{do: func(tx tx, key string) error { return tx.AddBounded(key, 0, 0, 9) }},
		{do: func(tx tx, key string) error { return errors.Join(tx.AddBounded(key, 5, 0, 9), tx.Add(key, -5)) }},
		{do: func(tx tx, key string) error { return tx.Expect(key, nil) }, want: clerk.ErrCondition},
		{do: func(tx tx, key string) error { return errors.Join(take(tx, key), tx.Expect(key, nil)) }, want: clerk.ErrCondition},
		{do: take, want: clerk.ErrBounds},
		{do: func(tx tx, key string) error { return errors.Join(get(tx, key), take(tx, key)) }, want: clerk.ErrBounds},
		{do: func(tx tx, key string) error { return errors.Join(take(tx, key), tx.Max(key, 0)) }, want: clerk.ErrBounds},
		{do: func(tx tx, key string) error { return errors.Join(take(tx, key), tx.Delete(key)) }, want: clerk.ErrBounds},
		{do: func(tx tx, key string) error { return errors.Join(tx.Append(key, []byte("x")), tx.Add(key, 1)) }, want: clerk.ErrUnfit},
		{do: func(tx tx, key string) error { return tx.Append(key, make([]byte, txn.ValueBytesMax)) }, want: clerk.ErrUnfit},
		{do: func(tx tx, key string) error { return errors.Join(tx.Delete(key), take(tx, key)) }, want: clerk.ErrBounds}, // AddBounded itself fails
	}
}

func failedKey(err error) string {
	if condition, ok := errors.AsType[*clerk.ConditionError](err); ok {
		return condition.OID
	}
	if bounds, ok := errors.AsType[*clerk.BoundsError](err); ok {
		return bounds.OID
	}
	if unfit, ok := errors.AsType[*clerk.UnfitError](err); ok {
		return unfit.OID
	}
	return ""
}

// The error of a transaction with several faults depends only on the order of their keys.
func TestTheSameErrorOnEveryPlacement(t *testing.T) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		clustertest.Run(t, cluster.Options{Backend: backend, Coordinators: 1, Shards: 3, Replicas: 1}, func(t *testing.T, c *cluster.Cluster) {
			connected := clustertest.Clerk(t, c)
			for seed := range uint64(testutil.Size(15, 500)) {
				checkRandomFaults(t, connected, seed)
			}
			checkFaultAfterLargeValues(t, connected)
			checkConditionPrecedesAddWithin(t, connected)
			clustertest.Unreachable(t, c, 2)
			checkLaterShardsAreNotNeeded(t, connected)
		})
	}
}

func checkRandomFaults(t *testing.T, c *clerk.Clerk, seed uint64) {
	random, all := rand.New(rand.NewPCG(seed, 0)), keyUses(t)
	keys, uses := make([]string, 2+random.IntN(3+10*random.IntN(2))), []keyUse{}
	var want error
	wantKey, firstIsEarly := "", random.IntN(4) == 0
	for i := range keys {
		keys[i] = onShard(c, uint32(1+random.IntN(3)), fmt.Sprintf("%d/%02d/", seed, i))
		require.NoError(t, c.Put(t.Context(), keys[i], []byte("0")))
		use := all[random.IntN(len(all)-1)]
		if i == 0 && firstIsEarly {
			use = all[len(all)-1]
		}
		uses = append(uses, use)
		if use.want != nil && (want == nil || errors.Is(use.want, clerk.ErrCondition) && !errors.Is(want, use.want)) {
			want, wantKey = use.want, keys[i]
		}
	}
	function := func(tx *clerk.Txn) (err error) {
		for _, i := range random.Perm(len(keys)) {
			err = errors.Join(err, uses[i].do(tx, keys[i]))
		}
		return err
	}
	manual := c.Begin()
	_ = function(manual) // Commit returns an early error again
	_, commitErr := manual.Commit(t.Context())
	for _, err := range []error{commitErr, c.Update(t.Context(), function)} {
		require.ErrorIs(t, err, want, "seed %d", seed)
		require.Equal(t, wantKey, failedKey(err), "seed %d: %v", seed, err)
	}
}

// The values that precede the failed operation do not fit into one response.
func checkFaultAfterLargeValues(t *testing.T, c *clerk.Clerk) {
	var keys []string
	for i := range testutil.Size(1, 17) {
		keys = append(keys, onShard(c, 1, fmt.Sprint("large/", i, "/")))
		require.NoError(t, c.Put(t.Context(), keys[i], bytes.Repeat([]byte("x"), txn.ValueBytesMax-1)))
	}
	err := c.Update(t.Context(), func(tx *clerk.Txn) error {
		for _, key := range keys {
			require.NoError(t, tx.Append(key, []byte("x")))
		}
		return tx.AddBounded("stock", -1, 0, 9)
	})
	require.ErrorIs(t, err, clerk.ErrBounds)
}

func checkConditionPrecedesAddWithin(t *testing.T, c *clerk.Clerk) {
	errSoldOut := errors.New("sold out")
	order := func(tx *clerk.Txn) error {
		require.NoError(t, tx.Expect("order", nil))
		_, err := tx.AddWithin(t.Context(), "stock", -1, 0, 9)
		return fmt.Errorf("%w: %w", errSoldOut, err)
	}
	require.ErrorIs(t, c.Update(t.Context(), order), errSoldOut)
	require.NoError(t, c.Put(t.Context(), "order", []byte("placed")))
	err := c.Update(t.Context(), order)
	require.ErrorIs(t, err, clerk.ErrCondition)
	require.NotErrorIs(t, err, clerk.ErrBounds)
}

// Shard 2 is unreachable, and has only an operation that cannot take precedence.
func checkLaterShardsAreNotNeeded(t *testing.T, c *clerk.Clerk) {
	failing, other := onShard(c, 1, "a/"), onShard(c, 2, "z/")
	require.NoError(t, c.Put(t.Context(), failing, []byte("0")))
	for i, use := range keyUses(t) {
		if use.want != nil {
			err := c.Update(within(t), func(tx *clerk.Txn) error { return errors.Join(use.do(tx, failing), tx.Add(other, 1)) })
			require.ErrorIs(t, err, use.want, "use %d", i)
		}
	}
}
